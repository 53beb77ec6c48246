"""Incremental SUNION, SINTER, SINTERCARD and SDIFF of large sets, on copies of their members."""

from typing import Any, Final

from respkv.steps import Steps
from respkv.wire.reply import SetReply, SteppedReply

STEP_MEMBERS: Final = 1_000
SHARD_MEMBERS: Final = 10_000


class ShardedSet:
    """A set of members, sharded by hash: resizing one set of a million members takes 200 ms.

    The shards are never iterated, so their order cannot reach a reply or the replicated state.
    """

    def __init__(self, count: int) -> None:
        self.shards: list[set[bytes]] = [set() for _ in range(count // SHARD_MEMBERS + 1)]

    def add(self, members: list[bytes]) -> list[bytes]:
        """Add `members`, and return those that were not yet present."""
        shards = self.shards
        count = len(shards)
        new: list[bytes] = []
        for member in members:
            shard = shards[hash(member) % count]
            if member not in shard:
                shard.add(member)
                new.append(member)
        return new

    def filter(self, members: list[bytes], wanted: bool) -> list[bytes]:
        """Return the members that are present, or those that are absent if `wanted` is False."""
        shards = self.shards
        count = len(shards)
        return [member for member in members if (member in shards[hash(member) % count]) == wanted]


def incremental_union(sets: list[list[bytes]]) -> SteppedReply:
    """Return the union, in order of first occurrence."""
    known = ShardedSet(sum(map(len, sets)))
    return SteppedReply(_union(sets, known), [*sets, known.shards])


def _union(sets: list[list[bytes]], known: ShardedSet) -> Steps[SetReply]:
    union: list[bytes] = []
    for members in sets:
        for start in range(0, len(members), STEP_MEMBERS):
            union += known.add(members[start : start + STEP_MEMBERS])
            yield 0
    return SetReply(union)


def incremental_intersection(sets: list[list[bytes]]) -> SteppedReply:
    """Return the intersection, in the order of the smallest set."""
    sets.sort(key=len)  # stable, as for small sets
    held: list[list[Any]] = []
    return SteppedReply(_filtered(sets, True, held), held)


def incremental_count(sets: list[list[bytes]], limit: int) -> SteppedReply:
    """Return the size of the intersection, capped at `limit` unless that is 0."""
    sets.sort(key=len)
    held: list[list[Any]] = []
    return SteppedReply(_count(sets, limit, held), held)


def _count(sets: list[list[bytes]], limit: int, held: list[list[Any]]) -> Steps[int]:
    common = yield from _filtered(sets, True, held)
    held.append(common.items)
    return min(len(common.items), limit or len(common.items))


def incremental_difference(sets: list[list[bytes]]) -> SteppedReply:
    """Return the members of the first set that are in no other set, in the first set's order."""
    held: list[list[Any]] = []
    return SteppedReply(_filtered(sets, False, held), held)


def _filtered(sets: list[list[bytes]], wanted: bool, held: list[list[Any]]) -> Steps[SetReply]:
    """Return the first set's members that are in all other sets (`wanted`), or in none."""
    left = sets[0]
    for members in sets[1:]:
        known = ShardedSet(len(members))
        held += [members, known.shards, left]
        if left:
            for start in range(0, len(members), STEP_MEMBERS):
                known.add(members[start : start + STEP_MEMBERS])
                yield 0
        found: list[bytes] = []
        for start in range(0, len(left), STEP_MEMBERS):
            found += known.filter(left[start : start + STEP_MEMBERS], wanted)
            yield 0
        left = found
    return SetReply(left)
