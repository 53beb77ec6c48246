"""When the runtime ends a turn, and how it reads the clock."""

import asyncio

from respkv.base.clock import SeededRng
from respkv.replication.replica.client import Client
from respkv.replication.replica.log_writer import LogWriter
from respkv.server.runtime.asyncio_runtime import AsyncioRuntime
from respkv.server.runtime.fsync import Syncer
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter


def runtime_with(syncer):
    wal = OneVoter(FaultyDisk(SeededRng(1))).replica.log_writer.wal
    runtime = AsyncioRuntime(asyncio.get_running_loop(), syncer, lambda _: None)
    runtime.wal = wal
    runtime.log_writer = LogWriter(wal, runtime, wait_for_sync=False, when_full=lambda: None)
    runtime.send_messages = lambda: None
    return runtime


async def test_completed_syncs_do_not_multiply_the_turns() -> None:
    syncer = Syncer(lambda _: None)
    runtime, turns = runtime_with(syncer), []
    runtime.on_end_of_turn = lambda: turns.append(runtime.request_end_of_turn())
    runtime.request_end_of_turn()
    for _ in range(5):
        syncer._on_synced(runtime.wal.durable_lsn, True, 0, 0.0)
    turns.clear()
    await asyncio.sleep(0)
    runtime.close()
    assert len(turns) == 1


async def test_only_a_lone_client_has_its_turn_ended_with_its_input():
    runtime, turns = runtime_with(Syncer(lambda _: None)), []
    runtime.on_end_of_turn = lambda: turns.append(None)
    first, second = Client(), Client()

    async def turns_at_once_and_in_all(*writers):
        turns.clear()
        for client in writers:
            runtime.begin_input(client)
            runtime.request_end_of_turn()
            runtime.end_input()
        at_once = len(turns)
        await asyncio.sleep(0)
        return at_once, len(turns)

    alone = [await turns_at_once_and_in_all(first) for _ in range(20)]
    assert (alone[0], alone[-1]) == ((0, 1), (1, 1))
    assert await turns_at_once_and_in_all(second, first) == (0, 1)
    assert await turns_at_once_and_in_all(first, second) == (0, 1)


async def test_the_fast_clock_follows_the_monotonic_clock():
    runtime = runtime_with(Syncer(lambda _: None))
    end_ms = runtime.monotonic_ms() + 20
    while (before_ms := runtime.monotonic_ms()) < end_ms:
        assert before_ms - 1 <= runtime.fast_monotonic_ms() <= runtime.monotonic_ms()
