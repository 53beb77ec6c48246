"""XADD and XTRIM, and the trimming options that they share."""

from typing import Final

from respkv.base.errors import BadSyntax, CommandError, WrongArity
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.common.semantics import accepts_newer_option, answers_as_redis_7
from respkv.data.commands.sizes.rules import Keys, SizeRule
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.streams.idempotency import content_id, record_message
from respkv.data.commands.streams.ids import format_id, parse_id, parse_new_id
from respkv.data.commands.streams.lookup import lookup_stream
from respkv.data.commands.streams.references import ACKED, DELREF, KEEPREF, POLICIES, Policy
from respkv.data.commands.table import DENYOOM, FAST, VARIES, WRITE, Argv, command
from respkv.data.keyspace.event_classes import STREAM
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.node import NODE_ENTRIES_MAX, SEQUENCE_MASK
from respkv.data.keyspace.types.streams.producers import Record, added_ms
from respkv.data.keyspace.types.streams.stream import MAX_ID, Stream
from respkv.data.wire.streamed_reply import LONG_ITEMS

ENTRY_BYTES_MAX: Final = 1 << 30  # all fields and values of one entry
APPROXIMATE_LIMIT: Final = 100 * NODE_ENTRIES_MAX  # the most entries that "~" removes without LIMIT
AUTOMATIC: Final = -1
_NEWER_OPTIONS: Final = frozenset((*POLICIES, b"IDMP", b"IDMPAUTO", b"REPLAYED"))


class TrimOptions:
    """The options of XTRIM, or those of XADD up to and including the entry ID.

    `new_id` is AUTOMATIC for "*". `sequence_given` is False for "ms-*". `producer` is empty without
    IDMP or IDMPAUTO, and `message` without IDMP.

    REPLAYED, an option of respkv's own, marks a call from the AOF or replication stream of Redis or
    Valkey. They rewrite calls into forms that they refuse from clients: an exact trim with a LIMIT,
    which does not apply, and IDMP with the ID that the entry was given.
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
        self.policy: bytes = b""
        self.producer: bytes = b""
        self.message: bytes = b""
        self.is_replayed: bool = False

    def trim(self, stream: Stream) -> int:
        """Trim the stream, and return the number of entries removed."""
        if self.policy and self.policy != KEEPREF:
            return Policy(stream, self.policy).trim(self.maxlen, self.minid, self.limit)
        return stream.trim(self.maxlen, self.minid, self.approximate, self.limit)

    def parse(self, keyspace: Keyspace | None, argv: Argv, adds: bool) -> None:
        """Parse the options, starting at argv[2]; `adds` is True for XADD.

        With a `keyspace`, newer options are accepted only if its semantics allow them.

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
            elif (
                option in _NEWER_OPTIONS
                and (keyspace is None or accepts_newer_option(keyspace))
                and (words := self._parse_newer(argv, at, adds))
            ):
                at += words
            elif adds:
                self.new_id, self.sequence_given = parse_new_id(argv[at])
                break
            else:
                raise BadSyntax
        self.id_at = at
        if self.is_replayed:
            self.limit = 0 if self.approximate else -1
        elif self.producer and self.new_id != AUTOMATIC:
            raise CommandError(
                b"ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs"
            )
        self._check_limit(adds)

    def _parse_newer(self, argv: Argv, at: int, adds: bool) -> int:
        """Parse one of `_NEWER_OPTIONS`; return how many words it has, 0 if it is out of place."""
        option = argv[at].upper()
        if option == b"REPLAYED":
            self.is_replayed = True
            return 1
        if option in POLICIES:
            if self.policy:
                return 0
            self.policy = option
            return 1
        words = 3 if option == b"IDMP" else 2
        if not adds or at + words > len(argv):
            return 0
        if self.producer:
            raise CommandError(b"ERR syntax error, IDMP/IDMPAUTO specified multiple times")
        self.producer = argv[at + 1]
        if not self.producer:
            raise CommandError(b"ERR syntax error, %b requires a non-empty producer ID" % option)
        if option == b"IDMP":
            self.message = argv[at + 2]
            if not self.message:
                raise CommandError(b"ERR syntax error, IDMP requires a non-empty idempotent ID")
        return words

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


def _trimmed_singly(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    """Return how many entries a call may trim one by one, as DELREF and ACKED do."""
    stream = sizes.of(keys[0]).value
    if not isinstance(stream, Stream) or len(stream) <= LONG_ITEMS:
        return 0
    options = TrimOptions()
    options.parse(None, argv, adds=argv[0].upper() == b"XADD")
    if not options.trims or options.policy not in (DELREF, ACKED):
        return 0
    return Policy(stream, options.policy).trim_size(options.maxlen, options.minid, options.limit)


_TRIMS: Final = SizeRule(elements=_trimmed_singly)


@command(arity=-5, flags=WRITE | DENYOOM | FAST, group="stream", keys=(1, 1, 1), access="RW update",
         tips=VARIES, size=_TRIMS)  # fmt: skip
def xadd(keyspace: Keyspace, argv: Argv) -> bytes | None:
    options = TrimOptions()
    options.parse(keyspace, argv, adds=True)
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
    if options.producer:
        options.message = options.message or content_id(items)
        if not options.is_replayed or options.new_id <= last_id:
            # A replayed call without a new ID was a duplicate, even if its record has expired here.
            original = None if stream is None else _count_duplicate(keyspace, stream, options)
            if original is not None or options.is_replayed:
                return original
    entry_id = _new_id(keyspace, last_id, options)
    size = 0
    for item in items:
        size += len(item)
    if size > ENTRY_BYTES_MAX:
        raise _too_large()
    if stream is None:
        stream = Stream()
        keyspace.set(key, stream)
    stream.append(entry_id, items)
    if options.producer:
        # An imported record is as old as its entry.
        since_ms = (
            keyspace.to_log_ms(added_ms(entry_id)) if options.is_replayed else keyspace.now_ms
        )
        record = Record(options.producer, options.message, entry_id, since_ms)
        record_message(keyspace, stream, record)
    keyspace.notify(STREAM, b"xadd", key)
    if options.trims and options.trim(stream):
        keyspace.notify(STREAM, b"xtrim", key)
    keyspace.modified(key)
    return format_id(entry_id)


@command(arity=-4, flags=WRITE, group="stream", keys=(1, 1, 1), access="RW delete", tips=VARIES,
         size=_TRIMS)  # fmt: skip
def xtrim(keyspace: Keyspace, argv: Argv) -> int:
    options = TrimOptions()
    options.parse(keyspace, argv, adds=False)
    stream = lookup_stream(keyspace, argv[1])
    if stream is None:
        return 0
    removed = options.trim(stream)
    if removed:
        keyspace.modified(argv[1])
        keyspace.notify(STREAM, b"xtrim", argv[1])
    return removed


def _count_duplicate(keyspace: Keyspace, stream: Stream, options: TrimOptions) -> bytes | None:
    """If the producer has sent this message before, count it and return its entry's ID."""
    if stream.producers is None:
        return None
    record = stream.producers.find(options.producer, options.message, keyspace.now_ms)
    if record is None:
        return None
    stream.producers.count_duplicate()
    return format_id(record.entry_id)


def _new_id(keyspace: Keyspace, last_id: int, options: TrimOptions) -> int:
    if last_id == MAX_ID:
        raise CommandError(
            b"ERR The stream has exhausted the last possible ID, unable to add more items"
        )
    new_id = options.new_id
    if new_id == AUTOMATIC:
        new_id = keyspace.to_unix_ms(keyspace.now_ms) << 64
        return new_id if new_id > last_id else last_id + 1
    if not options.sequence_given and last_id >> 64 == new_id >> 64:
        if last_id & SEQUENCE_MASK != SEQUENCE_MASK:
            new_id = last_id + 1
        elif answers_as_redis_7(keyspace):
            raise _too_large()
    if new_id <= last_id:
        raise CommandError(
            b"ERR The ID specified in XADD is equal or smaller than the target stream top item"
        )
    return new_id


def _too_large() -> CommandError:
    return CommandError(b"ERR Elements are too large to be stored")
