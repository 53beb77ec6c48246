"""Idempotent producers: the IDMP and IDMPAUTO options of XADD, XCFGSET and XIDMPRECORD."""

from struct import pack
from typing import Final

from xxhash import xxh3_128_intdigest

from respkv.base.errors import BadSyntax, CommandError
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.streams.ids import parse_id
from respkv.data.commands.streams.lookup import existing_stream
from respkv.data.commands.table import DENYOOM, FAST, WRITE, Argv, command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.producers import (
    DURATION_MAX_S,
    MAXSIZE_MAX,
    Producers,
    Record,
)
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.wire.reply import OK

_WORD: Final = 1 << 64
_SETTINGS: Final = {  # the largest value, and the unit
    b"IDMP-DURATION": (DURATION_MAX_S, b"seconds"),
    b"IDMP-MAXSIZE": (MAXSIZE_MAX, b"entries"),
}


@command(arity=-2, flags=WRITE | FAST, group="stream", keys=(1, 1, 1), access="RW update",
         since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def xcfgset(keyspace: Keyspace, argv: Argv) -> str:
    stream = existing_stream(keyspace, argv[1])
    settings = _parse_settings(argv)
    old = _producers_of(stream)
    new = old.emptied()
    new.duration_s = settings.get(b"IDMP-DURATION", old.duration_s)
    new.maxsize = settings.get(b"IDMP-MAXSIZE", old.maxsize)
    if (new.duration_s, new.maxsize) != (old.duration_s, old.maxsize):
        dropped = Stream()
        stream.producers, dropped.producers = new, old
        keyspace.drop(dropped)
    keyspace.record_change(b"xcfgset", argv[1])
    return OK


@command(arity=5, flags=WRITE | DENYOOM | FAST, group="stream", keys=(1, 1, 1), access="RW update",
         since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def xidmprecord(keyspace: Keyspace, argv: Argv) -> str:
    producer, message, entry_id = argv[2], argv[3], parse_id(argv[4])
    if not producer:
        raise CommandError(b"ERR producer ID must be non-empty")
    if not message:
        raise CommandError(b"ERR idempotent ID must be non-empty")
    stream = existing_stream(keyspace, argv[1])
    if not stream.has_entry(entry_id):
        raise CommandError(b"ERR No such message in stream")
    known = _producers_of(stream).find(producer, message, keyspace.now_ms)
    if known is None:
        record_message(keyspace, stream, Record(producer, message, entry_id, keyspace.now_ms))
        keyspace.record_change(b"xidmprecord", argv[1])
    elif known.entry_id != entry_id:
        raise CommandError(b"ERR IID already exists for this producer with a different stream ID")
    return OK


def record_message(keyspace: Keyspace, stream: Stream, record: Record) -> None:
    """Record which entry a producer's message has become."""
    _producers_of(stream).add(record, keyspace.now_ms)


def content_id(items: list[bytes]) -> bytes:
    """Return IDMPAUTO's message ID: a hash of the field-value pairs, regardless of their order.

    It is the same as in Redis, so a retry is recognized after a migration in either direction.
    """
    hashes = [
        xxh3_128_intdigest(field + pack("<Q", len(field)) + value)
        for field, value in zip(items[::2], items[1::2], strict=True)
    ]
    lows, highs = [each % _WORD for each in hashes], [each >> 64 for each in hashes]
    return pack("<QQ", _mixed(lows, highs), _mixed(highs, lows))


def _mixed(summed: list[int], rotated: list[int]) -> int:
    mixed = sum(summed)
    for word in rotated:
        mixed ^= word << 1 | word >> 63
    return mixed % _WORD


def _producers_of(stream: Stream) -> Producers:
    if stream.producers is None:
        stream.producers = Producers()
    return stream.producers


def _parse_settings(argv: Argv) -> dict[bytes, int]:
    settings: dict[bytes, int] = {}
    for at in range(2, len(argv), 2):
        name = argv[at].upper()
        if name not in _SETTINGS or at + 1 == len(argv):
            raise BadSyntax
        if name in settings:
            raise CommandError(b"ERR %b specified multiple times" % name)
        settings[name] = parse_int64(argv[at + 1])
        largest, unit = _SETTINGS[name]
        if not 1 <= settings[name] <= largest:
            raise CommandError(b"ERR %b must be between 1 and %d %b" % (name, largest, unit))
    if not settings:
        raise CommandError(b"ERR At least one parameter must be specified")
    return settings
