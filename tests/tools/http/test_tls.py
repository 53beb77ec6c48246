"""`respkv http` in front of TLS nodes, and over HTTPS."""

import shutil
import signal
import ssl
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.cli.test_tls import run
from tests.harness.certificates import Authority, Issued
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until
from tests.replication.cluster.tls import TlsCluster
from tests.server.node.tls import TlsServer

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture
def https(authority: Authority) -> Iterator[httpx.Client]:
    """An HTTP client that trusts the CA."""
    with httpx.Client(verify=ssl.create_default_context(cafile=authority.cert)) as client:
        yield client


def is_ready(client: httpx.Client, address: str) -> bool:
    try:
        return client.get(f"{address}/health/ready").status_code == 200
    except httpx.TransportError:
        return False


@pytest.mark.reference
def test_a_tls_only_server_serves_https(
    authority: Authority, https: httpx.Client, tmp_path: Path
) -> None:
    own = authority.issue("own", password="secret", use="serverAuth")
    client_certificate = authority.issue("shown", password="other", use="clientAuth")
    port = listening_port()
    address = f"https://localhost:{port}"
    options = (
        *("--tls-key-file-pass", "secret", "--http-port", str(port), "--http-tls", "yes"),
        *(
            "--tls-client-cert-file",
            client_certificate.cert,
            "--tls-client-key-file",
            client_certificate.key,
        ),
        *("--tls-client-key-file-pass", "other"),
    )
    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:
        wait_until(lambda: is_ready(https, address), server.log.read_text)
        assert https.put(f"{address}/kv/greeting", json={"value": "hello"}).is_success
        assert server.cli("GET", "greeting") == "hello"
        assert "respkv_tls_server_certificate_seconds" in https.get(f"{address}/metrics").text
        _replace(own, Authority(tmp_path, "new").issue("own", password="secret"))
        server.process.send_signal(signal.SIGHUP)

        def is_replaced() -> bool:
            with httpx.Client(verify=ssl.create_default_context(cafile=authority.cert)) as later:
                return not is_ready(later, address)

        wait_until(is_replaced, server.log.read_text)
        assert is_ready(https, address)  # the open connection survives
        assert "secret" not in server.log.read_text().replace(str(tmp_path), "")


def test_a_failed_reload_keeps_the_certificate(authority: Authority, tmp_path: Path) -> None:
    own, port = authority.issue("renewed"), listening_port()
    options = "--http-port", str(port), "--http-tls", "yes"

    def is_served() -> bool:
        with httpx.Client(verify=ssl.create_default_context(cafile=authority.cert)) as client:
            return is_ready(client, f"https://localhost:{port}")

    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:
        wait_until(is_served, server.log.read_text)
        Path(own.cert).write_text(Path(authority.issue("next").cert).read_text())
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "the previous ones stay in use" in server.log.read_text())
        assert is_served()


@pytest.mark.parametrize(
    ("fault", "reason"),
    [("key", "does not match"), ("ca", "no PEM certificate"), ("expired", "expired on")],
)
def test_an_automatic_reload_waits_for_usable_files(
    tmp_path: Path, fault: str, reason: str
) -> None:
    authority, port = Authority(tmp_path), listening_port()
    own, renewed = authority.issue("own"), authority.issue("renewed")
    old_certificate, ca = Path(own.cert).read_text(), Path(authority.cert).read_text()
    options = "--http-port", str(port), "--http-tls", "yes", "--tls-auth-clients", "no"
    options += "--tls-auto-reload-interval", "1"

    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:

        def served() -> set[str]:
            return {ssl.get_server_certificate(("127.0.0.1", at)) for at in (port, server.tls_port)}

        wait_until(lambda: " serves " in server.log.read_text(), server.log.read_text)
        server.process.send_signal(signal.SIGSTOP)  # so that it sees no other state of the files
        _replace(own, authority.issue("ended", days=-1) if fault == "expired" else renewed)
        if fault == "key":
            shutil.copy(server.client.key, own.key)
        elif fault == "ca":
            Path(authority.cert).write_text("")
        server.process.send_signal(signal.SIGCONT)
        wait_until(lambda: reason in server.log.read_text(), server.log.read_text)
        assert server.ask(b"BLPOP nothing 2.5", seconds=60) == b"*-1\r\n"  # two more checks
        assert served() == {old_certificate}
        assert server.log.read_text().count(reason) == 1

        Path(authority.cert).write_text(ca)
        _replace(own, renewed)
        wait_until(lambda: served() == {Path(renewed.cert).read_text()}, server.log.read_text)


def _replace(old: Issued, new: Issued) -> None:
    for old_path, new_path in zip(old, new, strict=True):
        Path(old_path).write_text(Path(new_path).read_text())


def test_a_cluster_is_reached_over_tls(authority: Authority, tmp_path: Path) -> None:
    with TlsCluster(tmp_path / "local_cluster", authority) as local_cluster:
        port = listening_port()
        address = f"http://127.0.0.1:{port}"
        assert local_cluster.nodes[0].call("CONFIG", "SET", "http-port", str(port)) == b"OK"
        with httpx.Client() as client:
            wait_until(lambda: is_ready(client, address), local_cluster.nodes[0].log_text)
            for number in range(20):
                assert client.put(f"{address}/kv/key:{number}", json={"value": "x"}).is_success
            cluster_info = client.get(f"{address}/cluster").json()
        assert {node["port"] for node in cluster_info["nodes"]} == set(
            local_cluster.tls_ports.values()
        )


def test_errors_name_the_wrong_tls_option(authority: Authority) -> None:
    own = authority.issue("own")
    for options, why in (
        (("--https-cert", own.cert), "--https-key is missing"),
        (("--https-cert", "/nowhere", "--https-key", own.key), "--https-cert /nowhere: No such"),
        (("--cacert", authority.cert), "require --tls"),
    ):
        status, output = run("http", *options)
        assert status == 2
        assert why in output
