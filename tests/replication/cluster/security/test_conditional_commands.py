"""The commit or the read round of a restricted user's command also confirms the ACL."""

from hashlib import sha1

import pytest

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster

SCRIPT = b"return redis.call('set', KEYS[1], 'bob')"
SHA = sha1(SCRIPT).hexdigest()
UNITS = (
    "GET KEY",
    "SET KEY bob",
    "GET KEY;SET KEY bob",
    "MULTI;SET KEY bob;GET KEY;EXEC",
    "WATCH KEY;GET KEY",
    f"EVALSHA {SHA} 1 KEY",
    "RESPKV.ONCE id 1 SET KEY bob",
)
NOT_CONFIRMED = "TRYAGAIN no leader has confirmed"


def three_nodes(place: str) -> SimulatedCluster:
    if place == "cluster":
        return SimulatedCluster("--cluster-partitions", "3")
    return SimulatedReplicatedCluster()


def prepare(nodes: SimulatedCluster, place: str) -> tuple[SimulatedNode, SimulatedNode, str]:
    """Create bob; return his node, another node, and a key that his node serves."""
    if isinstance(nodes, SimulatedReplicatedCluster):
        node, key = nodes.leader() if place == "leader" else nodes.followers()[0], "key"
    else:
        node, key = nodes.nodes[0], nodes.key_led_by(nodes.nodes[0]).decode()
    assert InlineClient(node)("ACL SETUSER bob on >pw ~key* &* +@all") == b"OK"
    assert node.call("SCRIPT", "LOAD", SCRIPT) == SHA.encode()
    nodes.advance(0.8)
    return node, next(each for each in nodes.nodes if each is not node), key


def as_bob(node: SimulatedNode) -> InlineClient:
    client = InlineClient(node, "bob pw")
    assert client("PING") == b"PONG"  # confirms the login
    return client


@pytest.mark.parametrize("place", ["leader", "follower", "cluster"])
def test_a_restricted_user_waits_for_as_many_round_trips_as_default(place: str) -> None:
    with three_nodes(place) as nodes:
        node, _, key = prepare(nodes, place)
        clients = InlineClient(node), as_bob(node)
        for sender in nodes.nodes:
            sender.machine.sync_us = (100, 100)
            for recipient in nodes.nodes:
                nodes.delay(sender, recipient, 0.02)

        def round_trips(client: InlineClient, unit: str) -> int:
            began = nodes.world.now
            replies = client.pipeline(*unit.replace("KEY", key).split(";"))
            assert not any(isinstance(reply, str) for reply in replies), replies
            return (nodes.world.now - began) // 40_000

        for unit in UNITS:
            assert [round_trips(each, unit) for each in clients] == [1, 1], unit


@pytest.mark.slow
@pytest.mark.parametrize("place", ["leader", "follower", "cluster", "reconnected-follower"])
def test_a_node_that_missed_a_change_runs_nothing_for_the_old_login(place: str) -> None:
    """The new bob has the same permissions, so checking the rules again would not be enough."""
    local = ["PUBLISH a b", "EXEC", f"EVALSHA {SHA} 0", "DBSIZE"]
    with three_nodes(place) as nodes:
        node, other, key = prepare(nodes, place)
        assert InlineClient(node)("ACL SETUSER bob ~*") == b"OK"  # else SORT takes the checked path
        clients = [(as_bob(node), unit) for unit in ("GET KEY", "SORT KEY", *UNITS, *local)]
        assert [client("READONLY") for client, _ in clients[:2]] == [b"OK"] * 2
        assert clients[-3][0].pipeline("MULTI", "PUBLISH a b") == [b"OK", b"QUEUED"]
        nodes.cut(node)
        node.pause()
        clock = node.machine.monotonic_ms
        paused_ms = clock()
        nodes.advance(2)
        admin = InlineClient(other)
        assert admin.until_run("ACL DELUSER bob") == 1
        assert admin("ACL SETUSER bob on >new ~* &* +@all") == b"OK"
        for client, unit in clients:
            client.send_all(*unit.replace("KEY", key).split(";"))
        lost_ms = clock() - paused_ms  # as in a virtual machine, so the node notices nothing
        node.machine.monotonic_ms = lambda: clock() - lost_ms
        if place == "reconnected-follower":  # its writes reach the leader before it sees the change
            nodes.heal(settle=False)
        node.resume()
        nodes.advance(0.01)
        nodes.heal()
        nodes.advance(1)  # a follower sends its batches again
        for client, unit in clients:
            reply = str([client.reply() for _ in unit.split(";")][-1])
            assert NOT_CONFIRMED in reply or reply.startswith(("closed", "MOVED")), (unit, reply)
        assert node.call("GET", key) is None


@pytest.mark.parametrize("place", ["follower", "cluster"])
def test_changes_to_other_users_refuse_no_command(place: str) -> None:
    with three_nodes(place) as nodes:
        node, other, key = prepare(nodes, place)
        bob, admin = as_bob(node), InlineClient(other)
        assert bob(f"SETRANGE key{{{key}}} 2999999 x") == 3_000_000
        copy = f"COPY key{{{key}}} key2{{{key}}}"  # by its cost, each waits for the one before
        lines = [copy, f"INCR {key}"] * 30
        bob.send_all(*lines)
        changes = "ACL SETUSER eve on", "ACL DELUSER eve"
        admin.send_all(*changes)
        assert [bob.reply() for _ in lines][1::2] == list(range(1, 31))
        for count in range(31, 61):
            assert bob(f"INCR {key}") == count
        assert [admin.reply() for _ in changes] == [b"OK", 1]


def test_a_change_does_not_overtake_a_write_that_a_link_has_lost() -> None:
    with three_nodes("follower") as nodes:
        node, other, key = prepare(nodes, "follower")
        bob = as_bob(node)
        nodes.cut(node, inbound=False)
        bob.send_all(f"INCR {key}")
        nodes.advance(0.01)
        nodes.heal(settle=False)
        assert InlineClient(other)("ACL SETUSER eve on") == b"OK"
        assert bob.reply() == 1


def test_a_pipeline_awaits_conditional_commands_as_a_whole() -> None:
    with three_nodes("follower") as nodes:
        node, other, key = prepare(nodes, "follower")
        bob = as_bob(node)
        for each in nodes.nodes:
            each.hang_disk(0.3)
        bob.send_all(f"INCR {key}")
        InlineClient(other).send_all("ACL SETUSER eve on")
        nodes.advance(0.05)
        bob.send_all("GET", f"INCR {key}")
        assert [bob.reply() for _ in range(3)][::2] == [1, 2]


def test_a_suspended_node_runs_a_whole_pipeline_after_a_change_to_another_user() -> None:
    with three_nodes("follower") as nodes:
        node, other, _ = prepare(nodes, "follower")
        bob = as_bob(node)
        nodes.cut(node)
        node.pause()
        nodes.advance(2)
        assert InlineClient(other)("ACL SETUSER eve on") == b"OK"
        bob.send_all("SET key new", "PUBLISH a b", "GET key")
        node.resume()
        nodes.heal()
        assert [bob.reply() for _ in range(3)] == [b"OK", 0, b"new"]


def test_a_pipeline_of_many_round_trips_survives_a_change() -> None:
    with three_nodes("cluster") as nodes:
        node, other, key = prepare(nodes, "cluster")
        bob = as_bob(node)
        for peer in nodes.nodes:
            nodes.delay(node, peer, 0.04)
        bob.send_all(*[f"WATCH {key}", f"INCR {key}"] * 60)
        assert InlineClient(other)("ACL SETUSER eve on") == b"OK"
        assert [bob.reply() for _ in range(120)][1::2] == list(range(1, 61))


def test_a_blocked_call_behind_a_write_survives_a_change_and_a_failover() -> None:
    with SimulatedReplicatedCluster() as nodes:
        node, _, _ = prepare(nodes, "follower")
        bob, admin = as_bob(node), InlineClient(node)
        bob.send_all("SET key 1", "BLPOP keys 0")
        assert bob.reply() == b"OK"
        assert admin("ACL SETUSER eve on") == b"OK"
        nodes.leader().kill()
        assert admin.until_run("RPUSH keys x") == 1
        assert bob.reply() == [b"keys", b"x"]
