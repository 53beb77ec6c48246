"""A directory with the engine's files: their descriptors, and when each may be deleted."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.base import file_names
from respkv.base.steps import Work
from respkv.base.system import system
from respkv.data.log.damage import LogDamaged
from respkv.data.log.files import File, FileSystem, join
from respkv.data.log.snapshot import CHECKPOINT_PREFIX, MIRROR_PREFIX, original_names
from respkv.data.storage.damage import NO_DESCRIPTOR_ERRNOS

RECORDS: Final = "records"
INDEX: Final = "index"
ATTACHMENT: Final = "value"

OPEN_FILES_MAX: Final = 512
FILE_BYTES_MIN: Final = 4 << 20
UNWRITTEN_BYTES_MAX: Final = 64 << 20
BUFFER_BYTES: Final = 64 << 10


class Volume:
    """What all stores in one directory share: limits, open files and statistics."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self.fs = fs
        self.directory = directory
        self.file_bytes_min = FILE_BYTES_MIN  # record files grow with their store
        self.buffer_bytes = BUFFER_BYTES  # of records that are written together
        self.unwritten_bytes_max = UNWRITTEN_BYTES_MAX  # of one store, while the disk is full
        self.open_files_max = OPEN_FILES_MAX
        # A sync has failed, or a write for good. Appending never raises, so the owner checks.
        self.failure: OSError | None = None
        self.promised_bytes = 0  # of the free space, which records must leave to others
        self.written_bytes = 0
        self.compactions = 0
        self.compacted_bytes = 0
        self.reads_ahead = True  # off where records are read at random
        self.read_cached: Callable[[File, int, int], bytes | None] = fs.read_cached
        # What probes have read for the lookups that follow: a `Fetched` by key or by address.
        self.fetched: dict[bytes | int, object] = {}
        self.fetched_bytes = 0
        self.loaded_bytes = 0  # see `RecordFile.loaded`
        self.reader_bytes: int = 0  # the memory of the readers that have a `FileHold`
        self.loss_changes = 0  # counts the changes of `Table.lost`, and the writes that met one
        self.masked: dict[str, LogDamaged] = {}  # by file: the damage that its mirror has hidden
        self.on_read_error: Callable[[], None] | None = None
        self._open: dict[str, File] = {}

    def path(self, name: str) -> str:
        """Return the path of a file."""
        return join(self.directory, name)

    def lacks_inodes(self) -> bool:
        """Return whether new files have taken spare inodes that the disk cannot replace."""
        return self.fs.reserve_inodes(self.directory, 0) > 0

    def file(self, name: str, create: bool = False) -> File:
        """Return an open file, which the next call may close. Threads open their own."""
        file = self._open.get(name)
        if file is None:
            self._keep_open(self.open_files_max - 1)
            try:
                file = self.fs.open(self.path(name), create)
            except OSError as error:
                if error.errno not in NO_DESCRIPTOR_ERRNOS or not self._open:
                    raise
                self.close(next(iter(self._open)))
                return self.file(name, create)
            self._open[name] = file
            if not self.reads_ahead:
                self.fs.advise_random(file)
        return file

    def limit_open_files(self, count: int) -> None:
        """Set `open_files_max`, and close the files beyond it."""
        self.open_files_max = count
        self._keep_open(count)

    def _keep_open(self, count: int) -> None:
        while len(self._open) > count:
            self.close(next(iter(self._open)))

    def count_reader(self, size: int) -> None:
        """Add to `reader_bytes`."""
        self.reader_bytes += size

    def note_read_error(self) -> None:
        """Report that a read of a record file has failed, on any thread."""
        if self.on_read_error is not None:
            self.on_read_error()

    def forget_fetched(self) -> None:
        """Drop what probes have read for commands that did not need it."""
        self.fetched.clear()
        self.fetched_bytes = 0

    def size_of(self, name: str) -> int:
        """Return the size of a file; 0 if it cannot be opened."""
        try:
            file = self.fs.open(self.path(name))
        except OSError:
            return 0
        size = file.size()
        file.close()
        return size

    def remove(self, name: str) -> None:
        """Delete a file and its mirror, on any thread."""
        for copy in copies_of(name):
            self.fs.remove(self.path(copy))

    def close(self, name: str) -> None:
        """Close a file, if it is open."""
        file = self._open.pop(name, None)
        if file is not None:
            file.close()

    def close_all(self) -> None:
        """Close all files; they are opened again when needed."""
        for name in list(self._open):
            self.close(name)


class FileSet:
    """The files of one owner, which its stores and checkpoints hold. The others are obsolete.

    Names are random and never reused, so a file of another node or time is never taken for one.
    """

    def __init__(self, volume: Volume, owner: int) -> None:
        self.volume = volume
        self.owner = owner
        self.obsolete: list[str] = []
        self.on_damage: Callable[[LogDamaged], None] | None = None  # called before a read raises
        # Asked first: whether the damage should cost only its key, and raise `RecordLost`.
        self.accepts_loss: Callable[[LogDamaged], bool] | None = None
        # Whether a read that fails now may simply raise `RecordUnreadable`.
        self.survives_read_error: Callable[[], bool] | None = None
        self._holds: dict[str, int] = {}
        self._manifests: dict[str, list[str]] = {}

    def new_name(self, kind: str) -> str:
        """Return the name for a new file, which the caller holds."""
        name = self.random_name(kind)
        self.hold([name])
        return name

    def random_name(self, kind: str) -> str:
        """Like `new_name`, without a hold."""
        return f"{kind}-{self.owner}-{self.volume.fs.random_salt():016x}"

    def hold(self, names: Iterable[str]) -> None:
        """Keep files until a matching `release`."""
        for name in names:
            self._holds[name] = self._holds.get(name, 0) + 1

    def release(self, names: Iterable[str]) -> None:
        """Undo one `hold`."""
        for name in names:
            self._holds[name] -= 1
            if not self._holds[name]:
                del self._holds[name]
                self.obsolete.append(name)

    def is_shared(self, name: str) -> bool:
        """Return whether a file has a second holder, such as a manifest besides its store."""
        return self._holds[name] > 1

    def manifests(self) -> list[str]:
        """Return the names of the manifests that were opened or written, and not removed."""
        return list(self._manifests)

    def add_manifest(self, manifest: str, names: list[str]) -> None:
        """Hold the files of a manifest, and no longer those of one that it has replaced."""
        self.hold(names)
        self.release(self._manifests.get(manifest, []))
        self._manifests[manifest] = names

    def files_of(self, manifest: str) -> list[str]:
        """Return the files that are held for a manifest."""
        return self._manifests.get(manifest, [])

    def remove_manifest(self, manifest: str) -> None:
        """Delete a checkpoint. After a power loss its manifest may be back, without its files."""
        self.volume.remove(manifest)
        self.release(self._manifests.pop(manifest, []))

    def find_obsolete(self) -> None:
        """Mark the files of earlier processes as obsolete, unless they are held by now."""
        names = original_names(self.volume.fs, self.volume.directory)
        self.obsolete = [
            name for name in names if owner_of(name) == self.owner and name not in self._holds
        ]

    def delete_if_obsolete(self, name: str) -> None:
        """Delete one file on this thread, unless it is held."""
        if name in self.obsolete:
            self.obsolete.remove(name)
            self.volume.close(name)
            self.volume.remove(name)

    def deleting(self) -> Work[None]:
        """Delete the obsolete files."""
        while self.obsolete:
            name = self.obsolete.pop()
            self.volume.close(name)
            yield partial(self.volume.remove, name)


def drop_cached_pages(file: File) -> None:
    """Let the next read of a file come from the device, where the system allows that."""
    if file.fd >= 0:
        with suppress(OSError):
            system.drop_page_cache(file.fd)


def copies_of(name: str) -> list[str]:
    """Return the name of a file, and that of its mirror if files of its kind have one.

    Every key depends on the manifest and the index files, so they are written twice.
    """
    is_mirrored = name.startswith((CHECKPOINT_PREFIX, INDEX))
    return [name, MIRROR_PREFIX + name] if is_mirrored else [name]


def owner_of(name: str) -> int | None:
    """Return the owner of one of the engine's files; None for any other name."""
    return file_names.partition_in(file_names.ENGINE_FILE, name)
