"""Argument parsing and score aggregation for ZUNION, ZINTER, ZDIFF and their variants."""

from collections.abc import Callable
from functools import partial
from math import copysign, isnan
from typing import Final

from respkv.commands.arguments import parse_int64, parse_natural
from respkv.commands.common.operands import Operand, common_members, filtered, operands_at
from respkv.commands.common.scores import parse_score
from respkv.commands.common.semantics import accepts_newer_option
from respkv.commands.table import Argv
from respkv.errors import BadSyntax, CommandError, NotAFloat
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.zset import ZSet

EXACT_MAX: Final = float(1 << 53)  # integers up to this magnitude add without rounding


class Operation:
    """A union, intersection or difference: parses `numkeys key... [option...]` at argv[position].

    Raises:
        CommandError: the arguments are malformed, or a key holds neither a sorted set nor a set.
    """

    def __init__(self, keyspace: Keyspace, argv: Argv, position: int) -> None:
        keys_count = parse_int64(argv[position])
        if keys_count < 1:
            name = argv[0].lower()
            raise CommandError(b"ERR at least 1 input key is needed for '%b' command" % name)
        options = position + 1 + keys_count
        if options > len(argv):
            raise BadSyntax
        operands = operands_at(keyspace, argv[position + 1 : options], ("zset", "set"))
        self.sources: list[Source] = [Source(operand) for operand in operands]
        self.is_in_memory = not any([operand.is_on_disk() for operand in operands])
        self.aggregate: Callable[[float, float], float] = _sum
        self.adds: bool = True
        self.with_scores: bool = False
        self.limit: int = 0
        self._ignores_scores = False  # AGGREGATE COUNT: a sum in which every score is 1
        self._parse(keyspace, argv, options)
        if self._ignores_scores:
            for source in self.sources:
                source.ignores_scores = True

    def union(self) -> dict[bytes, float]:
        """Return the union of all sources, as member -> aggregated score."""
        aggregate = self.aggregate
        result: dict[bytes, float] = {}
        for source in self.smallest_first():
            entries = zip(*source.weighted(zero_for_nan=True), strict=True)
            times = source.times
            if times > 1:
                for member, score in entries:
                    known = result.get(member)
                    if known is None:
                        result[member] = add_times(score, score, times - 1)
                    else:
                        result[member] = add_times(known, score, times)
                continue
            if not result:
                result = dict(entries)
                continue
            for member, score in entries:
                known = result.get(member)
                result[member] = score if known is None else aggregate(known, score)
        return result

    def intersection(self) -> dict[bytes, float]:
        """Return the intersection of all sources."""
        smallest, *others = self.smallest_first()
        result = dict(zip(*smallest.weighted(zero_for_nan=True), strict=True))
        if smallest.times > 1:
            for member, score in zip(*smallest.weighted(zero_for_nan=False), strict=True):
                result[member] = add_times(result[member], score, smallest.times - 1)
        for source in others:
            if not result:
                break
            aggregate = (
                partial(add_times, times=source.times) if source.times > 1 else self.aggregate
            )
            found = source.weighted_among(list(result))
            result = {member: aggregate(result[member], score) for member, score in found}
        return result

    def intersection_size(self) -> int:
        """Count the members that are in all sources, up to `limit` if that is set."""
        operands = [source.operand for source in self.smallest_first(together=True)]
        return len(common_members(operands, self.limit))

    def difference(self) -> dict[bytes, float]:
        """Return the members of the first source that are in no other source."""
        minuend, *others = self.first_and_others()
        members, scores = minuend.weighted(zero_for_nan=False)
        left = filtered(members, [source.operand for source in others], False)
        by_member = dict(zip(members, scores, strict=True))
        return {member: by_member[member] for member in left}

    def sizes(self) -> list[int]:
        """Return the cardinality of each source."""
        return list(map(_size, self.sources))

    def smallest_first(self, together: bool = False) -> list["Source"]:
        """Return the sources in the order in which Redis aggregates their scores.

        Repeats of a source are merged, and `times` counts how often its scores are added.
        Floating-point addition is not associative, so for SUM only adjacent repeats are merged.
        With `together`, which incremental replies use, all repeats are.
        """
        merged: list[Source] = []
        known: dict[tuple[int, float, float], Source] = {}
        for source in sorted(self.sources, key=_size):
            identity = (id(source.operand), source.weight, copysign(1.0, source.weight))
            same = known.get(identity)
            if same is None or (self.adds and not together and merged[-1] is not same):
                known[identity] = source
                merged.append(source)
            elif self.adds:
                same.times += 1
        return merged

    def first_and_others(self) -> list["Source"]:
        """Return the first source, followed by the other sources without repeats."""
        others = {id(source.operand): source for source in self.sources[1:]}
        return [self.sources[0], *others.values()]

    def _parse(self, keyspace: Keyspace, argv: Argv, position: int) -> None:
        name = argv[0].upper()
        keys_count = len(self.sources)
        counts = name == b"ZINTERCARD"
        accepts_weights = name in (b"ZUNION", b"ZINTER", b"ZUNIONSTORE", b"ZINTERSTORE")
        replies = name in (b"ZUNION", b"ZINTER", b"ZDIFF")
        while position < len(argv):
            option = argv[position].upper()
            following = len(argv) - position - 1
            if option == b"WEIGHTS" and accepts_weights and following >= keys_count:
                for source in self.sources:
                    position += 1
                    source.weight = _parse_weight(argv[position])
            elif option == b"AGGREGATE" and accepts_weights and following:
                position += 1
                method = argv[position].upper()
                self._ignores_scores = method == b"COUNT" and accepts_newer_option(keyspace)
                aggregate = _sum if self._ignores_scores else AGGREGATES.get(method)
                if aggregate is None:
                    raise BadSyntax
                self.aggregate = aggregate
                self.adds = aggregate is _sum
            elif option == b"WITHSCORES" and replies:
                self.with_scores = True
            elif option == b"LIMIT" and counts and following:
                position += 1
                self.limit = parse_natural(argv[position], b"ERR LIMIT can't be negative")
            else:
                raise BadSyntax
            position += 1


class Source:
    """One input with its options."""

    def __init__(self, operand: Operand) -> None:
        self.operand = operand
        self.weight: float = 1.0
        self.times: int = 1
        self.ignores_scores = False

    def weighted(self, zero_for_nan: bool) -> tuple[list[bytes], list[float]]:
        """Return all members with their weighted scores. Those of a plain set score 1."""
        members, scores = self.operand.load().rows(0, self.operand.size)
        weight = self.weight
        if self.ignores_scores or not scores:
            return members, [weight] * len(members)
        if weight == 1.0:
            return members, scores.tolist()
        weighted = [weight * score for score in scores]
        return members, [0.0 if isnan(at) else at for at in weighted] if zero_for_nan else weighted

    def weighted_among(self, members: list[bytes]) -> list[tuple[bytes, float]]:
        """Return those of `members` that it has, with their weighted scores, which may be NaN."""
        value, weight = self.operand.load(), self.weight
        if self.ignores_scores or not isinstance(value, ZSet):
            return [(member, weight) for member in value.keeping(members, True)]
        scores = zip(members, map(value.score, members), strict=True)
        return [(member, weight * score) for member, score in scores if score is not None]


def _size(source: Source) -> int:
    return source.operand.size


def _sum(one: float, other: float) -> float:
    total = one + other
    return 0.0 if isnan(total) else total


def add_times(total: float, score: float, times: int) -> float:
    """Add `score` to `total` `times` times, rounding as repeated addition does."""
    if total.is_integer() and score.is_integer() and abs(total) + times * abs(score) <= EXACT_MAX:
        return total + times * score
    for _ in range(times):
        before = total
        total = _sum(total, score)
        if total == before:
            break
    return total


def _min(one: float, other: float) -> float:
    return other if other < one else one


def _max(one: float, other: float) -> float:
    return other if other > one else one


AGGREGATES: Final = {b"SUM": _sum, b"MIN": _min, b"MAX": _max}


def _parse_weight(raw: bytes) -> float:
    try:
        return parse_score(raw)
    except NotAFloat:
        raise CommandError(b"ERR weight value is not a float") from None
