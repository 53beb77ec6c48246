"""Schedules snapshots of the local replicas, when due or on request, in a child process."""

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
from respkv.node.backup.service import BackupService
from respkv.node.runtime.alarms import Alarms
from respkv.node.runtime.asyncio_runtime import NodeRuntime
from respkv.node.runtime.legacy_script_warning import warn_of_snapshot
from respkv.node.runtime.snapshot_fallback import SnapshotFallback
from respkv.own_modules import run_module
from respkv.replica.snapshots.consistency_check import ConsistencyChecker
from respkv.replica.snapshots.manager import (
    SnapshotJob,
    SnapshotManager,
    begin_snapshots,
    due_snapshots,
)
from respkv.replica.snapshots.threshold import auto_log_bytes
from respkv.system import system
from respkv.system.portable import IDLE_NICENESS

logger = logging.getLogger("respkv")

AFTER_FAILURE_SECONDS: Final = 5  # backoff before the next automatic snapshot
NICENESS: Final = 19  # of the snapshot process; see `niceness_of`
LONG_LOG_BYTES: Final = 100 << 20  # a log of this size takes seconds to replay
WATCH_SECONDS: Final = 1.0  # interval of the check for CPU starvation
# Of a core; niceness 19 gets 0.015 when it competes with one busy process
STARVED_SHARE: Final = 0.1
STARVED_SECONDS_MAX: Final = 30  # limit for a snapshot that nothing waits for
WAIT_STEP_SECONDS: Final = 0.005
# Large hash tables miss the TLB on each lookup: huge pages save a tenth of the process's CPU time
HUGE_PAGES: Final = "glibc.malloc.hugetlb=1"
# In place of a partition in the process's output. A number, because a server of an older release
# that is still running after an upgrade starts the new process, and parses each line.
CPU_LINE: Final = -1

# Why a pass runs. Each pass both saves the data and compacts the log, so only replies differ.
DUE: Final = "due"
SAVE: Final = "save"  # SAVE or BGSAVE
REWRITE: Final = "rewrite"  # BGREWRITEAOF


def niceness_of(log_bytes: int, is_awaited: bool, is_cramped: bool) -> int:
    """Return the snapshot process's niceness: 0 if it is awaited or disk space is low.

    A long snapshot that nothing waits for runs only on idle cores. At any ordinary niceness the
    scheduler would give it a core of its own, and make the server share one with a client.
    """
    if is_cramped or is_awaited:
        return 0
    return IDLE_NICENESS if log_bytes >= LONG_LOG_BYTES else NICENESS


class SnapshotScheduler:
    """Runs one snapshot pass at a time, over all or the due partitions, and records the result."""

    def __init__(
        self,
        config: Config,
        runtime: NodeRuntime,
        managers: Callable[[], list[SnapshotManager]],
        spawn: Callable[[Coroutine[object, object, None]], None],
        fs: FileSystem,
        child: str,
        alarms: Alarms,
        backups: BackupService,
    ) -> None:
        """`managers` returns those of the local replicas. `child` is the module to run."""
        self.running = False
        self.cause = DUE  # of the pass that is running
        self.is_requested = False  # a pass that a client requested has not finished yet
        self.began = 0.0
        self.done = 0
        self.last_time = time.time()
        self.last_ok = True
        self.last_seconds = -1
        self.consecutive_failures = 0
        self.processes_started = 0
        self.process_start_us = 0  # how long the server paused to start the last process
        self.consistency_check: ConsistencyChecker | None = (
            None  # checks digests against those of peers
        )
        self._config = config
        self._runtime = runtime
        self._managers = managers
        self._spawn = spawn
        self._fs = fs
        self._directory = str(config["dir"])
        self._child = child
        self._backups = backups
        self._fallback = SnapshotFallback(alarms)
        # Requests that arrived during a pass: the arguments of `start`
        self.queued: list[tuple[Callable[[bool], None] | None, str]] = []

    def start(self, then: Callable[[bool], None] | None = None, cause: str = SAVE) -> None:
        """Start a snapshot that covers every write acknowledged so far.

        `then` receives whether the snapshot is durable. A pass that is in flight finishes first.
        """
        self.is_requested = True
        if self.running:
            if then is not None or (None, cause) not in self.queued:
                self.queued.append((then, cause))
            return
        self.cause = cause
        managers = self._managers()
        for manager in managers:
            manager.leader_begun = 0  # the leader's snapshot would be older than this request
        self._start(managers, then, True)

    def start_due(self) -> None:
        """Start the snapshots that are due because of the size of the log."""
        if not self.last_ok and time.time() - self.began < AFTER_FAILURE_SECONDS:
            return
        wal, is_cluster = self._runtime.wal, self._config["cluster-enabled"]
        due = due_snapshots(self._managers(), wal, self.due_at_bytes(), oldest_only=is_cluster)
        if due:
            self._start(due, None, any([manager.is_wanted for manager in due]))

    def due_at_bytes(self) -> int:
        """Return the size of the log at which snapshots are due."""
        configured = self._config["snapshot-log-bytes"]
        if isinstance(configured, int):
            return configured
        snapshot_bytes = sum([manager.file_bytes() for manager in self._managers()])
        return auto_log_bytes(snapshot_bytes, self._runtime.wal, self._config["log-bytes-max"])

    def _start(
        self, managers: list[SnapshotManager], then: Callable[[bool], None] | None, is_awaited: bool
    ) -> None:
        if not self.running:
            self.running = True
            self._spawn(self._run(managers, then, is_awaited))

    async def _run(
        self, managers: list[SnapshotManager], then: Callable[[bool], None] | None, is_awaited: bool
    ) -> None:
        ok = False
        began = self.began = time.time()
        try:
            if self._lacks_memory(managers):
                ok = await self._build_in_server(managers)
            else:
                ok = await self._build(managers, is_awaited)
            self.last_ok = ok
            self.consecutive_failures = 0 if ok else self.consecutive_failures + 1
            self.last_seconds = int(time.time() - began)
            if ok:
                self.done += 1
                self.last_time = time.time()
        finally:
            self.running = self.is_requested = False
            self.cause = DUE
            if then is not None:
                then(ok)
        queued, self.queued = self.queued, []
        for request in queued:
            self.start(*request)

    async def _build(self, managers: list[SnapshotManager], is_awaited: bool) -> bool:
        """Bring the partitions' snapshots up to date. Return whether all are durable."""
        runtime, loop = self._runtime, asyncio.get_running_loop()
        begun: asyncio.Future[list[SnapshotJob] | None] = loop.create_future()
        begin_snapshots(managers, runtime.wal, runtime.log_writer, begun.set_result)
        jobs = await begun
        if jobs is None:
            logger.error("not enough disk space for a snapshot")
            return False
        if not jobs:  # no new entries: the existing snapshots are current
            return True
        if self.consistency_check is not None:
            self.consistency_check.begun(jobs)
        try:
            status, output = await self._run_process(jobs, is_awaited)
        except OSError as error:
            logger.error("the snapshot process cannot be started: %s", error)
            for manager in managers:
                manager.ended(False, lambda: None)
            return False
        # Record the results only after the process has exited: it reads the segments until then.
        results = {}
        for line in output.decode().splitlines():
            partition, digest, problem = line.split(" ", 2)
            results[int(partition)] = digest, problem
        if CPU_LINE in results:
            logger.info(
                "the snapshot process used %s s of CPU, of which %s s to replay the log",
                *results[CPU_LINE],
            )
        manager_of = {manager.partition: manager for manager in managers}
        has_failed = status != 0
        for job in jobs:
            manager = manager_of[job.partition]
            digest, problem = results.get(job.partition, ("-", ""))
            if problem and manager.needs(job):
                has_failed = True
                logger.error("snapshot of partition %d failed: %s", job.partition, problem)
            await self._record(manager, digest != "-")
            if digest != "-":
                logger.info(
                    "snapshot of partition %d at index %d is durable, digest %s",
                    job.partition,
                    job.index,
                    digest,
                )
                if self.consistency_check is not None and manager.snapshot_index == job.index:
                    self.consistency_check.durable(job.partition, job.index, digest)
        if status != 0:
            logger.error("the snapshot process exited with status %d", status)
            warn_of_snapshot(self._fs, self._directory)
        self._fallback.process_ended(status, time.monotonic(), self._data_bytes())
        return not has_failed

    async def _record(self, manager: SnapshotManager, ok: bool) -> None:
        """End a job. Before its snapshot replaces entries, keep those that a backup still needs."""
        if ok and manager.job is not None:
            for _ in self._backups.keeping(manager.partition, manager.job.index):
                await asyncio.sleep(0)
        recorded: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        manager.ended(ok, partial(recorded.set_result, None))
        await recorded

    def _lacks_memory(self, managers: list[SnapshotManager]) -> bool:
        copy_bytes = max([manager.copy_bytes() for manager in managers], default=0)
        copy_bytes += sum([manager.index_bytes() for manager in managers])
        return self._fallback.is_needed(
            time.monotonic(), self._data_bytes(), copy_bytes, system.memory_headroom()
        )

    def _data_bytes(self) -> int:
        return sum([manager.data_bytes() for manager in self._managers()])

    async def _build_in_server(self, managers: list[SnapshotManager]) -> bool:
        """Write snapshots from the live keyspaces, one at a time, without a copy of the data."""
        runtime, loop = self._runtime, asyncio.get_running_loop()
        rolled: asyncio.Future[bool] = loop.create_future()
        runtime.log_writer.call_when_written(lambda: rolled.set_result(runtime.wal.roll()))
        if not await rolled:
            logger.error("not enough disk space for a snapshot")
            return False
        all_ok = True
        for manager in managers:
            if manager.has_new_entries():
                began = time.monotonic()
                ok = await self._write_live(manager)
                await self._record(manager, ok)
                if ok:
                    logger.info(
                        "snapshot of partition %d at index %d is durable; the server wrote it "
                        "itself, and writes waited for %d ms",
                        manager.partition,
                        manager.snapshot_index,
                        (time.monotonic() - began) * 1000,
                    )
                all_ok = all_ok and ok
        if all_ok:
            self._fallback.server_saved(self._data_bytes())
        return all_ok

    async def _write_live(self, manager: SnapshotManager) -> bool:
        steps = manager.writing_live()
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
        logger.error("snapshot of partition %d failed: %s", manager.partition, problem)
        return False

    async def _run_process(self, jobs: list[SnapshotJob], is_awaited: bool) -> tuple[int, bytes]:
        """Run the snapshot process to completion. Return its exit status and its output.

        Raising a process's priority again needs privileges, so a starved process is restarted
        instead.
        """
        wal = self._runtime.wal
        niceness = niceness_of(wal.bytes_used(), is_awaited, wal.is_low_on_space())
        while True:
            began = time.monotonic()
            process = self._start_process(jobs, niceness)
            self.process_start_us = int((time.monotonic() - began) * 1e6)
            self.processes_started += 1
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
        """Remove the script mark: the server killed the process, so no script is to blame."""
        ScriptMark(self._fs, self._directory, IN_SNAPSHOT).remove()

    async def _starves(self, process_id: int, ended: "asyncio.Future[tuple[bytes, bytes]]") -> bool:
        """Return True once the process has been starved of CPU for too long, False if it exits."""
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
            if starved_seconds >= STARVED_SECONDS_MAX or self._is_needed():
                return True

    def _is_needed(self) -> bool:
        """Return whether a client or a follower waits for a snapshot, or the log is filling up."""
        wal = self._runtime.wal
        return (
            self.is_requested
            or any([manager.is_wanted for manager in self._managers()])
            or wal.is_low_on_space()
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
        tunables = ":".join(filter(None, [HUGE_PAGES, os.environ.get("GLIBC_TUNABLES")]))
        # Not through the event loop: uvloop forks, which gets slower as the data grows, and the
        # loop used on Windows cannot start processes.
        return system.start_child(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            env={**os.environ, "GLIBC_TUNABLES": tunables},
            pass_fds=system.inherited(lock),
        )
