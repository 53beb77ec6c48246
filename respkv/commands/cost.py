"""Estimates how much memory a command may take beyond its own bytes, from the size of its sources.

SUNIONSTORE with two keys may create a million members, and a RESTORE of one kilobyte a hundred
kilobytes. So the bytes of commands do not tell how many of them may be under way at once.
"""

from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from itertools import pairwise
from typing import Final

from respkv.commands.arguments import parse_int64
from respkv.commands.generic.sort import is_logged
from respkv.commands.streams.reads import ReadOptions
from respkv.commands.table import INTERNAL, WEIGHED, Argv, Command, keys_of
from respkv.commands.zsets.ranges import ANY, LEX, RANK, SCORE, RangeOptions
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.rdb.values import STRING
from respkv.keyspace.rdb.weight import ITEM_BYTES, payload_weight
from respkv.keyspace.types.stream import Stream
from respkv.keyspace.types.stream_groups import Group
from respkv.keyspace.types.values import Container, Value
from respkv.keyspace.types.zset import ZSet
from respkv.wire.streamed_reply import LONG_ITEMS

SizeOf = Callable[[bytes], int]  # returns the size of the value at a key

_INTERSECTIONS: Final = frozenset((b"SINTERSTORE", b"ZINTERSTORE"))
_DIFFERENCES: Final = frozenset((b"SDIFFSTORE", b"ZDIFFSTORE"))
_RANGED_ITEM_BYTES: Final = 200


def weight_of(command: Command, argv: Argv, size_of: SizeOf) -> tuple[int, bytes]:
    """Return about how many bytes a WEIGHED command creates at most, and at which key."""
    name = command.name
    if name.startswith(b"RESTORE"):
        return payload_weight(argv[3]), argv[1]
    if name == b"COPY":
        return size_of(argv[1]), argv[2]
    if name == b"SORT":
        return size_of(argv[1]), argv[_behind(argv, b"STORE")]
    if name == b"ZRANGESTORE":
        return min(size_of(argv[2]), _RANGED_ITEM_BYTES * _ranged(argv)), argv[1]
    try:
        destination, *sources = keys_of(command, argv)
    except (CommandError, IndexError, ValueError):
        return 0, b""  # the command will be refused
    sizes = list(map(size_of, dict.fromkeys(sources)))
    if name in _INTERSECTIONS:
        return min(sizes, default=0), destination
    if name in _DIFFERENCES:
        return sizes[0] if sizes else 0, destination
    return sum(sizes), destination


def _behind(argv: Argv, option: bytes) -> int:
    """Return the position of an option's argument, or that of the first key without the option."""
    for position in range(len(argv) - 2, 1, -1):
        if argv[position].upper() == option:
            return position + 1
    return 1


def _ranged(argv: Argv) -> int:
    """Return the most members that ZRANGESTORE can take, judging by its arguments."""
    words = [word.upper() for word in argv[5:]]
    first, last = argv[3:5]
    if b"LIMIT" in words:
        first, last = b"1", argv[min(_behind(argv, b"LIMIT") + 1, len(argv) - 1)]
    elif b"BYSCORE" in words or b"BYLEX" in words:
        return 1 << 32
    if first.isdigit() and last.isdigit() and len(last) < 10:
        return max(int(last) - int(first) + 1, 0)
    return 1 << 32


# Which commands `refuse-huge-commands` refuses: those that would work for 50 ms and more in one go.
#
# A command is judged before it is logged, by the data as it is then. Replicas never judge: their
# options may differ.

STRING_BYTES: Final = 500  # BITOP takes as long for these as others for one element

Values = dict[bytes, Value]


def elements_of(keyspace: Keyspace, db: int, command: Command, argv: Argv) -> int:
    """Return about how many elements a command takes or changes at most, arguments included.

    With more than LONG_ITEMS it is huge.
    """
    if command.flags & INTERNAL:
        return 0
    if len(argv) > LONG_ITEMS or not is_logged(command, argv):
        return len(argv)
    values = keyspace.databases[db].values
    count = _COUNTED.get(command.name)
    try:
        if count is not None:
            return max(count(values, argv), len(argv))
        if command.flags & WEIGHED:
            weight, _ = weight_of(command, argv, lambda key: _weight(values.get(key)))
            return max(weight // ITEM_BYTES, len(argv))
    except CommandError:
        pass  # the command will say what is wrong with it
    return len(argv)


def _weight(value: Value | None) -> int:
    if value is None:
        return 0
    return ITEM_BYTES * (len(value) if isinstance(value, Container) else len(value) // STRING_BYTES)


def _popped(values: Values, argv: Argv) -> int:
    return parse_int64(argv[2]) if len(argv) > 2 else 1


def _with_count(values: Values, argv: Argv) -> int:
    """Return the number behind the last COUNT."""
    counts = [count for word, count in pairwise(argv) if word.upper() == b"COUNT"]
    return parse_int64(counts[-1]) if counts else 1


def _in_range(source: int, kind: int, values: Values, argv: Argv) -> int:
    zset = values.get(argv[source])
    if not isinstance(zset, ZSet):
        return 0
    options = RangeOptions(argv, source, kind)
    start, stop = options.range.ranks(zset)
    count = stop - start - options.offset
    return count if options.limit < 0 else min(count, options.limit)


def _restored(values: Values, argv: Argv) -> int:
    return 0 if argv[3][:1] == bytes([STRING]) else payload_weight(argv[3]) // ITEM_BYTES


def _delivered(values: Values, argv: Argv) -> int:
    options = ReadOptions(argv, grouped=True)
    if options.count:
        return options.count * len(options.keys)
    count = 0
    for key, after in zip(options.keys, options.ids, strict=True):
        stream = values.get(key)
        if isinstance(stream, Stream) and options.group in stream.groups:
            group = stream.groups[options.group]
            if after == b">":
                count += _new(stream, group)
            else:
                count += _pending(group, options.consumer)
    return count


def _of_consumer(values: Values, argv: Argv) -> int:
    stream = values.get(argv[2])
    group = stream.groups.get(argv[3]) if isinstance(stream, Stream) else None
    return 0 if group is None else _pending(group, argv[4])


def _new(stream: Stream, group: Group) -> int:
    first = max(bisect_right(stream.firsts, group.last_id) - 1, 0)
    return sum([node.live for node in stream.nodes[first:]])


def _pending(group: Group, name: bytes) -> int:
    return len(group.consumers[name].pending) if name in group.consumers else 0


_COUNTED: Final[dict[bytes, Callable[[Values, Argv], int]]] = {
    **dict.fromkeys(b"LPOP RPOP SPOP ZPOPMAX ZPOPMIN".split(), _popped),
    **dict.fromkeys(b"LMPOP BLMPOP ZMPOP BZMPOP XAUTOCLAIM".split(), _with_count),
    **dict.fromkeys(b"RESTORE RESTORE-ASKING".split(), _restored),
    b"COPY": lambda values, argv: 0,  # it copies references
    b"ZRANGESTORE": partial(_in_range, 2, ANY),
    b"ZREMRANGEBYRANK": partial(_in_range, 1, RANK),
    b"ZREMRANGEBYSCORE": partial(_in_range, 1, SCORE),
    b"ZREMRANGEBYLEX": partial(_in_range, 1, LEX),
    b"XREADGROUP": _delivered,
    b"XGROUP|DELCONSUMER": _of_consumer,
}
