"""The replies of ZUNION, ZINTER and ZDIFF for large inputs, computed and sent in steps."""

from collections import defaultdict
from functools import partial
from typing import Any, Final

from respkv.base.steps import Steps
from respkv.data.commands.algebra.buffers import MERGED_AT_ONCE, SortedRows
from respkv.data.commands.algebra.results import SCORED_BYTES
from respkv.data.commands.algebra.scans import in_steps, scanning
from respkv.data.commands.common.operands import Operand
from respkv.data.commands.zsets.aggregate import Add, Compute, Operation
from respkv.data.wire.reply import ArrayInParts, Reply
from respkv.data.wire.streamed_reply import LONG_ITEMS

UNION_BYTES_MAX: Final = 12 << 20  # of objects; resizing a larger dict would pause the server


def long_reply(operation: Operation, compute: Compute, scanned: list[Operand]) -> Reply:
    """Return the result in the order of its scores."""
    rows, with_scores = SortedRows(1, operation.guard), operation.with_scores
    examined = sum([operand.size for operand in scanned])
    operation.merges_repeats = examined >= LONG_ITEMS

    def replying() -> Steps[Reply]:
        yield from compute(lambda scores: rows.add(list(zip(scores.values(), scores, strict=True))))
        return ArrayInParts(rows.count, take, is_pairs=with_scores)

    def take() -> list[Any]:
        if with_scores:
            return [item for score, member in next(parts) for item in (member, score)]
        return [member for _, member in next(parts)]

    parts = rows.parts()
    return in_steps(replying(), operation.operands(), examined, operation.held)


def long_union(operation: Operation, add: Add) -> Steps[None]:
    """Aggregate the first members in a dict, and the others by sorting their occurrences."""
    sources, later = operation.smallest_first(), SortedRows(0, operation.guard)
    totals: dict[bytes, float] = {}
    size = 0

    def visit(number: int, members: list[bytes], scores: Any) -> None:
        nonlocal size
        entries = list(zip(members, sources[number].weighted(members, scores, True), strict=True))
        if size < UNION_BYTES_MAX:
            size += sum([len(member) + SCORED_BYTES for member in members if member not in totals])
        else:
            later.add([(member, number, at) for member, at in entries if member not in totals])
            entries = [entry for entry in entries if entry[0] in totals]
        operation.merge(sources[number], entries, totals)

    for number, source in enumerate(sources):
        yield from scanning(source.operand, partial(visit, number))
    while totals:
        add(dict([totals.popitem() for _ in range(min(len(totals), MERGED_AT_ONCE))]))
        yield 0
    for rows in later.parts():
        by_source: defaultdict[int, list[tuple[bytes, float]]] = defaultdict(list)
        for member, number, score in rows:
            by_source[number].append((member, score))
        for number in sorted(by_source):
            operation.merge(sources[number], by_source[number], totals)
        last = rows[-1][0]  # the next part may have it too
        unfinished = {last: totals.pop(last)}
        add(totals)
        totals = unfinished
        yield 0
    add(totals)
