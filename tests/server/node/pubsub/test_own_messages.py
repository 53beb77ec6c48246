"""A client's own message follows the reply to the command that has caused it."""

import pytest

from tests.harness.simulated import SimulatedServer
from tests.server.node.pubsub.test_invalidation_order import A, B, invalidation, place  # noqa: F401

CHANNEL = b"{k}news"
PUBLISH = "redis.call('PUBLISH', ARGV[1], ARGV[2]) return 7"
WRITE_AND_PUBLISH = "redis.call('SET', KEYS[1], 1) " + PUBLISH
QUEUED = b"QUEUED"


def message(text, channel=CHANNEL):
    return [b"message", channel, text]


def subscriber(node, *command):
    client = node.raw_client(resp=3)
    client.call(*command or ("SUBSCRIBE", CHANNEL))
    return client


CALLS = {
    "publish": ([["PUBLISH", CHANNEL, "m"]], [1]),
    "behind a write": ([["SET", A, "1"], ["PUBLISH", CHANNEL, "m"]], [b"OK", 1]),
    "transaction": (
        ["MULTI", ["PUBLISH", CHANNEL, "m"], "PING", "EXEC"],
        [b"OK", QUEUED, QUEUED, [1, b"PONG"]],
    ),
    "transaction that reads": (
        ["MULTI", ["PUBLISH", CHANNEL, "m"], ["GET", B], "EXEC"],
        [b"OK", QUEUED, QUEUED, [1, None]],
    ),
    "transaction that writes": (
        ["MULTI", ["PUBLISH", CHANNEL, "m"], ["SET", A, "1"], "EXEC"],
        [b"OK", QUEUED, QUEUED, [1, b"OK"]],
    ),
    "transaction with a script": (
        ["MULTI", ["EVAL", WRITE_AND_PUBLISH, "1", A, CHANNEL, "m"], "EXEC"],
        [b"OK", QUEUED, [7]],
    ),
    "script": ([["EVAL", PUBLISH, "1", A, CHANNEL, "m"]], [7]),
    "script without keys": ([["EVAL", PUBLISH, "0", CHANNEL, "m"]], [7]),
    "script behind a write": (
        [["SET", A, "1"], ["EVAL", WRITE_AND_PUBLISH, "1", A, CHANNEL, "m"]],
        [b"OK", 7],
    ),
    "script without keys behind a write": (
        [["SET", A, "1"], ["EVAL", PUBLISH, "0", CHANNEL, "m"]],
        [b"OK", 7],
    ),
}


def test_the_message_follows_the_reply(place):  # noqa: F811
    client = subscriber(place[1])
    for name, (commands, replies) in CALLS.items():
        client.send_all(*commands)
        assert client.replies(len(replies) + 1) == [*replies, message(b"m")], name


def test_a_shard_message_follows_the_reply(place):  # noqa: F811
    client = subscriber(place[1], "SSUBSCRIBE", CHANNEL)
    client.send("SPUBLISH", CHANNEL, "m")
    assert client.replies(2) == [1, [b"smessage", CHANNEL, b"m"]]


@pytest.mark.parametrize("command", [["PUBLISH"], ["EVAL", WRITE_AND_PUBLISH, "1", A]])
def test_each_message_of_a_pipeline_follows_its_reply(place, command, request):  # noqa: F811
    client, reply = subscriber(place[1]), 1 if command == ["PUBLISH"] else 7
    client.send_all([*command, CHANNEL, "1"], [*command, CHANNEL, "2"])
    if "follower" in request.node.name:  # the messages come back from the leader
        assert client.replies(4) == [reply, reply, message(b"1"), message(b"2")]
    else:
        assert client.replies(4) == [reply, message(b"1"), reply, message(b"2")]


def test_each_keyspace_event_follows_the_reply_to_its_write(place):  # noqa: F811
    channel = b"__keyevent@0__:set"
    place[1].call("CONFIG", "SET", "notify-keyspace-events", "E$")
    client = subscriber(place[1], "SUBSCRIBE", channel)
    client.send_all(["SET", A, "1"], ["SET", B, "1"])
    assert client.replies(4) == [b"OK", message(A, channel), b"OK", message(B, channel)]


def test_a_muted_reply_does_not_hold_the_message(place):  # noqa: F811
    client = subscriber(place[1])
    client.send_all("CLIENT REPLY OFF", ["PUBLISH", CHANNEL, "m"])
    assert client.reply() == message(b"m")


def test_a_script_tracks_only_the_keys_that_it_reads(place):  # noqa: F811
    node = place[1]
    client = subscriber(node, "CLIENT", "TRACKING", "ON")
    for command in ("EVAL", "EVAL_RO"):
        client.call(command, "return redis.call('GET', KEYS[1])", "2", A, B)
        node.call("SET", B, "1")
        node.call("SET", A, "1")
        assert client.reply() == invalidation(A)


def test_an_eviction_that_a_write_causes_precedes_the_next_reply():
    with SimulatedServer("--maxmemory-policy", "volatile-random") as server:
        node = server.leader()
        client = subscriber(node, "CLIENT", "TRACKING", "ON")
        client.pipeline(["SET", A, "1", "EX", "1000"], ["GET", A])
        node.call("CONFIG", "SET", "maxmemory", "1mb")
        assert client.call("SETBIT", B, str(16 << 20), "1") == 0
        assert [client.call("GETBIT", B, "0"), client.reply()] == [invalidation(A), 0]
