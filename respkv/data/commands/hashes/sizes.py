"""Selects the named fields of a hash, for the sizes of commands."""

from collections.abc import Callable
from functools import partial

from respkv.data.commands.sizes.rules import COUNTED, SMALLER_RANGE, Keys, SizeRule
from respkv.data.commands.sizes.selections import row_bytes
from respkv.data.commands.sizes.values import EXACT_BYTES, Size, Sizes
from respkv.data.commands.table import Argv
from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.types.hash import Hash


def reads_fields(fields_of: Callable[[Argv], list[bytes]]) -> SizeRule:
    """Return the rule of a command that replies with the values of the fields that it names."""
    return SizeRule(partial(_selected, fields_of), SMALLER_RANGE, COUNTED)


def _selected(
    fields_of: Callable[[Argv], list[bytes]], sizes: Sizes, keys: Keys, argv: Argv
) -> Size:
    size, fields = sizes.loaded(keys[0]), fields_of(argv)
    hash_ = size.value
    if isinstance(hash_, Hash) and len(fields) * hash_.peak_item_bytes >= EXACT_BYTES:
        return Size(len(fields), _fields_bytes(hash_, fields))
    return size.repeated(len(fields))


def _fields_bytes(hash_: Hash, fields: list[bytes]) -> int:
    """A repeated field counts each time."""
    if not hash_.is_paged():
        return sum([len(hash_.get(field) or b"") for field in fields])
    names: Subtable = hash_.subtables()[0]
    return sum([row_bytes(names.by_key.get(at), names.table.likely_address(at)) for at in fields])
