"""The HELP subcommand of container commands such as OBJECT and XINFO."""

from collections.abc import Callable
from typing import Any

from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.table import LOADING, STALE, Argv, command
from respkv.data.wire.reply import Reply


def declare_help(
    container: str,
    *,
    group: str,
    flags: int = 0,
    categories: tuple[str, ...] = (),
    check: Callable[[Any], object] | None = None,
) -> None:
    """Declare CONTAINER|HELP; its text is in `respkv.data.commands.docs.help`.

    `check` is called first with the session, and raises an error if HELP is not available.
    """

    def reply(subject: Any, argv: Argv) -> Reply:
        if check is not None:
            check(subject)
        return help_lines(container)

    command(
        name=f"{container}|HELP",
        arity=2,
        flags=LOADING | STALE | flags,
        group=group,
        size=LITTLE,
        categories=categories,
    )(reply)


def help_lines(container: str) -> list[str]:
    """Return the reply of HELP: a heading, the text's lines, and those about HELP itself."""
    from respkv.data.commands.docs.help import HELP  # imported lazily, as in `text_of`

    return [
        f"{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        *HELP[container].strip("\n").splitlines(),
        "HELP",
        "    Show this list of subcommands.",
    ]
