"""The change feed across splits: no event is lost, and a reader that misses a split gets an error."""

import pytest
import redis

from respkv.data.keyspace.feed import Feed
from respkv.tools.admin.feed import NOW, OLDEST, Cursor, parse_events, parse_status
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.manual.pages import examples
from tests.replication.cluster.split.splits import (
    partitions_at,
    request_split,
    shard,
    split,
    wait_for_split,
)
from tests.replication.cluster.split.test_split import UPPER, fill, one_partition

FIRST = b"__feed__:{06S}"


@pytest.fixture
def cluster():
    with one_partition(count=1) as cluster:
        yield cluster


def streams(node):
    names = node.call("RESPKV.FEED", "STREAMS")
    return names, [parse_status(node.call("RESPKV.FEED", "STATUS", name)) for name in names]


def read_all(node, start):
    """Read one event at a time, children first, and resume from the cursor's text each time."""
    names, statuses = streams(node)
    cursor = Cursor(start, statuses)
    for at in reversed(cursor.readable()):
        reply = node.call("XREAD", "COUNT", "1", "STREAMS", names[at], cursor.ids[at])
        for event in parse_events(at, reply):
            cursor.advance(event)
            return [event.event, *read_all(node, str(cursor))]
    return []


def test_a_former_name_fails_and_groups_carry_over(cluster):
    (node,) = cluster.nodes
    node.call("RESPKV.FEED", "ON", FIRST, "50", UPPER)
    node.call("XGROUP", "CREATE", FIRST, "g", "$")
    node.call("SET", UPPER, "1")
    group = "XREADGROUP", "GROUP", "g", "c"
    ((_, pending),) = node.call(*group, "STREAMS", FIRST, ">")
    with node.raw_client() as plain, node.raw_client() as grouped:
        plain.send("XREAD", "BLOCK", "0", "STREAMS", FIRST, "$")
        grouped.send(*group, "BLOCK", "0", "STREAMS", FIRST, ">")
        split(cluster, 2)
        replies = [plain.reply(), grouped.reply()]
    replies += node.pipeline(
        *[("XREAD", "STREAMS", FIRST, at) for at in ("0", "$", pending[0][0], "9" * 15)],
        (*group, "STREAMS", FIRST, ">"),
        ("XRANGE", FIRST, "-", "+"),
        ("XGROUP", "CREATE", FIRST, "h", "$", "MKSTREAM"),
        ("RESPKV.FEED", "STATUS", FIRST),
        ("RESPKV.FEED", "OFF", FIRST),
    )
    assert all("FEEDSPLIT" in str(each) for each in replies), replies
    node.call("DEL", UPPER)
    (parent, child), statuses = streams(node)
    assert [(each.keep, each.prefixes) for each in statuses] == [(50, [UPPER])] * 2
    assert node.call(*group, "STREAMS", parent, "0") == [[parent, pending]]
    (event,) = parse_events(1, node.call(*group, "STREAMS", child, ">"))
    assert event.event == "del"
    node.call("ACL", "SETUSER", "u", "on", ">p", "+@all", "~__feed__*")
    with node.raw_client() as client:
        client.call("AUTH", "u", "p")
        assert "NOPERM" in str(client.call("XRANGE", child, "-", "+"))


@pytest.mark.slow
def test_a_cursor_keeps_the_order_of_a_key_over_splits_and_a_restart(cluster):
    (node,) = cluster.nodes
    node.call("RESPKV.FEED", "ON", FIRST, "1000000")
    stored = str(Cursor(NOW, streams(node)[1]))
    node.call("SET", UPPER, "1")
    split(cluster, 2)
    node.call("INCR", UPPER)
    split(cluster, 8)
    node.call("DEL", UPPER)
    before = [each._replace(memory_bytes=0) for each in streams(node)[1]]
    node.machine.crash(power_loss=True)
    cluster.start(node)
    cluster.wait_settled()
    assert [each._replace(memory_bytes=0) for each in streams(node)[1]] == before
    assert sum(each.keep for each in before) == 1_000_000
    assert read_all(node, stored) == read_all(node, OLDEST) == ["set", "incrby", "del"]


def test_a_halved_retention_is_reached_gradually():
    feed, lengths = Feed(), []
    for keep in [8] * 9 + [4] * 5:
        feed.keep = keep
        feed.append(1, 0, b"set", b"k")
        lengths.append(feed.stream.length)
    assert lengths[8:] == [8, 7, 6, 5, 4, 4]


def test_a_list_from_before_the_feed_was_on_fails_too(cluster):
    (node,) = cluster.nodes
    assert "not a name" in str(node.call("RESPKV.FEED", "ON", FIRST + b":2", "9"))
    with node.raw_client() as reader:
        reader.send("XREAD", "BLOCK", "0", "STREAMS", FIRST, "$")
        split(cluster, 2)
        assert "FEEDSPLIT" in str(node.call("RESPKV.FEED", "ON", FIRST, "9"))
        node.call("RESPKV.FEED", "ON", FIRST + b":2", "9")
        assert "UNBLOCKED" in str(reader.reply())
        assert "FEEDSPLIT" in str(reader.call("XREAD", "STREAMS", FIRST, "$"))


def test_a_key_with_the_next_name_holds_the_split_back(cluster):
    (node,) = cluster.nodes
    node.call("RESPKV.FEED", "ON", FIRST, "9")
    node.call("SET", FIRST + b":2", "mine")
    request_split(cluster, 2)
    cluster.advance(2)
    assert partitions_at(node) == 1
    assert "RENAME" in node.machine.member.splits.obstacle
    assert node.call("GETDEL", FIRST + b":2") == b"mine"
    wait_for_split(cluster, 2)


@pytest.mark.slow
def test_turning_it_on_stops_an_automatic_split_that_has_begun():
    with SimulatedCluster(count=1) as cluster:
        (node,) = cluster.nodes
        fill(cluster)
        node.raw_client().send("RESPKV.MEMBERS", "ADD", cluster.start_joining_node())
        while not any(
            each.machine.booted and each.machine.member.splits.progress()[1]
            for each in cluster.nodes
        ):
            cluster.advance(0.001)
        assert cluster.at_leader(b"RESPKV.FEED", b"ON", FIRST, b"9", key_at=2) == b"OK"
        cluster.advance(2)
        assert partitions_at(node) == 2


def test_the_reader_of_the_manual_follows_sharding_and_splits():
    source, names = examples("change-feed.md"), {"redis": redis}
    exec(source[source.index("def new_events") :], names)
    with SimulatedReplicatedCluster(count=1) as cluster:
        (node,) = cluster.nodes
        node.call("RESPKV.FEED", "ON", "__feed__", "9")
        node.call("SET", UPPER, "1")
        with node.raw_client() as reader:
            reader.send("XREAD", "BLOCK", "0", "STREAMS", "__feed__", "$")
            shard(cluster)
            assert "FEEDSPLIT" in str(reader.reply())
        events = names["new_events"](node.redis_cluster(protocol=2), {})
        assert next(events)[b"event"] == b"set"
        node.call("INCR", UPPER)
        split(cluster, 4)
        node.call("DEL", UPPER)
        assert [each[b"event"] for each in events] == [b"incrby", b"del"]
        assert "FEEDSPLIT" in str(node.call("XREAD", "STREAMS", "__feed__", "0"))
