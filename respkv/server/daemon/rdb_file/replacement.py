"""Replaces the RDB file atomically, and never destroys a file that respkv did not write.

The record names the new file before the rename, and alone after it. So a start after a crash at any
step accepts the file that it finds, and still refuses one that Redis has written.
"""

import logging
import os
import re
import stat
import time
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import IO, Final

from respkv.base.config import Config
from respkv.base.system import system
from respkv.data.keyspace.rdb.dialects import REDIS, VALKEY
from respkv.data.keyspace.rdb.file_format import HEADER_BYTES, version_in
from respkv.server.daemon.rdb_file.compression import head_of
from respkv.server.daemon.rdb_file.record import (
    FROM_VALKEY,
    NEXT,
    ORIGINAL_SUFFIX,
    RELEASE,
    SAVED,
    Fingerprints,
    fingerprint,
    fingerprints,
    has_record,
    is_same,
    read_record,
    settled,
    write_record,
)

logger = logging.getLogger("respkv")

UNFINISHED: Final = "respkv-rdb-save.unfinished"
_WRITER: Final = re.compile(rb"\xfa.(redis|valkey)-ver.(\d{1,4})\.(\d{1,4})", re.DOTALL)


class NotReplaceable(Exception):
    """A save must not write under `dbfilename`. The message says why."""


class Replacement:
    """One replacement of the file. `check` and `commit` may block for long, so run them on a thread.

    Its methods raise OSError, NotReplaceable, and ValueError for a damaged record.
    """

    def __init__(self, config: Config, name_at_start: str) -> None:
        self.name: str = config["dbfilename"]
        self._config = config
        self._name_at_start = name_at_start
        self._directory = str(config["dir"])
        self._path = Path(self._directory, self.name)
        self._unfinished = Path(self._directory, UNFINISHED)
        self._record: Fingerprints = {}
        self._has_original = False  # the present file is not one that respkv wrote

    @property
    def release(self) -> str:
        """The dialect of the server that the directory came from. Known after `check`."""
        if RELEASE in self._record:
            return str(self._record[RELEASE][2])
        return VALKEY if FROM_VALKEY in self._record else REDIS

    def create(self) -> IO[bytes]:
        """Create the unfinished file. Its mode follows the umask, as in Redis."""
        self._unfinished.unlink(missing_ok=True)
        return self._unfinished.open("x+b", buffering=0)

    def discard(self) -> None:
        """Remove the unfinished file."""
        with suppress(OSError):
            self._unfinished.unlink()

    def check(self) -> None:
        """Read the record, and check that the name may be written."""
        name, path = self.name, self._path
        is_recorded = has_record(self._directory)
        record = read_record(self._directory) if is_recorded else fingerprints(self._config, {})
        # No file of respkv ends in .rdb, so CONFIG SET cannot name one that does not exist yet.
        if not (name.endswith(".rdb") or (name == self._name_at_start and name in record)):
            raise NotReplaceable(f"dbfilename '{name}' does not end in .rdb: choose one that does")
        self._has_original = False
        if os.path.lexists(path):
            if not (path.is_file() and version_in(head_of(path)[:HEADER_BYTES])):
                raise NotReplaceable(f"{path} is not an RDB file: move it away")
            found = fingerprint(path, record.get(name), record.get(name + NEXT))
            record = settled(record, {name: found})
            if not is_same(found, record.get(name)):
                raise NotReplaceable(
                    f"{path} was written by another program, and may have writes that respkv "
                    "lacks: stop any Redis server that uses this directory, and move the file away"
                )
            self._has_original = not is_same(found, record.get(name + SAVED))
        if RELEASE not in record:
            self._note_release(record)
        self._record = record

    def commit(self) -> float:
        """Put the complete file in place durably, and return its modification time."""
        self._copy_permissions()
        with self._unfinished.open("r+b") as file:
            os.fsync(file.fileno())
        new = fingerprint(self._unfinished)
        self.check()  # again: the conversion may have taken minutes
        self._touch()
        new[1] = self._unfinished.stat().st_mtime_ns  # the file system may round it
        name, record = self.name, self._record
        write_record(self._directory, record | {name + NEXT: new})
        if self._has_original:
            self._keep_original()
        os.replace(self._unfinished, self._path)
        system.sync_directory(self._directory)
        with suppress(OSError):  # the next save or start completes the record
            write_record(self._directory, settled(record | {name + NEXT: new}, {name: new}))
        return float(new[1] // 10**9)

    def _touch(self) -> None:
        """Set the modification time, which is LASTSAVE also after a restart, if the volume allows."""
        now_ns = time.time_ns()
        try:
            os.utime(self._unfinished, ns=(now_ns, now_ns))
        except OSError:  # only the owner may choose a time, but any writer may ask for the volume's
            with suppress(OSError):
                os.utime(self._unfinished)

    def _note_release(self, record: Fingerprints) -> None:
        """Record the newest server that the original files name. Those of respkv name none."""
        names = [*record, self.name + ORIGINAL_SUFFIX]
        writers: list[tuple[str, int, int]] = []
        for path in filter(os.path.isfile, map(Path(self._directory).joinpath, names)):
            with suppress(OSError):
                if version_in((head := head_of(path))[:HEADER_BYTES]):
                    for server, major, minor in _WRITER.findall(head):
                        writers.append((server.decode(), int(major), int(minor)))
                elif head.startswith(b"*") and path.parent == Path(self._directory):
                    writers.append((REDIS, 6, 2))  # later releases keep their AOF in a folder
        if writers:
            newest = max([*writers, (REDIS, 5, 0)])  # respkv writes no older format
            record[RELEASE] = [0, 0, "{}-{}.{}".format(*newest)]

    def _copy_permissions(self) -> None:
        """Whoever could read the old file, such as the user of a backup script, can read the new."""
        with suppress(OSError):  # there is none, or the file system has no permissions
            old = self._path.stat()
            self._unfinished.chmod(stat.S_IMODE(old.st_mode) | stat.S_IRUSR | stat.S_IWUSR)
            if hasattr(os, "chown"):
                os.chown(self._unfinished, -1, old.st_gid)
                os.chown(self._unfinished, old.st_uid, -1)

    def _keep_original(self) -> None:
        path = self._path
        for number in count(1):
            kept = Path(f"{path}{ORIGINAL_SUFFIX}" + f"-{number}" * (number > 1))
            if not os.path.lexists(kept):
                break
            if os.path.samestat(kept.lstat(), path.lstat()):  # from a save that was interrupted
                return
        try:
            os.link(path, kept, follow_symlinks=False)  # so that the name is never missing
        except OSError, NotImplementedError:
            os.rename(path, kept)
        system.sync_directory(self._directory)
        logger.info("the %s that respkv did not write is kept as %s", self.name, kept)
