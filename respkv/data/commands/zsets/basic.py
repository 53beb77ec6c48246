"""Basic sorted set commands: ZADD, ZINCRBY, ZREM, scores, ranks, counts, ZRANDMEMBER, ZSCAN."""

from functools import partial
from math import isnan
from typing import Any, Final, cast

from respkv.base.errors import BadSyntax, CommandError, WrongArity, WrongType
from respkv.base.semantics import (
    BULK_REMOVAL_SEMANTICS,
    NEWER_COMMANDS_SEMANTICS,
    SCAN_COUNT_SEMANTICS,
)
from respkv.data.commands.arguments import glance_at
from respkv.data.commands.common.random_picks import check_picks, parse_picks, pick_one, picks_from
from respkv.data.commands.common.scan_by_hashes import elements_by_hashes
from respkv.data.commands.common.scan_options import SCANNED, scan_options
from respkv.data.commands.common.scores import (
    LexRange,
    Range,
    ScoreRange,
    parse_score,
    parse_scores,
)
from respkv.data.commands.common.semantics import accepts_newer_option, answers_as_redis_7
from respkv.data.commands.long_reads import by_rank, having, is_long_read, members_by_rank, reply_of
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.sizes.selections import RANDOM_PICKS
from respkv.data.commands.table import (
    DENYOOM,
    FAST,
    KEY_ONLY,
    READONLY,
    VARIES,
    WRITE,
    Argv,
    command,
)
from respkv.data.keyspace.event_classes import GENERIC, SORTED_SET
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.scan_generations import REMOVED_MAX, TRIMMED_BYTES_MAX
from respkv.data.keyspace.types.indexed_set import BULK
from respkv.data.keyspace.types.zset import MemoryZSet, PackedZSet, ZSet, new_packed_zset
from respkv.data.keyspace.types.zset_index import REMOVED_SINGLY
from respkv.data.wire.reply import NULL_ARRAY, Pairs, Reply, format_17_digits, format_double

NX: Final = 1
XX: Final = 2
GT: Final = 4
LT: Final = 8
CH: Final = 16
INCR: Final = 32
_OPTIONS: Final = {b"NX": NX, b"XX": XX, b"GT": GT, b"LT": LT, b"CH": CH, b"INCR": INCR}


@command(arity=-4, flags=WRITE | DENYOOM | FAST, group="sorted-set", keys=(1, 1, 1),
         access="RW update", size=LITTLE)  # fmt: skip
def zadd(keyspace: Keyspace, argv: Argv) -> float | int | None:
    if len(argv) == 4 and not _option(argv[2]):
        return _add_one(keyspace, argv[1], parse_score(argv[2]), argv[3])
    return _add(keyspace, argv, 0)


@command(arity=4, flags=WRITE | DENYOOM | FAST, group="sorted-set", keys=(1, 1, 1),
         access="RW access update", size=LITTLE)  # fmt: skip
def zincrby(keyspace: Keyspace, argv: Argv) -> float | int | None:
    return _add(keyspace, argv, INCR)


@command(arity=-3, flags=WRITE | FAST, group="sorted-set", keys=(1, 1, 1), access="RW delete",
         size=LITTLE)  # fmt: skip
def zrem(keyspace: Keyspace, argv: Argv) -> int:
    zset = lookup_any_zset(keyspace, argv[1])
    if zset is None:
        return 0
    removed = 0
    for member in argv[2:]:
        if zset.remove(member):
            removed += 1
    if removed:
        keyspace.shrunk(argv[1], zset, SORTED_SET, b"zrem", argv[2:])
    return removed


@command(arity=3, flags=READONLY | FAST, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=LITTLE)  # fmt: skip
def zscore(keyspace: Keyspace, argv: Argv) -> float | None:
    zset = lookup_any_zset(keyspace, argv[1])
    return None if zset is None else zset.score(argv[2])


@command(arity=-3, flags=READONLY | FAST, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=LITTLE)  # fmt: skip
def zmscore(keyspace: Keyspace, argv: Argv) -> list[float | None]:
    zset = lookup_any_zset(keyspace, argv[1])
    if zset is None:
        return [None] * (len(argv) - 2)
    return [zset.score(member) for member in argv[2:]]


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="sorted-set", keys=(1, 1, 1), access="RO",
         size=LITTLE)  # fmt: skip
def zcard(keyspace: Keyspace, argv: Argv) -> int:
    zset = glance_at(keyspace, argv[1], "zset")
    return 0 if zset is None else len(zset)


@command(arity=4, flags=READONLY | FAST, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=LITTLE)  # fmt: skip
def zcount(keyspace: Keyspace, argv: Argv) -> int:
    return _count(keyspace, argv[1], ScoreRange(argv[2], argv[3]))


@command(arity=4, flags=READONLY | FAST, group="sorted-set", keys=(1, 1, 1), access="RO access",
         size=LITTLE)  # fmt: skip
def zlexcount(keyspace: Keyspace, argv: Argv) -> int:
    return _count(keyspace, argv[1], LexRange(argv[2], argv[3]))


@command(arity=-3, flags=READONLY | FAST, group="sorted-set", keys=(1, 1, 1), access="RO access",
         since=NEWER_COMMANDS_SEMANTICS, former_arity=3, size=LITTLE)  # fmt: skip
def zrank(keyspace: Keyspace, argv: Argv) -> Reply:
    return _rank(keyspace, argv, reverse=False)


@command(arity=-3, flags=READONLY | FAST, group="sorted-set", keys=(1, 1, 1), access="RO access",
         since=NEWER_COMMANDS_SEMANTICS, former_arity=3, size=LITTLE)  # fmt: skip
def zrevrank(keyspace: Keyspace, argv: Argv) -> Reply:
    return _rank(keyspace, argv, reverse=True)


def _rank(keyspace: Keyspace, argv: Argv, reverse: bool) -> Reply:
    if len(argv) > 4:
        raise WrongArity(argv[0].lower())
    with_score = len(argv) == 4
    if with_score and argv[3].upper() != b"WITHSCORE":
        raise BadSyntax
    zset = lookup_zset(keyspace, argv[1])
    rank = -1 if zset is None else zset.rank(argv[2])
    if zset is None or rank < 0:
        return NULL_ARRAY if with_score else None
    if reverse:
        rank = len(zset) - 1 - rank
    return [rank, zset.score(argv[2])] if with_score else rank


def lookup_zset(keyspace: Keyspace, key: bytes) -> ZSet | None:
    """Return the sorted set at `key`, unpacked, or None if the key does not exist.

    Raises:
        WrongType: the key holds another type.
    """
    value = keyspace.lookup_unpacked(key)
    if value is None or isinstance(value, ZSet):
        return value
    raise WrongType


def lookup_any_zset(keyspace: Keyspace, key: bytes) -> ZSet | PackedZSet | None:
    """Like `lookup_zset`, but a packed sorted set may stay packed."""
    value = keyspace.lookup_any_form(key)
    if value is None or isinstance(value, (ZSet, PackedZSet)):
        return value
    raise WrongType


def range_reply(zset: ZSet, start: int, stop: int, reverse: bool, with_scores: bool) -> Reply:
    """Return the members with start <= rank < stop as a reply."""
    if is_long_read(zset, stop - start):
        read = by_rank if with_scores else members_by_rank
        build = partial(_in_direction, reverse, with_scores)
        return having(stop - start, reply_of(zset, start, stop, build, read))
    members = zset.order.members(start, stop, reverse)
    return Pairs(members, zset.order.scores(start, stop, reverse)) if with_scores else members


def _in_direction(reverse: bool, with_scores: bool, members: list[bytes], scores: Any) -> Reply:
    if reverse:
        members.reverse()
        scores.reverse()
    return Pairs(members, scores) if with_scores else members


def remove_ranks(
    keyspace: Keyspace, key: bytes, zset: ZSet, start: int, stop: int, event: bytes
) -> None:
    """Remove the members with start <= rank < stop; the range must not be empty."""
    removed = stop - start
    left = len(zset) - removed
    if left == 0:
        keyspace.notify(SORTED_SET, event, key)
        keyspace.delete(key)
        keyspace.notify(GENERIC, b"del", key)
    elif (
        removed > REMOVED_SINGLY
        and left < 2 * removed
        and keyspace.context.semantics >= BULK_REMOVAL_SEMANTICS
    ):
        # Copy the remaining members, and free the old sorted set lazily.
        keyspace.notify(SORTED_SET, event, key)
        keyspace.set(key, zset.without(start, stop), keeps_deadline=True)
    else:
        is_small = removed <= REMOVED_MAX and removed * zset.peak_item_bytes <= TRIMMED_BYTES_MAX
        names_them = is_small and keyspace.context.semantics >= SCAN_COUNT_SEMANTICS
        members = zset.remove_slice(start, stop, names_them)
        keyspace.shrunk(key, zset, SORTED_SET, event, members)


def _lookup_for_adding(
    keyspace: Keyspace, key: bytes, members: list[bytes]
) -> ZSet | PackedZSet | None:
    zset = lookup_any_zset(keyspace, key)
    if isinstance(zset, PackedZSet) and not zset.accepts(len(members), members):
        return cast(ZSet, keyspace.unpack(key, zset))
    return zset


def _option(word: bytes) -> int:
    """Return the flag of an option of ZADD, or 0. Most scores begin below the letters."""
    return _OPTIONS.get(word.upper(), 0) if len(word) > 0 and word[0] >= 0x41 else 0


def _add_one(keyspace: Keyspace, key: bytes, score: float, member: bytes) -> int:
    """Fast path for the common ZADD: one member and no options."""
    members = [member]
    zset = _lookup_for_adding(keyspace, key, members)
    if zset is None:
        keyspace.set(key, _zset_of_one(member, score))
        keyspace.notify(SORTED_SET, b"zadd", key)
        return 1
    old = zset.score(member)
    if old is not None and old == score:  # compiled, only two floats are compared directly
        return 0
    added = 1 if zset.set(member, score) else 0
    keyspace.grown(key, zset, added, members)
    keyspace.notify(SORTED_SET, b"zadd", key)
    return added


def _zset_of_one(member: bytes, score: float) -> ZSet | PackedZSet:
    packed = new_packed_zset([member], [score])
    if packed is not None:
        return packed
    zset = MemoryZSet()
    zset.set(member, score)
    return zset


def _add(keyspace: Keyspace, argv: Argv, flags: int) -> float | int | None:
    """Run ZADD, or ZINCRBY if `flags` has INCR."""
    first = 2
    while first < len(argv) and (flag := _option(argv[first])):
        flags |= flag
        first += 1
    _check_options(flags, len(argv) - first)
    if flags & INCR:
        return _increment(keyspace, argv[1], argv[first + 1], parse_score(argv[first]), flags)
    scores = parse_scores(argv[first::2])
    key, members = argv[1], argv[first + 1 :: 2]
    zset = _lookup_for_adding(keyspace, key, members)
    are_added = False
    if zset is None:
        if flags & XX:
            return 0
        zset = new_packed_zset(members, scores)
        are_added = zset is not None
        if zset is None:
            zset = MemoryZSet()
        keyspace.set(key, zset)
    if isinstance(zset, ZSet) and not flags & XX and len(scores) >= BULK:
        are_added = zset.add_new(members, scores)
    if are_added:
        keyspace.grown(key, zset, len(members), members)
        keyspace.notify(SORTED_SET, b"zadd", key)
        return len(members)
    added = updated = 0
    for member, score in zip(members, scores, strict=True):
        old = zset.score(member)
        if old is None:
            if not flags & XX:
                zset.set(member, score)
                added += 1
        elif score != old and _allowed(score, old, flags):
            zset.set(member, score)
            updated += 1
    if added + updated:
        keyspace.grown(key, zset, added, members)
        keyspace.notify(SORTED_SET, b"zadd", key)
    return added + updated if flags & CH else added


def _check_options(flags: int, rest: int) -> None:
    if rest % 2 or not rest:
        raise BadSyntax
    if flags & NX and flags & XX:
        raise CommandError(b"ERR XX and NX options at the same time are not compatible")
    if (flags & NX and flags & (GT | LT)) or (flags & GT and flags & LT):
        raise CommandError(b"ERR GT, LT, and/or NX options at the same time are not compatible")
    if flags & INCR and rest > 2:
        raise CommandError(b"ERR INCR option supports a single increment-element pair")


def _allowed(score: float, old: float, flags: int) -> bool:
    """Return whether NX, GT and LT allow an existing member's score to be updated."""
    return not (flags & NX or (flags & GT and score <= old) or (flags & LT and score >= old))


def _increment(
    keyspace: Keyspace, key: bytes, member: bytes, score: float, flags: int
) -> float | None:
    """Add `score` to a member's score; return the sum, or None if the options forbid it."""
    members = [member]
    zset = _lookup_for_adding(keyspace, key, members)
    old = None if zset is None else zset.score(member)
    if old is None:
        if flags & XX:
            return None
    else:
        if flags & NX:
            return None
        score += old
        if isnan(score):
            raise CommandError(b"ERR resulting score is not a number (NaN)")
        if not _allowed(score, old, flags):
            return None
        if score == old:
            return score
    if zset is None:
        zset = _zset_of_one(member, score)
        keyspace.set(key, zset)
    else:
        zset.set(member, score)
    keyspace.grown(key, zset, 1 if old is None else 0, members)
    keyspace.notify(SORTED_SET, b"zincr", key)
    return score


def _count(keyspace: Keyspace, key: bytes, wanted: Range) -> int:
    zset = lookup_zset(keyspace, key)
    if zset is None:
        return 0
    start, stop = wanted.ranks(zset)
    return max(stop - start, 0)


# Random members and iteration


@command(arity=-2, flags=READONLY, group="sorted-set", keys=(1, 1, 1), access="RO access",
         tips=VARIES, size=RANDOM_PICKS)  # fmt: skip
def zrandmember(keyspace: Keyspace, argv: Argv) -> Reply:
    key = argv[1]
    if len(argv) == 2:
        zset = lookup_zset(keyspace, key)
        if zset is None:
            return None
        return pick_one(keyspace.rng(), zset)
    count, with_scores = parse_picks(keyspace, argv, b"WITHSCORES")
    zset = lookup_zset(keyspace, key)
    if zset is None or count == 0:
        return []
    check_picks(count)
    if count >= len(zset):  # all members, by descending score
        return range_reply(zset, 0, len(zset), True, with_scores)
    return picks_from(keyspace.rng(), count, zset, with_scores)


@command(arity=-3, flags=READONLY, group="sorted-set", keys=(1, 1, 1), access="RO access",
         tips=VARIES, size=SCANNED)  # fmt: skip
def zscan(keyspace: Keyspace, argv: Argv) -> Reply:
    options = scan_options(keyspace, argv)
    zset = lookup_zset(keyspace, argv[1])
    if zset is None:
        return [b"0", []]
    options.parse(argv, 3, omission=b"NOSCORES")
    if options.omits_values and not accepts_newer_option(keyspace):
        raise BadSyntax
    if zset.encoding(keyspace.node.limits) == b"listpack":
        members, scores = zset.order.members(0, len(zset)), zset.order.scores(0, len(zset))
        render = old_listpack_score if answers_as_redis_7(keyspace) else _listpack_score
        return options.page_reply_with_values(0, members, list(scores), render)
    options.resume_in(keyspace, argv[1], len(zset))
    if options.goes_by_hashes:
        return elements_by_hashes(keyspace, argv[1], zset, options)
    return options.reply_with_values(zset, format_17_digits)


def _listpack_score(score: float) -> bytes:
    return format_double(score + 0.0)  # a listpack has no negative zero


def old_listpack_score(score: float) -> bytes:
    """Format a score as the ZSCAN of a listpack did in Redis 7.0: integers have no exponent."""
    if abs(score) < 1 << 62 and score.is_integer():
        return b"%d" % int(score)
    return format_17_digits(score)
