"""Errors of the backup tools. Each message names the cause and the next step."""

from respkv.tools.remote.errors import ToolError


class BackupError(ToolError):
    """A backup or a restore cannot continue."""


class Damaged(BackupError):
    """An object of a backup is missing or corrupt."""

    def __init__(self, location: str, problem: str) -> None:
        super().__init__(f"{location} {problem}")


class StoreFull(BackupError):
    """The backup's disk has no space or no inodes left."""


class OutOfRange(BackupError):
    """The requested moment is not in the stored history."""


class Busy(BackupError):
    """Another process writes to the backup."""

    def __init__(self, url: str, writer: str) -> None:
        super().__init__(
            f"{url} already has a writer ({writer or 'unknown'}): stop that process, or use "
            "another URL"
        )
