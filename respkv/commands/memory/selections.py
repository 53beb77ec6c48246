"""How much of its keys a call selects. These functions may raise the errors of the command."""

from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Final

from respkv.commands.arguments import INT64_MAX, int64_or_none, parse_int64
from respkv.commands.common.glob import matcher
from respkv.commands.common.scan_options import scan_options
from respkv.commands.generic.sort_keys import Pattern
from respkv.commands.memory.elements import (
    entries_bytes,
    entry_bytes_max,
    fields_bytes,
    range_bytes,
    rows_bytes,
)
from respkv.commands.memory.sizes import (
    SMALL_BYTES,
    STRING_BYTES,
    UNEVEN_BYTES,
    Size,
    Sizes,
    total_of,
)
from respkv.commands.streams.ids import parse_end, parse_id, parse_start
from respkv.commands.streams.pending import ATTEMPTS_PER_CLAIM, ClaimOptions
from respkv.commands.streams.reads import ReadOptions
from respkv.commands.table import Argv
from respkv.commands.zsets.ranges import ANY, LEX, RANK, SCORE, RangeOptions
from respkv.keyspace.paged.stream import PagedStream
from respkv.keyspace.paged.zset import PagedZSet
from respkv.keyspace.rdb.streams import STREAM_TYPES
from respkv.keyspace.type_table.table import estimate_payload_memory
from respkv.keyspace.types.collection import IndexedContainer
from respkv.keyspace.types.document import Document
from respkv.keyspace.types.hash import Hash
from respkv.keyspace.types.list import List, bounds
from respkv.keyspace.types.streams.groups import Group
from respkv.keyspace.types.streams.stream import MAX_ID, Stream
from respkv.keyspace.types.values import Container
from respkv.keyspace.types.zset import ZSet
from respkv.wire.streamed_reply import LONG_ITEMS

Keys = list[bytes]

EXACT_BYTES: Final = 256 << 10  # a smaller selection is not worth a search for its bounds
ELEMENT_BYTES: Final = 100
SORTED_BYTES: Final = 40  # for an element of SORT, besides the element
TEXT_COPIES: Final = 2  # of a JSON document: the strings of its tree, and its new text
TREE_COPIES: Final = 8  # the same, if all its values are small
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
    return sizes.of(keys[0]) if len(keys) == 1 else total_of([sizes.of(key) for key in keys])


def first(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select all of the first key."""
    return sizes.of(keys[0])


def smallest(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the key with the fewest elements."""
    return min([sizes.of(key) for key in keys], key=lambda size: size.count)


def largest(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the key with the most bytes."""
    return max([sizes.of(key) for key in keys], key=lambda size: size.total_bytes)


def parsed(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the tree of the largest JSON document."""
    size = largest(sizes, keys, argv)
    total, document = TREE_COPIES * size.total_bytes, size.value
    if size.total_bytes >= EXACT_BYTES and isinstance(document, Document):
        objects = ELEMENT_BYTES * document.unparsed_values()
        total = min(total, TEXT_COPIES * size.total_bytes + objects)
    return Size(size.count, total)


def counted(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select argv[2] elements, or else one."""
    return sizes.of(keys[0]).part(_count_in(argv))


def _count_in(argv: Argv) -> int:
    return parse_int64(argv[2]) if len(argv) > 2 else 1


def popped(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as the pops of lists and sorted sets do."""
    name = argv[0].upper()
    count, is_last = 1, b"RPOP" in name or name.endswith(b"MAX")
    if name.endswith(b"MPOP"):
        options = argv[len(keys) + (3 if name.startswith(b"B") else 2) :]
        count, is_last = option(options, b"COUNT", 1), options[0].upper() in (b"RIGHT", b"MAX")
    elif name.endswith((b"MOVE", b"PUSH")):
        keys, is_last = keys[:1], is_last or argv[3].upper() == b"RIGHT"
    elif not name.startswith(b"B"):
        count = _count_in(argv)
    found = [_next_popped(sizes, key, max(count, 0), is_last) for key in keys]
    return max(found, key=lambda size: size.total_bytes)


def _next_popped(sizes: Sizes, key: bytes, count: int, is_last: bool) -> Size:
    """Select the elements at the end, or those behind the earlier pops if they are larger."""
    size, start = sizes.of(key), sizes.popped.get((key, is_last), 0)
    sizes.popped[key, is_last] = start + count
    found = _range(size, 0, count, is_last)
    if start:
        earlier = _range(size, 0, start, is_last).total_bytes
        added = _range(size, 0, start + count, is_last).total_bytes - earlier
        found.is_uneven = found.is_uneven or added > 2 * found.total_bytes
        found.total_bytes = max(found.total_bytes, added)
    return found


def _range(size: Size, start: int, end: int, is_reversed: bool) -> Size:
    if is_reversed:
        return size.between(size.count - end, size.count - start)
    return size.between(start, end)


def picked(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Like `counted`, but a negative count repeats elements."""
    size, count = sizes.of(keys[0]), _count_in(argv)
    return size.repeated(-count) if count < 0 else size.part(count)


def named_fields(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as HGET, HMGET, HGETDEL and HGETEX do."""
    size, fields = sizes.of(keys[0]), argv[2:]
    if argv[0].upper() not in (b"HGET", b"HMGET"):
        at = [word.upper() for word in fields].index(b"FIELDS") + 2
        fields = fields[at : at + parse_int64(fields[at - 1])]
    mean, hash_ = size.repeated(len(fields)), size.value
    if hash_ is None and len(fields) * size.total_bytes > UNEVEN_BYTES:
        hash_ = sizes.keyspace.databases[sizes.db].peek(keys[0])
    if isinstance(hash_, Hash) and len(fields) * hash_.peak_item_bytes > SMALL_BYTES:
        measured = fields_bytes(hash_, fields)
        return mean.at_least(measured) if size.value is None else Size(len(fields), measured)
    return mean


def scanned(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the page of HSCAN, SSCAN or ZSCAN."""
    size, options = sizes.of(keys[0]), scan_options(argv)
    options.count = option(argv, b"COUNT", options.count)
    mean, value = size.part(options.count), size.value
    if not isinstance(value, IndexedContainer) or not value.is_paged():
        return mean
    start, end = options.page(size.count)
    return mean.at_least(rows_bytes(value.subtables()[0], start, end))


def by_index(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as LRANGE and GETRANGE do."""
    size = sizes.of(keys[0])
    start, end = bounds(size.count, parse_int64(argv[2]), parse_int64(argv[3]))
    return size.between(start, end)


def at_index(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as LINDEX does."""
    size, index = sizes.of(keys[0]), parse_int64(argv[2])
    if isinstance(size.value, List) and -size.count <= index < size.count:
        return Size(1, len(size.value.get(index % size.count)))
    return size.part(1)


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
    total = size.total_bytes + SORTED_BYTES * size.count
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
    start, end = parse_start(argv[low]), parse_end(argv[high])
    size = sizes.of(keys[0])
    found = _between(size, start, end, count, low > high)
    found.is_uneven = found.total_bytes > 2 * size.part(found.count).total_bytes
    return found


def _may_exceed_mean(size: Size, count: int) -> bool:
    """Return whether this many entries of a stream may be far larger than their estimate."""
    most = min(count, size.count) * entry_bytes_max(size.value)
    return most > UNEVEN_BYTES and most > 2 * size.part(count).total_bytes


def _between(size: Size, start: int, end: int, count: int, is_reversed: bool = False) -> Size:
    found, stream, start = size.part(count), size.value, min(start, MAX_ID)
    if found.total_bytes >= EXACT_BYTES and isinstance(stream, Stream):
        found = size.part(stream.count_between(start, end, found.count))
    if isinstance(stream, PagedStream) and _may_exceed_mean(size, found.count):
        return found.at_least(range_bytes(stream.paged, start, end, found.count, is_reversed))
    return found


def _among(size: Size, count: int, candidates: Callable[[int], list[int]]) -> Size:
    """Select `count` entries. `candidates` returns the IDs from which so many would be taken."""
    mean, stream = size.part(count), size.value
    if not isinstance(stream, PagedStream) or not _may_exceed_mean(size, count):
        return mean
    measured, largest = min(count, LONG_ITEMS), entry_bytes_max(stream)
    total = min(entries_bytes(stream.paged, candidates(measured)), measured * largest)
    return mean.at_least(
        total + min((count - measured) * largest, max(size.total_bytes - total, 0))
    )


def _idle_ids(group: Group, count: int) -> list[int]:
    """Without the index by age, assume that the lowest IDs were delivered first."""
    if group.has_index():
        return list(islice(group.oldest_first(), count))
    return group.pending.not_below(0, count)


def group_in(size: Size, name: bytes) -> Group | None:
    """Return a stream's group, if it is at hand."""
    stream = size.value
    return stream.groups.get(name) if isinstance(stream, Stream) else None


def stream_read(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as XREAD and XREADGROUP do."""
    count = option(argv[: -2 * len(keys)], b"COUNT", 0) or INT64_MAX
    streams = [sizes.of(key) for key in keys]
    most = total_of([size.part(count) for size in streams])
    if most.total_bytes < EXACT_BYTES and not any([_may_exceed_mean(at, count) for at in streams]):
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
            new = _between(size, group.last_id + 1, MAX_ID, count)
            idle = min(len(group.pending), count) if options.min_idle_ms >= 0 else 0
            both = total_of([new, _among(size, idle, partial(_idle_ids, group))])
            parts.append(Size(min(both.count, count), both.total_bytes))
        elif options.consumer in group.consumers:
            own = group.consumers[options.consumer].pending
            later = partial(own.not_below, parse_id(after) + 1)
            parts.append(_among(size, min(len(own), count), later))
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
    entries = _among(size, count, partial(_claimable_ids, group_in(size, argv[2]), argv))
    return Size(count, entries.total_bytes + count * ELEMENT_BYTES)


def _claimable_ids(group: Group | None, argv: Argv, count: int) -> list[int]:
    attempts = count * (ATTEMPTS_PER_CLAIM if parse_int64(argv[4]) > 0 else 1)
    return [] if group is None else group.pending.not_below(parse_start(argv[5]), attempts)


def named_entries(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as XCLAIM does."""
    options = ClaimOptions(argv, 0)
    count = len(options.ids)
    if options.just_id:
        return Size(count, count * ELEMENT_BYTES)
    return _among(sizes.of(keys[0]), count, lambda first: options.ids[:first])


def pending_rows(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as the extended form of XPENDING does."""
    count = _pending_count(sizes.of(keys[0]), argv, parse_int64(argv[5 if len(argv) < 8 else 7]))
    return Size(count, count * PENDING_ROW_BYTES)


def described(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as XINFO STREAM FULL does."""
    return _between(sizes.of(keys[0]), 0, MAX_ID, option(argv, b"COUNT", 10) or INT64_MAX)
