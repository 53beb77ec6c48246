"""ACL users in cluster mode and in replicated mode: every node enforces a change."""

from functools import partial

import pytest
import redis
from redis.exceptions import NoPermissionError

from respkv.replication.consensus.restrictions import STATE_LOST
from tests.harness.client import InlineClient, call_with_retries
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until


def as_bob(node: SimulatedNode) -> redis.Redis:
    return node.redis(username="bob", password="pw")


def may_log_in(node: SimulatedNode) -> bool:
    try:
        return as_bob(node).ping()
    except redis.AuthenticationError:
        return False


@pytest.mark.slow
@pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])
def test_all_nodes_enforce_a_change_once_it_is_acknowledged(kind: type[SimulatedCluster]) -> None:
    with kind() as nodes:
        for node in nodes.nodes:
            assert node.call("ACL", "SETUSER", "bob", "on", ">pw", "~*", "+@all") == b"OK"
            clients = [as_bob(each) for each in nodes.nodes]
            assert all(client.ping() for client in clients)
            assert node.call("ACL", "SETUSER", "bob", "-config") == b"OK"
            for client in clients:
                with pytest.raises(NoPermissionError):
                    client.config_get("port")
            assert node.call("ACL", "DELUSER", "bob") == 1
            assert not any(map(may_log_in, nodes.nodes))
            for client in clients:
                with pytest.raises(redis.AuthenticationError):  # the client must authenticate again
                    client.ping()
        assert nodes.nodes[0].call("ACL", "SETUSER", "default", "resetkeys") == b"OK"
        for node in nodes.nodes:
            with pytest.raises(NoPermissionError):
                node.redis().get("a")


@pytest.mark.parametrize("position", [0, 1, 2])
def test_a_script_has_the_permissions_of_its_caller_on_any_node(position: int) -> None:
    with SimulatedReplicatedCluster() as nodes:
        nodes.nodes[0].call("ACL", "SETUSER", "bob", "on", ">pw", "~a*", "+@all")
        nodes.nodes[0].call("SET", "b", "secret")
        client = as_bob(nodes.nodes[position])
        for text in ("return redis.call('GET', 'b')", "redis.call('SET', 'b', 'x')"):
            with pytest.raises(redis.ResponseError, match="No permissions to access a key"):
                client.eval(text, 0)
            with client.pipeline() as transaction:
                transaction.eval(text, 0)
                with pytest.raises(redis.ResponseError, match="No permissions to access a key"):
                    transaction.execute()
        assert client.eval("return redis.call('SET', 'a', 'x')", 0) == b"OK"
        assert nodes.nodes[position].call("GET", "b") == b"secret"
        with nodes.nodes[position].raw_client() as connection:
            connection.send_bytes(b"AUTH bob pw\r\n")
            assert connection.replies(1) == [b"OK"]
            connection.send_bytes(b"EVAL \"return redis.call('GET','b')\" 0\r\nAUTH default x\r\n")
            refused, login = connection.replies(2)
            assert "No permissions to access a key" in str(refused)
            assert login == b"OK"
        assert client.execute_command("ACL", "DELUSER", "bob") == 1  # the reply precedes the close


@pytest.mark.parametrize(("reads", "at_leader"), [("READONLY", False), ("READWRITE", True)])
def test_a_delayed_read_sees_nothing_written_after_its_permission_was_revoked(
    reads: str, at_leader: bool
) -> None:
    """This holds for follower reads and for lease reads."""
    with (
        SimulatedReplicatedCluster("--read-consistency", "lease") as nodes,
        InlineClient(nodes.leader()) as admin,
    ):
        assert admin("ACL SETUSER bob on >pw ~* +@all") == b"OK"
        with InlineClient(nodes.leader() if at_leader else nodes.followers()[0], "bob pw") as bob:
            assert bob(reads) == b"OK"
            lines = [*["WATCH b", "SET b 1"] * 200, "WATCH b", "GET x"]  # each WATCH waits
            bob.send_all(*lines)
            bob.reply()
            assert admin("ACL SETUSER bob resetkeys ~b") == b"OK"
            assert admin("SET x hidden") == b"OK"
            assert [bob.reply() for _ in lines[1:]][-1] != b"hidden"


def test_clients_of_a_cut_off_node_are_refused_and_then_disconnected() -> None:
    with SimulatedReplicatedCluster() as nodes:
        leader, isolated = nodes.leader(), nodes.followers()[0]
        with InlineClient(isolated) as bob:
            call_with_retries(leader, "ACL SETUSER bob on >pw ~* &* +@all")
            wait_until(lambda: bob("AUTH bob pw") == b"OK")
            assert [bob("MULTI"), bob.until_run("SET a 1")] == [b"OK", b"QUEUED"]
            assert isolated.call("CONFIG", "SET", "cluster-hold-ms", "300") == b"OK"
            nodes.cut(isolated)
            call_with_retries(leader, "ACL DELUSER bob")
            call_with_retries(leader, "ACL SETUSER default >sesame")
            for reply in bob.pipeline("EXEC", "MONITOR", "PUBLISH a b", "ACL SETUSER bob on"):
                assert "TRYAGAIN no leader has confirmed" in reply
            with InlineClient(isolated) as stranger:
                assert stranger("PING") == b"PONG"
                nodes.heal(settle=False)  # the harness does not know the new password
                wait_until(lambda: stranger("PING") == "closed")
            assert bob("PING") == "closed"
            assert call_with_retries(leader, "GET a") is None


def test_a_cut_off_node_does_not_rely_on_its_last_confirmation_of_the_acl() -> None:
    with SimulatedReplicatedCluster("--cluster-hold-ms", "300") as nodes:
        leader, isolated = nodes.leader(), nodes.followers()[0]
        call_with_retries(leader, "ACL SETUSER bob on >pw ~a &* +@all")
        with InlineClient(isolated, "bob pw") as bob:
            assert bob.until_run("PUBLISH a b") == 0
            nodes.cut(isolated)  # no login follows there, which would force a new confirmation
            call_with_retries(leader, "ACL DELUSER bob")
            assert "TRYAGAIN no leader has confirmed" in str(bob("PUBLISH a b"))


@pytest.mark.slow
def test_a_restricted_read_takes_no_more_round_trips_than_another() -> None:
    with SimulatedReplicatedCluster() as nodes:
        call_with_retries(nodes.leader(), "ACL SETUSER bob on >pw ~a +@all")

        def duration(login: str) -> int:
            with InlineClient(nodes.followers()[0], login) as client:
                began = nodes.world.now
                assert [client("GET a") for _ in range(100)] == [None] * 100
                return nodes.world.now - began

        assert duration("bob pw") < 1.2 * duration("")


def test_a_new_leader_knows_the_last_deletion_while_it_has_uncommitted_scripts() -> None:
    with SimulatedReplicatedCluster() as nodes:
        leader, (node, other) = nodes.leader(), nodes.followers()
        assert leader.call("ACL", "SETUSER", "bob", "on", ">pw", "+@all") == b"OK"
        other.machine.node.replica.raft.restrict(STATE_LOST)
        # The node gets the entry, but crashes before it hears of the commit.
        raft = node.machine.node.replica.raft
        index = raft.last_index
        leader.hang_disk(0.1)
        deletion = nodes.spawn(partial(leader.call, "ACL", "DELUSER", "bob"))
        while raft.last_index == index:
            nodes.advance(0.001)
        node.kill()
        assert deletion.result() == 1
        nodes.stall(node, leader, 10)  # so it cannot confirm the users that it has stored
        nodes.delay(node, other, 0.02)
        node.launch()
        nodes._wait(lambda: node.machine.booted and not node.machine.node.loading)
        leader.kill()
        # The login waits for the election among scripts, which the new leader runs together.
        script = partial(node.call, "EVAL", "return redis.call('INCR', 'n')", "0")
        nodes.spawn(script)
        login = nodes.spawn(partial(node.call, "AUTH", "bob", "pw"))
        for _ in range(100):
            nodes.spawn(script)
            nodes.advance(0.01)
        assert str(login.result()).startswith("WRONGPASS")
