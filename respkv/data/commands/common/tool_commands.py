"""Declares the commands with which a tool, such as `respkv restore`, addresses one partition."""

from collections.abc import Callable
from typing import Final

from respkv.data.commands.table import (
    ADMIN,
    INTERNAL,
    NO_MULTI,
    NOSCRIPT,
    Handler,
    command,
    container,
)

_FLAGS: Final = INTERNAL | ADMIN | NO_MULTI | NOSCRIPT


class ToolCommand:
    """A container whose subcommands are routed by their first argument, a key of the partition."""

    def __init__(self, name: str, since: int) -> None:
        self._name = name
        self._since = since
        container(name, group="server", flags=_FLAGS)

    def subcommand[HandlerT: Handler](
        self, name: str, arity: int, flags: int, since: int = 0
    ) -> Callable[[HandlerT], HandlerT]:
        """Declare a subcommand; `since` is for one that is newer than the container."""
        return command(
            name=f"{self._name}|{name}", arity=arity, flags=_FLAGS | flags, group="server",
            keys=(2, 2, 1), access="not_key", since=since or self._since,
        )  # fmt: skip
