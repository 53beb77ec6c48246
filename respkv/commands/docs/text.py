"""The text about one command."""


class Text:
    """What COMMAND DOCS says about a command, and the remarks in COMMAND INFO about its keys.

    `syntax` is in the notation of `respkv.commands.introspection.syntax`. `history` holds (since, what changed),
    and `deprecated` is (since, replaced by). Servers send `system` commands to each other. `notes`
    has one remark for each of the command's key specifications, or none at all.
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
