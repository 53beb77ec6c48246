"""The file system interface of the WAL; tests implement it to simulate power loss."""

from contextlib import closing, suppress
from typing import Final, Protocol

NOTHING_STAGED: Final = (0, memoryview(b""))


class DirectoryLocked(Exception):
    """Another server uses the directory."""


class File(Protocol):
    """An open file; writes are durable only after `datasync`."""

    fd: int

    def read_at(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes at `offset`."""
        ...

    def write_at(self, offset: int, data: bytes) -> None:
        """Write all of `data`, or raise OSError."""
        ...

    def stage_at(self, offset: int, data: bytes) -> None:
        """Write all of `data` now, or at the latest with the next sync."""
        ...

    def allocate(self, size: int) -> None:
        """Extend an empty file to `size` zero bytes and reserve disk space, or raise OSError."""
        ...

    def staged(self) -> tuple[int, memoryview]:
        """Return (offset, staged data), which the caller must write before syncing `fd`."""
        ...

    def staged_written(self) -> None:
        """Record that the data last returned by `staged` has been written."""
        ...

    def write_staged(self) -> None:
        """Write the staged data now, or raise OSError."""
        ...

    def size(self) -> int:
        """Return the file's length in bytes."""
        ...

    def datasync(self) -> None:
        """Make everything written so far durable."""
        ...

    def close(self) -> None:
        """Close the file without a sync."""
        ...


class FileSystem(Protocol):
    """A machine's file system; directory entries are durable only after `sync_directory`."""

    def make_directory(self, directory: str) -> None:
        """Create the directory and its parents where missing, and make their names durable."""
        ...

    def lock(self, directory: str) -> None:
        """Lock the directory until `unlock` or process exit.

        Raises:
            DirectoryLocked: another process holds the lock.
        """
        ...

    def lock_descriptor(self, directory: str) -> int:
        """Return the descriptor that holds the lock on a directory, -1 if it is not locked.

        Every child process that writes to the directory inherits it. If such a child outlives the
        server, the next server still finds the directory locked.
        """
        ...

    def unlock(self, directory: str) -> None:
        """Unlock the directory, if it is locked."""
        ...

    def names(self, directory: str) -> list[str]:
        """Return the sorted names of the regular files in a directory, and of links to such files.

        They may be the user's; see `file_names`.
        """
        ...

    def exists(self, path: str) -> bool:
        """Return whether a name is taken, even by a directory or a dangling link."""
        ...

    def open(self, path: str, create: bool = False) -> File:
        """Open for reading and writing; `create` makes a new, empty file."""
        ...

    def open_log(self, path: str) -> File:
        """Open an existing segment for batch writes, each of which is followed by a sync."""
        ...

    def read_disk(self, path: str) -> bytes:
        """Sync a file and return its entire contents as stored on disk, bypassing the page cache.

        After a failed sync, cached reads may return data that never reached the disk.
        """
        ...

    def read_cached(self, file: File, offset: int, size: int) -> bytes | None:
        """Like `File.read_at`, but return None rather than wait for the device."""
        ...

    def advise_random(self, file: File) -> None:
        """Turn readahead and access times off for an open file."""
        ...

    def share(self, path: str, size: int) -> memoryview:
        """Create a memory-mapped file, so that writes to the returned memory survive a crash.

        Intended for small, frequently updated data that need not survive a power loss.
        """
        ...

    def machine_start(self) -> bytes:
        """Return an identifier of the current boot, or empty bytes if the system has none."""
        ...

    def rename(self, source: str, destination: str) -> None:
        """Rename a file, replacing the one at the destination."""
        ...

    def link(self, source: str, destination: str) -> None:
        """Give a file a second name. Not every file system can."""
        ...

    def remove(self, path: str) -> None:
        """Delete a file."""
        ...

    def sync_directory(self, directory: str) -> None:
        """Make creations, renames and removals durable."""
        ...

    def free_bytes(self, directory: str) -> int:
        """Return the free disk space in bytes."""
        ...

    def reserve_inodes(self, directory: str, count: int) -> int:
        """Keep at least so many empty files, which `open` uses when it cannot create one there.

        Returns how many of them are missing because the disk is full.
        """
        ...

    def random_salt(self) -> int:
        """Return 64 random bits."""
        ...


def join(directory: str, name: str) -> str:
    """Return the path of `name` in `directory`."""
    return f"{directory}/{name}"


def replace_file(fs: FileSystem, directory: str, name: str, data: bytes) -> None:
    """Replace a file atomically and durably: a crash leaves either the old or the new contents."""
    path = join(directory, name)
    try:
        with closing(fs.open(path + ".new", create=True)) as file:
            file.write_at(0, data)
            file.datasync()
        fs.rename(path + ".new", path)
    except OSError as error:
        with suppress(OSError):
            fs.remove(path + ".new")
        if error.errno and error.filename is None:
            error.filename = path
        raise
    fs.sync_directory(directory)
