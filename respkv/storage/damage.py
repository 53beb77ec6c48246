"""Tells damaged data from the other reasons for which a file operation fails."""

import errno
from typing import Final

from respkv.log.damage import LogDamaged
from respkv.log.spares import DISK_FULL_ERRNOS

# The last two are what Linux file systems report for a failed checksum and for corrupt metadata.
DAMAGE_ERRNOS: Final = (errno.EIO, errno.ENOENT, errno.EBADMSG, getattr(errno, "EUCLEAN", 0))
# The reason for a record that `Table.write_unknown` has made unreadable.
DERIVED: Final = "a write to this key needed a damaged value"
SHOWN_KEY_BYTES_MAX: Final = 200
NO_DESCRIPTOR_ERRNOS: Final = (errno.EMFILE, errno.ENFILE)


class RecordDamaged(OSError):
    """A record cannot be read. Like any OSError it concerns this machine, and not the request."""

    def __init__(self, damage: LogDamaged) -> None:
        super().__init__(errno.EIO, str(damage))
        self.damage = damage


class RecordLost(RecordDamaged):
    """A record cannot be read, and nothing can replace it. The store's other keys stay in use."""

    def __init__(self, damage: LogDamaged, key: bytes | None, position: int) -> None:
        super().__init__(damage)
        self.key = key  # None: the damage includes the name
        self.position = position


def shown_key(key: bytes) -> str:
    """Return the start of a key, quoted and escaped, for one line of a message."""
    return repr(key[:SHOWN_KEY_BYTES_MAX])[1:]


def damage_in(error: LogDamaged | OSError, path: str) -> LogDamaged:
    """Return the damage that made a read at or below `path` fail; raise any other error again."""
    if isinstance(error, LogDamaged):
        return error.with_traceback(None)
    if isinstance(error, RecordDamaged):
        return error.damage
    if error.errno not in DAMAGE_ERRNOS:
        raise error
    return LogDamaged(error.filename or path, 0, f"it cannot be read ({error.strerror})")


def is_shortage(error: OSError) -> bool:
    """Return whether disk space, descriptors or memory were lacking, so that a retry may work."""
    return error.errno in (*DISK_FULL_ERRNOS, *NO_DESCRIPTOR_ERRNOS, errno.ENOMEM)
