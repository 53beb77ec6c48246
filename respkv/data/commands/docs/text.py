"""The documentation record of one command, and the phrases that several groups share."""

from typing import Final

BY_SUBCOMMAND: Final = "See each subcommand"
FRACTIONAL_TIMEOUT: Final = "`timeout` may be a fraction of a second."
HELP_SUMMARY: Final = "List the subcommands, with their syntax and purpose"
RESTORE_COMPLEXITY: Final = "O(N) for N bytes after decompression; O(N log N) for a sorted set"


class Text:
    """A command's entry in COMMAND DOCS, and its key specification notes in COMMAND INFO.

    Versions, syntax and flags are protocol and match Redis. The prose describes respkv, so a
    summary says when a command is refused or has no effect.

    Attributes:
        since: the Redis version that introduced the command.
        complexity: the cost on respkv's data structures, without logging and replication. One
            key, field or element counts as O(1), and so does shifting a block or the index of
            blocks in a list, sorted set or stream. An empty string omits the field.
        syntax: the arguments, in the notation of `respkv.data.commands.introspection.syntax`.
        history: pairs of a Redis version and the behaviour that it introduced.
        deprecated: the Redis version that deprecated the command, and the replacement.
        system: whether the command has the `syscmd` flag, which marks it as not for applications.
        notes: one note per key specification, or none at all.
    """

    def __init__(
        self,
        summary: str,
        *,
        since: str,
        complexity: str = "O(1)",
        syntax: str = "",
        history: tuple[tuple[str, str], ...] = (),
        deprecated: tuple[str, str] | None = None,
        system: bool = False,
        notes: tuple[str, ...] = (),
    ) -> None:
        self.summary = summary
        self.since = since
        self.complexity = complexity
        self.syntax = syntax
        self.history = history
        self.deprecated = deprecated
        self.system = system
        self.notes = notes
