"""Schedules the checkpoints of the local replicas, when due or on request."""

from collections.abc import Callable
from typing import Final

from respkv.base.config import Config
from respkv.base.steps import PAUSED, Work
from respkv.replication.replica.snapshots.checkpointer import Reason
from respkv.replication.replica.snapshots.job import Job
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.replication.replica.snapshots.threshold import (
    AUTO_BYTES_MIN,
    LOG_PER_DATA_BYTE,
    auto_log_bytes,
    checkpoint_log_bytes,
    log_limit,
    replay_ms_max,
)
from respkv.server.runtime.node_runtime import NodeRuntime

AFTER_FAILURE_MS: Final = 2_000  # backoff before the next automatic checkpoint
STAGGER_MS: Final = 1_500  # between the routine checkpoints of a group's nodes
STAGGER_SHARE: Final = 4  # the log may grow by this fraction meanwhile
REPLAY_FACTOR: Final = 2  # the log is kept for a follower until its replay takes this much longer
LAGGING_FACTOR: Final = 4  # this much more log is kept for a follower that responds

# Why a pass runs. Each pass both saves the data and compacts the log, so only replies differ.
DUE: Final = "due"
SAVE: Final = "save"  # SAVE or BGSAVE
REWRITE: Final = "rewrite"  # BGREWRITEAOF


class CheckpointScheduler:
    """Runs one pass at a time, over all or the due partitions in turn, and records the result."""

    def __init__(
        self, config: Config, runtime: NodeRuntime, managers: Callable[[], list[SnapshotManager]]
    ) -> None:
        """`managers` returns those of the local replicas."""
        self.cause = DUE  # of the pass that is running
        self.is_requested = False  # a pass that a client requested has not finished yet
        self.began = 0.0  # Unix time, like `last_time`
        self.done = 0
        self.last_time = runtime.now_ms() / 1000
        self.last_ok = True
        self.last_seconds = -1
        self.consecutive_failures = 0
        self.processes_started = 0  # to export checkpoints
        self.process_start_us = 0  # how long the server paused to start the last one
        # Requests that arrived during a pass: the arguments of `start`
        self.queued: list[tuple[Callable[[bool], None] | None, str]] = []
        self._config = config
        self._runtime = runtime
        self._managers = managers
        self._job = Job(runtime)
        self._result: bool | None = None  # of what the pass waits for
        self._retry_ms = 0
        self._short_ms = 0  # when the log was last below the threshold
        self._log_bytes = 0  # at the last tick
        self._undigested_bytes = 0  # of log, since the replicas have compared their digests

    @property
    def running(self) -> bool:
        """Whether a pass is running."""
        return self._job.is_running

    def start(self, then: Callable[[bool], None] | None = None, cause: str = SAVE) -> None:
        """Start checkpoints that cover every write acknowledged so far.

        `then` receives whether they are durable. A pass that is in flight finishes first.
        """
        self.is_requested = True
        if not self.running:
            self.cause = cause
            self._start(self._managers(), then)
        elif then is not None or (None, cause) not in self.queued:
            self.queued.append((then, cause))

    def tick(self, is_replaying: bool) -> None:
        """Start the checkpoints that are due. During a replay, only its duration counts.

        Raises:
            OSError: a write or sync of the storage engine has failed.
        """
        runtime, wal = self._runtime, self._runtime.wal
        if runtime.storage.volume.failure is not None:
            raise runtime.storage.volume.failure
        is_cramped, managers = wal.is_low_on_space(), self._managers()
        self._follow_log_size(managers, is_cramped or runtime.storage.is_low)
        if runtime.monotonic_ms() < self._retry_ms:
            return
        if self.running:  # the pass may wait for a split, and that for a follower's snapshot
            for each in [manager.checkpointer for manager in managers]:
                if (
                    Reason.TRANSFER in each.reasons
                    and not each.job.is_running
                    and each.is_due(False)
                ):
                    each.save(lambda _: None, is_urgent=True)
            return
        is_long = is_cramped or self._is_log_long(managers)
        if is_long:
            runtime.log_writer.recycle_leftovers()
        # In cluster mode, the others do not have to be saved yet.
        pinning = wal.pinning() if is_long and self._config["cluster-enabled"] else None
        costly = self._costly_to_replay(managers)
        if not (is_long or costly or any([each.checkpointer.reasons for each in managers])):
            return
        has_time = wal.bytes_held() < log_limit(self._config, wal) // 3
        due = [
            manager
            for manager in (costly if is_replaying else managers)
            if manager.checkpointer.is_due(
                manager in costly
                or (is_long and (pinning is None or manager.partition in pinning)),
                has_time,
            )
        ]
        if due:
            self._start(due, None)

    def _costly_to_replay(self, managers: list[SnapshotManager]) -> list[SnapshotManager]:
        """If a restart would take too long, return the partitions that take their share of it."""
        total_ms = sum([manager.replica.replay_ms for manager in managers])
        if total_ms < replay_ms_max(0):
            return []
        copied = [each.checkpointer.rewritten_bytes for each in managers]
        if total_ms < replay_ms_max(sum(copied)) + managers[0].voter_rank() * STAGGER_MS // 2:
            return []
        return [each for each in managers if 2 * len(managers) * each.replica.replay_ms >= total_ms]

    def _is_log_long(self, managers: list[SnapshotManager]) -> bool:
        """All logs of a group grow alike. Its nodes take turns, so that a quorum stays quick."""
        now_ms, held, due = (
            self._runtime.monotonic_ms(),
            self._runtime.wal.bytes_held(),
            self.due_at_bytes(),
        )
        if held < due:
            self._short_ms = now_ms
            return False
        is_auto = not isinstance(self._config["snapshot-log-bytes"], int)
        turn = managers[0].voter_rank() if managers and is_auto else 0
        return now_ms - self._short_ms >= turn * STAGGER_MS or held >= due + due // STAGGER_SHARE

    def due_at_bytes(self) -> int:
        """Return the size of the log at which checkpoints are due: before writes are throttled."""
        limit = log_limit(self._config, self._runtime.wal)
        return min(self._wanted_bytes(limit), limit // 4)

    def _wanted_bytes(self, limit: int) -> int:
        configured, managers = self._config["snapshot-log-bytes"], self._managers()
        if isinstance(configured, int):
            return configured
        wal = self._runtime.wal
        rewritten = sum([manager.checkpointer.rewritten_bytes for manager in managers])
        dirty = sum([manager.checkpointer.dirty_bytes for manager in managers])
        return checkpoint_log_bytes(rewritten, dirty, wal, limit)

    def _follow_log_size(self, managers: list[SnapshotManager], is_cramped: bool) -> None:
        """Decide how long the log is kept for followers, and when replicas compare digests."""
        wal, storage = self._runtime.wal, self._runtime.storage
        limit = log_limit(self._config, wal)
        growth, self._log_bytes = wal.bytes_used() - self._log_bytes, wal.bytes_used()
        if not (growth or is_cramped):
            return
        data_bytes = sum([manager.live_bytes() for manager in managers])
        kept = least = self._config["snapshot-log-bytes"]
        if not isinstance(kept, int):
            kept, least = auto_log_bytes(data_bytes, wal, limit), AUTO_BYTES_MIN
        pass_bytes = max(least, LOG_PER_DATA_BYTE * data_bytes)
        most = 0 if is_cramped else limit // 4
        replays = sum([each.replica.replay_ms for each in managers]) / replay_ms_max(data_bytes)
        storage.waits_for_silent = wal.bytes_held() < min(kept, most) and replays < REPLAY_FACTOR
        most += most // 2  # a follower that returns needs time; writes are throttled at `limit / 2`
        storage.waits_for_lagging = (
            wal.bytes_held() < min(LAGGING_FACTOR * pass_bytes, most)
            and replays < LAGGING_FACTOR * REPLAY_FACTOR
        )
        self._undigested_bytes += max(growth, 0)
        if self._undigested_bytes >= pass_bytes:
            self._undigested_bytes = 0
            for manager in managers:
                manager.request_digest()

    def _start(self, managers: list[SnapshotManager], then: Callable[[bool], None] | None) -> None:
        self.began = self._runtime.now_ms() / 1000
        self._job.start(self._passing(managers), lambda: True, lambda: self._ended(then))

    def _passing(self, managers: list[SnapshotManager]) -> Work[None]:
        runtime = self._runtime
        if self._frees_current_segment():
            runtime.log_writer.roll(lambda: self._resume(True))
            yield from self._waiting()
        ok = True
        for manager in managers:
            if self.cause != DUE:  # the client is told that the checkpoint can be opened
                yield from manager.scrubber.checking_for_save()
            manager.checkpointer.save(self._resume, self.cause != DUE)
            ok &= yield from self._waiting()
        self.last_ok = ok

    def _frees_current_segment(self) -> bool:
        wal = self._runtime.wal
        if self._runtime.storage.is_full:
            return False  # that would use up the room for deletions
        if self.cause != DUE or wal.is_low_on_space():
            return True
        is_fixed = isinstance(self._config["snapshot-log-bytes"], int)
        # Until it is freed, a closed segment counts towards the limit with its whole size.
        has_room = wal.bytes_held() + wal.segment_bytes <= log_limit(self._config, wal) // 2
        is_wanted = is_fixed or self.due_at_bytes() <= wal.segment_bytes
        return is_wanted and (has_room or not wal.pinning())

    def _waiting(self) -> Work[bool]:
        while self._result is None:
            yield PAUSED
        result, self._result = self._result, None
        return result

    def _resume(self, result: bool) -> None:
        self._result = result
        self._job.wake()

    def _ended(self, then: Callable[[bool], None] | None) -> None:
        now = self._runtime.now_ms() / 1000
        self.last_seconds = max(int(now - self.began), 0)
        self._runtime.note_latency("checkpoint", now - self.began)
        if self.last_ok:
            self.done += 1
            self.last_time, self.consecutive_failures = now, 0
        else:
            self.consecutive_failures += 1
            self._retry_ms = self._runtime.monotonic_ms() + AFTER_FAILURE_MS
        self.is_requested, self.cause = False, DUE
        queued, self.queued = self.queued, []
        if then is not None:
            then(self.last_ok)
        for request in queued:
            self.start(*request)
