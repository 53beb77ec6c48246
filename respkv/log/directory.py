"""The data directory's identity file, and cleanup of unfinished files."""

from typing import Final
from zlib import crc32

from respkv.log.damage import LogDamaged, UnknownFormat
from respkv.log.files import FileSystem, join, replace_file
from respkv.log.segment import segment_names
from respkv.log.snapshot import CHECKPOINT_PREFIX, SNAPSHOT_PREFIX

_FORMAT: Final = b"respkv log format "
_VERSION: Final = b"1"
CHECKPOINTS_VERSION: Final = b"2"  # the log may begin after a checkpoint that has no snapshot file
_IDENTITY: Final = "identity"
_UNFINISHED_SUFFIX: Final = ".new"
_BYTES_MAX: Final = 256


def has_identity(fs: FileSystem, directory: str) -> bool:
    """Return whether the identity file exists; it is written once the first segment is durable.

    Raises:
        LogDamaged: the identity file is corrupt.
        UnknownFormat: a newer version wrote it.
    """
    if _IDENTITY not in fs.names(directory):
        return False
    path = join(directory, _IDENTITY)
    file = fs.open(path)
    found = file.read_at(0, _BYTES_MAX)
    file.close()
    version, _, _ = found.removeprefix(_FORMAT).partition(b" ")
    if found != _identity(version):
        raise LogDamaged(path, 0, f"invalid contents {found[:64]!r}")
    if version not in (_VERSION, CHECKPOINTS_VERSION):
        raise UnknownFormat(path, found.decode(errors="replace").strip())
    return True


def _identity(version: bytes) -> bytes:
    """Return the identity file's line; its checksum distinguishes a new format from damage."""
    line = _FORMAT + version
    return b"%b %08x\n" % (line, crc32(line))


def write_identity(fs: FileSystem, directory: str, version: bytes = _VERSION) -> None:
    """Write the identity file; from now on, missing segments mean that the log was lost."""
    replace_file(fs, directory, _IDENTITY, _identity(version))


def refuse_missing_log(fs: FileSystem, directory: str, identity: bool) -> None:
    """Refuse a directory whose log has been lost (rule 5 in DESIGN.md).

    Raises:
        LogDamaged: the directory has an identity file or snapshots, which imply a log.
    """
    names = fs.names(directory)
    has_snapshots = any(
        name.startswith((SNAPSHOT_PREFIX, CHECKPOINT_PREFIX))
        and not name.endswith(_UNFINISHED_SUFFIX)
        for name in names
    )
    if identity or has_snapshots:
        names = segment_names(fs, directory)
        problem = f"{', '.join(names)} cannot be read" if names else "its segments are gone"
        why = f"this directory had a log, but {problem}"
        if has_snapshots and not names:
            advice = (
                "A server cannot start on snapshots alone. Start one with an empty directory, and "
                f"run against it: respkv restore --from-dir {directory} --accept-loss"
            )
            raise LogDamaged(directory, 0, why, advice)
        raise LogDamaged(directory, 0, why)


def remove_unfinished(fs: FileSystem, directory: str) -> None:
    """Remove temporary files that were never renamed; the caller syncs the directory."""
    for name in fs.names(directory):
        if name.endswith(_UNFINISHED_SUFFIX):
            fs.remove(join(directory, name))
