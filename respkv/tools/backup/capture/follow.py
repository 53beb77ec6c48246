"""`respkv backup follow`: stores every committed write, and takes new bases as needed."""

import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Final

from respkv.tools.backup.capture.base import newest_head, take_base
from respkv.tools.backup.capture.nodes import Nodes
from respkv.tools.backup.capture.presence import PresenceCheck
from respkv.tools.backup.capture.recorder import (
    Cancelled,
    ClockChanged,
    Discontinuity,
    Recorder,
    Retrier,
    RolledBack,
    Unavailable,
)
from respkv.tools.backup.capture.upkeep import Keep, Report, Upkeep
from respkv.tools.backup.errors import BackupError, Damaged, StoreFull
from respkv.tools.backup.generation import (
    MERGED_OBJECTS,
    Head,
    check_objects_exist,
    delete_generation,
    find_generations,
    folder_name,
    refuse_data_directory,
)
from respkv.tools.backup.store.interface import Store
from respkv.tools.backup.times import format_time, now_ms
from respkv.tools.remote.slot_map import Address
from respkv.tools.remote.target import Target

ROUND_SECONDS: Final = 1.0
LAST_ROUND_SECONDS: Final = 5.0  # how long a stopping process tries to store the last writes
WARNING_ROUNDS: Final = 60  # between repeated warnings
QUIET_ROUNDS: Final = 3  # incomplete rounds before a warning: a failover is normal
LOG_BYTES_MIN: Final = 256 << 20  # less log than this is never a reason for a new base
_NOT_STORED: Final = "the backup lacks the current state: run respkv backup create or follow"


@dataclass
class FollowOptions:
    """When to take a base, and what to keep."""

    base_every_ms: int
    keep: Keep | None  # None: nothing is pruned
    timeout: float  # in seconds; a base without progress begins again


def follow(
    store: Store, seed: Target, options: FollowOptions, stop: threading.Event, report: Report
) -> None:
    """Keep the backup current until `stop` is set. Unavailable nodes are retried without limit.

    Raises:
        BackupError, ErrorReply, Unreachable: the store fails, the first connection does, or the
            process is stopped while it has no generation to store the last writes in.
    """
    with closing(Nodes(seed, [])) as nodes:
        nodes.connect()
        refuse_data_directory(store)
        with store.lock():
            while True:
                threads = ThreadPoolExecutor(3)  # for a base, a listing and the upkeep
                follower = Follower(store, seed, nodes, options, threads, stop, report)
                try:
                    with threads, closing(follower):
                        return follower.run()
                except StoreFull as error:
                    if not follower.upkeep.make_room():
                        raise
                    report("full", f"{error}; trying again after a clean-up")


class Follower:
    """Continues the newest generation, while a second thread may be taking the next base.

    The current generation is extended until the next one is published, so a long copy leaves no
    write without a backup.
    """

    def __init__(
        self,
        store: Store,
        seed: Target,
        nodes: Nodes,
        options: FollowOptions,
        threads: ThreadPoolExecutor,
        stop: threading.Event,
        report: Report,
    ) -> None:
        self._store = store
        self._seed = seed
        self._nodes = nodes
        self._options = options
        self._threads = threads
        self._presence = PresenceCheck(store, threads)
        self._stop = stop
        self._cancel = threading.Event()  # ends the work of the other threads
        self.upkeep = Upkeep(store, options.keep, self._cancel, report)
        self._report = report
        self._newest = newest_head(store)
        self._current: Recorder | None = None  # None while no generation can be continued
        self._next: Future[Recorder] | None = None
        self._gap = ""  # the cause of the gap that the next generation will end
        self._gap_ms = 0
        self._is_rolled_back = False  # that cause is a rollback
        self._incomplete_rounds = 0

    def run(self) -> None:
        """Run a round every second until `stop` is set, and then store the last writes."""
        if self._newest is not None:
            if self._newest.number + 1 in find_generations(self._store)[1]:
                delete_generation(self._store, self._newest.number + 1)  # it may fill the disk
            self._store.sync(folder_name(self._newest.number))  # it may be a fresh copy
            self._nodes.ids = self._newest.deployment_ids
            self._current = Recorder(self._store, self._nodes, self._newest)
            self._report("resumed", f"continuing {self._store.url} {_after(self._newest)}")
        while not self._stop.is_set():
            began = time.monotonic()
            has_backlog = self._continue()
            if self._next is not None and self._next.done():
                self._switch(self._next)
            if self._current is not None and self._nodes.has_replied:  # only its own backup
                self.upkeep.tick(self._current.head, self._threads)
            if self._next is None and self._needs_base():
                self._next = self._threads.submit(self._take_base, self._nodes.addresses())
            seconds = 0 if has_backlog else max(0, began + ROUND_SECONDS - time.monotonic())
            if self._next is None or self._current is not None:
                self._stop.wait(seconds)
            else:  # there is nothing else to do, so publish the base as soon as it is complete
                with suppress(TimeoutError):
                    self._next.exception(seconds)
        self._cancel.set()
        self._finish()

    def close(self) -> None:
        """End the work of the other threads, and delete the base that is being taken."""
        self._cancel.set()
        if self._next is not None and self._next.exception() is None:
            recorder = self._next.result()
            recorder.nodes = self._nodes
            recorder.discard()

    def _continue(self) -> bool:
        """Extend the current generation; return whether entries are left for the next round."""
        recorder = self._current
        if recorder is None:
            return False
        stored_ms = recorder.head.end_ms
        try:
            self._presence.run(recorder.head)
            is_current = recorder.advance()
        except (Discontinuity, Damaged) as cause:
            self._end_generation(cause, stored_ms)
            return False
        head = recorder.head
        head.allows_merging |= head.number > 1 or head.log_objects >= MERGED_OBJECTS
        recorder.publish(True, self._gap_ms)
        if recorder.problem:
            self._incomplete_rounds += 1
            if self._incomplete_rounds % WARNING_ROUNDS == QUIET_ROUNDS:
                self._report("waiting", f"waiting {_after(recorder.head)}: {recorder.problem}")
            return False
        if self._incomplete_rounds >= QUIET_ROUNDS:
            self._report("resumed", "all partitions are available again")
        self._incomplete_rounds = 0
        return not is_current

    def _end_generation(self, cause: Discontinuity | Damaged, stored_ms: int) -> None:
        self._current, self._gap = None, str(cause)
        self._is_rolled_back = isinstance(cause, RolledBack)
        if isinstance(cause, ClockChanged):
            self._report("clock", f"{cause}: taking a new base")
        elif isinstance(cause, Damaged):
            self._gap_ms = now_ms()
            self._report("gap", f"the backup is damaged: {cause}; taking a new base")
        else:
            self._gap_ms = now_ms()
            self._report("gap", f"gap after {format_time(stored_ms)}: {cause}; taking a new base")

    def _needs_base(self) -> bool:
        """Return whether there is no base, or replaying its log costs more than a new one."""
        if self._current is None:
            return True
        head = self._current.head
        log_bytes = head.total_bytes - head.base_bytes
        is_old = now_ms() - head.created_ms >= self._options.base_every_ms
        return log_bytes > max(head.base_bytes, LOG_BYTES_MIN) or (is_old and log_bytes > 0)

    def _take_base(self, addresses: list[Address]) -> Recorder:
        """Run on the second thread, with connections of its own."""
        with closing(Nodes(self._seed, self._nodes.ids, addresses)) as nodes:
            retrier = Retrier(self._options.timeout, self._cancel)
            return take_base(self._store, nodes, self._newest, retrier)

    def _switch(self, taken: Future[Recorder]) -> None:
        """Publish the new generation, and continue that one.

        The current one must first reach the new one's start, or the time between would be lost.
        """
        self._next = None
        try:
            recorder = taken.result()
            if self._current is not None and self._current.head.end_ms < recorder.head.start_ms:
                self._next = taken
                return
            self._nodes.ids, recorder.nodes = recorder.nodes.ids, self._nodes
            recorder.advance()
        except Cancelled:
            return
        except (Unavailable, Discontinuity) as error:
            self._report("waiting", f"the new base begins again: {error}")
            return
        head = recorder.head
        if self._is_rolled_back:  # the earlier states in its log may never have been current
            head.start_ms = max(head.start_ms, head.end_ms)
        head.gap, self._gap, self._is_rolled_back = self._gap, "", False
        recorder.publish(True, self._gap_ms)
        self._current, self._newest = recorder, head
        self._report("base", f"stored generation {head.number}; following {_after(head)}")

    def _finish(self) -> None:
        recorder = self._current
        if recorder is None:
            self._report("stopped", "stopped before a base was complete")
            raise BackupError(_NOT_STORED)
        missing = ""
        try:
            self._presence.run(recorder.head)
            recorder.catch_up(Retrier(LAST_ROUND_SECONDS, threading.Event()))
        except Unavailable as error:
            missing = f", but any later ones are missing: {error}"
        except (Discontinuity, Damaged) as cause:
            self._report("stopped", f"stopped; the last writes are not stored: {cause}")
            raise BackupError(_NOT_STORED) from None
        recorder.publish(True, self._gap_ms)
        check_objects_exist(self._store, recorder.head)
        self._report(
            "stopped",
            f"stopped; all writes until {format_time(recorder.head.end_ms)} are stored{missing}",
        )


def _after(head: Head) -> str:
    return f"after {format_time(head.end_ms)}"
