"""The union, intersection and difference of sets that are too large to be read whole."""

from collections.abc import Callable

from respkv.base.steps import Steps, finish
from respkv.data.commands.algebra.buffers import Blocks, GrowthGuard
from respkv.data.commands.algebra.results import SetResult
from respkv.data.commands.algebra.scans import in_steps, scanning, subtracting
from respkv.data.commands.algebra.seen import seen_members
from respkv.data.commands.common.operands import Operand, filtered
from respkv.data.commands.long_reads import Held
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.set import Set
from respkv.data.wire.reply import LARGE_BYTES, ArrayInParts, Reply
from respkv.data.wire.streamed_reply import LONG_ITEMS

Add = Callable[[list[bytes]], None]  # takes the next members of the result
Compute = Callable[[Keyspace, list[Operand], Add, Held], Steps[None]]


def union(keyspace: Keyspace, sets: list[Operand], add: Add, held: Held) -> Steps[None]:
    """Find the members of all sets, in the order of their first occurrence."""
    sets = [set_ for set_ in sets if set_.size]
    if len(sets) == 1:
        yield from scanning(sets[0], lambda members, _: add(members))
        return
    seen = seen_members(keyspace, sets[:-1], held)
    for set_ in sets[:-1]:
        yield from scanning(set_, lambda members, _: add(seen.add(members)))
    yield from scanning(sets[-1], lambda members, _: add(seen.absent(members)))


def intersection(keyspace: Keyspace, sets: list[Operand], add: Add, held: Held) -> Steps[None]:
    """Find the members of the first set that all others have."""
    others = sets[1:]
    return scanning(sets[0], lambda members, _: add(filtered(members, others, True)), others)


def difference(keyspace: Keyspace, sets: list[Operand], add: Add, held: Held) -> Steps[None]:
    """Find the members of the first set that no other has."""
    return subtracting(keyspace, sets, lambda members, _: add(members), held)


def members_of(keyspace: Keyspace, sets: list[Operand], compute: Compute) -> list[bytes]:
    """Return a result that is known to be short."""
    members: list[bytes] = []
    finish(compute(keyspace, sets, members.extend, []))
    return members


def reply_of(
    keyspace: Keyspace,
    sets: list[Operand],
    compute: Compute,
    examined: int,
    short: Callable[[list[bytes]], Reply],
) -> Reply:
    """Return the result as a reply, which `short` builds unless it is long."""
    held: Held = []
    blocks, guard = Blocks(), GrowthGuard(keyspace)

    def add(members: list[bytes]) -> None:
        size = blocks.size
        blocks.add(members)
        guard.check(size, blocks.size)

    def replying() -> Steps[Reply]:
        yield from compute(keyspace, sets, add, held)
        if blocks.count < LONG_ITEMS and blocks.size < LARGE_BYTES:
            return short(list(blocks.draining()))
        return ArrayInParts(blocks.count, blocks.take, is_set=True)

    return in_steps(replying(), sets, examined, held)


def set_of(keyspace: Keyspace, sets: list[Operand], compute: Compute) -> Set:
    """Return the result as a new value."""
    with SetResult(keyspace) as result:
        finish(compute(keyspace, sets, result.extend, []))
    return result.value


def set_of_union(keyspace: Keyspace, sets: list[Operand]) -> Set:
    """Like `set_of` with `union`; the result itself tells which members are new."""
    with SetResult(keyspace) as result:
        finish(scanning(sets[0], lambda members, _: result.extend(members)))
        for set_ in sets[1:]:
            finish(scanning(set_, lambda some, _: result.extend(result.value.keeping(some, False))))
    return result.value
