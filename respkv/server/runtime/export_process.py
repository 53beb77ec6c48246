"""Runs the child processes that export checkpoints, one at a time."""

import asyncio
import logging
import os
import subprocess
import time
from collections.abc import Callable, Coroutine
from typing import Any

from respkv.base.groups import group_name
from respkv.base.own_modules import run_module
from respkv.base.system import system
from respkv.data.log.snapshot import SnapshotName
from respkv.data.storage.volume import Volume
from respkv.replication.replica.snapshots.export import DAMAGED, DAMAGED_STATUS
from respkv.server.runtime.checkpoint_scheduler import CheckpointScheduler

logger = logging.getLogger("respkv")


class ExportProcesses:
    """Implements `CheckpointHooks.export_in_child`."""

    def __init__(
        self,
        volume: Volume,
        spawn: Callable[[Coroutine[object, object, None]], None],
        statistics: CheckpointScheduler,
    ) -> None:
        self._volume = volume
        self._spawn = spawn
        self._statistics = statistics
        self._turn = asyncio.Lock()

    def export(self, state: SnapshotName, target: str, then: Callable[[str], None]) -> None:
        """Queue an export; `then` receives the result of `exporting`, or "" after a failure."""
        self._spawn(self._export(state, target, then))

    async def _export(self, state: SnapshotName, target: str, then: Callable[[str], None]) -> None:
        try:
            async with self._turn:
                status, output = await self._run(state, target)
        except OSError as error:
            status, output = 1, f"its process cannot be started: {error}"
        if status:
            why = output or f"its process exited with status {status}"
            logger.error("snapshot of %s failed: %s", group_name(state.partition), why)
        then({0: output, DAMAGED_STATUS: DAMAGED}.get(status, ""))

    async def _run(self, state: SnapshotName, target: str) -> tuple[int, str]:
        directory, began = self._volume.directory, time.monotonic()
        lock = system.inherited(self._volume.fs.lock_descriptor(directory))
        arguments = directory, "snapshot", state.name, target
        process = start_export_child(*arguments, stdout=subprocess.PIPE, pass_fds=lock)
        self._statistics.process_start_us = int((time.monotonic() - began) * 1e6)
        self._statistics.processes_started += 1
        return await result_of(process)


def start_export_child(*arguments: str, **options: Any) -> subprocess.Popen[bytes]:
    """Start `export_child` with the arguments after SERVER_PID, and with options of `Popen`."""
    command = [*run_module("respkv.server.node.export_child"), str(os.getpid()), *arguments]
    # Not through the event loop: uvloop forks, which gets slower as the data grows, and the
    # loop used on Windows cannot start processes.
    return system.start_child(command, stdin=subprocess.DEVNULL, **options)


async def result_of(process: subprocess.Popen[bytes]) -> tuple[int, str]:
    """Return a child's exit status and its piped output. Cancellation kills the child."""
    try:
        output, _ = await asyncio.to_thread(process.communicate)
    except asyncio.CancelledError:
        process.kill()
        process.wait()
        raise
    return process.returncode, (output or b"").decode(errors="replace")
