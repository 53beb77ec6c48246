"""Cost estimates for write commands: the bytes they may create and the elements they may touch.

A command's size says little about its cost: SUNIONSTORE with two keys may create a million members,
and a RESTORE of one kilobyte may create a hundred kilobytes. `estimate_cost` lets admission control
apply backpressure to such commands. `estimate_elements` serves `refuse-huge-commands`.
"""

from collections.abc import Callable
from functools import partial
from itertools import pairwise
from typing import Final

from respkv.commands.arguments import int64_or_none, parse_int64
from respkv.commands.generic.sort_store import is_logged
from respkv.commands.streams.append import TrimOptions
from respkv.commands.streams.reads import ReadOptions
from respkv.commands.streams.references import ACKED, DELREF, Policy
from respkv.commands.table import EXPANDS, INTERNAL, Argv, Command, keys_of
from respkv.commands.zsets.ranges import ANY, LEX, RANK, SCORE, RangeOptions
from respkv.errors import CommandError
from respkv.keyspace.database import Database
from respkv.keyspace.eviction import sum_keys
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.rdb.memory_estimate import ITEM_BYTES
from respkv.keyspace.rdb.values import STRING
from respkv.keyspace.strings.long_string import LONG_BYTES
from respkv.keyspace.type_table.table import estimate_payload_memory
from respkv.keyspace.types.streams.groups import Group
from respkv.keyspace.types.streams.stream import MAX_ID, Stream
from respkv.keyspace.types.values import Container, Value
from respkv.keyspace.types.zset import ZSet
from respkv.storage.damage import RecordDamaged
from respkv.wire.streamed_reply import LONG_ITEMS

SizeOf = Callable[[bytes], int]  # key -> estimated size of its value, in bytes

_INTERSECTIONS: Final = frozenset((b"SINTERSTORE", b"ZINTERSTORE"))
_DIFFERENCES: Final = frozenset((b"SDIFFSTORE", b"ZDIFFSTORE"))
# Reads of any number of keys, which a transaction with writes cannot run in steps.
_KEY_WALKS: Final = frozenset((b"KEYS", b"SCAN", b"CLUSTERSCAN", b"DEBUG"))
_RENAMES: Final = (b"RENAME", b"RENAMENX", b"MOVE")
_RANGED_ITEM_BYTES: Final = 200
_OFFSET_BITS: Final = {b"SETRANGE": 8, b"SETBIT": 1, b"BITFIELD": 64}  # at most, for each unit


def estimate_cost(command: Command, argv: Argv, size_of: SizeOf) -> tuple[int, bytes]:
    """Return roughly the most bytes that an EXPANDS command creates, and the destination key."""
    command, argv = _called(command, argv)
    name = command.name
    if name.startswith(b"RESTORE"):
        return estimate_payload_memory(argv[3]), argv[1]
    if name == b"COPY":
        return size_of(argv[1]), argv[2]
    if name == b"SORT":
        return size_of(argv[1]), argv[_option_argument(argv, b"STORE")]
    if name == b"ZRANGESTORE":
        return min(size_of(argv[2]), _RANGED_ITEM_BYTES * _range_size_max(argv)), argv[1]
    try:
        destination, *sources = keys_of(command, argv)
    except (CommandError, IndexError, ValueError):
        return 0, b""  # the command will fail
    sizes = list(map(size_of, dict.fromkeys(sources)))
    if name in _INTERSECTIONS:
        return min(sizes, default=0), destination
    if name in _DIFFERENCES:
        return sizes[0] if sizes else 0, destination
    return sum(sizes), destination


def padded_length(command: Command, argv: Argv) -> int:
    """Return the most that SETRANGE, SETBIT or BITFIELD stores for the bytes before its offset."""
    command, argv = _called(command, argv)
    bits_per_unit = _OFFSET_BITS.get(command.name, 0)
    if not bits_per_unit:
        return 0
    offsets = [
        int64_or_none(word.removeprefix(b"#")) or 0
        for word in (argv[4:] if command.name == b"BITFIELD" else argv[2:3])
    ]
    return min(max([0, *offsets]) * bits_per_unit // 8, LONG_BYTES)  # a longer string is sparse


def renamed_key(command: Command, argv: Argv) -> bytes | None:
    """Return the key that a call renames or moves. It creates no data, but needs a new record."""
    command, argv = _called(command, argv)
    return argv[1] if command.name in _RENAMES else None


def _called(command: Command, argv: Argv) -> tuple[Command, Argv]:
    return (command, argv) if command.inner is None else (command.inner, argv[command.inner_at :])


def _option_argument(argv: Argv, option: bytes) -> int:
    """Return the position of an option's argument, or 1 (the first key) without the option."""
    for position in range(len(argv) - 2, 1, -1):
        if argv[position].upper() == option:
            return position + 1
    return 1


def _range_size_max(argv: Argv) -> int:
    """Return an upper bound on the members that ZRANGESTORE stores, from its arguments alone."""
    words = [word.upper() for word in argv[5:]]
    first, last = argv[3:5]
    if b"LIMIT" in words:
        first, last = b"1", argv[min(_option_argument(argv, b"LIMIT") + 1, len(argv) - 1)]
    elif b"BYSCORE" in words or b"BYLEX" in words:
        return 1 << 32
    if first.isdigit() and last.isdigit() and len(last) < 10:
        return max(int(last) - int(first) + 1, 0)
    return 1 << 32


# `refuse-huge-commands` refuses commands that would run for 50 ms or more without yielding.
#
# The check runs before a command is logged, against the data at that time. It never runs when an
# entry is applied: replicas may be configured differently, and would diverge.

# BITOP processes this many bytes in the time that other commands need for one element.
STRING_BYTES_PER_ELEMENT: Final = 500


def estimate_elements(keyspace: Keyspace, db: int, command: Command, argv: Argv) -> int:
    """Return roughly the most elements that a command reads or changes, arguments included.

    A command with more than LONG_ITEMS is huge.
    """
    command, argv = _called(command, argv)
    if command.flags & INTERNAL:
        return 0
    if len(argv) > LONG_ITEMS or not (is_logged(command, argv) or command.name in _KEY_WALKS):
        return len(argv)
    if command.name == b"DEBUG":
        return sum_keys(keyspace) if argv[1].upper() == b"DIGEST" else len(argv)
    database = keyspace.databases[db]
    count = _ESTIMATORS.get(command.name)
    try:
        if count is not None:
            return max(count(database, argv), len(argv))
        if command.flags & EXPANDS:
            cost, _ = estimate_cost(command, argv, lambda key: _value_cost(database.peek(key)))
            return max(cost // ITEM_BYTES, len(argv))
    except (CommandError, RecordDamaged):
        pass  # the command itself will report the error
    return len(argv)


def _value_cost(value: Value | None) -> int:
    if value is None:
        return 0
    return ITEM_BYTES * (
        len(value) if isinstance(value, Container) else len(value) // STRING_BYTES_PER_ELEMENT
    )


def _pop_count(database: Database, argv: Argv) -> int:
    return parse_int64(argv[2]) if len(argv) > 2 else 1


def _count_option(database: Database, argv: Argv) -> int:
    """Return the argument of the last COUNT option, or 1."""
    counts = [count for word, count in pairwise(argv) if word.upper() == b"COUNT"]
    return parse_int64(counts[-1]) if counts else 1


def _page_size(database: Database, argv: Argv) -> int:
    return min(_count_option(database, argv), database.size())


def _range_size(source: int, kind: int, database: Database, argv: Argv) -> int:
    zset = database.get(argv[source])
    if not isinstance(zset, ZSet):
        return 0
    options = RangeOptions(argv, source, kind)
    start, stop = options.range.ranks(zset)
    count = stop - start - options.offset
    return count if options.limit < 0 else min(count, options.limit)


def _restore_size(database: Database, argv: Argv) -> int:
    return 0 if argv[3][:1] == bytes([STRING]) else estimate_payload_memory(argv[3]) // ITEM_BYTES


def _delivery_count(database: Database, argv: Argv) -> int:
    options = ReadOptions(argv, grouped=True)
    if options.count:
        return options.count * len(options.keys)
    count = 0
    for key, after in zip(options.keys, options.ids, strict=True):
        stream = database.get(key)
        if isinstance(stream, Stream) and options.group in stream.groups:
            group = stream.groups[options.group]
            if after == b">":
                count += _undelivered(stream, group)
                count += len(group.pending) if options.min_idle_ms >= 0 else 0
            else:
                count += _pending(group, options.consumer)
    return count


def _trimmed_singly(database: Database, argv: Argv) -> int:
    """Return how many entries XTRIM or XADD may trim one by one, as DELREF and ACKED do."""
    stream = database.get(argv[1])
    if not isinstance(stream, Stream) or len(stream) <= LONG_ITEMS:
        return 0
    options = TrimOptions()
    options.parse(None, argv, adds=argv[0].upper() == b"XADD")
    if not options.trims or options.policy not in (DELREF, ACKED):
        return 0
    return Policy(stream, options.policy).trim_size(options.maxlen, options.minid, options.limit)


def _consumer_pending(database: Database, argv: Argv) -> int:
    stream = database.get(argv[2])
    group = stream.groups.get(argv[3]) if isinstance(stream, Stream) else None
    return 0 if group is None else _pending(group, argv[4])


def _undelivered(stream: Stream, group: Group) -> int:
    return stream.count_between(group.last_id + 1, MAX_ID, 2 * LONG_ITEMS)


def _pending(group: Group, name: bytes) -> int:
    return len(group.consumers[name].pending) if name in group.consumers else 0


_ESTIMATORS: Final[dict[bytes, Callable[[Database, Argv], int]]] = {
    **dict.fromkeys(b"LPOP RPOP SPOP ZPOPMAX ZPOPMIN".split(), _pop_count),
    **dict.fromkeys(b"LMPOP BLMPOP ZMPOP BZMPOP XAUTOCLAIM".split(), _count_option),
    **dict.fromkeys(b"RESTORE RESTORE-ASKING".split(), _restore_size),
    **dict.fromkeys(b"SCAN CLUSTERSCAN".split(), _page_size),
    b"KEYS": lambda database, argv: database.size(),
    **dict.fromkeys((b"COPY", *_RENAMES), lambda database, argv: 0),  # they copy only references
    b"ZRANGESTORE": partial(_range_size, 2, ANY),
    b"ZREMRANGEBYRANK": partial(_range_size, 1, RANK),
    b"ZREMRANGEBYSCORE": partial(_range_size, 1, SCORE),
    b"ZREMRANGEBYLEX": partial(_range_size, 1, LEX),
    **dict.fromkeys(b"XADD XTRIM".split(), _trimmed_singly),
    b"XREADGROUP": _delivery_count,
    b"XGROUP|DELCONSUMER": _consumer_pending,
}
