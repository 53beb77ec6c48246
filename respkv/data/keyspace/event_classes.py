"""Event classes of keyspace notifications, and their letters in `notify-keyspace-events`."""

from typing import Final

GENERIC: Final = 1 << 0
STRING: Final = 1 << 1
LIST: Final = 1 << 2
SET: Final = 1 << 3
HASH: Final = 1 << 4
SORTED_SET: Final = 1 << 5
EXPIRED: Final = 1 << 6
EVICTED: Final = 1 << 7
STREAM: Final = 1 << 8
KEY_MISS: Final = 1 << 9
NEW: Final = 1 << 10
MODULE: Final = 1 << 11

_OF_LETTERS: Final = {
    "g": GENERIC, "$": STRING, "l": LIST, "s": SET, "h": HASH, "z": SORTED_SET, "x": EXPIRED,
    "e": EVICTED, "t": STREAM, "m": KEY_MISS, "n": NEW, "d": MODULE,
    "A": GENERIC | STRING | LIST | SET | HASH | SORTED_SET | EXPIRED | EVICTED | STREAM | MODULE,
}  # fmt: skip


def classes_of(letters: str) -> int:
    """Return the bit mask of event classes for a `notify-keyspace-events` value."""
    classes = 0
    for letter in letters:
        classes |= _OF_LETTERS.get(letter, 0)
    return classes
