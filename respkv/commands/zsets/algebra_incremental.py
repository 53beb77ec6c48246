"""Incremental ZUNION, ZINTER, ZINTERCARD and ZDIFF of large inputs, on copies of their members.

Inputs that do not fit into the cache together are not copied, and their reply is computed at once.
"""

from collections.abc import Callable, Sequence
from math import isnan
from typing import Any

from respkv.commands.common.incremental_algebra import SHARD_MEMBERS, STEP_MEMBERS
from respkv.commands.common.incremental_sort import sort_incrementally, values_at
from respkv.commands.long_reads import reply_of_all
from respkv.commands.zsets.aggregate import Operation, Source, add_times
from respkv.keyspace.types.collection import Rows
from respkv.steps import Steps
from respkv.wire.reply import Pairs, Reply, SteppedReply
from respkv.wire.streamed_reply import LONG_ITEMS

Aggregate = Callable[[float, float], float]


class IncrementalOperation:
    """Takes the rows of the sources, and builds the result in `members` and `scores`."""

    def __init__(self, sources: list[Source], rows: list[Rows], aggregate: Aggregate) -> None:
        self.sources: list[SourceCopy] = list(map(SourceCopy, sources, rows))
        self.aggregate = aggregate
        self.members: list[bytes] = []
        self.scores: list[float] = []
        self.held: list[list[Any]] = [self.members, self.scores]
        self.held += [source.members for source in self.sources]

    def union(self) -> Steps[None]:
        """Compute the union of all sources."""
        aggregate = self.aggregate
        known = ShardedScores(sum([len(source.members) for source in self.sources]), self.held)
        shards = known.shards
        for source in self.sources:
            for start in range(0, len(source.members), STEP_MEMBERS):
                for member, score in source.chunk(start, zero_for_nan=True):
                    shard = shards[hash(member) % len(shards)]
                    other = shard.get(member)
                    if source.times > 1:
                        added = (
                            (score, source.times - 1) if other is None else (other, source.times)
                        )
                        shard[member] = add_times(added[0], score, added[1])
                    else:
                        shard[member] = score if other is None else aggregate(other, score)
                yield 0
        for shard in shards:
            self.members.extend(shard)
            self.scores.extend(shard.values())
            yield 0

    def intersection(self) -> Steps[None]:
        """Compute the intersection of all sources."""
        yield from self._begin()
        aggregate = self.aggregate
        for source in self.sources[1:]:
            known = ShardedScores(len(source.members), self.held)
            yield from known.fill(source)
            previous = self._pop_result()
            for start in range(0, len(previous.members), STEP_MEMBERS):
                for member, score in previous.chunk(start, zero_for_nan=False):
                    other = known.get(member)
                    if other is not None:
                        self.members.append(member)
                        if source.times > 1:
                            self.scores.append(add_times(score, other, source.times))
                        else:
                            self.scores.append(aggregate(score, other))
                yield 0

    def difference(self) -> Steps[None]:
        """Compute the members of the first source that are in no other source."""
        yield from self._begin()
        for source in self.sources[1:]:
            known = ShardedScores(len(source.members), self.held)
            yield from known.fill(source)
            previous = self._pop_result()
            for start in range(0, len(previous.members), STEP_MEMBERS):
                for member, score in previous.chunk(start, zero_for_nan=False):
                    if known.get(member) is None:
                        self.members.append(member)
                        self.scores.append(score)
                yield 0

    def in_order(self, with_scores: bool) -> Steps[Reply]:
        """Sort the result by score, then by member, and return the reply."""
        count = len(self.members)
        order: list[int] = []
        self.held.append(order)
        for start in range(0, count, STEP_MEMBERS):
            order += range(start, min(start + STEP_MEMBERS, count))
            yield 0
        order = yield from sort_incrementally(order, self.scores, self.members, False, (0, count))
        members = yield from values_at(self.members, order, 0, count)
        if not with_scores:
            return members
        return Pairs(members, (yield from values_at(self.scores, order, 0, count)))

    def _begin(self) -> Steps[None]:
        first = self.sources[0]
        for start in range(0, len(first.members), STEP_MEMBERS):
            for member, score in first.chunk(start, zero_for_nan=True):
                self.members.append(member)
                if first.times > 1:
                    score = add_times(score, score, first.times - 1)
                self.scores.append(score)
            yield 0

    def _pop_result(self) -> "SourceCopy":
        """Return the intermediate result, and reset it to empty."""
        previous = SourceCopy(None, (self.members, self.scores))
        self.members, self.scores = [], []
        self.held += [self.members, self.scores]
        return previous


class SourceCopy:
    """A copy of a source's members and scores; if `scores` is empty, each member scores 1."""

    def __init__(self, source: Source | None, rows: Rows) -> None:
        self.members: list[bytes] = rows[0]
        self.scores: Sequence[float] = () if source and source.ignores_scores else rows[1]
        self.weight: float = 1.0 if source is None else source.weight
        self.times: int = 1 if source is None else source.times

    def chunk(self, start: int, zero_for_nan: bool) -> list[tuple[bytes, float]]:
        """Return up to STEP_MEMBERS (member, weighted score) pairs from position `start`."""
        members = self.members[start : start + STEP_MEMBERS]
        weight = self.weight
        scores = [weight] * len(members)
        if self.scores:
            scores = list(self.scores[start : start + STEP_MEMBERS])
            if weight != 1.0:
                scores = [weight * score for score in scores]
                if zero_for_nan:
                    scores = [0.0 if isnan(score) else score for score in scores]
        return list(zip(members, scores, strict=True))


class ShardedScores:
    """Scores by member, sharded by hash: resizing a single large dict takes 200 ms."""

    def __init__(self, count: int, held: list[list[Any]]) -> None:
        self.shards: list[dict[bytes, float]] = [{} for _ in range(count // SHARD_MEMBERS + 1)]
        held.append(self.shards)

    def fill(self, source: SourceCopy) -> Steps[None]:
        """Add all members of a source with their weighted scores."""
        shards = self.shards
        for start in range(0, len(source.members), STEP_MEMBERS):
            for member, score in source.chunk(start, zero_for_nan=False):
                shards[hash(member) % len(shards)][member] = score
            yield 0

    def get(self, member: bytes) -> float | None:
        """Return a member's score, or None if it is absent."""
        return self.shards[hash(member) % len(self.shards)].get(member)


def incremental_union(operation: Operation) -> Reply:
    """Return an incremental ZUNION reply, or None if the inputs are small."""
    if sum(operation.sizes()) < LONG_ITEMS or not operation.is_in_memory:
        return None
    sources = operation.smallest_first(together=True)
    return _run(operation, sources, lambda work: _reply(work, work.union(), operation))


def incremental_intersection(operation: Operation) -> Reply:
    """Return an incremental ZINTER reply, or None if any input is small."""
    if min(operation.sizes()) < LONG_ITEMS or not operation.is_in_memory:
        return None
    sources = operation.smallest_first(together=True)
    return _run(operation, sources, lambda work: _reply(work, work.intersection(), operation))


def incremental_count(operation: Operation) -> Reply:
    """Return an incremental ZINTERCARD reply, or None if any input or the limit is small."""
    limit = operation.limit
    if min(*operation.sizes(), limit or LONG_ITEMS) < LONG_ITEMS or not operation.is_in_memory:
        return None
    return _run(
        operation, operation.smallest_first(together=True), lambda work: _count(work, limit)
    )


def incremental_difference(operation: Operation) -> Reply:
    """Return an incremental ZDIFF reply, or None if the first input is small."""
    if operation.sizes()[0] < LONG_ITEMS or not operation.is_in_memory:
        return None
    sources = operation.first_and_others()
    return _run(operation, sources, lambda work: _reply(work, work.difference(), operation))


def _run(
    operation: Operation,
    sources: list[Source],
    steps_of: Callable[[IncrementalOperation], Steps[Reply]],
) -> Reply:
    def begin(rows: list[Rows]) -> Reply:
        work = IncrementalOperation(sources, rows, operation.aggregate)
        return SteppedReply(steps_of(work), work.held)

    return reply_of_all([source.operand.load() for source in sources], begin)


def _reply(work: IncrementalOperation, steps: Steps[None], operation: Operation) -> Steps[Reply]:
    yield from steps
    return (yield from work.in_order(operation.with_scores))


def _count(work: IncrementalOperation, limit: int) -> Steps[int]:
    yield from work.intersection()
    return min(len(work.members), limit or len(work.members))
