"""PUBLISH keeps its place among a client's commands, but does not hold up the later ones."""

import pytest

from tests.harness.client import Client, Command
from tests.harness.simulated import SimulatedNode
from tests.server.node.frontend.placements import Placement, placed

everywhere = pytest.mark.parametrize("name", ["standalone", "leader", "follower", "cluster"])


def subscriber_of(place: Placement, node: SimulatedNode) -> Client:
    subscriber = node.raw_client()
    assert subscriber.call("SUBSCRIBE", "news") == [b"subscribe", b"news", 1]
    place.cluster.advance(0.1)
    return subscriber


def keys_of(place: Placement) -> list[bytes]:
    """Return keys that the node accepts: in cluster mode, of several partitions."""
    if place.node.machine.node.in_cluster_mode:
        return place.cluster.keys_led_by(place.node, 7)
    return [b"key"]


def publishing(way: str, key: bytes, text: str) -> list[Command]:
    """Return commands that write a key, and then publish a message."""
    if way == "plain":
        return [["INCR", key], ["PUBLISH", "news", text]]
    if way == "transaction":
        return ["MULTI", ["INCR", key], ["PUBLISH", "news", text], "EXEC"]
    if way == "only message":
        return [["INCR", key], "MULTI", ["PUBLISH", "news", text], "EXEC"]
    source = "redis.call('INCR', KEYS[1]) return redis.call('PUBLISH', 'news', ARGV[1])"
    return [["EVAL", source, "1", key, text]]


@everywhere
@pytest.mark.parametrize("way", ["plain", "transaction"])
def test_writes_between_messages_share_their_entries(name: str, way: str) -> None:
    with placed(name) as place:
        subscriber, replicas = subscriber_of(place, place.node), place.node.machine.node.replicas()
        before = sum(replica.raft.last_index for replica in replicas)
        commands = [each for at in range(40) for each in publishing(way, b"{t}n", str(at))]
        replies = place.node.pipeline(*commands)
        assert replies[-1] == (1 if way == "plain" else [40, 1])
        assert sum(replica.raft.last_index for replica in replicas) == before + 1
        assert [int(each[2]) for each in subscriber.replies(40)] == list(range(40))


@everywhere
def test_a_message_waits_for_the_commit_of_earlier_writes(name: str) -> None:
    with placed(name) as place:
        subscriber, publisher = subscriber_of(place, place.node), place.node.raw_client()
        assert subscriber.call("SSUBSCRIBE", "{t}news") == [b"ssubscribe", b"{t}news", 1]
        for node in place.cluster.nodes:
            node.hang_disk(0.3)
        publisher.send_all("SET {t}a 1", "PUBLISH news x", "SPUBLISH {t}news y")
        place.cluster.advance(0.2)
        assert subscriber.call("PING") == [b"pong", b""]
        assert [each[2] for each in subscriber.replies(2)] == [b"x", b"y"]
        assert publisher.replies(3) == [b"OK", 1, 1]


def test_in_cluster_mode_a_message_waits_for_a_write_behind_it_but_not_for_blpop() -> None:
    with placed("cluster") as place:
        subscriber, publisher = subscriber_of(place, place.node), place.node.raw_client()
        for node in place.cluster.nodes:
            node.hang_disk(0.3)
        publisher.send_all("PUBLISH news x", "SET {t}a 1", "BLPOP {t}replies 0")
        place.cluster.advance(0.2)
        assert subscriber.call("PING") == [b"pong", b""]
        assert subscriber.reply()[2] == b"x"
        assert publisher.replies(2) == [1, b"OK"]


@everywhere
def test_a_message_behind_an_unanswered_read_waits_for_the_write_behind_it(name: str) -> None:
    with placed(name) as place:
        subscriber, publisher = subscriber_of(place, place.node), place.node.raw_client()
        for node in place.cluster.nodes:
            node.hang_disk(0.4)
            if node is not place.node:
                place.cluster.delay(node, place.node, 0.02)
        publisher.send_all("GET {t}a")
        place.cluster.advance(0.005)
        publisher.send_all("PUBLISH news x", "SET {t}a 1")
        place.cluster.advance(0.2)
        assert subscriber.call("PING") == [b"pong", b""]
        assert subscriber.reply()[2] == b"x"
        assert place.node.call("GET", "{t}a") == b"1"
        assert publisher.replies(3) == [None, 1, b"OK"]


def test_in_cluster_mode_messages_keep_the_order_of_their_writes() -> None:
    with placed("cluster") as place:
        subscriber = subscriber_of(place, place.node)
        clients = [place.node.raw_client() for _ in range(3)]
        for node in place.cluster.nodes:
            node.hang_disk(0.1)
        for at, way in enumerate(["plain", "transaction", "script"] * 2):
            clients[at % 3].send_all(*publishing(way, b"{t}n", str(at)))
            place.cluster.advance(0.002)
        assert [int(each[2]) for each in subscriber.replies(6)] == list(range(6))


@everywhere
@pytest.mark.parametrize("per_write", [1, 3, 50])
def test_the_messages_of_one_client_keep_their_order(name: str, per_write: int) -> None:
    ways = ["plain", "script", "transaction", "script", "only message", "plain", "transaction"] * 4
    with placed(name) as place:
        subscribers = [subscriber_of(place, node) for node in place.writable]
        publisher, keys = place.node.raw_client(), keys_of(place)
        steps = [publishing(way, keys[at * 3 % len(keys)], str(at)) for at, way in enumerate(ways)]
        for start in range(0, len(steps), per_write):
            publisher.send_all(*[each for step in steps[start:][:per_write] for each in step])
            place.cluster.advance(0.001)
        for subscriber in subscribers:
            texts = [int(each[2]) for each in subscriber.replies(len(ways))]
            assert texts == list(range(len(ways)))
        assert publisher.replies(sum(map(len, steps)))[-1][1] == len(subscribers)


@everywhere
def test_client_reply_applies_from_its_place_in_a_pipeline(name: str) -> None:
    incr = "INCR {t}n"
    with placed(name) as place:
        client = place.node.raw_client()
        client.send_all(incr, "CLIENT REPLY SKIP", incr, incr, "CLIENT REPLY OFF", incr)
        client.send_all("PUBLISH news x", "CLIENT REPLY ON", incr)
        assert client.replies(4) == [1, 3, b"OK", 5]


WAITING_COMMANDS: list[list[Command]] = [
    ["PING"],
    ["HELLO 2"],
    ["RESET"],
    ["DBSIZE"],
    ["WATCH {t}n", "UNWATCH"],
    ["WAIT 0 0"],
    ["SUBSCRIBE other", "UNSUBSCRIBE"],
    ["CLIENT LIST"],
    ["MULTI", "SELECT 0", "SET {t}a 1", "EXEC"],
    ["LRANGE {t}long 0 -1"],
    ["RPUSH {t}jobs x", "XREAD BLOCK 0 STREAMS {t}events 0"],
]


@pytest.mark.slow
@everywhere
@pytest.mark.parametrize("ending", ["close", "reset"])
def test_what_a_client_has_sent_runs_after_it_has_gone(name: str, ending: str) -> None:
    with placed(name) as place:
        node, subscriber = place.node, subscriber_of(place, place.node)
        assert node.call("RPUSH", "{t}long", *["x" * 100_000] * 12) == 12
        assert node.call("XADD", "{t}events", "1-1", "field", "value") == b"1-1"
        for waiting in WAITING_COMMANDS:
            assert node.call("SET", "{t}n", "0") == b"OK"
            client = node.raw_client()
            client.send_all(*["INCR {t}n", "PUBLISH news x", *waiting] * 2, "INCR {t}n")
            place.cluster.advance(0.001)
            getattr(client.socket, ending)()
            place.cluster.advance(0.3)
            assert node.call("GET", "{t}n") == b"3", waiting
            assert [each[2] for each in subscriber.replies(2)] == [b"x", b"x"]
        place.cluster.advance(0.1)
        assert node.info("clients")["connected_clients"] == "2"


@everywhere
@pytest.mark.parametrize("ending", ["close", "reset"])
def test_nothing_runs_behind_a_call_that_has_blocked_when_its_client_goes(
    name: str, ending: str
) -> None:
    with placed(name) as place:
        for blocking in ("BLPOP {t}jobs 0", "WAIT 9 0"):
            client = place.node.raw_client()
            assert client.pipeline("SET {t}a 1") == [b"OK"]
            client.send_all(blocking, "INCR {t}n")
            place.cluster.advance(0.1)
            getattr(client.socket, ending)()
            place.cluster.advance(0.1)
            assert place.node.info("clients")["connected_clients"] == "1"
        assert place.node.pipeline("RPUSH {t}jobs x", "LLEN {t}jobs", "GET {t}n") == [1, 1, None]
