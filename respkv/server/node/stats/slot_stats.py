"""The keys of slots. They are counted on demand: a counter per slot would slow down writes."""

from collections import Counter
from typing import Final, NamedTuple

from respkv.base.errors import BadSubcommand, BadSyntax, CommandError
from respkv.base.steps import Steps
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.generic.cluster_scan import parse_slot
from respkv.data.keyspace.key_walk import KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import SLOTS, Layout, slot_of
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.data.wire.run import Argv

_METRIC: Final = b"key-count"


class _Query(NamedTuple):
    slots: range = range(SLOTS)
    direction: int = 0  # of the key counts: 1 ascending, -1 descending, 0 in slot order
    limit: int = SLOTS


def slot_stats(keyspaces: dict[int, Keyspace], layout: Layout, argv: Argv) -> Reply:
    """Return the reply for these partitions' slots; raise CommandError if `argv` is invalid."""
    query = _parse(argv)
    slots: list[int] = []
    walks = []
    for partition, keyspace in keyspaces.items():
        start = max(query.slots.start, layout.slots[partition].start)
        stop = min(query.slots.stop, layout.slots[partition].stop)
        if start < stop:
            slots += range(start, stop)
            walks.append(KeyWalk(keyspace, 0))
    return SteppedReply(_count(query, slots, walks), [])


def count_keys_in_slot(walk: KeyWalk, slot: int) -> Steps[Reply]:
    """Return how many keys of a walk are in a slot."""
    return (yield from _count_by_slot([walk]))[slot]


def keys_in_slot(walk: KeyWalk, slot: int, count: int) -> Steps[Reply]:
    """Return up to `count` keys of a walk that are in a slot."""
    found: list[bytes] = []
    while len(found) < count and walk.has_more():
        keys = yield from walk.step()
        found += [key for key in keys if slot_of(key) == slot]
    found.reverse()
    return found[:count]


def _count_by_slot(walks: list[KeyWalk]) -> Steps[Counter[int]]:
    counts: Counter[int] = Counter()
    for walk in walks:
        while walk.has_more():
            counts.update(map(slot_of, (yield from walk.step())))
    return counts


def _count(query: _Query, slots: list[int], walks: list[KeyWalk]) -> Steps[Reply]:
    counts = yield from _count_by_slot(walks)
    slots.sort(key=lambda slot: (query.direction * counts[slot], slot))
    yield 0
    return [[slot, {_METRIC: counts[slot]}] for slot in slots[: query.limit]]


def _parse(argv: Argv) -> _Query:
    if argv[2].upper() == b"SLOTSRANGE" and len(argv) == 5:
        first, last = parse_slot(argv[3]), parse_slot(argv[4])
        if first > last:
            message = b"ERR Start slot number %d is greater than end slot number %d"
            raise CommandError(message % (first, last))
        return _Query(range(first, last + 1))
    if argv[2].upper() != b"ORDERBY":
        raise BadSubcommand(b"CLUSTER", argv[1])
    if argv[3].lower() != _METRIC:
        raise CommandError(b"ERR Unrecognized sort metric for ORDERBY.")
    limits, directions = [], []
    words = map(bytes.upper, argv[4:])
    for word in words:
        if word in (b"ASC", b"DESC"):
            directions.append(1 if word == b"ASC" else -1)
        elif word == b"LIMIT" and (value := next(words, None)) is not None:
            limits.append(int64_or_none(value) or 0)
            if not 1 <= limits[-1] <= SLOTS:
                raise CommandError(
                    b"ERR Limit has to lie in between 1 and 16384 (maximum number of slots)."
                )
        else:
            raise BadSyntax
        if len(limits) > 1 or len(directions) > 1:
            raise CommandError(b"ERR Multiple filters of the same type are disallowed.")
    return _Query(direction=min(directions, default=-1), limit=min(limits, default=SLOTS))
