"""Tells data that was read and is wrong from data that cannot be read now."""

import errno
from typing import Final

from respkv.base.errors import drop_frames
from respkv.data.log.damage import LogDamaged
from respkv.data.log.spares import DISK_FULL_ERRNOS

# The reason for a record that `Table.write_unknown` has made unreadable.
DERIVED: Final = "a write to this key needed a damaged value"
SHOWN_KEY_BYTES_MAX: Final = 200
NO_DESCRIPTOR_ERRNOS: Final = (errno.EMFILE, errno.ENFILE)
_MEMORY_AND_DESCRIPTORS: Final = (*NO_DESCRIPTOR_ERRNOS, errno.ENOMEM)


class Unreadable(LogDamaged):
    """The bytes were not delivered. That says nothing about them, so nothing may be given up.

    `cause` is the errno of the read; 0 if the file was missing or ended too soon.
    """

    def __init__(self, file: str, offset: int, why: str, cause: int = 0, advice: str = "") -> None:
        super().__init__(file, offset, why)
        if cause:
            self.description = f"{file} cannot be read at byte {offset}: {why}"
        self.args = (f"{self.description}. {advice}" if advice else self.description,)
        self.cause = cause


class RecordDamaged(OSError):
    """A read has no result. Like any OSError it concerns this machine, and not the request."""

    def __init__(self, damage: LogDamaged) -> None:
        super().__init__(errno.EIO, str(damage))
        self.damage = damage


class RecordUnreadable(RecordDamaged):
    """A record cannot be read now. The reader had changed nothing, so the store stays in use."""


class RecordLost(RecordDamaged):
    """A record is wrong, and nothing can replace it. The store's other keys stay in use."""

    def __init__(self, damage: LogDamaged, key: bytes | None, position: int) -> None:
        super().__init__(damage)
        self.key = key  # None: the damage includes the name
        self.position = position


def shown_key(key: bytes) -> str:
    """Return the start of a key, quoted and escaped, for one line of a message."""
    return repr(key[:SHOWN_KEY_BYTES_MAX])[1:]


def damage_in(error: LogDamaged | OSError, path: str) -> LogDamaged:
    """Return why a read at or below `path` has failed; raise an error of no read again."""
    if isinstance(error, LogDamaged):
        return drop_frames(error)
    if isinstance(error, RecordDamaged):
        return error.damage
    if isinstance(error, PermissionError) or error.errno in DISK_FULL_ERRNOS:
        raise error
    return unreadable(error, error.filename or path, 0)


def unreadable(error: OSError, path: str, offset: int) -> Unreadable:
    """Describe a failure to open or to read a file."""
    if isinstance(error, FileNotFoundError):
        return Unreadable(path, offset, "the file is missing")
    return Unreadable(path, offset, error.strerror or str(error), error.errno or errno.EIO)


def is_read_error(damage: LogDamaged | None) -> bool:
    """Return whether the operating system has refused to read a file that exists."""
    return isinstance(damage, Unreadable) and damage.cause != 0


def blames_file(damage: LogDamaged) -> bool:
    """Return False if a read has only lacked a descriptor or memory."""
    return not (isinstance(damage, Unreadable) and damage.cause in _MEMORY_AND_DESCRIPTORS)


def is_shortage(error: OSError) -> bool:
    """Return whether disk space, descriptors or memory were lacking, so that a retry may work."""
    return error.errno in (*DISK_FULL_ERRNOS, *_MEMORY_AND_DESCRIPTORS)
