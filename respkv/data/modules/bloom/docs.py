"""Documentation of the commands of Bloom filters."""

from typing import Final

from respkv.data.commands.docs.text import Text

_ONE: Final = "O(L * H) for L layers with H hashes each"
_MANY: Final = "O(N * L * H) for N items, and L layers with H hashes each"
_LAYERS: Final = "O(L) for L layers"
_CHUNK: Final = "O(N) for N bytes of the chunk"


def _text(summary: str, syntax: str, complexity: str) -> Text:
    return Text(summary, since="8.0.0", complexity=complexity, syntax=syntax)


TEXTS: Final = {
    "BF.ADD": _text("Add an item, and return whether it was new", "key item", _ONE),
    "BF.CARD": _text("Count the items that were added as new", "key", _LAYERS),
    "BF.DEBUG": _text("Describe each layer of a filter", "key", _LAYERS),
    "BF.EXISTS": _text("Return whether an item may have been added", "key item", _ONE),
    "BF.INFO": _text(
        "Describe how large and how full a filter is",
        "key [field(CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION)]",
        _LAYERS,
    ),
    "BF.INSERT": _text(
        "Like BF.MADD, with the options for a filter that does not exist yet",
        "key [CAPACITY capacity:integer] [ERROR error:double] [EXPANSION expansion:integer] [NOCREATE] "
        "[NONSCALING] ITEMS item...",
        _MANY,
    ),
    "BF.LOADCHUNK": _text("Store a chunk from BF.SCANDUMP", "key cursor:integer chunk", _CHUNK),
    "BF.MADD": _text("Add items, and return whether each was new", "key item...", _MANY),
    "BF.MEXISTS": _text("Return whether each item may have been added", "key item...", _MANY),
    "BF.RESERVE": _text(
        "Create an empty filter for a capacity and an error rate",
        "key error:double capacity:integer [EXPANSION expansion:integer] [NONSCALING]",
        "O(N) for N blocks of 4 KiB",
    ),
    "BF.SCANDUMP": _text("Return the next chunk of a filter", "key cursor:integer", _CHUNK),
}
