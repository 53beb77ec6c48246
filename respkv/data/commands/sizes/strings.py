"""The rules that the commands on strings and bitmaps share."""

from collections.abc import Callable
from functools import partial

from respkv.data.commands.sizes.rules import LITTLE, MULTIPLIES, Keys, SizeRule, Work
from respkv.data.commands.sizes.values import SMALL_BYTES, Size, Sizes
from respkv.data.keyspace.strings.long_string import BLOCK_BYTES, LONG_BYTES, LongString
from respkv.data.wire.run import Argv


def stored_bytes(size: Size) -> int:
    """Return the memory of a value. A long string is sparse."""
    value = size.value
    if isinstance(value, LongString):
        return len(value.base) + BLOCK_BYTES * len(value.blocks)
    return size.total_bytes


def pads(offset_of: Callable[[Argv], int]) -> SizeRule:
    """Return the rule of a write that fills its string with zeros, up to an offset in bytes."""
    padding = SizeRule(work=partial(_padded, offset_of), flags=MULTIPLIES)
    return SizeRule(variant=lambda argv: padding if offset_of(argv) >= SMALL_BYTES else LITTLE)


def _padded(offset_of: Callable[[Argv], int], sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    """A write to a sparse string adds at most one block."""
    length, before = offset_of(argv), sizes.of(keys[0]).total_bytes
    if length <= before:
        return Work()
    work = Work(0, BLOCK_BYTES if length > LONG_BYTES else 0)
    work.key, work.result = keys[0], Size(length, length)
    work.disk_bytes, work.replaces = max(min(length, LONG_BYTES) - before, 0), False
    return work
