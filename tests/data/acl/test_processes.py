"""ACL users on real processes: after restarts, during loading, and on a joining node."""

import json
import socket
import ssl
import time
from itertools import count
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.exceptions import NoPermissionError
from redis.retry import Retry

from tests.harness.certificates import Authority
from tests.harness.client import InlineClient
from tests.harness.local_cluster import SECRET, LocalCluster, LocalNode, replies_of
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import address, wait_for_log
from tests.server.node.host.test_loading import connect, fill
from tests.server.node.tls import AT_ONCE, TlsServer

pytestmark = pytest.mark.system


def as_bob(port: int) -> redis.Redis:
    retry = Retry(NoBackoff(), 0)
    return redis.Redis(port=port, username="bob", password="pw", socket_timeout=30, retry=retry)


def test_users_survive_a_restart_and_a_snapshot(tmp_path: Path) -> None:
    with ServerProcess(tmp_path) as server, redis.Redis(port=server.port) as client:
        client.acl_setuser(
            "bob", enabled=True, passwords=["+pw"], keys=["a*"], categories=["+@all"]
        )
        client.execute_command("BGSAVE")
        client.acl_setuser(
            "admin", enabled=True, passwords=["+pw"], keys=["*"], categories=["+@all"]
        )
        client.execute_command("ACL", "SETUSER", "default", "off")
        before = redis.Redis(port=server.port, username="admin", password="pw").acl_list()
    with ServerProcess(tmp_path) as server:
        with pytest.raises(redis.AuthenticationError):
            redis.Redis(port=server.port, retry=AT_ONCE).ping()
        assert redis.Redis(port=server.port, username="admin", password="pw").acl_list() == before
        with pytest.raises(NoPermissionError):
            as_bob(server.port).get("b")


def test_server_enforces_the_last_known_users_while_loading(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        server.ask(b"ACL SETUSER admin on >pw ~* &* +@all")
        server.ask(b"SAVE", 30)
        fill(server)
        assert server.ask(b"ACL SETUSER default off") == b"+OK\r\n"
        server.kill()
        server.launch()
        with connect(server) as connection:
            deadline = time.monotonic() + 30
            loading = b"LOADING Redis is loading the dataset in memory"
            seen = 0
            reply = loading
            while reply == loading and time.monotonic() < deadline:
                connection.sendall(
                    b"RESET\r\nCONFIG GET port\r\nAUTH admin pw\r\nACL SETUSER x on\r\n"
                )
                _, config, login, changed = replies_of(connection, 4)
                assert str(config) == "NOAUTH Authentication required."
                assert login == b"OK"
                reply = str(changed).encode() if changed != b"OK" else b"OK"
                seen += reply == loading
            assert seen
            assert reply == b"OK"


def test_permissions_change_even_if_the_users_file_cannot_be_written(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, redis.Redis(port=server.port) as client:
        client.execute_command("ACL", "SETUSER", "bob", "on", ">pw", "~*", "+@all")
        bob = as_bob(server.port)
        assert bob.get("a") is None
        (tmp_path / "data" / "users.new").mkdir()  # the file cannot be written
        client.execute_command("ACL", "SETUSER", "bob", "-get")
        with pytest.raises(NoPermissionError):
            bob.get("a")


def test_permissions_change_during_a_tls_handshake(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    context = ssl.create_default_context(cafile=authority.cert)
    with TlsServer(tmp_path / "data", authority=authority, own=authority.issue("server")) as server:
        context.load_cert_chain(server.client.cert, server.client.key)

        def next_id() -> int:
            return int(server.ask(b"CLIENT ID")[1:])

        expected = count(next_id() + 1)
        with socket.create_connection(("127.0.0.1", server.tls_port), 30) as plain:
            # The new connection has used up a client ID
            wait_until(lambda: next_id() > next(expected))
            assert server.ask(b"ACL SETUSER default -get") == b"+OK\r\n"
            with context.wrap_socket(plain, server_hostname="localhost") as connection:
                connection.sendall(b"GET a\r\n")
                assert connection.recv(100).startswith(b"-NOPERM ")


def test_empty_user_name_is_refused(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        assert (
            server.ask(b'ACL SETUSER "" on nopass +eval')
            == b"-ERR the username must not be empty\r\n"
        )


def test_new_node_without_a_replica_enforces_the_acl_of_its_cluster(tmp_path: Path) -> None:
    small = ("--cluster-partitions", "1", "--cluster-replication-factor", "1", *SECRET)
    with (
        LocalCluster(tmp_path, *small, count=1) as local_cluster,
        InlineClient(local_cluster.nodes[0]) as admin,
    ):
        assert admin.until_run("ACL SETUSER bob on >pw ~* &* +@all") == b"OK"
        assert admin.until_run("ACL SETUSER default off") == b"OK"
        new = LocalNode(tmp_path / "new", "--cluster-join", address(local_cluster.nodes[0]), *small)
        local_cluster.nodes.append(new)
        new.launch()
        wait_for_log(new, "respkv cluster add")
        with InlineClient(new) as unauthenticated:
            assert admin.until_run(f"CLUSTER MEET 127.0.0.1 {new.port}") == b"OK"

            def is_closed() -> bool:
                reply = unauthenticated("FLUSHALL")
                assert reply != b"OK"
                return bool(reply == "closed")

            wait_until(is_closed)
        with InlineClient(new) as bob:
            assert bob("PING").startswith("NOAUTH")
            assert bob("AUTH bob pw") == b"OK"
            assert bob.until_run("PUBLISH a b") == 0
            # The replica may move to the new node. A DELUSER that is interrupted by the leadership
            # transfer returns 0 when retried.
            wait_until(lambda: not json.loads(admin("RESPKV.MEMBERS"))["moving"])
            assert admin.until_run("ACL DELUSER bob") == 1
            wait_until(lambda: bob("PING") == "closed")
