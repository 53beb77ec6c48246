"""A connection's state has the same effects when the leader runs its commands for a follower."""

import hashlib
from typing import Any

import pytest

from tests.harness.client import Client
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

GET = ["EVAL", "return redis.call('GET', KEYS[1])", "1", "k"]
SET = ["EVAL", "return redis.call('SET', KEYS[1], 1)", "1", "k"]
NOTHING = ["EVAL", "return 0", "1", "k"]
GET_SET = ["EVAL", "redis.call('GET', KEYS[1]) redis.call('SET', KEYS[1], 1)", "1", "k"]
SET_GET = ["EVAL", "redis.call('SET', KEYS[1], 1) redis.call('GET', KEYS[1])", "1", "k"]
FILL = ["EVAL", "redis.call('SET', 'large', string.rep('x', 1100000))", "0"]  # a whole entry
ENDLESS = ["EVAL", "while true do end", "0"]

# Options of CLIENT TRACKING, a pipeline, and how many invalidations follow: at once, and after
# another client has written the key.
TRACKING: list[tuple[str, list[Any], int, int]] = [
    ("", [GET], 0, 1),
    ("", [NOTHING], 0, 0),
    ("", [GET_SET], 1, 0),
    ("", [SET_GET], 0, 1),
    ("", [GET, SET, GET], 1, 1),
    ("", [GET, FILL, SET, GET], 1, 1),
    ("", [SET, ["EVAL_RO", *GET[1:]]], 0, 1),
    ("", ["MULTI", "PING", "PTTL other", ["EVAL_RO", *GET[1:]], "EXEC"], 0, 1),
    ("", [NOTHING, "MULTI", "INCR views", "GET k", "EXEC"], 0, 1),
    ("", [NOTHING, "MULTI", "INCR views", "OBJECT ENCODING k", "EXEC"], 0, 1),
    ("", [NOTHING, "MULTI", "GET k", "SET k 1", "EXEC"], 1, 0),
    ("", [NOTHING, "MULTI", "SET k 1", "GET k", "EXEC"], 0, 1),
    ("", [GET, ["EVAL", "redis.call('FLUSHALL')", "0"]], 1, 0),
    ("", ["AUTH app any", "MULTI", GET, "EXEC"], 0, 1),
    ("NOLOOP", [GET, SET], 0, 0),
    ("NOLOOP", [GET, "SET k 1", GET], 0, 1),
    ("BCAST", [SET], 1, 1),
    ("BCAST NOLOOP", [SET], 0, 1),
    ("OPTIN", [GET], 0, 0),
    ("OPTIN", ["CLIENT CACHING YES", GET], 0, 1),
    ("OPTIN", ["CLIENT CACHING YES", NOTHING, GET], 0, 0),
    ("OPTIN", ["CLIENT CACHING YES", "MULTI", NOTHING, "GET k", "EXEC"], 0, 1),
    ("OPTOUT", ["CLIENT CACHING NO", GET], 0, 0),
    ("OPTOUT", ["CLIENT CACHING NO", NOTHING, GET], 0, 1),
    ("OPTOUT", ["CLIENT CACHING NO", "GET", GET], 0, 1),
    ("OPTOUT", ["CLIENT CACHING NO", "UNKNOWN", GET], 0, 1),
    ("OPTIN", ["CLIENT CACHING YES", "GET", GET], 0, 0),
    ("OPTIN", ["CLIENT CACHING YES", "CLIENT SETNAME", GET], 0, 1),
]


def invalidations(group: SimulatedReplicatedCluster, client: Client, *commands: Any) -> int:
    """Send commands, and count the invalidations that arrive with their replies or soon after."""
    client.send_all(*commands)
    group.advance(0.2)
    client.send("ECHO", "end")
    replies = iter(client.reply, b"end")
    return sum(isinstance(reply, list) and reply[:1] == [b"invalidate"] for reply in replies)


def tracked(
    group: SimulatedReplicatedCluster, node: SimulatedNode, options: str, commands: list[Any]
) -> tuple[int, int]:
    with node.raw_client(3) as client:
        client.pipeline(f"CLIENT TRACKING ON {options}")
        at_once = invalidations(group, client, *commands)
        group.nodes[0].call("SET", "k", "2")
        return at_once, invalidations(group, client, "PING")


@pytest.mark.slow
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_tracking_is_the_same_on_every_node(group: SimulatedReplicatedCluster, role: str) -> None:
    node = group.leader() if role == "leader" else group.followers()[0]
    node.pipeline("ACL SETUSER app on nopass +@all ~k")
    seen = [(*case[:2], *tracked(group, node, *case[:2])) for case in TRACKING]
    assert seen == TRACKING


def test_noloop_spares_only_the_writer_within_one_batch(group: SimulatedReplicatedCluster) -> None:
    follower = group.followers()[0]
    clients = [follower.raw_client(3) for _ in range(2)]
    for client in clients:
        client.pipeline("CLIENT TRACKING ON NOLOOP", "GET k")
    follower.pause()
    clients[0].send_all(SET)
    clients[1].send_all(NOTHING)
    group.advance(0.01)
    follower.resume()
    assert [invalidations(group, client, "PING") for client in clients] == [0, 1]


def test_a_transaction_caches_its_script_only_if_it_runs(group: SimulatedReplicatedCluster) -> None:
    client = group.followers()[0].raw_client()
    for source, is_aborted in (("return 1", False), ("return 2", True)):
        client.pipeline("WATCH k", "SET k 1" if is_aborted else "PING")
        by_name = ["EVALSHA", hashlib.sha1(source.encode()).hexdigest(), "0"]
        replies = client.pipeline("MULTI", ["EVAL", source, "0"], "EXEC", "MULTI", by_name, "EXEC")
        assert str(replies[-1][0])[:8] == ("NOSCRIPT" if is_aborted else "1")


def test_hello_in_a_transaction_sets_the_version_of_its_reply(
    group: SimulatedReplicatedCluster,
) -> None:
    for node in group.nodes:
        commands = "MULTI", "HELLO 3", "HSET h a 1", NOTHING, "HGETALL h", "EXEC"
        assert node.pipeline(*commands)[-1][-1] == {b"a": b"1"}


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_clients_of_every_node_hear_busy(role: str) -> None:
    with SimulatedReplicatedCluster("--busy-reply-threshold", "500") as group:
        runner = (group.leader() if role == "leader" else group.followers()[0]).raw_client()
        runner.send_all(ENDLESS)
        group.advance(0.05)
        runner.send_all("INCR own")
        pipelines = ["INCR n", "ECHO x", "GET n"], ["GET n"], ["BLPOP list 0"], [SET], ["WATCH n"]
        waiting = [(node.raw_client(), each) for node in group.nodes for each in pipelines]
        for _ in ("before the threshold", "after it"):
            for client, commands in waiting:
                client.send_all(*commands)
                group.advance(0.005)
            for client, commands in waiting:
                replies = [str(reply)[:4] for reply in client.replies(len(commands))]
                assert replies == ["b'x'" if each == "ECHO x" else "BUSY" for each in commands]
        assert group.followers()[1].call("SCRIPT", "KILL") == b"OK"
        killed, own = runner.replies(2)
        assert ("killed" in str(killed), own) == (True, 1)
        for client, _ in waiting:
            assert client.pipeline("INCR after", "MGET n k")[1] == [None, None]
        wait_until(lambda: all(node.machine.node.replica.is_settled for node in group.nodes))
