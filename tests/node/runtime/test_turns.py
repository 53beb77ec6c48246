"""Background work that always has more to do gets one turn per iteration of the event loop."""

import asyncio

from respkv.clock import SeededRng
from respkv.node.runtime.asyncio_runtime import NodeRuntime
from respkv.node.runtime.fsync import Syncer
from respkv.replica.log_writer import LogWriter
from respkv.simulation.faulty_disk import FaultyDisk
from tests.replica.one_voter import OneVoter


async def test_completed_syncs_do_not_multiply_the_turns() -> None:
    wal = OneVoter(FaultyDisk(SeededRng(1))).replica.log_writer.wal
    syncer = Syncer(lambda _: None)
    runtime = NodeRuntime(asyncio.get_running_loop(), wal, syncer)
    runtime.log_writer = LogWriter(wal, runtime, wait_for_sync=False)
    turns = []
    runtime.on_end_of_turn = lambda: turns.append(runtime.request_end_of_turn())
    runtime.request_end_of_turn()
    for _ in range(5):
        syncer._on_synced(wal.durable_lsn, True, 0, 0.0)
    turns.clear()
    await asyncio.sleep(0)
    runtime.close()
    assert len(turns) == 1
