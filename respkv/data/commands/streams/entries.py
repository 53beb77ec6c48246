"""Commands on stream entries: XLEN, XRANGE, XREVRANGE, XDEL and XSETID."""

from functools import partial
from typing import Final

from respkv.base.errors import BadSyntax, CommandError
from respkv.data.commands.arguments import INT64_MAX, glance_at, parse_int64
from respkv.data.commands.common.semantics import answers_as_redis_7
from respkv.data.commands.sizes.rules import COUNTED, LITTLE, LOWER_COUNT, STEPPED, Keys, SizeRule
from respkv.data.commands.sizes.selections import option
from respkv.data.commands.sizes.values import Size, Sizes
from respkv.data.commands.streams.ids import format_id, parse_end, parse_id, parse_start
from respkv.data.commands.streams.incremental import RangeSnapshot, is_long_range
from respkv.data.commands.streams.lookup import check_no_gap, existing_stream, lookup_stream
from respkv.data.commands.streams.sizes import entries_between
from respkv.data.commands.table import DENYOOM, FAST, KEY_ONLY, READONLY, WRITE, Argv, command
from respkv.data.keyspace.event_classes import STREAM
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.stream import Entry
from respkv.data.keyspace.types.values import Unloaded
from respkv.data.wire.reply import NULL_ARRAY, OK, Reply

ALL: Final = 1 << 62  # a count that no stream reaches


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="stream", keys=(1, 1, 1), access="RO",
         size=LITTLE)  # fmt: skip
def xlen(keyspace: Keyspace, argv: Argv) -> int:
    known = None if keyspace.has_feed else keyspace.database.glance(argv[1])
    if isinstance(known, Unloaded) and known.length >= 0:
        return len(glance_at(keyspace, argv[1], "stream") or b"")
    stream = lookup_stream(keyspace, argv[1])
    return 0 if stream is None else len(stream)


def _selected(is_reversed: bool, sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    low, high = (3, 2) if is_reversed else (2, 3)
    size, count = sizes.loaded(keys[0]), option(argv, b"COUNT", INT64_MAX)
    found = entries_between(size, parse_start(argv[low]), parse_end(argv[high]), count, is_reversed)
    found.is_uneven = found.total_bytes > 2 * size.part(found.count).total_bytes
    return found


def _reads(is_reversed: bool) -> SizeRule:
    return SizeRule(partial(_selected, is_reversed), LOWER_COUNT, COUNTED | STEPPED)


@command(arity=-4, flags=READONLY, group="stream", keys=(1, 1, 1), access="RO access",
         size=_reads(is_reversed=False))  # fmt: skip
def xrange(keyspace: Keyspace, argv: Argv) -> Reply:
    start, end = parse_start(argv[2]), parse_end(argv[3])
    count = _parse_count(argv)
    stream = lookup_stream(keyspace, argv[1])
    if start:
        check_no_gap(keyspace, argv[1], stream, start - 1)
    if stream is None:
        return []
    if count == 0:
        return NULL_ARRAY
    if is_long_range(stream, start, end, count):
        return RangeSnapshot(stream, start, end, count).reply()
    return format_entries(stream.range(start, end, count))


@command(arity=-4, flags=READONLY, group="stream", keys=(1, 1, 1), access="RO access",
         size=_reads(is_reversed=True))  # fmt: skip
def xrevrange(keyspace: Keyspace, argv: Argv) -> Reply:
    start, end = parse_start(argv[3]), parse_end(argv[2])
    count = _parse_count(argv)
    stream = lookup_stream(keyspace, argv[1])
    if stream is None:
        return []
    if count == 0:
        return NULL_ARRAY
    if is_long_range(stream, start, end, count):
        return RangeSnapshot(stream, start, end, count, backwards=True).reply()
    return format_entries(stream.reverse_range(start, end, count))


@command(arity=-3, flags=WRITE | FAST, group="stream", keys=(1, 1, 1), access="RW delete",
         size=LITTLE)  # fmt: skip
def xdel(keyspace: Keyspace, argv: Argv) -> int:
    stream = lookup_stream(keyspace, argv[1])
    if stream is None:
        return 0
    ids = [parse_id(raw) for raw in argv[2:]]
    deleted = 0
    for entry_id in ids:
        if stream.delete(entry_id):
            deleted += 1
    if deleted:
        keyspace.modified(argv[1])
        keyspace.notify(STREAM, b"xdel", argv[1])
    return deleted


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="stream", keys=(1, 1, 1), access="RW update",
         size=LITTLE)  # fmt: skip
def xsetid(keyspace: Keyspace, argv: Argv) -> str:
    last_id = parse_id(argv[2])
    entries_added, max_deleted_id = -1, 0
    for at in range(3, len(argv), 2):
        option = argv[at].upper()
        if option not in (b"ENTRIESADDED", b"MAXDELETEDID") or at + 1 == len(argv):
            raise BadSyntax
        if option == b"ENTRIESADDED":
            entries_added = parse_int64(argv[at + 1])
            if entries_added < 0:
                raise CommandError(b"ERR entries_added must be positive")
        else:
            max_deleted_id = parse_id(argv[at + 1])
            if last_id < max_deleted_id:
                raise CommandError(
                    b"ERR The ID specified in XSETID is smaller than the provided "
                    b"max_deleted_entry_id"
                )
    stream = existing_stream(keyspace, argv[1])
    # An import must follow its source, which may be Redis 7.0.
    may_repeat_ids = answers_as_redis_7(keyspace) or keyspace.imports.is_open()
    if last_id < stream.max_deleted_id and not may_repeat_ids:
        raise CommandError(
            b"ERR The ID specified in XSETID is smaller than current max_deleted_entry_id"
        )
    if len(stream):
        if last_id < stream.last_entry_id():
            raise CommandError(
                b"ERR The ID specified in XSETID is smaller than the target stream top item"
            )
        if 0 <= entries_added < len(stream):
            raise CommandError(
                b"ERR The entries_added specified in XSETID is smaller than the target stream "
                b"length"
            )
    stream.set_last_id(last_id)
    if entries_added >= 0:
        stream.entries_added = entries_added
    if max_deleted_id:
        stream.max_deleted_id = max_deleted_id
    keyspace.notify(STREAM, b"xsetid", argv[1])
    return OK


def format_entries(entries: list[Entry]) -> list[list[bytes | list[bytes]]]:
    """Format entries for a reply, each as [ID, fields and values]."""
    return [[format_id(entry_id), items] for entry_id, items in entries]


def _parse_count(argv: Argv) -> int:
    count = ALL
    for at in range(4, len(argv), 2):
        if argv[at].upper() != b"COUNT" or at + 1 == len(argv):
            raise BadSyntax
        count = min(max(parse_int64(argv[at + 1]), 0), ALL)
    return count
