"""Prunes and merges a backup for `follow`, on a thread, so that neither delays the capture."""

import shlex
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from respkv.tools.backup import generation
from respkv.tools.backup.errors import BackupError, Damaged, StoreFull
from respkv.tools.backup.generation import MERGED_OBJECTS, Head
from respkv.tools.backup.merging import merging
from respkv.tools.backup.retention import prune, record_retention, retention_at_least
from respkv.tools.backup.store.interface import Store
from respkv.tools.backup.times import format_exact_duration, now_ms

PRUNE_SECONDS: Final = 60

Report = Callable[[str, str], None]  # takes the kind of an event, and a message


class Keep(NamedTuple):
    """The retention that `follow` was given."""

    duration_ms: int
    is_minimum: bool  # a longer recorded retention wins


class Upkeep:
    """The clean-up of one `Follower`, which holds the lock. Merging ends once `cancel` is set."""

    def __init__(
        self, store: Store, keep: Keep | None, cancel: threading.Event, report: Report
    ) -> None:
        self._store = store
        self._keep = keep
        self._effective_ms = keep.duration_ms if keep else None  # None: nothing is pruned
        self._cancel = cancel
        self._report = report
        self._job: Future[None] | None = None
        self._prunes_at = 0.0
        self._oldest_end_ms = 0  # until this has expired, there is nothing to prune
        self._next_ended = 0  # the oldest generation that may need merging; 0: unknown
        self._merged_at = (0, 0)  # the current generation, and its full groups at the last merge
        self._known: set[str] = set()  # merged objects of the current generation
        self._has_freed = False

    def tick(self, head: Head, threads: ThreadPoolExecutor) -> None:
        """Begin the work that is due, unless some is running. `head` has just been stored."""
        if self._job is not None:
            if not self._job.done():
                return
            self._job.result()
        self._job = threads.submit(self._work, replace(head))

    def make_room(self) -> bool:
        """Clean up a full store, once all threads have ended; return whether to try again."""
        store = self._store
        complete, _ = generation.find_generations(store)
        if not complete:
            return False
        head = generation.read_head(store, complete[-1])
        generation.delete_uncounted(store, head)  # a merge needs one free inode
        self._prune()
        with suppress(StoreFull):
            generation.write_head(store, replace(head, allows_merging=True))
            for number in generation.require_generations(store):
                if not self._has_freed:  # the rest can wait until the capture runs again
                    with suppress(Damaged):
                        head = generation.read_head(store, number)
                        self._has_freed = any(merging(store, head, True, self._note_damage))
        return self._has_freed

    def _work(self, head: Head) -> None:
        """No failure here ends `follow`. If the whole store fails, the capture notices that."""
        if self._keep is not None and time.monotonic() >= self._prunes_at:
            self._prunes_at = time.monotonic() + min(PRUNE_SECONDS, self._keep.duration_ms / 1000)
            try:
                self._prune()
            except BackupError as error:
                self._report("unpruned", f"cannot prune: {error}")
        if not head.allows_merging:
            return
        position = head.number, (head.log_objects - 1) // MERGED_OBJECTS
        if position != self._merged_at:
            if head.number != self._merged_at[0]:
                self._known = set()
            self._merged_at = position
            self._merge(head.number, False)
        if not self._next_ended:
            with suppress(BackupError):  # the next round tries again
                self._next_ended = min([head.number, *generation.find_generations(self._store)[0]])
        if 0 < self._next_ended < head.number:
            self._merge(self._next_ended, True)
            self._next_ended += 1

    def _prune(self) -> None:
        store = self._store
        try:
            keep_ms = self._update_retention()
            if keep_ms is None or self._oldest_end_ms >= now_ms() - keep_ms:
                return
            for head in prune(store, keep_ms, 1, is_dry_run=False):
                self._has_freed = True
                self._report("pruned", f"deleted generation {head.number}")
            oldest = generation.require_generations(store)[0]
            self._oldest_end_ms = generation.read_head(store, oldest).end_ms
        except Damaged as damage:  # no reason to stop storing writes
            self._report("damaged", f"cannot prune: {damage}; run respkv backup verify")

    def _update_retention(self) -> int | None:
        """Record and return the retention that applies now: `prune` may have changed the record."""
        store, keep = self._store, self._keep
        if keep is None:
            return None
        given_ms = keep.duration_ms
        keep_ms = retention_at_least(store, given_ms) if keep.is_minimum else given_ms
        if keep_ms != self._effective_ms:
            self._effective_ms = keep_ms
            self._report("retention", _explain_retention(store.url, given_ms, keep_ms))
        if keep_ms is not None:
            with suppress(StoreFull):  # pruning makes room for the next attempt
                record_retention(store, keep_ms)
        return keep_ms

    def _merge(self, number: int, has_ended: bool) -> None:
        try:
            head = generation.read_head(self._store, number)
            known = None if has_ended else self._known
            for has_freed in merging(self._store, head, has_ended, self._note_damage, known):
                self._has_freed |= has_freed
                if self._cancel.is_set():
                    return
        except Exception as error:  # no reason to stop storing writes
            # Its unfinished object is gone, and may have taken the space that the capture needed.
            self._has_freed |= isinstance(error, StoreFull)
            with suppress(BackupError):
                if not generation.is_complete(self._store, number):  # it was pruned
                    return
            cause = error if isinstance(error, BackupError) else repr(error)
            self._report("unmerged", f"cannot merge generation {number}: {cause}")

    def _note_damage(self, damage: Damaged) -> None:
        self._report("damaged", f"cannot merge: {damage}; run respkv backup verify")


def _explain_retention(url: str, given_ms: int, keep_ms: int | None) -> str:
    given = format_exact_duration(given_ms)
    step = f"respkv backup prune {shlex.quote(url)} --keep"
    if keep_ms is None:
        return (
            f"deleting nothing: the backup has generations older than {given}, and no record of "
            f"its retention. To set one, run {step} DURATION"
        )
    if keep_ms == given_ms:
        return f"keeping {given}"
    return (
        f"keeping {format_exact_duration(keep_ms)}, the backup's recorded retention, instead of "
        f"{given}. To shorten it, run {step} {given}"
    )
