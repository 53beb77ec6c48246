"""Documentation of the transaction commands."""

from typing import Final

from respkv.data.commands.docs.text import Text

TEXTS: Final = {
    "DISCARD": Text(
        "Abandon the open transaction and stop watching keys",
        since="2.0.0",
        complexity="O(N) for N queued commands",
    ),
    "EXEC": Text(
        "Run the queued commands atomically; null if a watched key has changed or a condition fails",
        since="1.2.0",
        complexity="The combined cost of the queued commands, and O(1) for each condition",
        syntax="[condition(IFEQ ifeq(key value) | IFNE ifne(key value) | NX nonexisting-key:key | "
        "XX existing-key:key)...@9.2.0]",
        history=(("9.2.0", "`IFEQ`, `IFNE`, `NX` and `XX` make it depend on the state of keys."),),
        notes=("Each condition names one key.",),
    ),
    "MULTI": Text(
        "Open a transaction: queue the following commands until EXEC or DISCARD",
        since="1.2.0",
    ),
    "UNWATCH": Text(
        "Cancel every WATCH of this connection",
        since="2.2.0",
        complexity="O(N) for N watched keys",
    ),
    "WATCH": Text(
        "Make the next EXEC abort if any of these keys changes first",
        since="2.2.0",
        complexity="O(N) for N keys",
        syntax="key...",
    ),
}
