"""Errors of the migration tools. Each message names the cause and the next step."""

from respkv.tools.remote.errors import ToolError


class MigrationError(ToolError):
    """An import, an export or a comparison cannot continue."""


class BadFile(MigrationError):
    """A file is corrupt, or has a format that respkv does not read."""


class ServerUnavailable(MigrationError):
    """A server that was named by its URL does not respond, or cannot serve yet."""


class ImportEnded(MigrationError):
    """Another command has closed the import. `outcome` is empty if the target was flushed."""

    def __init__(self, outcome: bytes) -> None:
        cause = outcome.decode(errors="replace") or "cancelled by a flush of the target"
        super().__init__(f"the import was {cause}")
        self.outcome = outcome
