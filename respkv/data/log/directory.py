"""The data directory's identity file, and cleanup of unfinished files."""

from contextlib import closing, suppress
from typing import Final
from zlib import crc32

from respkv.base import file_names
from respkv.base.steps import Steps
from respkv.data.log.damage import LogDamaged, UnknownFormat, reading
from respkv.data.log.durable_end import read_durable_end
from respkv.data.log.files import FileSystem, join, replace_file
from respkv.data.log.records import SEGMENT_MAGIC
from respkv.data.log.segment import segment_name, segment_names
from respkv.data.log.snapshot import (
    CHECKPOINT_PREFIX,
    SNAPSHOT_PREFIX,
    SnapshotName,
    original_names,
)

_FORMAT: Final = b"respkv log format "
_VERSION: Final = b"1"
CHECKPOINTS_VERSION: Final = b"2"  # the log may begin after a checkpoint that has no snapshot file
_IDENTITY: Final = "identity"
_UNFINISHED: Final = (
    file_names.UNFINISHED_STATE,
    file_names.UNFINISHED_SEGMENT,
    file_names.TEMPORARY,
)
_BYTES_MAX: Final = 256


def has_identity(fs: FileSystem, directory: str) -> bool:
    """Return whether the identity file exists; it is written once the first segment is durable.

    Raises:
        LogDamaged: the identity file is corrupt.
        UnknownFormat: a newer version wrote it.
    """
    return bool(_read_version(fs, directory))


def _read_version(fs: FileSystem, directory: str) -> bytes:
    if _IDENTITY not in fs.names(directory):
        return b""
    path = join(directory, _IDENTITY)
    with reading(path), closing(fs.open(path)) as file:
        found = file.read_at(0, _BYTES_MAX)
    version, _, _ = found.removeprefix(_FORMAT).partition(b" ")
    if found != _identity(version):
        raise LogDamaged(path, 0, f"invalid contents {found[:64]!r}")
    if version not in (_VERSION, CHECKPOINTS_VERSION):
        raise UnknownFormat(path, found.decode(errors="replace").strip())
    return version


def _identity(version: bytes) -> bytes:
    """Return the identity file's line; its checksum distinguishes a new format from damage."""
    line = _FORMAT + version
    return b"%b %08x\n" % (line, crc32(line))


def write_identity(fs: FileSystem, directory: str, version: bytes = b"") -> None:
    """Write the identity file; from now on, missing segments mean that the log was lost.

    By default the format stays. If the file is lost, the format is the oldest that fits the others.
    """
    replace_file(fs, directory, _IDENTITY, _identity(version or _version_of(fs, directory)))


def _version_of(fs: FileSystem, directory: str) -> bytes:
    with suppress(LogDamaged):
        if version := _read_version(fs, directory):
            return version
    names = set(filter(file_names.STATE.fullmatch, original_names(fs, directory)))
    has_snapshots = {name.replace(CHECKPOINT_PREFIX, SNAPSHOT_PREFIX) for name in names} <= names
    return _VERSION if has_snapshots else CHECKPOINTS_VERSION


def holds_data(fs: FileSystem, directory: str) -> bool:
    """Return whether a directory has a WAL segment, a snapshot or a checkpoint."""
    return _has_states(fs, directory) or bool(segment_names(fs, directory))


def _has_states(fs: FileSystem, directory: str) -> bool:
    return any(map(file_names.STATE.fullmatch, fs.names(directory)))


def has_had_log(fs: FileSystem, directory: str) -> bool:
    """Return whether a server has ever created its log in this directory."""
    if _IDENTITY in fs.names(directory) or holds_data(fs, directory):
        return True
    return bool(read_durable_end(fs, directory)[0])


def refuse_missing_log(fs: FileSystem, directory: str, identity: bool) -> None:
    """Refuse a directory whose log has been lost (rule 5 in DESIGN.md).

    Raises:
        LogDamaged: the directory has an identity file, snapshots or a recorded end of its log.
    """
    has_snapshots = _has_states(fs, directory)
    newest = read_durable_end(fs, directory)[1]
    if identity or has_snapshots or newest:
        names = segment_names(fs, directory)
        problem = f"{', '.join(names)} cannot be read" if names else "its segments are gone"
        if newest and not names:
            problem += f", up to {segment_name(newest)}"
        why = f"this directory had a log, but {problem}"
        if has_snapshots and not names:
            advice = (
                "A server cannot start on snapshots alone. Start one with an empty directory, and "
                f"run against it: respkv restore --from-dir {directory} --accept-loss"
            )
            raise LogDamaged(directory, 0, why, advice)
        raise LogDamaged(directory, 0, why)


def state_file(fs: FileSystem, directory: str, state: SnapshotName) -> str:
    """Return the file from which a server opens the state that its log begins after.

    Raises:
        LogDamaged: there is none.
    """
    names = original_names(fs, directory)
    for name in (state.checkpoint, state.name):
        if name in names:
            return name
    why = f"the log starts after {state.checkpoint} or {state.name}, which is missing"
    raise LogDamaged(directory, 0, why)


def syncing_files(fs: FileSystem, directory: str) -> Steps[None]:
    """Sync the files that the log builds on. They may be a copy that is only in the page cache."""
    for name in filter(file_names.DURABLE.fullmatch, fs.names(directory)):
        try:
            file = fs.open(join(directory, name))
        except OSError:
            continue  # whatever needs the file reports that
        with closing(file):
            file.datasync()
        yield 0


def remove_unfinished(fs: FileSystem, directory: str) -> None:
    """Remove temporary files that were never renamed; the caller syncs the directory."""
    names = fs.names(directory)
    fixed = file_names.UNFINISHED_FIXED + file_names.UNFINISHED_OF_MEMBER * ("cluster" in names)
    for name in names:
        path = join(directory, name)
        if (
            name in fixed
            or any([pattern.fullmatch(name) for pattern in _UNFINISHED])
            or (file_names.RECYCLED_SEGMENT.fullmatch(name) and _is_segment(fs, path))
        ):
            fs.remove(path)


def _is_segment(fs: FileSystem, path: str) -> bool:
    with suppress(OSError), closing(fs.open(path)) as file:
        return file.read_at(0, len(SEGMENT_MAGIC)) == SEGMENT_MAGIC
    return False
