"""Errors that make recovery refuse a log; each message names the file and the next step."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from respkv.base.errors import LOST_QUORUM_ADVICE

_ADVICE: Final = (
    "Restore the file, or run 'respkv wal salvage DIR', which changes nothing and shows the ways "
    "to recover"
)


class LogDamaged(Exception):
    """Durable data is missing or corrupt. Recovery must not guess what it was."""

    def __init__(self, file: str, offset: int, why: str, advice: str = _ADVICE) -> None:
        self.description = f"{file} is damaged at byte {offset}: {why}"
        super().__init__(f"{self.description}. {advice}")
        self.file = file
        self.offset = offset
        self.why = why


class MemberDamaged(LogDamaged):
    """A cluster member's log is damaged; a quorum of the others has all acknowledged writes."""

    def __init__(self, damage: LogDamaged, node_id: str) -> None:
        super().__init__(
            damage.file,
            damage.offset,
            damage.why,
            "This node has lost its Raft state and cannot rejoin unless the file is restored. If "
            "the other nodes have a quorum, first add --cluster-join HOST:PORT of one of them to this "
            "node's options, then move the directory away, restart the node, and run "
            f"this against a live node: respkv cluster replace {node_id}. If they can never have "
            f"one again, {LOST_QUORUM_ADVICE}",
        )


class LogUnreadable(OSError):
    """The disk has failed to read a file. That may pass, and says nothing about the contents."""

    def __init__(self, file: str, error: OSError) -> None:
        super().__init__(
            error.errno,
            f"{file} cannot be read: {error.strerror}. Nothing was discarded. Check the disk, and "
            "try again. If the error persists, copy the directory with a tool that writes zeros "
            "for unreadable blocks, such as ddrescue, and run 'respkv wal salvage' on the copy",
        )


@contextmanager
def reading(file: str) -> Iterator[None]:
    """Turn an I/O error, which names no file, into `LogUnreadable`."""
    try:
        yield
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        raise LogUnreadable(file, error) from None


class ForeignDirectory(Exception):
    """The data directory was written by a different kind of server."""


class TakenOver(ForeignDirectory):
    """Other nodes have gone on without this one. It is no failure, so nothing should restart it."""


class UnknownFormat(Exception):
    """The data directory was written by a newer version."""

    def __init__(self, file: str, found: str) -> None:
        super().__init__(
            f"{file} has the unsupported format {found!r}, written by a newer version; "
            "run that version, or choose another directory with --dir"
        )
