"""The tracking table follows the open connections, and stays within the memory limit."""

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedServer


def reader_of(node, keys):
    client = InlineClient(node)
    client.pipeline("HELLO 3", "CLIENT TRACKING ON", ["MGET", *keys])
    return client


def invalidated(client):
    client.send("PING")
    return [push[1][0] for push in iter(client.reply, b"PONG")]


def tracked(node):
    stats = node.info("stats")
    return int(stats["tracking_total_keys"]), int(stats["tracking_total_items"])


def test_the_entries_of_closed_clients_go_and_the_others_stay():
    with SimulatedServer() as server:
        node = server.nodes[0]
        with reader_of(node, "ab") as first, reader_of(node, "b") as second:
            for number in range(10):
                reader_of(node, ["a", "b", str(number)]).close()
            server.advance(2)
            assert tracked(node) == (2, 3)
            node.redis().mset({"a": 1, "b": 1})
            assert (invalidated(first), invalidated(second)) == ([b"a", b"b"], [b"b"])
            assert tracked(node) == (0, 0)


def test_a_read_that_evicts_its_own_key_gets_the_reply_first():
    with (
        SimulatedServer("--tracking-table-max-keys", "2") as server,
        reader_of(server.nodes[0], "ab") as client,
    ):
        assert client("MGET a c") == [None, None]
        assert client.reply() == [b"invalidate", [b"a"]]


def test_the_oldest_keys_are_invalidated_when_the_table_fills_its_share():
    keys = [b"%020000d" % number for number in range(300)]
    with SimulatedServer("--memory-limit", "128mb") as server:
        node = server.nodes[0]
        with reader_of(node, keys[:250]) as client:
            assert invalidated(client) == []
            client("CONFIG SET memory-limit 81mb")
            server.advance(2)
            kept = tracked(node)[0]
            assert 150 < kept < 250
            assert invalidated(client) == keys[: 250 - kept]
            client.call("MGET", *keys[250:])
            server.advance(2)
            assert invalidated(client) == keys[250 - kept : 300 - kept]
            assert client("SET new 1") == b"OK"
