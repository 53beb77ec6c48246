"""The selections and rules that the commands of several types share."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.data.commands.arguments import int64_or_none, parse_int64
from respkv.data.commands.sizes.rules import (
    ADDS_UP,
    COUNTED,
    CREATES,
    LOWER_COUNT,
    MEASURED,
    MULTIPLIES,
    NEVER,
    SCAN_INSTEAD,
    SMALLER_KEYS,
    STEPPED,
    STREAMED,
    Keys,
    Select,
    SizeRule,
    Work,
)
from respkv.data.commands.sizes.values import (
    EXACT_BYTES,
    INDEX_BYTES,
    Size,
    Sizes,
    larger,
    total_of,
)
from respkv.data.keyspace.cache.cached_key import CachedKey
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.list import bounds
from respkv.data.keyspace.types.packed import Packed
from respkv.data.storage.records import size_at
from respkv.data.wire.run import Argv

SAMPLES_MAX: Final = 64

Pop = Callable[[Argv], tuple[int, bool]]  # returns a call's count, and whether it takes the last


def option(argv: Argv, name: bytes, default: int, distance: int = 1) -> int:
    """Return the number that is `distance` words behind the last option with this name."""
    for at in range(len(argv) - 1 - distance, 0, -1):
        if len(argv[at]) == len(name) and argv[at].upper() == name:
            number = int64_or_none(argv[at + distance])
            if number is not None:
                return default if number < 0 else number
    return default


def count_in(argv: Argv) -> int:
    """Return the count behind the key, or else one."""
    return parse_int64(argv[2]) if len(argv) > 2 else 1


def sampled(count: int, samples_max: int = SAMPLES_MAX) -> list[int]:
    """Return positions. A prime stride avoids the period of elements that are created in turn."""
    return [sample * 2_654_435_761 % count for sample in range(min(count, samples_max))]


def extrapolated(hits: int, count: int) -> int:
    """Return the hits among all of `sampled`. A single one may be the only match."""
    return hits * count // min(count, SAMPLES_MAX) if hits > 1 else hits


def row_bytes(cached: CachedKey | None, address: int) -> int:
    """Return the size of a field or a member of a paged value, without reading it."""
    return int(size_at(address)) if cached is None else cached.size


def whole(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select all of every key."""
    return sizes.of(keys[0]) if len(keys) == 1 else total_of([sizes.of(key) for key in keys])


def largest(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the key with the most bytes."""
    return max([sizes.of(key) for key in keys], key=lambda size: size.total_bytes)


def by_index(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as LRANGE and GETRANGE do."""
    size = sizes.of(keys[0])
    start, end = bounds(size.count, parse_int64(argv[2]), parse_int64(argv[3]))
    return size.between(start, end)


def _picked(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    size, count = sizes.of(keys[0]), count_in(argv)
    return size.repeated(-count) if count < 0 else size.part(count)


ALL_ELEMENTS: Final = SizeRule(whole, SCAN_INSTEAD, STEPPED)
RANDOM_PICKS: Final = SizeRule(_picked, LOWER_COUNT, COUNTED | MULTIPLIES | ADDS_UP, words_min=3)

# --- pops of lists and sorted sets ---------------------------------------------------------------


def pops(pop: Pop, words_min: int = NEVER) -> SizeRule:
    """Return the rule of a pop from any of its keys. A call with `words_min` words has a count."""
    flags = COUNTED | ADDS_UP | (0 if words_min == NEVER else STREAMED)
    elements = partial(_asked, pop)
    return SizeRule(
        partial(_popped, pop), LOWER_COUNT, flags, words_min=words_min, elements=elements
    )


def pops_counted(is_last: bool) -> SizeRule:
    """Return the rule of a pop whose count may follow its key."""
    return pops(lambda argv: (count_in(argv), is_last), 3)


def pops_one(is_last: bool) -> SizeRule:
    """Return the rule of a pop without a count."""
    return pops(lambda argv: (1, is_last))


def _asked(pop: Pop, sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return pop(argv)[0]


def _popped(pop: Pop, sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    count, is_last = pop(argv)
    found = next_popped(sizes, keys[0], max(count, 0), is_last)
    for at in range(1, len(keys)):
        found = larger(found, next_popped(sizes, keys[at], max(count, 0), is_last))
    return found


def next_popped(sizes: Sizes, key: bytes, count: int, is_last: bool) -> Size:
    """Select the elements behind those of the earlier pops. A sample gets the mean of its stride."""
    size, start = sizes.of(key), sizes.popped.get((key, is_last), 0)
    end = sizes.popped[key, is_last] = start + count * sizes.stride
    found = size.from_end(start, end, is_last)
    return found if sizes.stride == 1 else Size(count, found.total_bytes // sizes.stride)


# --- unions, intersections and differences -------------------------------------------------------


def union(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the most that a union can have."""
    return total_of([sizes.collection(key) for key in dict.fromkeys(keys)])


def intersection(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the most that an intersection can have."""
    return min([sizes.collection(key) for key in keys], key=lambda size: size.count)


def difference(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the most that a difference can have."""
    return sizes.collection(keys[0])


def _common(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    smallest = min(keys, key=lambda key: sizes.of(key).count)
    return _kept(sizes, smallest, keys, True)


def _remaining(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    return _kept(sizes, keys[0], keys[1:], False)


def _kept(sizes: Sizes, source: bytes, others: Keys, is_present: bool) -> Size:
    """Select the members that all other keys have, or that none has, judging by a sample."""
    size = sizes.loaded(source)
    value = size.value.unpacked() if isinstance(size.value, Packed) else size.value
    if size.total_bytes < EXACT_BYTES or not isinstance(value, IndexedContainer):
        return size
    members: list[bytes] = [value.rows(at, at + 1)[0][0] for at in sampled(size.count)]
    for key in others:
        other = sizes.loaded(key).value
        other = other.unpacked() if isinstance(other, Packed) else other
        if isinstance(other, IndexedContainer):
            members = [member for member in members if other.contains(member) == is_present]
    return size.part(extrapolated(len(members), size.count))


UNION: Final = SizeRule(union, SCAN_INSTEAD, STEPPED | MEASURED)
INTERSECTION: Final = SizeRule(_common, SCAN_INSTEAD, STEPPED | MEASURED)
DIFFERENCE: Final = SizeRule(_remaining, SCAN_INSTEAD, STEPPED | MEASURED)


def stores(select: Select, advice: bytes = SMALLER_KEYS) -> SizeRule:
    """Return the rule of a command that writes a selection of its other keys to its first, in parts."""
    return SizeRule(
        None, advice, CREATES, work=partial(_stored, select), elements=partial(_count, select)
    )


def _stored(select: Select, sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    size = select(sizes, keys[1:], argv)
    return Work(0, INDEX_BYTES * size.count).storing(keys[0], Size(size.count, size.total_bytes))


def _count(select: Select, sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return select(sizes, keys[1:], argv).count
