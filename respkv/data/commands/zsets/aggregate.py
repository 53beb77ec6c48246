"""Argument parsing and score aggregation for ZUNION, ZINTER, ZDIFF and their variants."""

from collections.abc import Callable, Iterable
from functools import partial
from math import copysign, isnan
from typing import Any, Final, cast

from respkv.base.errors import BadSyntax, CommandError, NotAFloat
from respkv.base.steps import Steps, finish
from respkv.data.commands.algebra.buffers import GrowthGuard
from respkv.data.commands.algebra.results import ZSetResult
from respkv.data.commands.algebra.scans import scanning, subtracting
from respkv.data.commands.arguments import parse_int64, parse_natural
from respkv.data.commands.common.operands import Operand, operands_at
from respkv.data.commands.common.scores import parse_score
from respkv.data.commands.common.semantics import accepts_newer_option
from respkv.data.commands.long_reads import Held
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.zset import ZSet

EXACT_MAX: Final = float(1 << 53)  # integers up to this magnitude add without rounding

Add = Callable[
    [dict[bytes, float]], None
]  # takes the next members of the result, with their scores
Compute = Callable[[Add], Steps[None]]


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
        self.merges_repeats = False  # see `smallest_first`
        self.guard = GrowthGuard(keyspace)
        self.held: Held = []
        self._keyspace = keyspace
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
        """Return the union of small sources, as member -> aggregated score."""
        result: dict[bytes, float] = {}
        for source in self.smallest_first():
            members, scores = source.operand.load().rows(0, source.operand.size)
            weighted = source.weighted(members, scores, zero_for_nan=True)
            self.merge(source, zip(members, weighted, strict=True), result)
        return result

    def union_into(self, result: ZSetResult) -> None:
        """Like `union`, for sources of any size."""

        def visit(source: Source, members: list[bytes], scores: Any) -> None:
            weighted = source.weighted(members, scores, zero_for_nan=True)
            result.update(members, partial(self.merge, source, zip(members, weighted, strict=True)))

        for source in self.smallest_first():
            finish(scanning(source.operand, partial(visit, source)))

    def merge(
        self, source: Source, entries: Iterable[tuple[bytes, float]], union: dict[bytes, float]
    ) -> None:
        """Add distinct members of a source, with their weighted scores, to a union."""
        aggregate, times = self.aggregate, source.times
        if times > 1:
            for member, score in entries:
                known = union.get(member)
                if known is None:
                    union[member] = add_times(score, score, times - 1)
                else:
                    union[member] = add_times(known, score, times)
        elif not union:
            union.update(entries)
        else:
            for member, score in entries:
                known = union.get(member)
                union[member] = score if known is None else aggregate(known, score)

    def intersection(self, add: Add) -> Steps[None]:
        """Find the members of the smallest source that all others have."""
        smallest, *others = self.smallest_first()

        def visit(members: list[bytes], scores: Any) -> None:
            result = dict(zip(members, smallest.weighted(members, scores, True), strict=True))
            if smallest.times > 1:
                weighted = smallest.weighted(members, scores, zero_for_nan=False)
                for member, score in zip(members, weighted, strict=True):
                    result[member] = add_times(result[member], score, smallest.times - 1)
            for source in others:
                if not result:
                    return
                aggregate = (
                    partial(add_times, times=source.times) if source.times > 1 else self.aggregate
                )
                found = source.weighted_among(list(result))
                result = {member: aggregate(result[member], score) for member, score in found}
            add(result)

        return scanning(smallest.operand, visit, [source.operand for source in others])

    def difference(self, add: Add) -> Steps[None]:
        """Find the members of the first source that are in no other source."""
        first, *others = self.operands()

        def visit(members: list[bytes], scores: Any) -> None:
            add(dict(zip(members, scores or [1.0] * len(members), strict=True)))

        return subtracting(self._keyspace, [first, *dict.fromkeys(others)], visit, self.held)

    def operands(self) -> list[Operand]:
        """Return the operand of each source."""
        return [source.operand for source in self.sources]

    def smallest_first(self) -> list[Source]:
        """Return the sources in the order in which Redis aggregates their scores.

        Repeats of a source are merged, and `times` counts how often its scores are added.
        Floating-point addition is not associative, so for SUM only adjacent repeats are merged.
        With `merges_repeats`, which incremental replies use, all repeats are.
        """
        merged: list[Source] = []
        known: dict[tuple[int, float, float], Source] = {}
        for source in sorted(self.sources, key=_size):
            identity = (id(source.operand), source.weight, copysign(1.0, source.weight))
            same = known.get(identity)
            if same is None or (self.adds and not self.merges_repeats and merged[-1] is not same):
                known[identity] = source
                merged.append(source)
            elif self.adds:
                same.times += 1
        return merged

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

    def weighted(self, members: list[bytes], scores: Any, zero_for_nan: bool) -> Iterable[float]:
        """Return the weighted scores for some of its rows. The members of a plain set score 1."""
        weight = self.weight
        if self.ignores_scores or not scores:
            return [weight] * len(members)
        if weight == 1.0:
            return cast("Iterable[float]", scores)
        weighted = [weight * score for score in scores]
        return [0.0 if isnan(at) else at for at in weighted] if zero_for_nan else weighted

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
