"""The tools' temporary data: where it goes, and a store that keeps a keyspace out of memory."""

import errno
import os
import tempfile
from typing import IO, Final

from respkv.base.steps import Steps, complete
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cache import CacheBudget
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.log.file_io import RealFile
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.storage.compaction import compacting, needs_compaction
from respkv.data.storage.records import Records
from respkv.data.storage.volume import FileSet, Volume
from respkv.tools.backup.errors import BackupError

CACHE_BYTES: Final = 64 << 20
BUFFER_BYTES: Final = 1 << 20  # less data needs no file
_ON_DISK: Final = "/var/tmp"  # /tmp is often in memory


def scratch_directory() -> str:
    """Return the directory for large temporary files: TMPDIR, or else one that is on a disk."""
    is_chosen = any(map(os.environ.get, ("TMPDIR", "TEMP", "TMP")))
    if not is_chosen and os.name == "posix" and os.access(_ON_DISK, os.W_OK):
        return _ON_DISK
    return tempfile.gettempdir()


class Scratch:
    """The backing of one keyspace and its children, with a bounded cache. It must be closed.

    Its methods raise `BackupError` once a write has failed, since records then pile up in memory.
    """

    def __init__(self, cache_bytes: int = CACHE_BYTES) -> None:
        self._fs = _AnonymousFiles()
        volume = Volume(self._fs, "")
        volume.buffer_bytes = BUFFER_BYTES
        self.backing = Backing(FileSet(volume, 0), CacheBudget(cache_bytes))
        assert self.backing.store is not None
        self._store = self.backing.store
        self._checked_bytes = 0

    def fill[Result](self, loading: Steps[Result]) -> Result:
        """Run steps that load data into `backing`, and return their result."""
        while True:
            try:
                next(loading)
            except StopIteration as end:
                result: Result = end.value
                return result
            self._check()

    def maintain(self, keyspace: Keyspace) -> None:
        """Free the space of overwritten values; call it between entries."""
        store, halves = keyspace.backing.store, keyspace.split.halves
        assert store is not None
        if store is not self._store:  # after a split
            self._store, self._checked_bytes = store, 0
            complete(store.file_set.deleting())
        self._check(*halves.records() if halves else ())
        if store.records.appended_bytes - self._checked_bytes < store.volume.file_bytes_min:
            return
        if needs_compaction(store, keyspace.tables()):
            for _ in compacting(store, keyspace.tables(), store.records.total_bytes):
                self._check()
            complete(store.file_set.deleting())
        self._checked_bytes = store.records.appended_bytes

    def close(self) -> None:
        """Delete the files."""
        self.backing.close()
        self._fs.remove_all()

    def _check(self, *others: Records) -> None:
        for records in (self._store.records, *others):
            if not records.is_stalled:
                continue
            code = records.stall_errno
            why = os.strerror(code)
            remedy = "set TMPDIR to a directory with space for twice the largest partition"
            if code == errno.EMFILE:
                remedy = "raise the limit with ulimit -n"
            raise BackupError(
                f"cannot write the data to temporary files in {scratch_directory()}: {why}; {remedy}"
            )


class _AnonymousFiles(RealFileSystem):
    """Files without names on disk, so that even a killed tool leaves no data behind."""

    def __init__(self) -> None:
        super().__init__()
        self._files: dict[str, IO[bytes]] = {}

    def open(self, path: str, create: bool = False) -> RealFile:
        if path not in self._files:
            self._files[path] = tempfile.TemporaryFile(dir=scratch_directory())  # noqa: SIM115
        return RealFile(self._files[path].fileno(), closes_fd=False)  # its only reference

    def remove(self, path: str) -> None:
        if path in self._files:
            self._files.pop(path).close()

    def free_bytes(self, directory: str) -> int:
        return super().free_bytes(scratch_directory())

    def remove_all(self) -> None:
        for path in list(self._files):
            self.remove(path)
