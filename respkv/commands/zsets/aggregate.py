"""Argument parsing and score aggregation for ZUNION, ZINTER, ZDIFF and their variants."""

from array import array
from collections.abc import Callable
from itertools import islice
from math import copysign, isnan
from typing import Final

from respkv.commands.arguments import parse_int64, parse_natural
from respkv.commands.common.scores import parse_score
from respkv.commands.common.semantics import accepts_newer_option
from respkv.commands.table import Argv
from respkv.errors import BadSyntax, CommandError, NotAFloat, WrongType
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.indexed_set import IndexedSet
from respkv.keyspace.types.set import Set
from respkv.keyspace.types.values import Value
from respkv.keyspace.types.zset import ZSet

EXACT_MAX: Final = float(1 << 53)  # integers up to this magnitude add without rounding
FILTERS_MAX: Final = 100  # nested iterators recurse on the C stack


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
        self.sources: list[Source] = [
            source_of(keyspace.lookup_unpacked(key)) for key in argv[position + 1 : options]
        ]
        self.aggregate: Callable[[float, float], float] = _sum
        self.adds: bool = True
        self.with_scores: bool = False
        self.limit: int = 0
        self._ignores_scores = False  # AGGREGATE COUNT: a sum in which every score is 1
        self._parse(keyspace, argv, options)
        if self._ignores_scores:
            for source in self.sources:
                source.scores = None

    def union(self) -> dict[bytes, float]:
        """Return the union of all sources, as member -> aggregated score."""
        aggregate = self.aggregate
        result: dict[bytes, float] = {}
        for source in self.smallest_first():
            entries = zip(source.members.items, source.weighted_all(), strict=True)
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
        """Return the intersection of all sources, stopping at `limit` members if that is set."""
        aggregate = self.aggregate
        smallest, *others = self.smallest_first()
        result: dict[bytes, float] = {}
        for position, member in enumerate(smallest.members.items):
            score = smallest.weighted(position)
            if isnan(score):
                score = 0.0
            if smallest.times > 1:
                score = add_times(score, smallest.weighted(position), smallest.times - 1)
            for source in others:
                other = source.members.positions.get(member, -1)
                if other < 0:
                    break
                if source.times > 1:
                    score = add_times(score, source.weighted(other), source.times)
                else:
                    score = aggregate(score, source.weighted(other))
            else:
                result[member] = score
                if len(result) == self.limit:
                    break
        return result

    def intersection_size(self) -> int:
        """Count the members that are in all sources, up to `limit` if that is set."""
        smallest, *others = self.smallest_first(together=True)
        if len(others) > FILTERS_MAX:
            return len(self.intersection())
        common = iter(smallest.members.items)
        for source in others:
            common = filter(source.members.positions.__contains__, common)
        return len(list(islice(common, self.limit or None)))

    def difference(self) -> dict[bytes, float]:
        """Return the members of the first source that are in no other source."""
        first, *others = self.first_and_others()
        result: dict[bytes, float] = {}
        for position, member in enumerate(first.members.items):
            for source in others:
                if member in source.members.positions:
                    break
            else:
                result[member] = first.weighted(position)
        return result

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
            identity = (id(source.members), source.weight, copysign(1.0, source.weight))
            same = known.get(identity)
            if same is None or (self.adds and not together and merged[-1] is not same):
                known[identity] = source
                merged.append(source)
            elif self.adds:
                same.times += 1
        return merged

    def first_and_others(self) -> list["Source"]:
        """Return the first source, followed by the other sources without repeats."""
        others = {id(source.members): source for source in self.sources[1:]}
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
    """One input: `scores[i]` is the score of `members.items[i]`; plain set members score 1."""

    def __init__(self, members: IndexedSet, scores: "array[float] | None") -> None:
        self.members = members
        self.scores = scores
        self.weight: float = 1.0
        self.times: int = 1

    def weighted_all(self) -> list[float]:
        """Return the weighted scores of all members, with NaN replaced by 0."""
        if self.scores is None:
            return [self.weight] * len(self.members)
        if self.weight == 1.0:
            return self.scores.tolist()
        weight = self.weight
        return [0.0 if isnan(weight * score) else weight * score for score in self.scores]

    def weighted(self, position: int) -> float:
        """Return the weighted score of the member at `position`; may be NaN."""
        return self.weight if self.scores is None else self.weight * self.scores[position]


def source_of(value: Value | None) -> Source:
    """Wrap a key's value as a source; a missing key is an empty source.

    Raises:
        WrongType: the value is neither a sorted set nor a set.
    """
    if value is None:
        return Source(IndexedSet(), None)
    if isinstance(value, ZSet):
        return Source(value.members, value.scores)
    if isinstance(value, Set):
        return Source(value.members, None)
    raise WrongType


def _size(source: Source) -> int:
    return len(source.members.items)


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
