"""The writer's lock in an object store: a lease that is taken and renewed by conditional writes.

The lease object names its holder, and every renewal changes it. An empty one is free. A second writer
watches it: a change proves that the holder is alive, and without one it takes the lease over. Each
process measures only durations of its own, so clocks need not agree.
"""

import itertools
import json
import secrets
import threading
import time
from contextlib import suppress
from typing import Final

from respkv.tools.backup.errors import BackupError, Busy
from respkv.tools.backup.store.interface import LOCK, writer_name
from respkv.tools.backup.store.s3_bucket import Bucket, Stored, note
from respkv.tools.backup.store.s3_failures import NO_CONDITIONAL_WRITES

RENEW_SECONDS: Final = 2
FRESH_SECONDS: Final = 5  # the holder writes only this long after it began a successful renewal
EXPIRY_SECONDS: Final = 10
WATCH_SECONDS: Final = 0.5
CONFLICTS_MAX: Final = 20  # in a row; more mean that the store's conditions never hold
_UNKNOWN_HOLDER: Final = "an unknown process"


class Lease:
    """One process's right to be the writer. Several threads may renew it at the same time."""

    def __init__(self, bucket: Bucket) -> None:
        self._bucket = bucket
        self._token = secrets.token_hex(16)
        self._renewals = itertools.count()
        self._etag: str | None = None
        self._fresh_until = 0.0
        self._loss = ""  # the error message, once the lease is lost
        self._released = threading.Event()
        self._renewer = threading.Thread(target=self._keep_renewing, daemon=True)

    def acquire(self) -> None:
        """Take the lease, and renew it until `release`.

        Raises:
            Busy: its holder is alive.
            BackupError: the store fails, or ignores conditional writes.
        """
        found = self._bucket.get(LOCK)
        if found and found.data:
            if _holder(found) == _UNKNOWN_HOLDER:
                raise BackupError(
                    f"{self._bucket.url}/{LOCK} was not written by respkv, which needs that name: "
                    "move it away, or use another prefix"
                )
            found = self._watch(found)
        self._etag = found.etag if found else None
        if (holder := self._write()) is not None:
            raise Busy(self._bucket.url, holder)
        if not found:
            self.renew()  # the first write with If-Match
        for header, etag in (("If-None-Match", None), ("If-Match", f'"{self._token}"')):
            if written := self._bucket.put_if(LOCK, self._record(), etag):
                self._etag = written
                raise BackupError(
                    f"the store of {self._bucket.url} ignores conditional writes ({header}), so "
                    f"two writers could damage the backup: {NO_CONDITIONAL_WRITES}"
                )
        self._renewer.start()

    def ensure_fresh(self) -> None:
        """Renew the lease unless that was done recently; raises like `renew`."""
        if self._loss or time.monotonic() >= self._fresh_until:
            self.renew()

    def renew(self) -> None:
        """Prove that no other process has become the writer.

        Raises:
            BackupError: one has, or the store fails.
        """
        if not self._loss and (holder := self._write()) is not None:
            successor = f"to {holder}" if holder else "to another writer, or it was deleted"
            self._loss = (
                f"this process lost the lock of {self._bucket.url} {successor}, and has stopped "
                "writing: start it again if no other writer is running"
            )
        if self._loss:
            raise BackupError(self._loss)

    def release(self) -> None:
        """Free the lease if this process holds it. If the store fails, the lease expires."""
        self._released.set()
        if self._fresh_until and not self._loss:
            with suppress(BackupError):
                self._write(is_release=True)

    def _watch(self, held: Stored) -> Stored | None:
        """Return the lease object once it is free or has expired; raise `Busy` if it is renewed."""
        url = self._bucket.url
        note(f"{url} is locked by {_holder(held)}; waiting up to {EXPIRY_SECONDS} s for it to end")
        for _ in range(round(EXPIRY_SECONDS / WATCH_SECONDS)):  # an outage does not count
            time.sleep(WATCH_SECONDS)
            found = self._bucket.get(LOCK)
            if not found or not found.data:
                return found
            if found.data != held.data:
                raise Busy(url, _holder(found))
        note(f"{_holder(held)} no longer renews its lock; taking over")
        return held

    def _write(self, is_release: bool = False) -> str | None:
        """Replace the known version of the lease object; if it is another's now, return the holder."""
        for _ in range(CONFLICTS_MAX):
            began, record = time.monotonic(), b"" if is_release else self._record()
            etag = self._etag
            if written := self._bucket.put_if(LOCK, record, etag, is_cleanup=is_release):
                self._etag, self._fresh_until = written, began + FRESH_SECONDS
                return None
            found = self._bucket.get(LOCK, is_cleanup=is_release)
            if found and found.etag == etag:  # the condition held: try the ETag's other form
                if self._renewer.ident is None:  # `acquire` has yet to test the chosen form
                    self._bucket.strips_quotes = not self._bucket.strips_quotes
                continue
            if not found or self._token.encode() not in found.data:
                return _holder(found) if found and found.data else ""
            self._etag = found.etag  # written by another thread, or by an attempt without a reply
        raise conditions_never_hold(self._bucket.url)

    def _record(self) -> bytes:
        fields = {"writer": writer_name(), "token": self._token, "renewal": next(self._renewals)}
        return json.dumps(fields).encode()

    def _keep_renewing(self) -> None:
        while not self._released.wait(RENEW_SECONDS):
            with suppress(BackupError):  # the next write renews the lease itself, and reports this
                self.renew()


def conditions_never_hold(url: str) -> BackupError:
    """Return the error for a store that rejects conditional writes that it should accept."""
    return BackupError(f"the store of {url} rejects conditional writes: {NO_CONDITIONAL_WRITES}")


def _holder(lease: Stored) -> str:
    try:
        return str(json.loads(lease.data)["writer"])
    except ValueError, KeyError, TypeError:
        return _UNKNOWN_HOLDER
