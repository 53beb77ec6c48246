"""`tls-auth-clients-user` logs a client in by its certificate, as Valkey 9.1 does."""

import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.certificates import Authority
from tests.harness.errors import error_of
from tests.harness.http_server import status_at
from tests.harness.ports import listening_port
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.server.node.tls import TlsServer

pytestmark = pytest.mark.system

READER = "on >pw ~* +@read +@connection +acl|whoami"


@pytest.fixture
def server(tmp_path: Path) -> Iterator[TlsServer]:
    """Its own certificate names `admin`, as does that of its default client."""
    users = [f"reader {READER}", f"urn:reader {READER}", "idle off", "admin on ~* &* +@all"]
    (tmp_path / "acl").write_text("".join(f"user {user}\n" for user in users))
    authority = Authority(tmp_path)
    own = authority.issue("admin")
    options = "--aclfile", str(tmp_path / "acl"), "--tls-auth-clients-user", "cn"
    server = TlsServer(tmp_path / "data", *options, authority=authority, own=own)
    server.client = own
    with server:
        yield server
    assert "Traceback" not in server.log_text()


def client_of(server: TlsServer, name: str, uris: str = "", **options):
    cert, key = server.authority.issue(name, uris=uris)
    return server.connect(ssl_certfile=cert, ssl_keyfile=key, protocol=2, **options)


def test_a_certificate_logs_its_user_in(server: TlsServer) -> None:
    admin, reader = server.connect(), client_of(server, "reader")
    assert reader.acl_whoami() == "reader"
    assert "no permissions" in error_of(reader.flushall)
    admin.config_set("requirepass", "secret")
    admin.execute_command("ACL SETUSER reader resetpass")
    assert reader.acl_whoami() == "reader"
    reader.execute_command("RESET")
    assert "Authentication required" in error_of(reader.acl_whoami)
    assert client_of(server, "reader", password="secret").acl_whoami() == "default"


def test_reset_drops_the_login_of_a_certificate_for_good(server: TlsServer) -> None:
    admin, reader, late = server.connect(), client_of(server, "reader"), client_of(server, "late")
    for client in (reader, late):
        client.execute_command("RESET")
    admin.execute_command("ACL SETUSER reader +@all")
    admin.execute_command(f"ACL SETUSER late {READER}")
    assert reader.acl_whoami() == late.acl_whoami() == "default"


@pytest.mark.parametrize(
    ("field", "name", "uris", "user", "logged"),
    [
        ("CN", "idle", "urn:reader", "default", ["idle"]),
        ("CN", "READER", "", "default", ["READER"]),
        ("URI", "reader", "urn:x urn:reader", "urn:reader", []),
        ("URI", "reader", "urn:x urn:y", "default", ["urn:y"]),
        ("URI", "reader", "", "default", []),
        ("off", "reader", "", "default", []),
    ],
)
def test_only_an_enabled_user_in_the_chosen_field_counts(server, field, name, uris, user, logged):
    admin = server.connect()
    admin.config_set("tls-auth-clients-user", field)
    assert client_of(server, name, uris).acl_whoami() == user
    entries = [(entry["reason"], entry["username"]) for entry in admin.acl_log()]
    assert entries == [("tls-cert", each) for each in logged]
    assert admin.info("stats")["acl_access_denied_tls_cert"] == len(logged)


def test_a_new_user_changes_no_confirmed_login(server: TlsServer) -> None:
    earlier = client_of(server, "late")
    assert earlier.acl_whoami() == "default"
    server.connect().execute_command(f"ACL SETUSER late {READER}")
    assert earlier.acl_whoami() == "default"
    assert client_of(server, "late").acl_whoami() == "late"


def test_a_node_that_missed_a_user_does_not_leave_its_certificate_default() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (node, _) = cluster.leader(), cluster.followers()
        cluster.cut(node)
        assert leader.call("ACL", "SETUSER", "late", "on") == b"OK"
        client, users = node.raw_client(), node.machine.node.users
        session = node.machine.node.clients[client.call("CLIENT", "ID")]
        users.log_in_by_certificate(session, [b"late"])  # the simulator has no TLS
        cluster.heal(settle=False)
        wait_until(lambda: users.find(b"late"))
        assert client.reply() == "closed"


def test_http_requests_do_not_get_the_user_of_the_servers_certificate(server: TlsServer) -> None:
    admin, port = server.connect(), listening_port()
    admin.execute_command("ACL SETUSER default off")
    admin.config_set("http-port", port)
    wait_until(lambda: status_at(port, "/kv/a"))
    assert status_at(port, "/kv/a") == 401
    assert status_at(port, "/kv/a", "reader:pw") == 404


def test_a_failover_on_the_sentinel_port_needs_the_users_permission(server: TlsServer) -> None:
    port = listening_port()
    server.stop()
    server.options += ("--sentinel-port", str(port))
    server.start()

    def failover(client) -> str:
        return error_of(lambda: client.execute_command("SENTINEL", "FAILOVER", "mymaster"))

    assert "no permissions" in failover(client_of(server, "reader", port=port))
    server.connect().config_set("requirepass", "secret")
    assert "NOGOODSLAVE" in failover(server.connect(port=port))
    assert "NOGOODSLAVE" in failover(client_of(server, "reader", port=port, password="secret"))


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_session_resumes_with_its_user_only_while_that_is_allowed(server, version) -> None:
    context = ssl.create_default_context(cafile=server.authority.cert)
    context.verify_flags, context.maximum_version = ssl.VERIFY_DEFAULT, version
    context.load_cert_chain(*server.authority.issue("reader"))

    def connect(session: ssl.SSLSession | None) -> tuple[ssl.SSLSession, bool]:
        plain = socket.create_connection(("127.0.0.1", server.tls_port), 10)
        with context.wrap_socket(plain, server_hostname="localhost", session=session) as secure:
            secure.sendall(b"ACL WHOAMI\r\n")
            assert b"reader" in secure.recv(100)
            return secure.session, secure.session_reused

    assert connect(connect(None)[0])[1]
    server.connect().config_set("tls-session-caching", "no")
    assert not connect(connect(None)[0])[1]
