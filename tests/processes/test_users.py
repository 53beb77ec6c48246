"""Users where several nodes know them, after restarts, and while the data is loaded."""

import json
import socket
import ssl
import time
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.exceptions import NoPermissionError
from redis.retry import Retry

from tests.certificates import Authority
from tests.cluster.test_forming import wait_for_log
from tests.cluster.test_growing import address
from tests.conftest import ServerProcess
from tests.node.test_loading import connect, fill
from tests.node.tls import AT_ONCE, TlsServer
from tests.patience import wait_until
from tests.processes.fault_proxy import FaultProxy
from tests.processes.one_server import OneServer
from tests.processes.trio import Trio, TrioProcess, replies_of
from tests.users.talking import Talk, insist


def as_bob(port: int) -> redis.Redis:
    tries = Retry(NoBackoff(), 0)
    return redis.Redis(port=port, username="bob", password="pw", socket_timeout=30, retry=tries)


def may_log_in(port: int) -> bool:
    try:
        return as_bob(port).ping()
    except redis.AuthenticationError:
        return False


@pytest.mark.parametrize("kind", [Trio, OneServer])
def test_all_nodes_go_by_a_change_once_it_is_acknowledged(tmp_path: Path, kind: type[Trio]) -> None:
    with kind(tmp_path) as nodes:
        if kind is Trio:
            nodes.wait_balanced()
        ports = [node.port for node in nodes.nodes]
        for node in nodes.nodes:
            assert node.call("ACL", "SETUSER", "bob", "on", ">pw", "~*", "+@all") == b"OK"
            clients = [as_bob(port) for port in ports]
            assert all(client.ping() for client in clients)
            assert node.call("ACL", "SETUSER", "bob", "-config") == b"OK"
            for client in clients:
                with pytest.raises(NoPermissionError):
                    client.config_get("port")
            assert node.call("ACL", "DELUSER", "bob") == 1
            assert not any(map(may_log_in, ports))
            for client in clients:
                with pytest.raises(redis.AuthenticationError):  # it has to log in again
                    client.ping()
        assert nodes.nodes[0].call("ACL", "SETUSER", "default", "resetkeys") == b"OK"
        for node in nodes.nodes:
            with pytest.raises(NoPermissionError):
                redis.Redis(port=node.port).get("a")


@pytest.mark.parametrize("place", [0, 1, 2])
def test_a_script_has_the_rights_of_its_sender_whoever_runs_it(tmp_path: Path, place: int) -> None:
    with OneServer(tmp_path) as nodes:
        nodes.nodes[0].call("ACL", "SETUSER", "bob", "on", ">pw", "~a*", "+@all")
        nodes.nodes[0].call("SET", "b", "secret")
        client = as_bob(nodes.nodes[place].port)
        for text in ("return redis.call('GET', 'b')", "redis.call('SET', 'b', 'x')"):
            with pytest.raises(redis.ResponseError, match="can't access at least one of the keys"):
                client.eval(text, 0)
            with client.pipeline() as transaction:
                transaction.eval(text, 0)
                with pytest.raises(redis.ResponseError, match="can't access at least one"):
                    transaction.execute()
        assert client.eval("return redis.call('SET', 'a', 'x')", 0) == b"OK"
        assert nodes.nodes[place].call("GET", "b") == b"secret"
        with socket.create_connection(("127.0.0.1", nodes.nodes[place].port), 30) as connection:
            connection.sendall(b"AUTH bob pw\r\n")
            assert replies_of(connection, 1) == [b"OK"]
            connection.sendall(b"EVAL \"return redis.call('GET','b')\" 0\r\nAUTH default x\r\n")
            refused, login = replies_of(connection, 2)
            assert "can't access at least one" in str(refused)
            assert login == b"OK"
        assert client.execute_command("ACL", "DELUSER", "bob") == 1  # it is told, then closed


@pytest.mark.parametrize(("reads", "at_leader"), [("READONLY", False), ("READWRITE", True)])
def test_a_read_that_has_waited_sees_nothing_written_after_its_right_was_taken(
    tmp_path: Path, reads: str, at_leader: bool
) -> None:
    """Neither from a follower's copy nor in a lease."""
    with OneServer(tmp_path, "--read-consistency", "lease") as nodes, Talk(nodes.leader()) as admin:
        assert admin("ACL SETUSER bob on >pw ~* +@all") == b"OK"
        with Talk(nodes.leader() if at_leader else nodes.followers()[0], "bob pw") as bob:
            assert bob(reads) == b"OK"
            lines = [*["WATCH b", "SET b 1"] * 200, "WATCH b", "GET x"]  # each WATCH waits
            bob.send(*lines)
            bob.reply()
            assert admin("ACL SETUSER bob resetkeys ~b") == b"OK"
            assert admin("SET x hidden") == b"OK"
            assert [bob.reply() for _ in lines[1:]][-1] != b"hidden"


def test_users_outlive_a_restart_and_a_snapshot(tmp_path: Path) -> None:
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


def test_a_server_goes_by_the_last_users_while_it_loads(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        server.ask(b"ACL SETUSER admin on >pw ~* &* +@all")
        server.ask(b"SAVE", 30)
        fill(server)
        assert server.ask(b"ACL SETUSER default off") == b"+OK\r\n"
        server.kill()
        server.launch()
        with connect(server) as connection:
            ends = time.monotonic() + 30
            loading = b"LOADING Redis is loading the dataset in memory"
            seen = 0
            reply = loading
            while reply == loading and time.monotonic() < ends:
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


def test_a_full_disk_does_not_keep_old_rights(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, redis.Redis(port=server.port) as client:
        client.execute_command("ACL", "SETUSER", "bob", "on", ">pw", "~*", "+@all")
        bob = as_bob(server.port)
        assert bob.get("a") is None
        (tmp_path / "data" / "users.new").mkdir()  # the file cannot be written
        client.execute_command("ACL", "SETUSER", "bob", "-get")
        with pytest.raises(NoPermissionError):
            bob.get("a")


def test_rights_change_during_a_handshake(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    context = ssl.create_default_context(cafile=authority.cert)
    with TlsServer(tmp_path / "data", authority=authority, own=authority.issue("server")) as server:
        context.load_cert_chain(server.client.cert, server.client.key)

        def next_id() -> int:
            return int(server.ask(b"CLIENT ID")[1:])

        expected = count(next_id() + 1)
        with socket.create_connection(("127.0.0.1", server.tls_port), 30) as plain:
            wait_until(lambda: next_id() > next(expected))  # it has got the number between
            assert server.ask(b"ACL SETUSER default -get") == b"+OK\r\n"
            with context.wrap_socket(plain, server_hostname="localhost") as connection:
                connection.sendall(b"GET a\r\n")
                assert connection.recv(100).startswith(b"-NOPERM ")


def test_nobody_is_a_user_without_a_name(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        assert server.ask(b'ACL SETUSER "" on nopass +eval') == b"-ERR a user needs a name\r\n"


def test_what_a_cut_off_node_lets_in_gets_nothing_and_does_not_stay(tmp_path: Path) -> None:
    with (
        closing(FaultProxy(3)) as proxy,
        OneServer(tmp_path, "--cluster-hold-ms", "60000", proxy=proxy) as nodes,
    ):
        proxy.node_ids = [own_id(node) for node in nodes.nodes]
        leader, away = nodes.leader(), nodes.followers()[0]
        with Talk(away) as bob:
            insist(leader, "ACL SETUSER bob on >pw ~* &* +@all")
            wait_until(lambda: bob("AUTH bob pw") == b"OK")
            assert [bob("MULTI"), bob.until_run("SET a 1")] == [b"OK", b"QUEUED"]
            # There alone: the others lose their connection as well, and may have to elect.
            assert away.call("CONFIG", "SET", "cluster-hold-ms", "300") == b"OK"
            place = nodes.nodes.index(away)
            proxy.cut(*[(a, b) for a in range(3) for b in range(3) if place in (a, b)])
            proxy.drop_connections()
            insist(leader, "ACL DELUSER bob")
            insist(leader, "ACL SETUSER default >sesame")
            for reply in bob.all("EXEC", "MONITOR", "PUBLISH a b", "ACL SETUSER bob on"):
                assert "TRYAGAIN no leader has confirmed" in reply
            with Talk(away) as stranger:
                assert stranger("PING") == b"PONG"
                proxy.cut()
                wait_until(lambda: stranger("PING") == "closed")
            assert bob("PING") == "closed"
            assert insist(leader, "GET a") is None


def own_id(node: TrioProcess) -> bytes:
    lines: list[bytes] = node.call("RESPKV.CLUSTER", "NODES").splitlines()
    return next(line.split()[0] for line in lines if b"myself" in line)


def test_a_new_node_without_a_copy_goes_by_the_users_of_its_cluster(tmp_path: Path) -> None:
    small = ("--cluster-partitions", "1", "--cluster-replication-factor", "1")
    with Trio(tmp_path, *small, count=1) as trio, Talk(trio.nodes[0]) as admin:
        assert admin.until_run("ACL SETUSER bob on >pw ~* &* +@all") == b"OK"
        assert admin.until_run("ACL SETUSER default off") == b"OK"
        new = TrioProcess(tmp_path / "new", "--cluster-join", address(trio.nodes[0]), *small)
        trio.nodes.append(new)
        new.launch()
        wait_for_log(new, "respkv cluster add")
        with Talk(new) as stranger:
            assert admin.until_run(f"CLUSTER MEET 127.0.0.1 {new.port}") == b"OK"

            def is_closed() -> bool:
                reply = stranger("FLUSHALL")
                assert reply != b"OK"
                return bool(reply == "closed")

            wait_until(is_closed)
        with Talk(new) as bob:
            assert bob("PING").startswith("NOAUTH")
            assert bob("AUTH bob pw") == b"OK"
            assert bob.until_run("PUBLISH a b") == 0
            # The ring may give it the copy, and a DELUSER that a handover interrupts counts 0 next.
            wait_until(lambda: not json.loads(admin("RESPKV.MEMBERS"))["moving"])
            assert admin.until_run("ACL DELUSER bob") == 1
            wait_until(lambda: bob("PING") == "closed")
