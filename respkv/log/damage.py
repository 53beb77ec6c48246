"""Errors that make recovery refuse a log; each message names the file and the next step."""

from typing import Final

from respkv.errors import LOST_QUORUM_ADVICE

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
            "the other nodes have a quorum, move the directory away, restart the node, and run "
            f"this against a live node: respkv cluster replace {node_id}. If they can never have "
            f"one again, {LOST_QUORUM_ADVICE}",
        )


class ForeignDirectory(Exception):
    """The data directory was written by a different kind of server."""


class UnknownFormat(Exception):
    """The data directory was written by a newer version."""

    def __init__(self, file: str, found: str) -> None:
        super().__init__(
            f"{file} has the unsupported format {found!r}, written by a newer version; "
            "run that version, or choose another directory with --dir"
        )
