"""A store in a local directory. Each object is a file that only its owner can read."""

import os
import re
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from respkv.base.system import system
from respkv.data.log.files import replace_file
from respkv.data.log.filesystem import write_owner
from respkv.data.log.spares import is_disk_full
from respkv.tools.backup.errors import BackupError, Busy, StoreFull
from respkv.tools.backup.store.interface import LOCK, writer_name
from respkv.tools.backup.store.ownership import OwnerPreservingFileSystem


class DirectoryStore:
    """Implements `Store` on a file system."""

    def __init__(self, path: str) -> None:
        self.url = path.rstrip("/") or "/"
        self._fs = OwnerPreservingFileSystem(self.url, LOCK)
        self._lock_path = os.path.join(self.url, LOCK)
        self._lock_fd: int | None = None
        self._durable_folders: set[str] = set()

    def get(self, name: str) -> bytes | None:
        """Return a file's contents, or None."""
        path = os.path.join(self.url, name)
        absent = suppress(FileNotFoundError, IsADirectoryError)
        with _explained("read", path), absent, open(path, "rb") as file:
            return file.read()
        return None

    def exists(self, name: str) -> bool:
        """Return whether a file exists."""
        path = os.path.join(self.url, name)
        with _explained("read", path), suppress(FileNotFoundError, NotADirectoryError):
            return not stat.S_ISDIR(os.stat(path).st_mode)
        return False

    def put(self, name: str, data: bytes) -> None:
        """Write a file under a temporary name, sync it, and rename it."""
        path = os.path.join(self.url, name)
        with _explained("write", path):
            self._check_lock()
            folder, file_name = os.path.split(path)
            self._make_directory(folder)
            try:
                replace_file(self._fs, folder, file_name, data)
            except BaseException:
                self._fs.remove(path + ".new")
                raise
            self._check_lock()

    def delete(self, names: list[str]) -> None:
        """Delete files durably, and the folders that become empty."""
        with _explained("delete from", self.url):
            self._check_lock()
            for name in names:
                self._fs.remove(os.path.join(self.url, name))
            for folder in {os.path.dirname(name) for name in names}:
                path = os.path.join(self.url, folder)
                with suppress(FileNotFoundError):
                    self._fs.sync_directory(path)
                if folder:
                    with suppress(OSError):  # it is not empty, or another process was faster
                        os.rmdir(path)

    def folders(self, is_wanted: Callable[[str], bool]) -> list[str]:
        """Return the subdirectories that hold a wanted file, or cannot be read."""
        return [
            folder
            for folder in self._top_names()
            if os.path.isdir(os.path.join(self.url, folder)) and self._may_hold(folder, is_wanted)
        ]

    def objects(self, folder: str) -> list[str]:
        """Return a subdirectory's files, including unfinished ones."""
        return sorted(self._files(folder))

    def sync(self, folder: str) -> None:
        """Sync a subdirectory's files and names."""
        path = os.path.join(self.url, folder)
        with _explained("sync", path):
            for name in self._files(folder):
                with suppress(FileNotFoundError, PermissionError):  # merged meanwhile, or not ours
                    system.sync_file(os.path.join(self.url, name))
            self._fs.sync_directory(path)
            self._fs.sync_parents(path)

    def _files(self, folder: str) -> Iterator[str]:
        path = os.path.join(self.url, folder)
        with _explained("read", path), suppress(FileNotFoundError), os.scandir(path) as entries:
            for entry in entries:
                if not entry.is_dir(follow_symlinks=False):
                    yield f"{folder}/{entry.name}"

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Create the directory and lock a file in it; the lock ends with the process."""
        with _explained("write to", self.url):
            self._make_directory(self.url)
            self._fs.touch(self._lock_path)
            fd = system.open(self._lock_path, os.O_RDWR)
        try:
            with _explained("write to", self.url):
                if not system.try_lock(fd):
                    raise Busy(self.url, system.read_at(fd, 256, 0).decode(errors="replace"))
                if not re.fullmatch(rb"process \d+ on .*|\0*", system.read_at(fd, 512, 0)):
                    raise BackupError(
                        f"{self._lock_path} was not written by respkv, which needs that name: "
                        "move it away, or use another directory"
                    )
                write_owner(fd, writer_name().encode())
            self._lock_fd = fd
            yield
        finally:
            if self._lock_fd == fd:
                self._lock_fd = None
            os.close(fd)

    def _check_lock(self) -> None:
        """Raise if the path no longer leads to the directory that this process has locked."""
        with suppress(FileNotFoundError):
            fd = self._lock_fd
            if fd is None or os.path.samestat(os.fstat(fd), os.stat(self._lock_path)):
                return
        raise BackupError(
            f"{self.url} or its {LOCK} was removed, replaced or unmounted, so this process has "
            "stopped writing: check the directory, and run the command again"
        )

    def _may_hold(self, folder: str, is_wanted: Callable[[str], bool]) -> bool:
        try:
            has_head = os.path.isfile(os.path.join(self.url, head := f"{folder}/head"))
            return (has_head and is_wanted(head)) or any(map(is_wanted, self._files(folder)))
        except BackupError:  # such as lost+found; only a caller that needs the folder fails
            return True

    def _top_names(self) -> list[str]:
        with _explained("read", self.url), suppress(FileNotFoundError):
            return sorted(os.listdir(self.url))
        return []

    def _make_directory(self, path: str) -> None:
        if not os.path.isdir(path):
            self._fs.make_directory(path)
        elif path not in self._durable_folders:  # its creator may have been killed before the sync
            self._fs.sync_parents(path)
        self._durable_folders.add(path)


@contextmanager
def _explained(action: str, path: str) -> Iterator[None]:
    """Turn an OSError into a BackupError."""
    try:
        yield
    except OSError as error:
        problem = f"cannot {action} {path}: {error.strerror}"
        if is_disk_full(error):
            raise StoreFull(
                f"{problem}; the disk is full: free some space or inodes, for example with respkv "
                "backup prune"
            ) from None
        raise BackupError(f"{problem}; check the path and its permissions") from None
