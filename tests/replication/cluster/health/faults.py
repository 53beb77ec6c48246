"""Partial failures and steady writes for a simulated cluster."""

import itertools

from respkv.testing.simulation.world import MILLISECOND, SECOND

KEYS = [b"key%d" % number for number in range(12)]


def write_all(cluster, size=10):
    for key in KEYS:
        assert cluster.at_leader(b"SET", key, bytes(size)) == b"OK"


def hang(cluster, node):
    node.hang_disk(3600)
    write_all(cluster)
    cluster.advance(2)


def fill_disk(cluster, node):
    node.machine.disk.capacity = node.machine.disk.used
    cluster.advance(1)
    write_all(cluster, 20_000)
    cluster.advance(1)


def cut_link(cluster, one, other):
    ends = one.machine.id, other.machine.id
    cluster._network.network.cut.update([ends, ends[::-1]])


def slow_disk(node, sync_ms):
    node.machine.quick_syncs = 0
    node.machine.sync_us = sync_ms * MILLISECOND, sync_ms * MILLISECOND + 100


def write_steadily(cluster, nodes, per_second, size=1):
    """Send SET k to these nodes in turn, until the test ends."""
    sockets = itertools.cycle([node.connect() for node in nodes])

    def write():
        next(sockets).sendall(b"SET k %s\r\n" % (b"x" * size))
        cluster.world.after(SECOND // per_second, write)

    write()


def holds_within(cluster, seconds, condition):
    return any(cluster.advance(0.1) or condition() for _ in range(10 * seconds))
