"""Errors that make recovery refuse a log; each message names the file and the next step."""


class LogDamaged(Exception):
    """Durable data is missing or corrupt. Recovery must not guess what it was."""

    def __init__(self, file: str, offset: int, why: str) -> None:
        super().__init__(
            f"{file} is damaged at byte {offset}: {why}. Restore the file, or run "
            "'respkv wal salvage DIR' to see what a repair would lose"
        )
        self.file = file
        self.offset = offset
        self.why = why


class MemberDamaged(LogDamaged):
    """A cluster member's log is damaged; the other members still have all acknowledged writes."""

    def __init__(self, damage: LogDamaged, node_id: str) -> None:
        super().__init__(damage.file, damage.offset, damage.why)
        self.args = (
            f"{damage.file} is damaged at byte {damage.offset}: {damage.why}. This node has "
            "lost its Raft state and cannot rejoin unless the file is restored. To rebuild it from "
            "the other nodes, move the directory away, restart the node, and run this against a "
            f"live node: respkv cluster replace {node_id}",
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
