"""Keyspace events and the messages of a transaction or script arrive in the order of its commands."""

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedServer
from tests.server.node.pubsub.listener import Listener

EVENTS = "--notify-keyspace-events", "KA"
SCRIPT = """
for _, key in ipairs(KEYS) do redis.call('PUBLISH', 'news', 'before') redis.call('SET', key, 1) end
"""
FIRST = "MULTI", "PUBLISH news before", "SET {k}a 1", "PUBLISH news before", "SET {k}b 1"
CALLS = {
    "transaction": [*FIRST, "EXEC"],
    "transaction with a script": [*FIRST, ["EVAL", "return 1", "1", "{k}a"], "EXEC"],
    "transaction with a geo search": [*FIRST, "GEORADIUS {k}g 1 1 1 m STORE {k}d", "EXEC"],
    "script": [["EVAL", SCRIPT, "2", "{k}a", "{k}b"]],
}
EXPECTED = [b"before", b"set", b"before", b"set"]


@pytest.mark.parametrize("name", CALLS)
@pytest.mark.parametrize("is_cluster", [False, True])
def test_events_and_messages_alternate(name, is_cluster):
    with SimulatedCluster(*EVENTS) if is_cluster else SimulatedServer(*EVENTS) as nodes:
        node = nodes.leader_of(b"k") if is_cluster else nodes.leader()
        listener, writer = Listener(node, "PSUBSCRIBE *"), node.raw_client()
        for call in CALLS[name]:
            writer.pipeline(call)
        nodes.advance(0.1)
        assert listener.poll() == EXPECTED


@pytest.mark.parametrize("name", CALLS)
def test_the_writer_gets_them_after_its_reply(name):
    with SimulatedServer(*EVENTS) as server:
        listener = Listener(server.leader(), "PSUBSCRIBE *")
        listener.client.pipeline(*CALLS[name])
        server.advance(0.1)
        assert listener.poll() == EXPECTED
