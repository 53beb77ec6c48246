"""Snapshots of what this node holds: begun when due or asked for, built by a child process."""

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
from respkv.node.runtime.alarms import Alarms
from respkv.node.runtime.asyncio_runtime import NodeRuntime
from respkv.node.runtime.legacy_script_warning import warn_of_snapshot
from respkv.node.runtime.snapshot_fallback import SnapshotFallback
from respkv.own_modules import run_module
from respkv.replica.snapshots.consistency_check import Comparing
from respkv.replica.snapshots.manager import (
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
WATCH_SECONDS: Final = 1.0  # between two checks whether the process is starved
STARVED_SHARE: Final = 0.1  # of a core; niceness 19 gets 0.015 beside one busy process
PATIENCE_SECONDS: Final = 30  # that a snapshot which nobody needs yet may be starved
WAIT_STEP_SECONDS: Final = 0.005


def niceness_of(log_bytes: int, is_awaited: bool, is_cramped: bool) -> int:
    """Return how far a snapshot gives way: not if somebody waits, or the log may run out of room.

    A long one that nobody waits for takes only idle cores. At any niceness a system would rather
    leave it a core of its own, and let the server share one with a client.
    """
    if is_cramped or is_awaited:
        return 0
    return ONLY_WHEN_IDLE if log_bytes >= LONG_LOG_BYTES else NICENESS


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
        alarms: Alarms,
    ) -> None:
        """`keepers` are those of the partitions here; `child` is the module that builds them."""
        self.running = False
        self.is_requested = False  # a client has asked for a pass that has not ended yet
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
        self._fallback = SnapshotFallback(alarms)
        self._queued: list[Callable[[], None]] = []  # requests that came during a pass

    def start(self, then: Callable[[bool], None] | None = None) -> None:
        """Start a snapshot of everything acknowledged by now.

        `then` learns whether it is durable. A pass that is under way ends first.
        """
        self.is_requested = True
        if self.running:
            self._queued.append(partial(self.start, then))
            return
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
            if self._lacks_memory(keepers):
                ok = await self._build_in_server(keepers)
            else:
                ok = await self._build(keepers, is_awaited)
            self.last_ok = ok
            self.last_seconds = int(time.time() - began)
            if ok:
                self.done += 1
                self.last_time = time.time()
        finally:
            self.running = self.is_requested = False
            if then is not None:
                then(ok)
        queued, self._queued = self._queued, []
        for start in queued:
            start()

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
            status, output = await self._run_process(jobs, is_awaited)
        except OSError as error:
            logger.error("the snapshot process cannot be started: %s", error)
            for keeper in keepers:
                keeper.ended(False, lambda: None)
            return False
        # Only now: the process reads all of the segments to its end.
        told = {}
        for line in output.decode().splitlines():
            partition, digest, problem = line.split(" ", 2)
            told[int(partition)] = digest, problem
        keeper_of = {keeper.partition: keeper for keeper in keepers}
        has_failed = status != 0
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
        if status != 0:
            logger.error("the snapshot process ended with status %d", status)
            warn_of_snapshot(self._fs, self._directory)
        self._fallback.process_ended(status, time.monotonic(), self._data_bytes())
        return not has_failed

    def _lacks_memory(self, keepers: list[SnapshotKeeper]) -> bool:
        copy_bytes = max([keeper.copy_bytes() for keeper in keepers], default=0)
        return self._fallback.is_needed(
            time.monotonic(), self._data_bytes(), copy_bytes, system.memory_headroom()
        )

    def _data_bytes(self) -> int:
        return sum([keeper.data_bytes() for keeper in self._keepers()])

    async def _build_in_server(self, keepers: list[SnapshotKeeper]) -> bool:
        """Do what `_build` does without a second copy of the data, one partition at a time."""
        runtime, loop = self._runtime, asyncio.get_running_loop()
        rolled: asyncio.Future[bool] = loop.create_future()
        runtime.log_writer.call_when_written(lambda: rolled.set_result(runtime.wal.roll()))
        if not await rolled:
            logger.error("no room for a snapshot")
            return False
        all_ok = True
        for keeper in keepers:
            if keeper.has_news():
                began = time.monotonic()
                ok = await self._write_live(keeper)
                recorded: asyncio.Future[None] = loop.create_future()
                keeper.ended(ok, partial(recorded.set_result, None))
                await recorded
                if ok:
                    logger.info(
                        "snapshot of partition %d at index %d is durable; the server wrote it "
                        "itself, and writes waited for %d ms",
                        keeper.partition,
                        keeper.snapshot_index,
                        (time.monotonic() - began) * 1000,
                    )
                all_ok = all_ok and ok
        if all_ok:
            self._fallback.server_saved(self._data_bytes())
        return all_ok

    async def _write_live(self, keeper: SnapshotKeeper) -> bool:
        steps = keeper.writing_live()
        problem = "its state is being replaced, or a script's writes are not committed"
        try:
            while True:
                await asyncio.sleep(0 if next(steps) else WAIT_STEP_SECONDS)
        except StopIteration as end:
            if end.value:
                return True
        except OSError as error:
            problem = str(error)
        finally:
            steps.close()
        logger.error("no snapshot of partition %d: %s", keeper.partition, problem)
        return False

    async def _run_process(self, jobs: list[SnapshotJob], is_awaited: bool) -> tuple[int, bytes]:
        """Run the snapshot process to its end; return its exit status and its output.

        Only a privileged process may raise a priority again, so one that is starved is replaced.
        """
        wal = self._runtime.wal
        niceness = niceness_of(wal.bytes_used(), is_awaited, wal.is_cramped())
        while True:
            process = self._start_process(jobs, niceness)
            ended = asyncio.ensure_future(asyncio.to_thread(process.communicate))
            try:
                is_starved = niceness > 0 and await self._starves(process.pid, ended)
                if is_starved:
                    logger.warning("the snapshot process gets no CPU: restarting it at niceness 0")
                    process.kill()
                output, _ = await ended
            except asyncio.CancelledError:
                ended.cancel()
                process.kill()
                process.wait()
                self._remove_script_mark()
                raise
            if not is_starved:
                return process.returncode, output
            self._remove_script_mark()
            niceness = 0

    def _remove_script_mark(self) -> None:
        """Forget which script the snapshot process ran: the server has ended it, not the script."""
        ScriptMark(self._fs, self._directory, IN_SNAPSHOT).remove()

    async def _starves(self, process_id: int, ended: "asyncio.Future[tuple[bytes, bytes]]") -> bool:
        """Return True once the process gets too little CPU to be waited for, False at its end."""
        used, starved_seconds = 0.0, 0.0
        while True:
            await asyncio.wait([ended], timeout=WATCH_SECONDS)
            before, now = used, system.cpu_seconds_of(process_id)
            if ended.done() or now is None:
                return False
            used = now
            if used - before >= STARVED_SHARE * WATCH_SECONDS:
                starved_seconds = 0.0
                continue
            starved_seconds += WATCH_SECONDS
            if starved_seconds >= PATIENCE_SECONDS or self._is_needed():
                return True

    def _is_needed(self) -> bool:
        """Return whether a client or a follower waits for a snapshot, or the log is filling up."""
        wal = self._runtime.wal
        return (
            self.is_requested
            or any([keeper.is_wanted for keeper in self._keepers()])
            or wal.is_cramped()
            or wal.bytes_held() > self._config["log-bytes-max"] // 2
        )

    def _start_process(self, jobs: list[SnapshotJob], niceness: int) -> "subprocess.Popen[bytes]":
        lock = self._fs.lock_descriptor(self._directory)
        command = [
            *run_module(self._child),
            str(os.getpid()),
            self._directory,
            str(self._config["databases"]),
            str(niceness),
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
