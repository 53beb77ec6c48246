"""Packs idle and surplus small values in the background; see `keyspace/packing.py`."""

import asyncio
from collections.abc import Callable

from respkv.clock import Clock
from respkv.keyspace.packing import UNPACKED_MAX, pack_some
from respkv.replica.maxmemory import MemoryGuard
from respkv.replica.replica import Replica

PAUSE_SECONDS = 0.1


async def keep_packing(
    replicas_of: Callable[[], list[Replica]], memory: MemoryGuard, clock: Clock
) -> None:
    """Pack in steps between turns, until cancelled.

    This is no part of the tick: under load a round takes hundreds of turns, and would delay
    heartbeats. Reads and packing change the memory in use without ending a turn, so `maxmemory` is
    checked here too.
    """
    while True:
        if memory.limit_bytes:
            memory.end_turn()
        replicas = replicas_of()
        is_idle = not memory.unpacked_surplus
        for replica in replicas:
            share = UNPACKED_MAX // len(replicas)
            if pack_some(replica.keyspace.databases, share, clock.monotonic_ms()):
                is_idle = False
                await asyncio.sleep(0)
        await asyncio.sleep(PAUSE_SECONDS if is_idle else 0)
