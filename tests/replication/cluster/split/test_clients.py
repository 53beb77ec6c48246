"""Commands that cover many keys, or outlast a request, stay correct while partitions split."""

import pytest

from respkv.data.commands.common.scan_cursor import ScanCursor, decode_cursor
from respkv.data.keyspace.slots import Layout
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import partitions_at, request_split, split
from tests.replication.cluster.split.test_split import UPPER, one_partition

KEYS = {b"key:%d" % number for number in range(120)} | {UPPER}


def fill(cluster):
    leader = cluster.leader_of(UPPER)
    leader.pipeline(*[("SET", key, "1") for key in sorted(KEYS)])
    return leader


def send_throughout_split(cluster, node, *commands):
    """Send the commands every millisecond around the end of a split; return each one's replies."""
    leader, clients, after = cluster.leader_of(UPPER), [], 0
    leader.raw_client().send("RESPKV.MEMBERS", "PARTITIONS", "2")
    while not leader.machine.member.splits.progress()[1]:
        cluster.advance(0.001)
    while after < 12:
        for argv in commands:
            clients.append(node.raw_client())
            clients[-1].send(*argv)
        cluster.advance(0.001)
        after += leader.machine.member.view.partitions == 2
    replies = [client.reply() for client in clients]
    return [replies[at :: len(commands)] for at in range(len(commands))]


@pytest.mark.parametrize(("initial", "count"), [(1, 1024), (6, 9), (3, 768), (1000, 1000)])
def test_a_cursor_names_any_partition_and_fits_a_double(initial, count):
    for slots in Layout(initial, count).slots:
        cursor = ScanCursor(slots, 2**28 - 1, 8191)
        assert cursor.encode(initial) < 2**53
        assert decode_cursor(cursor.encode(initial), initial) == cursor


@pytest.mark.slow
def test_scans_return_every_key_although_partitions_split_and_move_away():
    with one_partition("--cluster-replication-factor", "1") as cluster:
        leader = fill(cluster)
        scan = leader.redis_cluster().scan_iter(count=10)
        scanned, cursor, paged = set(), b"0", set()
        for count in (2, 8):
            scanned.update(next(scan) for _ in range(40))
            for _ in range(4):
                cursor, keys = cluster.at_leader(b"CLUSTERSCAN", cursor)
                paged.update(keys)
            split(cluster, count)
        assert len(cluster.leaders()) == 3
        while cursor != b"0":
            cursor, keys = cluster.at_leader(b"CLUSTERSCAN", cursor)
            paged.update(keys)
        assert {*scanned, *scan} == paged == KEYS
        cluster.advance(0.4)
        assert set(leader.redis_cluster().scan_iter()) == KEYS


@pytest.mark.slow
def test_counts_and_the_cluster_state_do_not_change_at_a_split():
    with one_partition() as cluster:
        sizes, lists, in_slot, pages, infos = send_throughout_split(
            cluster,
            fill(cluster),
            ["DBSIZE"],
            ["KEYS", "*"],
            ["CLUSTER", "GETKEYSINSLOT", "15495", "9"],
            ["SCAN", "0", "COUNT", "999"],
            ["CLUSTER", "INFO"],
        )
        assert set(sizes) == {len(KEYS)}
        assert all(sorted(keys) == sorted(KEYS) for keys in lists)
        assert all(keys == [UPPER] for keys in in_slot)
        assert all((cursor == b"0") == (set(keys) == KEYS) for cursor, keys in pages)
        assert all(b"cluster_state:ok" in info and b"slots_ok:16384" in info for info in infos)


def test_a_flush_on_a_node_that_has_not_heard_of_the_child_reaches_it():
    with one_partition() as cluster:
        leader = fill(cluster)
        late = next(node for node in cluster.nodes if node is not leader)
        request_split(cluster, 2)
        cluster.delay(leader, late, 0.1)
        while partitions_at(leader) == 1:
            cluster.advance(0.001)
        assert partitions_at(late) == 1
        assert late.call("FLUSHALL") == b"OK"
        assert cluster.at_leader(b"EXISTS", UPPER) == 0


def test_stream_readers_subscribers_and_caches_continue():
    with one_partition() as cluster:
        node = fill(cluster)
        reader, subscriber, cache = node.raw_client(), node.raw_client(), node.raw_client(3)
        stream = UPPER + b"stream"
        reader.send("XREAD", "BLOCK", "0", "STREAMS", stream, "$")
        reader.send("PING")
        subscriber.call("SSUBSCRIBE", UPPER)
        cache.call("CLIENT", "TRACKING", "ON")
        cache.call("GET", UPPER)
        wait_until(lambda: node.blocked_clients() == 1)
        request_split(cluster, 2)
        while partitions_at(node) == 1:
            cluster.advance(0.001)
        node.pipeline(("XADD", stream, "1-1", "a", "b"), ("INCR", UPPER), ("SPUBLISH", UPPER, "x"))
        assert reader.reply() == [[stream, [[b"1-1", [b"a", b"b"]]]]]
        assert reader.reply() == b"PONG"
        assert cache.reply() == [b"invalidate", [UPPER]]
        assert subscriber.reply() == [b"smessage", UPPER, b"x"]
