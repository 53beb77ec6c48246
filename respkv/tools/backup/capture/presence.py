"""Checks that the generation that `follow` extends is still in the store."""

import time
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import replace
from typing import Final

from respkv.tools.backup.errors import BackupError, Damaged
from respkv.tools.backup.generation import (
    Head,
    Inventory,
    check_objects_exist,
    merged_spans,
    read_head,
    stored_objects,
    write_head,
)
from respkv.tools.backup.store.interface import Store

OBJECTS_PER_REQUEST: Final = 1000  # in a listing of S3; the check averages one request a second
WAIT_SECONDS: Final = 0.2  # a longer listing goes on beside the rounds


class PresenceCheck:
    """Reads the head in every round, and lists the objects as often as their number allows."""

    def __init__(self, store: Store, threads: ThreadPoolExecutor) -> None:
        self._store = store
        self._threads = threads
        self._number = 0  # of the generation that was checked last
        self._listing: Future[Inventory] | None = None
        self._lists_at = 0.0
        self._pause_seconds = 0.0  # between two listings

    def run(self, head: Head) -> None:
        """Check a published head. The first check of a generation waits for its listing.

        Raises:
            Damaged: an object is missing, or a merged one would hide the next log objects.
            BackupError: another backup has taken its place, or the store fails.
        """
        if not self._is_stored(head) or head.number != self._number:
            self._number, self._listing, self._lists_at = head.number, None, 0.0
            inventory = check_objects_exist(self._store, head)
            self._pause_seconds = _requests_of(inventory)
            for span in merged_spans(inventory.names):
                if span.last > head.log_objects:  # as in a copy that was made while `follow` ran
                    raise Damaged(f"{self._store.url}/{span.name}", "is newer than its head")
        elif self._listing is None and time.monotonic() >= self._lists_at:
            self._lists_at = time.monotonic() + self._pause_seconds
            self._listing = self._threads.submit(check_objects_exist, self._store, replace(head))
            wait([self._listing], WAIT_SECONDS)
        if self._listing is not None and self._listing.done():
            listing, self._listing = self._listing, None
            self._pause_seconds = _requests_of(listing.result())

    def _is_stored(self, head: Head) -> bool:
        try:
            stored = read_head(self._store, head.number)
        except Damaged:
            if stored_objects(self._store, head.number):
                write_head(self._store, head)  # without it, the rest could not even be pruned
            return False
        if (stored.backup_id, stored.created_ms) != (head.backup_id, head.created_ms):
            raise BackupError(
                f"{self._store.url} was overwritten with another backup: use another URL"
            )
        return stored.log_objects == head.log_objects


def _requests_of(inventory: Inventory) -> float:
    return len(inventory.names) / OBJECTS_PER_REQUEST + inventory.requests
