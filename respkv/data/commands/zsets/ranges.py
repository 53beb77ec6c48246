"""Sorted set ranges by rank, score or lex order: the ZRANGE and ZREMRANGEBY families."""

from functools import partial
from typing import Final

from respkv.base.errors import BadSyntax, CommandError
from respkv.base.semantics import LEX_SCAN_SEMANTICS, VALKEY_9_2_SEMANTICS
from respkv.data.commands.algebra.results import copy_of_ranks, store
from respkv.data.commands.arguments import INT64_MAX, parse_int64
from respkv.data.commands.common.scores import LexRange, Range, RankRange, ScoreRange
from respkv.data.commands.common.semantics import accepts_newer_option
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import SMALLER_RANGE, STEPPED, Keys, SizeRule
from respkv.data.commands.sizes.selections import option, stores
from respkv.data.commands.sizes.values import EXACT_BYTES, Size, Sizes
from respkv.data.commands.table import DENYOOM, READONLY, WRITE, Argv, command
from respkv.data.commands.zsets.basic import lookup_any_zset, lookup_zset, range_reply, remove_ranks
from respkv.data.keyspace.event_classes import SORTED_SET
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.zset import PagedZSet
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.list import bounds
from respkv.data.keyspace.types.zset import PackedZSet, ZSet, zset_of
from respkv.data.wire.reply import NULL_ARRAY, Reply

# Kinds of range. ZRANGE and ZRANGESTORE start as ANY, and their options decide.
ANY: Final = 0
RANK: Final = 1
SCORE: Final = 2
LEX: Final = 3


def _selected(
    source: int, kind: int, is_reversed: bool, sizes: Sizes, keys: Keys, argv: Argv
) -> Size:
    """Select the range of the key at position `source`."""
    size = sizes.collection(argv[source])
    limited = size.part(option(argv, b"LIMIT", INT64_MAX, 2))
    if limited.total_bytes < EXACT_BYTES and not isinstance(size.value, PagedZSet):
        return limited
    options = RangeOptions(sizes.keyspace, argv, source, kind, is_reversed)
    if options.kind == RANK:
        start, end = bounds(
            size.count, parse_int64(argv[source + 1]), parse_int64(argv[source + 2])
        )
        return size.from_end(start, end, options.reverse)
    size = sizes.loaded(argv[source])
    zset = size.value
    if not isinstance(zset, ZSet):
        return limited
    start, stop = options.range.ranks(zset)
    skipped = (size.count - stop if options.reverse else start) + options.offset
    count = min(limited.count, stop - start - options.offset)
    return size.from_end(skipped, skipped + count, options.reverse)


def _reads(kind: int, is_reversed: bool = False) -> SizeRule:
    return SizeRule(partial(_selected, 1, kind, is_reversed), SMALLER_RANGE, STEPPED)


def _removed(kind: int, sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return _selected(1, kind, False, sizes, keys, argv).count


def _removes(kind: int) -> SizeRule:
    return SizeRule(elements=partial(_removed, kind))


@command(arity=-4, flags=READONLY, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=_reads(ANY))  # fmt: skip
def zrange(keyspace: Keyspace, argv: Argv) -> Reply:
    return RangeOptions(keyspace, argv, 1, ANY).reply(keyspace, argv[1])


@command(arity=-4, flags=READONLY, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=_reads(RANK, is_reversed=True))  # fmt: skip
def zrevrange(keyspace: Keyspace, argv: Argv) -> Reply:
    return RangeOptions(keyspace, argv, 1, RANK, backwards=True).reply(keyspace, argv[1])


@command(arity=-4, flags=READONLY, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=_reads(SCORE))  # fmt: skip
def zrangebyscore(keyspace: Keyspace, argv: Argv) -> Reply:
    return RangeOptions(keyspace, argv, 1, SCORE).reply(keyspace, argv[1])


@command(arity=-4, flags=READONLY, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=_reads(SCORE, is_reversed=True))  # fmt: skip
def zrevrangebyscore(keyspace: Keyspace, argv: Argv) -> Reply:
    return RangeOptions(keyspace, argv, 1, SCORE, backwards=True).reply(keyspace, argv[1])


@command(arity=-4, flags=READONLY, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=_reads(LEX))  # fmt: skip
def zrangebylex(keyspace: Keyspace, argv: Argv) -> Reply:
    return RangeOptions(keyspace, argv, 1, LEX).reply(keyspace, argv[1])


@command(arity=-4, flags=READONLY, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=_reads(LEX, is_reversed=True))  # fmt: skip
def zrevrangebylex(keyspace: Keyspace, argv: Argv) -> Reply:
    return RangeOptions(keyspace, argv, 1, LEX, backwards=True).reply(keyspace, argv[1])


@command(arity=-5, flags=WRITE | DENYOOM, group="sorted-set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 2, 1))),
         size=stores(partial(_selected, 2, ANY, False), SMALLER_RANGE))  # fmt: skip
def zrangestore(keyspace: Keyspace, argv: Argv) -> int:
    value = RangeOptions(keyspace, argv, 2, ANY, store=True).copied(keyspace, argv[2])
    return store(keyspace, argv[1], value, SORTED_SET, b"zrangestore")


@command(arity=4, flags=WRITE, group="sorted-set", keys=(1, 1, 1), access="RW delete",
         size=_removes(RANK))  # fmt: skip
def zremrangebyrank(keyspace: Keyspace, argv: Argv) -> int:
    key, wanted = argv[1], RankRange(argv[2], argv[3], reverse=False)
    return _remove(keyspace, key, lookup_zset(keyspace, key), wanted, b"zremrangebyrank")


@command(arity=4, flags=WRITE, group="sorted-set", keys=(1, 1, 1), access="RW delete",
         size=_removes(SCORE))  # fmt: skip
def zremrangebyscore(keyspace: Keyspace, argv: Argv) -> int:
    key, wanted = argv[1], ScoreRange(argv[2], argv[3])
    zset = lookup_any_zset(keyspace, key)
    if not isinstance(zset, PackedZSet):
        return _remove(keyspace, key, zset, wanted, b"zremrangebyscore")
    removed = zset.remove_scores(wanted.low, wanted.low_open, wanted.high, wanted.high_open)
    if removed:
        keyspace.shrunk(key, zset, SORTED_SET, b"zremrangebyscore")
    return removed


@command(arity=4, flags=WRITE, group="sorted-set", keys=(1, 1, 1), access="RW delete",
         size=_removes(LEX))  # fmt: skip
def zremrangebylex(keyspace: Keyspace, argv: Argv) -> int:
    key, wanted = argv[1], LexRange(argv[2], argv[3])
    return _remove(keyspace, key, lookup_zset(keyspace, key), wanted, b"zremrangebylex")


class RangeOptions:
    """Parses the arguments after the source key argv[source]: both bounds, then the options.

    Most commands fix `kind` and the direction (`backwards`); ZRANGE (ANY) has options for both.

    Raises:
        CommandError: an option or a bound is invalid.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        argv: Argv,
        source: int,
        kind: int,
        backwards: bool = False,
        store: bool = False,
    ) -> None:
        self.with_scores: bool = False
        self.must_exist: bool = False
        self.reverse: bool = backwards
        self.offset: int = 0
        self.limit: int = -1
        self.kind: int = kind
        self._parse(keyspace, argv, source + 3, store)
        if self.kind == ANY:
            self.kind = RANK
        if self.limit != -1 and self.kind == RANK:
            raise CommandError(
                b"ERR syntax error, LIMIT is only supported in combination with either BYSCORE or "
                b"BYLEX"
            )
        if self.with_scores and self.kind == LEX:
            raise CommandError(
                b"ERR syntax error, WITHSCORES not supported in combination with BYLEX"
            )
        first, last = argv[source + 1], argv[source + 2]
        self.range: Range = self._range(first, last)

    def copied(self, keyspace: Keyspace, key: bytes) -> IndexedContainer:
        """Return a new sorted set of the range, whose members are added in the requested direction."""
        zset = lookup_zset(keyspace, key)
        start, stop = (0, 0) if zset is None else self._ranks(keyspace, zset)
        if zset is None or start >= stop:
            return zset_of([], [])
        if zset.is_paged() and stop - start > zset.part_items():
            return copy_of_ranks(keyspace, zset, start, stop, self.reverse)
        members = zset.order.members(start, stop, self.reverse)
        return zset_of(members, zset.order.scores(start, stop, self.reverse).tolist())

    def reply(self, keyspace: Keyspace, key: bytes) -> Reply:
        """Return the members in the range as a reply, with their scores if requested."""
        zset = lookup_zset(keyspace, key)
        if zset is None:
            return NULL_ARRAY if self.must_exist else []
        start, stop = self._ranks(keyspace, zset)
        return (
            range_reply(zset, start, stop, self.reverse, self.with_scores) if start < stop else []
        )

    def _ranks(self, keyspace: Keyspace, zset: ZSet) -> tuple[int, int]:
        start, stop = _ranks(keyspace, zset, self.range)
        if self.kind != RANK:
            if self.offset < 0:
                return 0, 0
            if self.reverse:
                stop -= self.offset
                start = start if self.limit < 0 else max(start, stop - self.limit)
            else:
                start += self.offset
                stop = stop if self.limit < 0 else min(stop, start + self.limit)
        return start, stop

    def _parse(self, keyspace: Keyspace, argv: Argv, position: int, store: bool) -> None:
        any_kind = self.kind == ANY
        any_direction = any_kind
        while position < len(argv):
            option = argv[position].upper()
            if option == b"WITHSCORES" and not store:
                self.with_scores = True
            elif option == b"LIMIT" and position + 2 < len(argv):
                self.offset = parse_int64(argv[position + 1])
                self.limit = parse_int64(argv[position + 2])
                position += 2
            elif option == b"REV" and any_direction:
                self.reverse = True
                any_direction = False
            elif option in (b"BYSCORE", b"BYLEX") and any_kind:
                self.kind = SCORE if option == b"BYSCORE" else LEX
                any_kind = False
            elif option == b"XX" and not store:
                if not accepts_newer_option(keyspace, VALKEY_9_2_SEMANTICS):
                    raise BadSyntax
                self.must_exist = True
            else:
                raise BadSyntax
            position += 1

    def _range(self, first: bytes, last: bytes) -> Range:
        if self.kind == RANK:
            return RankRange(first, last, self.reverse)
        if self.reverse:
            first, last = last, first
        if self.kind == SCORE:
            return ScoreRange(first, last)
        needed = -1 if self.limit < 0 else max(self.offset, 0) + self.limit
        return LexRange(first, last, self.reverse, needed)


def _remove(keyspace: Keyspace, key: bytes, zset: ZSet | None, wanted: Range, event: bytes) -> int:
    if zset is None:
        return 0
    start, stop = _ranks(keyspace, zset, wanted)
    if start >= stop:
        return 0
    remove_ranks(keyspace, key, zset, start, stop, event)
    return stop - start


def _ranks(keyspace: Keyspace, zset: ZSet, wanted: Range) -> tuple[int, int]:
    if keyspace.context.semantics < LEX_SCAN_SEMANTICS and isinstance(wanted, LexRange):
        return wanted.ranks_of_equal_scores(zset)
    return wanted.ranks(zset)
