"""TLS client connections, configured with the directives of redis.conf."""

import signal
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from tests.harness.certificates import Authority, openssl
from tests.harness.local_cluster import reset
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.server.node.tls import AT_ONCE, TlsServer

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def shared(authority: Authority, tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsServer]:
    directory = tmp_path_factory.mktemp("shared") / "data"
    with TlsServer(directory, authority=authority, own=authority.issue("server")) as server:
        yield server


def handshake(server: TlsServer, **wanted: Any) -> tuple[str, str]:
    """Return the protocol and the cipher of a connection whose context has these attributes."""
    context = ssl.create_default_context(cafile=server.authority.cert)
    context.load_cert_chain(server.client.cert, server.client.key)
    for name, value in wanted.items():
        setattr(context, name, value)
    with (
        socket.create_connection(("127.0.0.1", server.tls_port), 30) as plain,
        context.wrap_socket(plain, server_hostname="localhost") as connection,
    ):
        cipher = connection.cipher()
        assert cipher is not None
        return str(connection.version()), cipher[0]


@pytest.mark.reference
def test_redis_cli_and_redis_py_connect_over_tls(shared: TlsServer) -> None:
    assert shared.cli("SET", "greeting", "hello") == "OK"
    with shared.connect() as client:
        assert client.get("greeting") == "hello"
        assert client.info("server")["tcp_port"] == shared.tls_port


def test_port_0_leaves_only_tls(shared: TlsServer) -> None:
    with (
        redis.Redis(port=shared.tls_port, retry=AT_ONCE) as client,
        pytest.raises(redis.ConnectionError),
    ):
        client.ping()
    wait_until(lambda: "without TLS; plaintext clients must use port" in shared.log.read_text())


def test_a_large_pipeline_and_a_large_value_pass(shared: TlsServer) -> None:
    value = "x" * 5_000_000
    with shared.connect() as client, client.pipeline(transaction=False) as pipeline:
        client.set("large", value)
        for _ in range(20):
            pipeline.get("large")
        for number in range(20_000):
            pipeline.incrby("sum", number)
        replies = pipeline.execute()
    assert replies[:20] == [value] * 20
    assert replies[-1] == sum(range(20_000))


def test_subscribers_and_blocked_clients_are_served(shared: TlsServer) -> None:
    with shared.connect() as client, shared.connect() as other:
        listener = other.pubsub(ignore_subscribe_messages=True)
        listener.subscribe("news")
        wait_until(lambda: client.publish("news", "now") == 1)
        wait_until(lambda: (listener.get_message(timeout=1) or {}).get("data") == "now")
        listener.close()
        client.rpush("queue", "first")
        assert other.blpop(["queue"], 5) == ("queue", "first")


def test_a_client_needs_a_certificate_signed_by_the_ca(shared: TlsServer, tmp_path: Path) -> None:
    untrusted = Authority(tmp_path, "other").issue("client")
    for wrong in (
        {"ssl_certfile": None, "ssl_keyfile": None},
        {"ssl_certfile": untrusted.cert, "ssl_keyfile": untrusted.key},
    ):
        with shared.connect(**wrong) as client, pytest.raises(redis.ConnectionError):
            client.ping()
    wait_until(lambda: "set tls-auth-clients to optional or no" in shared.log.read_text())
    wait_until(lambda: "not signed by a CA in tls-ca-cert-file" in shared.log.read_text())


def test_tls_auth_clients_decides_which_certificates_are_accepted(
    shared: TlsServer, tmp_path: Path
) -> None:
    untrusted = Authority(tmp_path, "other").issue("client")
    without = {"ssl_certfile": None, "ssl_keyfile": None}
    wrong = {"ssl_certfile": untrusted.cert, "ssl_keyfile": untrusted.key}
    with shared.connect() as admin:
        admin.config_set("tls-auth-clients", "optional")
        with shared.connect(**without) as client:
            assert client.ping()
        with shared.connect(**wrong) as client, pytest.raises(redis.ConnectionError):
            client.ping()
        admin.config_set("tls-auth-clients", "no")
        with shared.connect(**wrong) as client:
            assert client.ping()
        admin.config_set("tls-auth-clients", "yes")
        with shared.connect(**without) as client, pytest.raises(redis.ConnectionError):
            client.ping()


def test_protocols_and_ciphers_follow_the_options(shared: TlsServer) -> None:
    with shared.connect() as admin:
        assert handshake(shared)[0] == "TLSv1.3"
        admin.config_set("tls-protocols", "tlsv1.2")
        admin.config_set("tls-ciphers", "ECDHE-ECDSA-AES128-GCM-SHA256")
        assert handshake(shared) == ("TLSv1.2", "ECDHE-ECDSA-AES128-GCM-SHA256")
        admin.config_set("tls-protocols", "TLSv1.3")
        admin.config_set("tls-ciphersuites", "TLS_CHACHA20_POLY1305_SHA256")
        assert handshake(shared) == ("TLSv1.3", "TLS_CHACHA20_POLY1305_SHA256")
        with pytest.raises(OSError):
            handshake(shared, maximum_version=ssl.TLSVersion.TLSv1_2)
        for name in ("tls-protocols", "tls-ciphers", "tls-ciphersuites"):
            admin.config_set(name, "")


@pytest.mark.reference
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("tls-protocols", "TLSv9"), ("tls-ciphers", "none-such"), ("tls-ciphersuites", "none-such"),
        ("tls-cert-file", "/nowhere/a.crt"), ("tls-key-file", ""), ("tls-ca-cert-file", ""),
    ],
)  # fmt: skip
def test_an_invalid_tls_setting_is_refused_and_changes_nothing(
    shared: TlsServer, name: str, text: str
) -> None:
    with shared.connect() as admin:
        before = admin.config_get("tls-*")
        with pytest.raises(redis.ResponseError, match="Unable to update TLS configuration"):
            admin.config_set(name, text)
        assert admin.config_get("tls-*") == before
    assert "WARNING CONFIG SET: " in shared.log.read_text()
    assert shared.cli("PING") == "PONG"


@pytest.mark.reference
def test_a_key_may_have_a_password(authority: Authority, tmp_path: Path) -> None:
    own = authority.issue("protected", password="open sesame")
    options = ("--tls-key-file-pass", "open sesame")
    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:
        assert server.cli("PING") == "PONG"
        with server.connect() as admin:
            admin.config_set("slowlog-log-slower-than", 0)
            with pytest.raises(redis.ResponseError):
                admin.config_set("tls-key-file-pass", "open barley")
            assert "barley" not in str(admin.slowlog_get())
    log = server.log.read_text()
    assert "wrong password in tls-key-file-pass" in log
    assert "sesame" not in log
    assert "barley" not in log


def test_a_password_set_during_a_handshake_is_required(
    authority: Authority, tmp_path: Path
) -> None:
    """Protected mode admits remote clients once there is a password."""
    context = ssl.create_default_context(cafile=authority.cert)
    with TlsServer(tmp_path / "data", authority=authority, own=authority.issue("server")) as server:
        context.load_cert_chain(server.client.cert, server.client.key)
        address = ("127.0.0.1", server.tls_port)
        with socket.create_connection(address, WAIT_TIMEOUT_SECONDS, ("127.0.0.5", 0)) as early:
            assert server.ask(b"CONFIG SET requirepass secret", WAIT_TIMEOUT_SECONDS) == b"+OK\r\n"
            with context.wrap_socket(early, server_hostname="localhost") as remote:
                remote.sendall(b"SET k v\r\n")
                assert remote.recv(100).startswith(b"-NOAUTH")


@pytest.mark.reference
def test_a_ca_directory_is_supported(authority: Authority, tmp_path: Path) -> None:
    (tmp_path / "ca").mkdir()
    (tmp_path / "ca" / "ca.pem").write_text(Path(authority.cert).read_text())
    openssl("rehash", tmp_path / "ca")
    options = ("--tls-ca-cert-file", "", "--tls-ca-cert-dir", str(tmp_path / "ca"))
    own = authority.issue("server")
    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:
        assert server.cli("PING") == "PONG"


def test_a_server_without_a_usable_certificate_does_not_start(
    authority: Authority, tmp_path: Path
) -> None:
    own, other = authority.issue("one"), authority.issue("two", password="secret")
    files = ("--tls-cert-file", own.cert, "--tls-key-file", own.key)
    ca = ("--tls-ca-cert-file", authority.cert)
    cases = {
        "tls-cert-file is missing": (),
        "set tls-ca-cert-file": files,
        "tls-key-file is missing": files[:2],
        "/nowhere: No such file": (*files, "--tls-cert-file", "/nowhere"),
        f"{own.key}: the file contains no PEM certificate": (*files, "--tls-cert-file", own.key),
        f"{own.cert}: the file contains no PEM private key": (*files, "--tls-key-file", own.cert),
        f"{authority.issue('three').key}: the key does not match": (
            *(*files, *ca, "--tls-key-file", authority.issue("three").key),
        ),
        "is encrypted; set its password with tls-key-file-pass": (*files, "--tls-key-file", other.key),
    }  # fmt: skip
    for why, options in cases.items():
        port = ("--tls-port", str(listening_port()))
        server = ServerProcess(tmp_path / "data", *port, *options)
        server.log.unlink(missing_ok=True)
        server.launch()
        assert server.process.wait(60) == 1
        assert why in server.log.read_text()


@pytest.mark.reference
def test_tls_port_can_be_opened_and_closed_while_the_server_runs(
    authority: Authority, tmp_path: Path
) -> None:
    own = authority.issue("server")
    with (
        TlsServer(tmp_path / "data", authority=authority, own=own) as server,
        server.connect() as admin,
        redis.Redis(port=server.port, retry=AT_ONCE) as plain,
    ):
        with pytest.raises(redis.ConnectionError):
            plain.ping()
        admin.config_set("port", server.port)
        assert plain.ping()
        plain.config_set("tls-port", 0)
        assert not server.ask(b"PING")
        plain.execute_command(
            *("CONFIG", "SET", "port", 0, "tls-port", server.port)
        )  # the same port, now with TLS
        server.tls_port = server.port
        assert server.cli("PING") == "PONG"


def test_sentinel_advertises_the_port_that_replication_uses(
    authority: Authority, tmp_path: Path
) -> None:
    own, port = authority.issue("server"), listening_port()
    options = ("--port", str(listening_port()), "--sentinel-port", str(port))
    with (
        TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server,
        server.connect() as admin,
    ):
        for wanted, advertised in (("no", options[1]), ("yes", str(server.tls_port))):
            admin.config_set("tls-replication", wanted)
            with redis.Redis(port=port) as sentinel:
                found = sentinel.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
            assert int(found[1]) == int(advertised)


def test_config_set_changes_the_certificate(authority: Authority, tmp_path: Path) -> None:
    own, new = authority.issue("first"), authority.issue("second")
    context = ssl.create_default_context(cafile=authority.cert)
    with TlsServer(tmp_path / "data", authority=authority, own=own) as server:
        context.load_cert_chain(server.client.cert, server.client.key)

        def served_certificate() -> str:
            with (
                socket.create_connection(("127.0.0.1", server.tls_port), 30) as plain,
                context.wrap_socket(plain, server_hostname="localhost") as connection,
            ):
                return str(connection.getpeercert())

        assert "first" in served_certificate()
        with server.connect() as admin:
            change = ("tls-cert-file", new.cert, "tls-key-file", new.key)
            assert admin.execute_command("CONFIG", "SET", *change) == "OK"
        assert "second" in served_certificate()


@pytest.mark.reference
def test_new_certificates_are_used_after_sighup(authority: Authority, tmp_path: Path) -> None:
    own, new = authority.issue("old"), Authority(tmp_path, "new").issue("new")
    with (
        TlsServer(tmp_path / "data", authority=authority, own=own) as server,
        server.connect() as before,
    ):
        before.set("kept", "yes")
        Path(own.cert).write_text("no certificate")
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "the previous ones stay in use" in server.log.read_text())
        assert server.cli("GET", "kept") == "yes"
        Path(own.cert).write_text(Path(new.cert).read_text())
        Path(own.key).write_text(Path(new.key).read_text())
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "certificates reloaded" in server.log.read_text())
        assert "certificate verify failed" in server.cli("PING")
        assert before.get("kept") == "yes"  # an open connection survives


@pytest.mark.parametrize(("days", "fragment"), [(20, "expires on"), (-1, "it expired on")])
def test_an_expiring_certificate_is_logged(
    authority: Authority, tmp_path: Path, days: int, fragment: str
) -> None:
    own = authority.issue("ending", days=days)
    with TlsServer(tmp_path / "data", authority=authority, own=own) as server:
        lines = [line for line in server.log.read_text().splitlines() if fragment in line]
        with server.connect(ssl_cert_reqs="none", ssl_check_hostname=False) as client:
            remaining = client.info("tls")["tls_server_cert_expires_in_seconds"]
    assert 0 <= days * 86_400 - remaining < 600
    assert len(lines) == 1
    assert own.cert in lines[0]
    assert "SIGHUP" in lines[0]


def test_a_write_and_a_close_may_arrive_with_the_end_of_the_handshake(shared):
    context = ssl.create_default_context(cafile=shared.authority.cert)
    context.load_cert_chain(shared.client.cert, shared.client.key)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_hostname="localhost")
    with shared.connect() as later:
        later.ping()
        plain = socket.create_connection(("127.0.0.1", shared.tls_port), 30)
        while True:
            try:
                tls.write(b"RPUSH order first\r\n")
                break
            except ssl.SSLWantReadError:
                plain.sendall(outgoing.read())
                incoming.write(plain.recv(65_536))
        plain.sendall(outgoing.read())
        reset(plain)
        assert later.rpush("order", "later") == 2
