"""Syncs the WAL, inline or in a background thread."""

import asyncio
import errno
import os
import time
from collections.abc import Callable
from concurrent import futures

from respkv.data.log.files import File

OnSynced = Callable[[int, bool, int, float], None]
Fail = Callable[[BaseException], None]


class Syncer:
    """Syncs in a thread, which is portable. `SyncHelper` is faster where it is supported."""

    def __init__(self, datasync: Callable[[int], None]) -> None:
        self.lock_descriptor = -1  # the directory lock, held while a sync process may still write
        self._datasync = datasync
        self._on_synced: OnSynced = lambda lsn, written, error, seconds: None

    def attach(self, loop: asyncio.AbstractEventLoop, on_synced: OnSynced, fail: Fail) -> None:
        """Register `on_synced(lsn, written, errno, seconds)`, called for each sync in order.

        `fail` is called if syncing has become impossible.
        """
        self._loop = loop
        self._on_synced = on_synced
        self._thread = futures.ThreadPoolExecutor(1)

    def sync(self, file: File, lsn: int) -> None:
        """Write the staged blocks of `file`, and start an fdatasync in the background."""
        file.write_staged()
        # Duplicate the descriptor, because the WAL may close its own during the sync.
        self._thread.submit(self._sync_and_close, os.dup(file.fd), lsn)

    def sync_inline(self, file: File) -> tuple[bool, int]:
        """Write and sync inline. Return whether the write succeeded, and errno (0: durable)."""
        written = False
        try:
            file.write_staged()
            written = True
            self._datasync(file.fd)
        except OSError as error:
            return written, error.errno or errno.EIO
        return written, 0

    def close(self, loop: asyncio.AbstractEventLoop) -> None:
        """Wait for the sync in flight."""
        self._thread.shutdown()

    def _sync_and_close(self, fd: int, lsn: int) -> None:
        started, error = time.perf_counter(), 0
        try:
            with open(fd, "rb", buffering=0):
                self._datasync(fd)
        except OSError as failure:
            error = failure.errno or errno.EIO
        seconds = time.perf_counter() - started
        self._loop.call_soon_threadsafe(self._on_synced, lsn, True, error, seconds)
