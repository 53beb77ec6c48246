"""Finds the names of RediSearch's indexes in a snapshot, and the parts that FT.INFO does not show.

The module's format is private, and changes with its releases. These facts have stayed the same:

    the number of indexes; then for each
        name, flags, the number of fields, and the first field's name and whether a path follows
        ..., HASH or JSON, ..., the default score as a double, ...
        the number of aliases, and each alias

A state that does not fit them counts as unread.
"""  # fmt: skip

import re
from typing import Any, Final

from respkv.tools.migration.index_parts import ALIASES, PHONETIC, SYNONYMS, TEMPORARY

_FLAGS: Final = {0x100: SYNONYMS, 0x200: TEMPORARY, 0x400: PHONETIC, 0x1000: "SKIPINITIALSCAN"}
# The items are matched as letters: s is a string, t a key type, d a double, 0 a zero, n a number.
_START: Final = "[st][0n]n[st][0n]"
_INDEX: Final = re.compile(f"{_START}[^t]*t[^d]*d.*?([st]*)(?={_START}|$)")


def parts_of_indexes(items: list[Any]) -> dict[bytes, list[str]] | None:
    """Return each index with the parts of it that respkv lacks; None if the state is unread.

    `items` are the module's, and begin with the number that says when it was saved.
    """
    found: dict[bytes, list[str]] = {}
    letters, at = "".join(map(_letter, items)), 2
    while match := _INDEX.match(letters, at):
        parts = [part for flag, part in _FLAGS.items() if items[at + 1] & flag]
        if match[1] and items[match.start(1) - 1] == len(match[1]):
            parts.append(ALIASES)
        found[items[at].removesuffix(b"\0")] = parts
        at = match.end()
    return found if at == len(items) and items[1] == len(found) else None


def _letter(item: Any) -> str:
    if isinstance(item, bytes):
        return "t" if item in (b"HASH\0", b"JSON\0") else "s"
    if isinstance(item, float):
        return "d"
    return "n" if item else "0"
