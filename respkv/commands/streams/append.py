"""XADD and XTRIM, and the trimming options that they share."""

from typing import Final

from respkv.commands.arguments import parse_int64
from respkv.commands.streams.ids import format_id, lookup_stream, parse_id, parse_new_id
from respkv.commands.table import DENYOOM, FAST, VARIES, WRITE, Argv, command
from respkv.errors import BadSyntax, CommandError, WrongArity
from respkv.keyspace.event_classes import STREAM
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.stream import MAX_ID, Stream
from respkv.keyspace.types.stream_node import NODE_ENTRIES_MAX, SEQUENCE_MASK

ENTRY_BYTES_MAX: Final = 1 << 30  # all fields and values of one entry
APPROXIMATE_LIMIT: Final = 100 * NODE_ENTRIES_MAX  # the most entries that "~" removes without LIMIT
AUTOMATIC: Final = -1


class TrimOptions:
    """The options of XTRIM, or those of XADD up to and including the entry ID.

    `new_id` is AUTOMATIC for "*". `sequence_given` is False for "ms-*".
    """

    def __init__(self) -> None:
        self.trims: bool = False
        self.maxlen: int = -1
        self.minid: int = 0
        self.approximate: bool = False
        self.limit: int = -1
        self.no_mkstream: bool = False
        self.id_at: int = 0
        self.new_id: int = AUTOMATIC
        self.sequence_given: bool = True

    def trim(self, stream: Stream) -> int:
        """Trim the stream, and return the number of entries removed."""
        return stream.trim(self.maxlen, self.minid, self.approximate, self.limit)

    def parse(self, argv: Argv, adds: bool) -> None:
        """Parse the options, starting at argv[2]; `adds` is True for XADD.

        Raises:
            CommandError: an option is unknown, malformed or conflicts with another.
        """
        at = 2
        while at < len(argv):
            more = len(argv) - 1 - at
            option = argv[at]
            if adds and option == b"*":
                break
            if option != b"MAXLEN":
                option = option.upper()
            if option in (b"MAXLEN", b"MINID") and more:
                at = self._parse_strategy(argv, at, more, option == b"MAXLEN")
            elif option == b"LIMIT" and more:
                self.limit = parse_int64(argv[at + 1])
                if self.limit < 0:
                    raise CommandError(b"ERR The LIMIT argument must be >= 0.")
                at += 2
            elif adds and option == b"NOMKSTREAM":
                self.no_mkstream = True
                at += 1
            elif adds:
                self.new_id, self.sequence_given = parse_new_id(argv[at])
                break
            else:
                raise BadSyntax
        self.id_at = at
        self._check_limit(adds)

    def _parse_strategy(self, argv: Argv, at: int, more: int, maxlen: bool) -> int:
        if self.trims:
            raise CommandError(
                b"ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
            )
        self.trims = True
        at += 1
        if more >= 2 and argv[at] in (b"~", b"="):
            self.approximate = argv[at] == b"~"
            at += 1
        if not maxlen:
            self.minid = parse_id(argv[at])
        else:
            self.maxlen = parse_int64(argv[at])
            if self.maxlen < 0:
                raise CommandError(b"ERR The MAXLEN argument must be >= 0.")
        return at + 1

    def _check_limit(self, adds: bool) -> None:
        if self.limit > 0 and not self.trims:
            raise CommandError(
                b"ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
            )
        if not adds and not self.trims:
            raise CommandError(b"ERR syntax error, XTRIM must be called with a trimming strategy")
        if self.limit < 0:
            self.limit = APPROXIMATE_LIMIT if self.approximate else 0
        elif not self.approximate:
            raise CommandError(
                b"ERR syntax error, LIMIT cannot be used without the special ~ option"
            )


@command(arity=-5, flags=WRITE | DENYOOM | FAST, group="stream", keys=(1, 1, 1), access="RW update",
         tips=VARIES)  # fmt: skip
def xadd(keyspace: Keyspace, argv: Argv) -> bytes | None:
    options = TrimOptions()
    options.parse(argv, adds=True)
    items = argv[options.id_at + 1 :]
    if not items or len(items) % 2:
        raise WrongArity(b"xadd")
    if options.new_id == 0 and options.sequence_given:
        raise CommandError(b"ERR The ID specified in XADD must be greater than 0-0")
    key = argv[1]
    stream = lookup_stream(keyspace, key)
    if stream is None and options.no_mkstream:
        return None
    last_id = 0 if stream is None else stream.last_id
    entry_id = _new_id(last_id, options, keyspace.to_unix_ms(keyspace.now_ms))
    size = 0
    for item in items:
        size += len(item)
    if size > ENTRY_BYTES_MAX:
        raise _too_large()
    if stream is None:
        stream = Stream()
        keyspace.set(key, stream)
    stream.append(entry_id, items)
    keyspace.notify(STREAM, b"xadd", key)
    if options.trims and options.trim(stream):
        keyspace.notify(STREAM, b"xtrim", key)
    keyspace.modified(key)
    return format_id(entry_id)


@command(arity=-4, flags=WRITE, group="stream", keys=(1, 1, 1), access="RW delete", tips=VARIES)
def xtrim(keyspace: Keyspace, argv: Argv) -> int:
    options = TrimOptions()
    options.parse(argv, adds=False)
    stream = lookup_stream(keyspace, argv[1])
    if stream is None:
        return 0
    removed = options.trim(stream)
    if removed:
        keyspace.modified(argv[1])
        keyspace.notify(STREAM, b"xtrim", argv[1])
    return removed


def _new_id(last_id: int, options: TrimOptions, now_ms: int) -> int:
    if last_id == MAX_ID:
        raise CommandError(
            b"ERR The stream has exhausted the last possible ID, unable to add more items"
        )
    new_id = options.new_id
    if new_id == AUTOMATIC:
        return max(now_ms << 64, last_id + 1)
    if not options.sequence_given and last_id >> 64 == new_id >> 64:
        if last_id & SEQUENCE_MASK == SEQUENCE_MASK:
            raise _too_large()  # Redis gives this error for a sequence overflow too
        new_id = last_id + 1
    if new_id <= last_id:
        raise CommandError(
            b"ERR The ID specified in XADD is equal or smaller than the target stream top item"
        )
    return new_id


def _too_large() -> CommandError:
    return CommandError(b"ERR Elements are too large to be stored")
