"""The sizes of JSON commands. A path needs the document's tree, which is far larger than its text."""

from typing import Final

from respkv.data.commands.sizes.rules import LITTLE, MEASURED, STEPPED, Keys, SizeRule, Work
from respkv.data.commands.sizes.selections import largest, whole
from respkv.data.commands.sizes.values import ELEMENT_BYTES, Sizes
from respkv.data.commands.table import Argv
from respkv.data.modules.json.value import Document

TEXT_COPIES: Final = 2  # of a document: the strings of its tree, and its new text
TREE_COPIES: Final = 8  # the same, if all its values are small
COUNTED_BYTES_MIN: Final = 256 << 10  # the values of a smaller document are not worth counting
_ADVICE: Final = b"Divide the document among keys"


def _parsed(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    size = largest(sizes, keys, argv)
    total, document = TREE_COPIES * size.total_bytes, size.value
    if size.total_bytes >= COUNTED_BYTES_MIN and isinstance(document, Document):
        objects = ELEMENT_BYTES * document.unparsed_values()
        total = min(total, TEXT_COPIES * size.total_bytes + objects)
    return Work(total)


def _is_at_root(argv: Argv) -> bool:
    return len(argv) < 3 or argv[2] in (b"$", b".")


PARSES: Final = SizeRule(None, _ADVICE, work=_parsed)
RETURNS_VALUES: Final = SizeRule(None, _ADVICE, MEASURED, work=_parsed)
_RETURNS_TEXT: Final = SizeRule(whole, b"Read the value in parts", STEPPED, copies=1)
GETS: Final = SizeRule(variant=lambda argv: _RETURNS_TEXT if _is_at_root(argv) else RETURNS_VALUES)
REPLACES: Final = SizeRule(variant=lambda argv: LITTLE if _is_at_root(argv) else PARSES)
