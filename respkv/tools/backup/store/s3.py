"""A store in an S3 bucket. This module needs obstore, which the extra `s3` installs."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from respkv.tools.backup.store.lease import CONFLICTS_MAX, Lease, conditions_never_hold
from respkv.tools.backup.store.s3_bucket import Bucket
from respkv.tools.backup.store.s3_settings import S3Settings

DELETE_BATCH: Final = 1000  # the most that S3 accepts in one request


class S3Store:
    """Implements `Store` under a prefix of a bucket."""

    def __init__(self, settings: S3Settings) -> None:
        self.url = settings.url
        self._bucket = Bucket(settings)
        self._lease: Lease | None = None
        self._etags: dict[str, str] = {}  # of the objects that this writer has replaced

    def get(self, name: str) -> bytes | None:
        """Return an object, or None."""
        found = self._bucket.get(name)
        return found.data if found else None

    def exists(self, name: str) -> bool:
        """Return whether an object exists."""
        return self._bucket.exists(name)

    def put(self, name: str, data: bytes) -> None:
        """Store an object. Under the lock, this never replaces what a later writer has stored.

        A fresh lease alone cannot ensure that: the process may be paused, or the request delayed,
        after the check. So the write is conditional on a version that was seen before the lease was
        last renewed, or that this process wrote.
        """
        lease = self._lease
        if lease is None:
            self._bucket.put(name, data)
            return
        etag = self._etags.pop(name, None)
        for _ in range(CONFLICTS_MAX):
            if written := self._bucket.put_if(name, data, etag, lease.ensure_fresh):
                if etag is not None:
                    self._etags[name] = written
                return
            found = self._bucket.get(name)
            etag = found.etag if found else None
            lease.renew()
        raise conditions_never_hold(self.url)

    def delete(self, names: list[str]) -> None:
        """Delete objects. That cannot be conditional, so each request follows a renewal."""
        guard = self._lease.renew if self._lease else None
        for at in range(0, len(names), DELETE_BATCH):
            self._bucket.delete(names[at : at + DELETE_BATCH], guard)
        for name in names:
            self._etags.pop(name, None)

    def folders(self, is_wanted: Callable[[str], bool]) -> list[str]:
        """Return the folders that hold a wanted object, which is usually their first."""
        names = self._bucket.names
        return [
            folder
            for folder in self._bucket.prefixes()
            if (first := names(folder, 1))
            and (any(map(is_wanted, first)) or any(map(is_wanted, names(folder))))
        ]

    def objects(self, folder: str) -> list[str]:
        """Return the full names of a folder's objects."""
        return self._bucket.names(folder)

    def sync(self, folder: str) -> None:
        """Do nothing: a bucket has only durable objects."""

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Hold the lease; that of a killed process is taken over once it has expired."""
        lease = Lease(self._bucket)
        try:
            lease.acquire()
            self._lease = lease
            yield
        finally:
            self._lease = None
            self._etags.clear()
            lease.release()
