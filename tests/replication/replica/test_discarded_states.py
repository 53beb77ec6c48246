"""Discarded states are freed by reference counting, since the server never collects old objects."""

import gc
from collections import Counter
from contextlib import contextmanager

import pytest

from respkv.data.wire.streamed_reply import LONG_ITEMS
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.replication.cluster.split.splits import split
from tests.simulation.model.saved_states import misplaced_files

COMMANDS = (
    "RESPKV.ONCE client 1 INCR {k}counter",
    "XGROUP CREATE {k}stream group 0 MKSTREAM",
    "XADD {k}stream * field value",
    "XREADGROUP GROUP group consumer STREAMS {k}stream >",
    "HSETEX {k}hash EX 1000 FIELDS 1 field value",
)
HOLD_DATA = ("respkv.data.keyspace.", "respkv.base.entry", "respkv.replication.replica.batch")


def count_objects():
    counts = Counter(map(type, gc.get_objects()))
    return {kind: counts[kind] for kind in counts if str(kind.__module__).startswith(HOLD_DATA)}


@contextmanager
def no_data_left_in_cycles():
    gc.collect()
    gc.disable()
    try:
        yield
        uncollected = count_objects()
        gc.collect()
        assert uncollected == count_objects()
    finally:
        gc.enable()


def save(cluster, node):
    assert node.call("SAVE") == b"OK"  # its digest opens the checkpoint as another keyspace


def drain(cluster, node):
    assert isinstance(node.call("RESPKV.MEMBERS", "DRAIN", f"127.0.0.1:{node.port}"), bytes)


def split_in_two(cluster, node):
    split(cluster, 2)


@pytest.mark.slow
@pytest.mark.parametrize("discard", [save, drain, split_in_two])
def test_no_data_remains_in_a_reference_cycle(discard):
    _of_other_tests = gc.get_objects()  # stay alive, so that their counts do not change
    with SimulatedCluster("--cluster-partitions", "1", count=4) as cluster:
        node = cluster.leader_of(b"k")
        assert not any(isinstance(reply, Exception) for reply in node.pipeline(*COMMANDS))
        with no_data_left_in_cycles():
            discard(cluster, node)
            cluster.advance(5)


@pytest.mark.slow
def test_the_writes_between_scripts_of_distant_nodes_are_freed():
    _of_other_tests = gc.get_objects()
    script = b"EVAL \"return redis.call('INCR', 'counter')\" 0\r\n"
    requests = [script, b"INCR counter\r\n", b"MULTI\r\nINCR counter\r\nEXEC\r\n"] * 5
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        for other in cluster.nodes:
            cluster.delay(leader, other, 0.02)
        clients = [(node.connect(), request) for request in requests for node in cluster.nodes]
        with no_data_left_in_cycles():
            for connection, request in clients:
                connection.sendall(request)
                cluster.advance(0.003)
            cluster.advance(1)
        assert leader.call("GET", "counter") == b"%d" % len(clients)


@pytest.mark.slow
def test_a_reply_to_a_closed_connection_keeps_no_files():
    with SimulatedReplicatedCluster("--enable-debug-command", "yes") as cluster:
        node = cluster.leader()
        assert node.pipeline(f"DEBUG POPULATE {LONG_ITEMS}", "SAVE") == [b"OK", b"OK"]
        for other in cluster.nodes:
            cluster.delay(node, other, 0.05)
        connection = node.connect()  # keeps the server's end referenced
        connection.sendall(b"KEYS *\r\n")
        cluster.advance(0.01)
        connection.reset()
        cluster.advance(1)
        assert node.call("FLUSHALL") == node.call("SAVE") == b"OK"
        cluster.advance(5)
        assert node.call("SAVE") == b"OK"
        cluster.advance(1)
        assert misplaced_files(node.machine) == []
