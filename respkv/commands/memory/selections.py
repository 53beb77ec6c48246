"""How much of its keys a call selects. These functions may raise the errors of the command."""

from typing import Final

from respkv.commands.arguments import INT64_MAX, int64_or_none, parse_int64
from respkv.commands.common.glob import matcher
from respkv.commands.generic.sort_keys import Pattern
from respkv.commands.memory.sizes import STRING_BYTES, Size, Sizes, total_of
from respkv.commands.streams.ids import parse_end, parse_id, parse_start
from respkv.commands.streams.reads import ReadOptions
from respkv.commands.table import Argv
from respkv.commands.zsets.ranges import ANY, LEX, RANK, SCORE, RangeOptions
from respkv.keyspace.paged.zset import PagedZSet
from respkv.keyspace.rdb.streams import STREAM_TYPES
from respkv.keyspace.type_table.table import estimate_payload_memory
from respkv.keyspace.types.collection import IndexedContainer
from respkv.keyspace.types.list import List, bounds
from respkv.keyspace.types.streams.groups import Group
from respkv.keyspace.types.streams.stream import MAX_ID, Stream
from respkv.keyspace.types.values import Container
from respkv.keyspace.types.zset import ZSet
from respkv.wire.streamed_reply import LONG_ITEMS

Keys = list[bytes]

EXACT_BYTES: Final = 256 << 10  # a smaller selection is not worth a search for its bounds
ELEMENT_BYTES: Final = 100
PENDING_ROW_BYTES: Final = 250
POSITION_BYTES: Final = 40
SAMPLES: Final = 16
MATCH_SAMPLES: Final = 64


def option(argv: Argv, name: bytes, default: int, distance: int = 1) -> int:
    """Return the number that is `distance` words behind the last option with this name."""
    for at in range(len(argv) - 1 - distance, 0, -1):
        if len(argv[at]) == len(name) and argv[at].upper() == name:
            number = int64_or_none(argv[at + distance])
            if number is not None:
                return default if number < 0 else number
    return default


def whole(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select all of every key."""
    return total_of([sizes.of(key) for key in keys])


def first(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select all of the first key."""
    return sizes.of(keys[0])


def smallest(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the key with the fewest elements."""
    return min([sizes.of(key) for key in keys], key=lambda size: size.count)


def largest(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the key with the most bytes."""
    return max([sizes.of(key) for key in keys], key=lambda size: size.total_bytes)


def counted(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select argv[2] elements."""
    return sizes.of(keys[0]).part(parse_int64(argv[2]))


def popped(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as the pops of lists and sorted sets do."""
    if len(argv) == 3:
        count, is_last = parse_int64(argv[2]), argv[0].upper() in (b"RPOP", b"ZPOPMAX")
    else:
        count, is_last = option(argv, b"COUNT", 1), argv[-3].upper() in (b"RIGHT", b"MAX")
    found = [_range(sizes.of(key), 0, count, is_last) for key in keys]
    return max(found, key=lambda size: size.total_bytes)


def _range(size: Size, start: int, end: int, is_reversed: bool) -> Size:
    if is_reversed:
        return size.between(size.count - end, size.count - start)
    return size.between(start, end)


def picked(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Like `counted`, but a negative count repeats elements."""
    size, count = sizes.of(keys[0]), parse_int64(argv[2])
    return size.repeated(-count) if count < 0 else size.part(count)


def named(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select an element for each argument."""
    return sizes.of(keys[0]).part(len(argv) - 2)


def by_count_option(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select COUNT elements of one of the keys."""
    return largest(sizes, keys, argv).part(option(argv, b"COUNT", 1))


def by_index(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as LRANGE and GETRANGE do."""
    size = sizes.of(keys[0])
    start, end = bounds(size.count, parse_int64(argv[2]), parse_int64(argv[3]))
    return size.between(start, end)


def sorted_range(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as ZRANGE and its relatives do."""
    size = sizes.of(keys[0])
    limited = size.part(option(argv, b"LIMIT", INT64_MAX, 2))
    if limited.total_bytes < EXACT_BYTES and not isinstance(size.value, PagedZSet):
        return limited
    name, zset = argv[0].upper(), size.value
    source, is_reversed = 2 if name == b"ZRANGESTORE" else 1, name.startswith(b"ZREV")
    kind = SCORE if b"BYSCORE" in name else LEX if b"BYLEX" in name else ANY
    options = RangeOptions(argv, source, RANK if name == b"ZREVRANGE" else kind, is_reversed)
    if options.kind == RANK:
        start, end = bounds(
            size.count, parse_int64(argv[source + 1]), parse_int64(argv[source + 2])
        )
        return _range(size, start, end, options.reverse)
    if not isinstance(zset, ZSet):
        return limited
    start, stop = options.range.ranks(zset)
    skipped = (size.count - stop if options.reverse else start) + options.offset
    count = min(limited.count, stop - start - options.offset)
    return _range(size, skipped, skipped + count, options.reverse)


def positions(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the matches of LPOS, judging by a sample."""
    size = sizes.of(keys[0])
    within = min(option(argv[2:], b"MAXLEN", 0) or INT64_MAX, size.count)
    count, list_ = min(option(argv[2:], b"COUNT", 1) or INT64_MAX, within), size.value
    if count >= LONG_ITEMS and isinstance(list_, List):
        hits = [at for at in _sampled(size.count) if list_.get(at) == argv[2]]
        count = min(count, _extrapolated(len(hits), size.count))
    return Size(count, count * POSITION_BYTES)


def matching_keys(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as KEYS does, judging by a sample."""
    database, matches = sizes.keyspace.databases[sizes.db], matcher(argv[1])
    names = [database.key_at(at) or b"" for at in _sampled(database.size())]
    lengths = [len(name) for name in names if matches is None or matches(name)]
    hits = Size(len(lengths), sum(lengths) + STRING_BYTES * len(lengths))
    return hits.repeated(_extrapolated(hits.count, database.size()))


def _sampled(count: int) -> list[int]:
    """Return positions. A prime stride avoids the period of keys that are created in turn."""
    return [sample * 2_654_435_761 % count for sample in range(min(count, MATCH_SAMPLES))]


def _extrapolated(hits: int, count: int) -> int:
    """Ignore a single hit, which may be the only match."""
    return hits * count // min(count, MATCH_SAMPLES) if hits > 1 else hits


def sorted_elements(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select what SORT holds: all elements, and what its patterns find for a sample of them."""
    size = sizes.of(keys[0])
    total = size.total_bytes + ELEMENT_BYTES * size.count
    returned = min(option(argv, b"LIMIT", INT64_MAX, 2), size.count)
    for at in range(2, len(argv) - 1):
        word = argv[at].upper()
        if word in (b"BY", b"GET"):
            found = _mean_found_bytes(sizes, keys[0], Pattern(argv[at + 1]))
            total += found * (returned if word == b"GET" else size.count)
    return Size(size.count, total)


def _mean_found_bytes(sizes: Sizes, key: bytes, pattern: Pattern) -> int:
    value = sizes.of(key).value or sizes.keyspace.databases[sizes.db].peek(key)
    if pattern.is_fixed or not isinstance(value, Container):
        return 32
    source, total = value.unpacked(), 0
    for sample in range(SAMPLES):
        at = sample * len(source) // SAMPLES
        if isinstance(source, List):
            found = sizes.of(pattern.key_of(source.get(at)))
        elif isinstance(source, IndexedContainer):
            found = sizes.of(pattern.key_of(source.rows(at, at + 1)[0][0]))
        else:
            return 0
        total += (found if pattern.field is None else found.part(1)).total_bytes
    return total // SAMPLES + ELEMENT_BYTES


def restored(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the payload of RESTORE."""
    total = estimate_payload_memory(argv[3])
    if argv[3][0] in STREAM_TYPES:  # its entries stay packed
        total //= 3
    return Size(total // ELEMENT_BYTES + 1, total + 2 * len(argv[3]))


def stream_range(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as XRANGE and XREVRANGE do."""
    low, high = (2, 3) if argv[0].upper() == b"XRANGE" else (3, 2)
    count = option(argv, b"COUNT", INT64_MAX)
    return _between(sizes.of(keys[0]), parse_start(argv[low]), parse_end(argv[high]), count)


def _between(size: Size, start: int, end: int, count: int) -> Size:
    limited, stream = size.part(count), size.value
    if limited.total_bytes < EXACT_BYTES or not isinstance(stream, Stream):
        return limited
    return size.part(stream.count_between(min(start, MAX_ID), end, limited.count))


def group_in(size: Size, name: bytes) -> Group | None:
    """Return a stream's group, if it is at hand."""
    stream = size.value
    return stream.groups.get(name) if isinstance(stream, Stream) else None


def stream_read(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as XREAD and XREADGROUP do."""
    count = option(argv[: -2 * len(keys)], b"COUNT", 0) or INT64_MAX
    most = total_of([sizes.of(key).part(count) for key in keys])
    if most.total_bytes < EXACT_BYTES:
        return most
    options = ReadOptions(argv, argv[0].upper() == b"XREADGROUP")
    parts: list[Size] = []
    for at, key in enumerate(options.keys):
        size, after = sizes.of(key), options.ids[at]
        group = group_in(size, options.group)
        if not options.has_group:
            if after not in (b"$", b"+"):
                parts.append(_between(size, parse_id(after) + 1, MAX_ID, count))
        elif group is None:
            parts.append(size.part(count))
        elif after == b">":
            new = _between(size, group.last_id + 1, MAX_ID, count).count
            idle = len(group.pending) if options.min_idle_ms >= 0 else 0
            parts.append(size.part(min(new + idle, count)))
        elif options.consumer in group.consumers:
            parts.append(size.part(min(len(group.consumers[options.consumer].pending), count)))
    return total_of(parts)


def _pending_count(size: Size, argv: Argv, count: int) -> int:
    group = group_in(size, argv[2])
    return max(min(count, size.count if group is None else len(group.pending)), 0)


def claimed(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as XAUTOCLAIM does."""
    size = sizes.of(keys[0])
    count = _pending_count(size, argv, option(argv, b"COUNT", 100))
    if b"JUSTID" in [word.upper() for word in argv[6:]]:
        return Size(count, count * ELEMENT_BYTES)
    return Size(count, size.part(count).total_bytes + count * ELEMENT_BYTES)


def pending_rows(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as the extended form of XPENDING does."""
    count = _pending_count(sizes.of(keys[0]), argv, parse_int64(argv[5 if len(argv) < 8 else 7]))
    return Size(count, count * PENDING_ROW_BYTES)


def described(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as XINFO STREAM FULL does."""
    return sizes.of(keys[0]).part(option(argv, b"COUNT", 10) or INT64_MAX)
