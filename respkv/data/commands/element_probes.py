"""Which records of a paged value a call will probably read. It may be malformed; no reply depends on this."""

from typing import Final

from respkv.base.digits import short_number
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.common.scan_options import position_and_mark
from respkv.data.commands.common.scores import strtod
from respkv.data.commands.table import Argv, Command
from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.paged.list import PagedList
from respkv.data.keyspace.paged.pending import PagedGroup
from respkv.data.keyspace.paged.stream import PagedStream
from respkv.data.keyspace.paged.zset import PagedZSet
from respkv.data.keyspace.types.values import Container
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.streamed_reply import LONG_ITEMS

WORDS_MAX: Final = 2_000  # of one call
READ_NODES: Final = 4
_PUSHES: Final = frozenset((b"LPUSH", b"RPUSH", b"LPUSHX", b"RPUSHX"))
_BY_INDEX: Final = frozenset((b"LINDEX", b"LSET", b"LRANGE"))
_BY_MEMBER: Final = frozenset(b"ZREM ZSCORE ZMSCORE ZRANK ZREVRANK ZINCRBY GEOPOS GEODIST".split())
_SCANS: Final = frozenset((b"HSCAN", b"SSCAN", b"ZSCAN"))
_WHOLE: Final = frozenset((b"HGETALL", b"HKEYS", b"HVALS", b"SMEMBERS"))


def probe_elements(
    value: Container, command: Command, argv: Argv, calls: int, probe: Probe
) -> None:
    """Probe for a call. `calls` is the length of the run that it begins, and otherwise 0."""
    name = command.name
    if isinstance(value, PagedList):
        _probe_list(value, name, argv, calls, probe)
    elif isinstance(value, PagedStream):
        _probe_stream(value, name, argv, calls, probe)
    elif name in _SCANS or name in _WHOLE:
        _probe_rows(value, name, argv, probe)
    elif isinstance(value, PagedZSet):
        _probe_zset(value, name, argv, calls, probe)
    elif command.group in ("hash", "set"):
        names: Subtable = value.subtables()[0]
        for at in range(2, min(len(argv), WORDS_MAX), 2 if name in (b"HSET", b"HMSET") else 1):
            names.probe_field(argv[at], probe)


def _probe_list(list_: PagedList, name: bytes, argv: Argv, calls: int, probe: Probe) -> None:
    if name in _BY_INDEX:
        list_.probe((int64_or_none(argv[2]) or 0) % len(list_), probe)
    elif calls and name not in _PUSHES:
        if name in (b"LPOP", b"RPOP") and len(argv) > 2:
            calls *= max(short_number(argv[2]), 1)
        if name not in (b"RPOP", b"BRPOP", b"RPOPLPUSH", b"BRPOPLPUSH"):
            list_.probe_end(True, calls, probe)
        if name not in (b"LPOP", b"BLPOP"):
            list_.probe_end(False, calls, probe)


def _probe_rows(value: Container, name: bytes, argv: Argv, probe: Probe) -> None:
    start, end = 0, len(value)
    if name in _SCANS:
        cursor, count = position_and_mark(short_number(argv[2]))[0], 10
        for at in range(3, len(argv) - 1):
            if argv[at].upper() == b"COUNT":
                count = max(short_number(argv[at + 1]), 0)
        end = cursor if 0 < cursor < end else end
        start = max(end - count, 0)
    if end - start < LONG_ITEMS:  # longer reads probe in their steps
        value.subtables()[0].probe_rows(start, end, probe)


def _probe_zset(zset: PagedZSet, name: bytes, argv: Argv, calls: int, probe: Probe) -> None:
    if name == b"ZADD":
        for at in range(len(argv) - 1, max(2, len(argv) - WORDS_MAX), -2):
            zset.probe_member(argv[at], probe)
            whole = short_number(argv[at - 1])
            score = float(whole) if whole >= 0 else strtod(argv[at - 1] or b"0")
            if score is not None:
                zset.probe_score(score, argv[at], probe)
    elif name in _BY_MEMBER:
        for at in range(3 if name == b"ZINCRBY" else 2, min(len(argv), WORDS_MAX)):
            zset.probe_member(argv[at], probe)
    elif calls:
        zset.probe_rank(0, probe)
        zset.probe_rank(len(zset) - 1, probe)


def _probe_stream(stream: PagedStream, name: bytes, argv: Argv, calls: int, probe: Probe) -> None:
    if name in (b"XADD", b"XTRIM"):
        if calls and argv[2].upper() in (b"MAXLEN", b"MINID"):
            stream.paged.probe(0, probe)
        return
    group = stream.groups.get(argv[2]) if len(argv) > 2 else None
    if name == b"XREADGROUP" and group is not None and calls:
        stream.paged.probe_id(group.last_id, READ_NODES, probe)
    if name == b"XACK" and not isinstance(group, PagedGroup):
        return
    for word in argv[2:WORDS_MAX]:
        ms, dash, sequence = word.partition(b"-")
        if dash and short_number(ms) >= 0 and short_number(sequence) >= 0:
            entry_id = short_number(ms) << 64 | short_number(sequence)
            if isinstance(group, PagedGroup):
                group.probe(entry_id, probe)
            if name != b"XACK":
                stream.paged.probe_id(entry_id, 1, probe)
