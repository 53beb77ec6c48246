"""Commands around transactions."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "DISCARD": Text(
        "Discard all commands issued after MULTI",
        since="2.0.0",
        complexity="O(N), when N is the number of queued commands",
    ),
    "EXEC": Text(
        "Execute all commands issued after MULTI",
        since="1.2.0",
        complexity="Depends on commands in the transaction",
    ),
    "MULTI": Text(
        "Mark the start of a transaction block",
        since="1.2.0",
    ),
    "UNWATCH": Text(
        "Forget about all watched keys",
        since="2.2.0",
    ),
    "WATCH": Text(
        "Watch the given keys to determine execution of the MULTI/EXEC block",
        since="2.2.0",
        complexity="O(1) for every key.",
        syntax="key...",
    ),
}
