"""TLS compared with redis-server: CONFIG SET replies, and what handshakes then negotiate."""

import contextlib
import socket
import ssl
import warnings
from collections.abc import Iterator

import pytest
import redis

from tests.harness.certificates import Authority, Issued
from tests.harness.reference_programs import reference_server
from tests.server.node.tls import TlsServer

pytestmark = pytest.mark.reference

STEPS = [
    *(("tls-protocols", text) for text in ("TLSv1.2", "TLSv1.3 tlsv1.2", "TLSv1 TLSv1.3")),
    *(("tls-protocols", text) for text in (" ", "TLSv1.2  TLSv1.3", "TLSv1.4", "TLSv1", "")),
    *(("tls-ciphers", text) for text in ("ALL:@SECLEVEL=0", "x", "x:AES128-SHA:ECDHE+AES256", "")),
    *(("tls-ciphersuites", text) for text in ("TLS_AES_128_GCM_SHA256", "x", "x:y", "")),
    *(("tls-prefer-server-ciphers", text) for text in ("yes", "no")),
    *(("tls-cert-file", text) for text in ("OTHER.crt", "/nowhere", "OTHER.key", "")),
    *(("tls-key-file", text) for text in ("OTHER.key", "/nowhere", "OTHER.crt", "")),
    *(("tls-ca-cert-file", text) for text in ("/nowhere", "OTHER.key", "")),
    *(("tls-dh-params-file", text) for text in ("/nowhere", "OTHER.key", "")),
    ("tls-cert-file", "OTHER.crt", "tls-key-file", "OTHER.key"),
    ("tls-cert-file", "OTHER.crt", "tls-key-file", "OTHER.key", "tls-key-file-pass", "wrong"),
    ("tls-cert-file", "OTHER.crt", "tls-key-file", "OTHER.key", "tls-key-file-pass", "right"),
    *(("tls-auth-clients", text) for text in ("maybe", "optional", "no", "yes")),
]
OLD = {"minimum_version": ssl.TLSVersion.TLSv1, "maximum_version": ssl.TLSVersion.TLSv1_1}
CLIENTS = [
    ("", {}),
    ("", {"maximum_version": ssl.TLSVersion.TLSv1_2}),
    ("ECDHE-ECDSA-AES128-SHA256", {"maximum_version": ssl.TLSVersion.TLSv1_2}),
    ("ECDHE+AES128:ECDHE+AES256", {"maximum_version": ssl.TLSVersion.TLSv1_2}),
    ("ALL:@SECLEVEL=0", OLD),
]


class RedisWithTls(TlsServer):
    """redis-server, started with the same options."""

    def launch(self) -> None:
        self.directory.mkdir()
        options = ("--dir", str(self.directory), "--save", "", *self.options)
        self.spawn([reference_server(), *options])


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[TlsServer, TlsServer, Issued]]:
    directory = tmp_path_factory.mktemp("pair")
    authority = Authority(directory)
    own, other = authority.issue("own"), authority.issue("other", password="right")
    with (
        RedisWithTls(directory / "theirs", authority=authority, own=own) as theirs,
        TlsServer(directory / "ours", authority=authority, own=own) as ours,
    ):
        yield theirs, ours, other


def negotiated(server: TlsServer, ciphers: str, wanted: dict[str, ssl.TLSVersion]) -> str:
    """Return protocol and cipher of a connection, or "refused"."""
    context = ssl.create_default_context(cafile=server.authority.cert)
    context.load_cert_chain(server.client.cert, server.client.key)
    if ciphers:
        context.set_ciphers(ciphers)
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        for name, version in wanted.items():
            setattr(context, name, version)
    try:
        with (
            socket.create_connection(("127.0.0.1", server.tls_port), 30) as plain,
            context.wrap_socket(plain, server_hostname="localhost") as connection,
        ):
            connection.sendall(b"PING\r\n")
            return f"{connection.version()} {connection.cipher()} {connection.recv(99)!r}"
    except ssl.SSLError:  # the alert depends on the version of OpenSSL, and Redis brings its own
        return "refused"


def answer(client: redis.Redis[str], *argv: str) -> str:
    try:
        return str(client.execute_command(*argv))
    except redis.ResponseError as error:
        return str(error)


def test_each_setting_gives_the_same_reply_and_handshakes_as_in_redis(
    pair: tuple[TlsServer, TlsServer, Issued],
) -> None:
    ours, theirs, other = pair[1], pair[0], pair[2]
    with (  # connect first: some steps would refuse new connections
        ours.connect(single_connection_client=True) as our_admin,
        theirs.connect(single_connection_client=True) as their_admin,
    ):
        for step in STEPS:
            words = [{"OTHER.crt": other.cert, "OTHER.key": other.key}.get(w, w) for w in step]
            replies = [answer(admin, "CONFIG", "SET", *words) for admin in (our_admin, their_admin)]
            assert replies[0] == replies[1], step
            for client in CLIENTS:
                assert negotiated(ours, *client) == negotiated(theirs, *client), (step, client)
            assert our_admin.config_get("tls-*file*") == their_admin.config_get("tls-*file*")


def test_a_client_without_a_certificate_gets_the_same_alert(
    pair: tuple[TlsServer, TlsServer, Issued],
) -> None:
    alerts = []
    for server in pair[:2]:
        context = ssl.create_default_context(cafile=server.authority.cert)
        with (
            socket.create_connection(("127.0.0.1", server.tls_port), 30) as plain,
            context.wrap_socket(plain, server_hostname="localhost") as connection,
            pytest.raises(ssl.SSLError) as error,
        ):
            connection.recv(1)
        alerts.append(error.value.reason)
    assert alerts == ["TLSV13_ALERT_CERTIFICATE_REQUIRED"] * 2


def test_migrate_reaches_a_server_with_tls(pair: tuple[TlsServer, TlsServer, Issued]) -> None:
    """As in Redis, MIGRATE uses TLS only with tls-cluster; in plaintext it fails here."""
    theirs, ours = pair[:2]
    with ours.connect() as source, theirs.connect() as target:
        source.set("traveller", "x" * 100_000)
        move = ("MIGRATE", "127.0.0.1", theirs.tls_port, "traveller", 0, 5000)
        with pytest.raises(redis.ResponseError, match="IOERR"):
            source.execute_command(*move)
        source.config_set("tls-cluster", "yes")
        assert source.execute_command(*move) == "OK"
        assert source.get("traveller") is None
        assert target.get("traveller") == "x" * 100_000
        source.config_set("tls-cluster", "no")


def test_a_client_that_half_closes_still_gets_its_replies(
    pair: tuple[TlsServer, TlsServer, Issued],
) -> None:
    """Tests respkv only, because Redis may close the connection before replying."""
    server = pair[1]
    context = ssl.create_default_context(cafile=server.authority.cert)
    context.load_cert_chain(server.client.cert, server.client.key)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_hostname="localhost")
    received = b""
    with socket.create_connection(("127.0.0.1", server.tls_port), 30) as connection:
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                tls.do_handshake()
                break
            connection.sendall(outgoing.read())
            incoming.write(connection.recv(65536))
        tls.write(b"SET half closed\r\nGET half\r\n")
        with contextlib.suppress(ssl.SSLWantReadError):
            tls.unwrap()
        connection.sendall(outgoing.read())
        connection.shutdown(socket.SHUT_WR)
        while data := connection.recv(65536):
            received += data
    incoming.write(received)
    assert len(received) > len(b"+OK\r\n$6\r\nclosed\r\n")
    with server.connect() as client:
        assert client.get("half") == "closed"
