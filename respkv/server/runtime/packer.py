"""Packs idle and surplus small values in the background; see `keyspace/packing.py`."""

from collections.abc import Callable

from respkv.base.clock import Clock
from respkv.base.steps import Waits
from respkv.data.keyspace.packing import UNPACKED_MAX, pack_some
from respkv.replication.replica.maxmemory import MemoryGuard
from respkv.replication.replica.replica import Replica

PAUSE_SECONDS = 0.1


def packing(replicas_of: Callable[[], list[Replica]], memory: MemoryGuard, clock: Clock) -> Waits:
    """Pack in steps between turns, until the node stops.

    This is no part of the tick: under load a round takes hundreds of turns, and would delay
    heartbeats. Reads and packing change the memory in use without ending a turn, so `maxmemory` is
    checked here too.
    """
    while True:
        if memory.limit_bytes:
            memory.end_turn()
        replicas = replicas_of()
        is_idle = not memory.unpacked_surplus
        if replicas:  # they share `node`
            replicas[0].keyspace.node.hash_orders.drop_idle(clock.monotonic_ms())
        for replica in replicas:
            share = UNPACKED_MAX // len(replicas)
            if pack_some(replica.keyspace.databases.values(), share, clock.monotonic_ms()):
                is_idle = False
                yield 0
        yield PAUSE_SECONDS if is_idle else 0
