"""Snapshots of what this node holds: begun when due or asked for, built by a process of their own."""

import asyncio
import logging
import os
import subprocess
import time
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Final

from respkv.config import Config
from respkv.log.files import FileSystem
from respkv.log.script_mark import IN_SNAPSHOT, ScriptMark
from respkv.node.ended_by_script import warn_of_snapshot
from respkv.node.runtime import NodeRuntime
from respkv.own_modules import run_module
from respkv.replica.comparing import Comparing
from respkv.replica.snapshot_keeper import (
    SnapshotJob,
    SnapshotKeeper,
    begin_snapshots,
    due_snapshots,
)
from respkv.system import system
from respkv.system.portable import ONLY_WHEN_IDLE

logger = logging.getLogger("respkv")

AFTER_FAILURE_SECONDS: Final = 5  # until the next one begins by itself
NICENESS: Final = 19  # of the process that builds them; see `niceness_of`
LONG_LOG_BYTES: Final = 100 << 20  # replaying so much takes seconds


def niceness_of(log_bytes: int, is_awaited: bool, is_cramped: bool) -> int:
    """Return how far a snapshot gives way: not if room for the log may run out meanwhile.

    A long one that nobody waits for takes only idle cores. At any niceness a system would rather
    leave it a core of its own, and let the server share one with a client.
    """
    if is_cramped:
        return 0
    return ONLY_WHEN_IDLE if log_bytes >= LONG_LOG_BYTES and not is_awaited else NICENESS


class Snapshots:
    """One pass at a time, over all partitions or those that are due, and how the last one went."""

    def __init__(
        self,
        config: Config,
        runtime: NodeRuntime,
        keepers: Callable[[], list[SnapshotKeeper]],
        spawn: Callable[[Coroutine[object, object, None]], None],
        fs: FileSystem,
        child: str,
    ) -> None:
        """`keepers` are those of the partitions here; `child` is the module that builds them."""
        self.running = False
        self.began = 0.0
        self.done = 0
        self.last_time = time.time()
        self.last_ok = True
        self.last_seconds = -1
        self.comparing: Comparing | None = None  # with those of other nodes
        self._config = config
        self._runtime = runtime
        self._keepers = keepers
        self._spawn = spawn
        self._fs = fs
        self._directory = str(config["dir"])
        self._child = child

    def start(self, then: Callable[[bool], None] | None = None) -> None:
        """Start a snapshot of everything acknowledged by now.

        `then` learns whether it is durable.
        """
        keepers = self._keepers()
        for keeper in keepers:
            keeper.leader_begun = 0  # a snapshot there would be older
        self._start(keepers, then, True)

    def start_due(self) -> None:
        """Start the snapshots that the log has grown long enough for."""
        if not self.last_ok and time.time() - self.began < AFTER_FAILURE_SECONDS:
            return
        between, is_cluster = self._config["snapshot-log-bytes"], self._config["cluster-enabled"]
        due = due_snapshots(self._keepers(), self._runtime.wal, between, oldest_only=is_cluster)
        if due:
            self._start(due, None, any([keeper.is_wanted for keeper in due]))

    def _start(
        self, keepers: list[SnapshotKeeper], then: Callable[[bool], None] | None, is_awaited: bool
    ) -> None:
        if not self.running:
            self.running = True
            self._spawn(self._run(keepers, then, is_awaited))

    async def _run(
        self, keepers: list[SnapshotKeeper], then: Callable[[bool], None] | None, is_awaited: bool
    ) -> None:
        ok = False
        began = self.began = time.time()
        try:
            ok = await self._build(keepers, is_awaited)
            self.last_ok = ok
            self.last_seconds = int(time.time() - began)
            if ok:
                self.done += 1
                self.last_time = time.time()
        finally:
            self.running = False
            if then is not None:
                then(ok)

    async def _build(self, keepers: list[SnapshotKeeper], is_awaited: bool) -> bool:
        """Bring the partitions' snapshots up to date; return whether all are durable."""
        runtime, loop = self._runtime, asyncio.get_running_loop()
        begun: asyncio.Future[list[SnapshotJob] | None] = loop.create_future()
        begin_snapshots(keepers, runtime.wal, runtime.log_writer, begun.set_result)
        jobs = await begun
        if jobs is None:
            logger.error("no room for a snapshot")
            return False
        if not jobs:  # nothing new since the last ones: those are the answer
            return True
        if self.comparing is not None:
            self.comparing.begun(jobs)
        try:
            process = self._start_process(jobs, is_awaited)
        except OSError as error:
            logger.error("the snapshot process cannot be started: %s", error)
            for keeper in keepers:
                keeper.ended(False, lambda: None)
            return False
        try:
            output, _ = await asyncio.to_thread(process.communicate)
        except asyncio.CancelledError:
            process.kill()
            process.wait()
            ScriptMark(self._fs, self._directory, IN_SNAPSHOT).remove()  # no script has ended it
            raise
        # Only now: the process reads all of the segments to its end.
        told = {}
        for line in output.decode().splitlines():
            partition, digest, problem = line.split(" ", 2)
            told[int(partition)] = digest, problem
        keeper_of = {keeper.partition: keeper for keeper in keepers}
        has_failed = process.returncode != 0
        for job in jobs:
            keeper = keeper_of[job.partition]
            digest, problem = told.get(job.partition, ("-", ""))
            if problem and keeper.needs(job):
                has_failed = True
                logger.error("no snapshot of partition %d: %s", job.partition, problem)
            recorded: asyncio.Future[None] = loop.create_future()
            keeper.ended(digest != "-", partial(recorded.set_result, None))
            await recorded
            if digest != "-":
                logger.info(
                    "snapshot of partition %d at index %d is durable, digest %s",
                    job.partition,
                    job.index,
                    digest,
                )
                if self.comparing is not None and keeper.snapshot_index == job.index:
                    self.comparing.durable(job.partition, job.index, digest)
        if process.returncode != 0:
            logger.error("the snapshot process ended with status %d", process.returncode)
            warn_of_snapshot(self._fs, self._directory)
        return not has_failed

    def _start_process(
        self, jobs: list[SnapshotJob], is_awaited: bool
    ) -> "subprocess.Popen[bytes]":
        wal = self._runtime.wal
        lock = self._fs.lock_descriptor(self._directory)
        command = [
            *run_module(self._child),
            str(os.getpid()),
            self._directory,
            str(self._config["databases"]),
            str(niceness_of(wal.bytes_used(), is_awaited, wal.is_cramped())),
            ",".join([f"{job.partition}:{job.index}:{job.term}" for job in jobs]),
            *jobs[0].segments,
        ]
        # Not by the event loop: uvloop forks, which takes the longer the more data there is, and the
        # loop for Windows starts no processes.
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            pass_fds=system.inherited(lock),
        )
