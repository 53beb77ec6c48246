"""Reads operands in parts. A write runs these steps at once, and a long read between other work."""

import weakref
from collections.abc import Callable, Sequence
from typing import Any, Final, cast

from respkv.base.steps import Prefetch, Steps, finish
from respkv.data.commands.algebra.seen import seen_members
from respkv.data.commands.common.operands import FIRST_CANDIDATES, Operand, count_at_once, filtered
from respkv.data.commands.long_reads import Held, replays_older
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS

STEP_LOOKUPS: Final = 1_024
PARTS_PER_LOAD: Final = 16  # together they are larger than an operand that stays on disk
SAMPLED_LOOKUPS: Final = 16
SEPARATE_MAX: Final = 2  # more small subtrahends are merged

# Takes members and their scores, which a set lacks. It returns True to end the scan.
Visit = Callable[[list[bytes], Any], object]


class DeferredView:
    """A paged value, which is replaced by a view just before it changes. Readers share one."""

    def __init__(self, value: IndexedContainer) -> None:
        self.value = value
        value.subtables()[0].reader = weakref.ref(self)

    def detach(self) -> None:
        """Keep the present content."""
        self.value = cast(IndexedContainer, self.value.view())


def in_steps(steps: Steps[Any], operands: list[Operand], examined: int, held: Held) -> Reply:
    """Return the reply that `steps` compute from the present content of the operands.

    Operands that do not fit into the cache together cannot be kept, so their steps run at once.
    """
    is_on_disk = any([operand.is_on_disk() for operand in operands])
    if (is_on_disk or examined < LONG_ITEMS) and replays_older(operands[0].keyspace):
        return SteppedReply(steps, held).finish()
    if is_on_disk:
        return cast(Reply, finish(steps))
    for operand in dict.fromkeys(operands):
        value = operand.load()
        if value.is_paged():
            reader = value.subtables()[0].reader
            operand.deferred = (reader and reader()) or DeferredView(value)
        else:
            operand.value = value.copy()
    return SteppedReply(steps, held)


def scanning(
    operand: Operand,
    visit: Visit,
    searched: Sequence[Operand] = (),
    wanted: int = 0,
    start: int = 0,
) -> Steps[None]:
    """Pass the rows from `start` on to `visit`, which looks them up in the `searched` operands.

    If about `wanted` rows may be enough, the first part is that small.
    """
    loaded = operand.load() if operand.is_on_disk() else None
    most = operand.size
    if most > FIRST_CANDIDATES or (loaded is None and operand.load().is_paged()):
        most = (loaded or operand.load()).part_items()
        if any([other.is_on_disk() for other in searched]):
            most *= PARTS_PER_LOAD
        else:
            most = min(most, max(STEP_LOOKUPS // (len(searched) + 1), FIRST_CANDIDATES))
    count = min(wanted + FIRST_CANDIDATES, most) if wanted else most
    while start < operand.size:
        end = min(start + count, operand.size)
        if operand.deferred is not None:
            probe = Probe()
            operand.load().subtables()[0].probe_rows(start, end, probe)
            yield Prefetch(probe) if probe.cold else 0
        members, scores = (loaded or operand.load()).rows(start, end)
        for other in searched:
            if other.deferred is not None and _probed(other, members[:SAMPLED_LOOKUPS]).cold:
                yield Prefetch(_probed(other, members))
        if visit(members, scores) is True:
            return
        if end < operand.size:
            operand.note_progress()
        start, count = end, min(2 * count, most)
        yield 0


def _probed(operand: Operand, members: list[bytes]) -> Probe:
    probe, names = Probe(), operand.load().subtables()[0]
    for member in members:
        names.probe_field(member, probe)
    return probe


def subtracting(
    keyspace: Keyspace, operands: list[Operand], visit: Visit, held: Held
) -> Steps[None]:
    """Pass on the rows of the first operand whose members no other has.

    Searching each of many small operands would cost more than reading them.
    """
    first, searched = operands[0], [other for other in operands[1:] if other.size]
    small = [other for other in searched if 2 * other.size < first.size]
    excluded = None
    if len(small) > SEPARATE_MAX:
        searched = [other for other in searched if 2 * other.size >= first.size]
        excluded = merged = seen_members(keyspace, small, held)
        for other in small:
            yield from scanning(other, lambda members, _: merged.add(members))

    def subtract(members: list[bytes], scores: Any) -> None:
        left = filtered(members if excluded is None else excluded.absent(members), searched, False)
        if scores and len(left) < len(members):
            by_member = dict(zip(members, scores, strict=True))
            scores = [by_member[member] for member in left]
        visit(left, scores)

    yield from scanning(first, subtract, searched)


def common_count(operands: list[Operand], limit: int) -> Reply:
    """Count the members of the first operand that all have, up to `limit` unless that is 0."""
    first, others = operands[0], operands[1:]
    limit = min(limit or first.size, first.size)
    if not others and not replays_older(first.keyspace):
        return limit
    found, examined = count_at_once(first, others, limit)
    if found >= limit or examined == first.size:
        return min(found, limit)

    def count(members: list[bytes], _: Any) -> bool:
        nonlocal found
        found += len(filtered(members, others, True))
        return found >= limit

    def counting() -> Steps[int]:
        yield from scanning(first, count, others, limit, examined)
        return min(found, limit)

    return in_steps(counting(), operands, limit, [])
