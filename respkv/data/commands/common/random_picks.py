"""Random sampling for HRANDFIELD, SRANDMEMBER, ZRANDMEMBER and SPOP."""

from collections.abc import Iterator, Sequence
from itertools import islice, repeat
from typing import Any, Final, cast

from respkv.base.clock import Rng
from respkv.base.errors import BadSyntax, CommandError
from respkv.base.semantics import PICKS_SEMANTICS
from respkv.base.steps import Prefetch, Steps, finish
from respkv.data.commands.arguments import INT64_MAX, parse_range
from respkv.data.commands.common.semantics import semantics_in_use
from respkv.data.commands.long_reads import Held, reply_of
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.reply import Pairs, Reply, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS

PICKS_MAX: Final = 100_000  # per reply, with repetition; Redis is limited only by memory
STEP_PICKS: Final = 1_000
SCANNED_PER_PICK: Final = 2  # rows; reading them in order costs about as much as one at random


def parse_picks(keyspace: Keyspace, argv: list[bytes], option: bytes) -> tuple[int, bool]:
    """Parse the arguments after the key; return the count and whether `option` is given.

    A negative count allows an element to be picked more than once.

    Raises:
        CommandError: the count is not an integer or is out of range, or an argument is unknown.
    """
    count = parse_range(argv[2], -INT64_MAX, INT64_MAX)
    with_option = len(argv) > 3
    if len(argv) > 4 or (with_option and argv[3].upper() != option):
        raise BadSyntax
    if with_option and not -(INT64_MAX // 2) <= count <= INT64_MAX // 2:
        raise CommandError(b"ERR value is out of range")
    if semantics_in_use(keyspace) < PICKS_SEMANTICS:
        check_picks(count)
    return count, with_option


def check_picks(count: int) -> None:
    """Raise CommandError if so many picks from an existing value would be too long a reply."""
    if count < -PICKS_MAX:
        raise CommandError(b"ERR value is out of range, at most %d may be asked for" % PICKS_MAX)


def pick(rng: Rng, size: int, count: int) -> list[int]:
    """Sample |count| positions below `size` (> 0): distinct ones, at most `size`, if count > 0."""
    if count >= size:
        return list(range(size))
    return list(islice(random_positions(rng, size, count > 0), abs(count)))


def random_positions(rng: Rng, size: int, are_distinct: bool) -> Iterator[int]:
    """Return positions below `size`: each of them once, or else without end."""
    return _shuffled(rng, size) if are_distinct else map(rng.below, repeat(size))


def _shuffled(rng: Rng, size: int) -> Iterator[int]:
    moved: dict[int, int] = {}  # a sparse Fisher-Yates shuffle: stores only the moved positions
    for first in range(size):
        other = first + rng.below(size - first)
        yield moved.get(other, other)
        moved[other] = moved.get(first, first)


def pick_one(rng: Rng, value: IndexedContainer) -> bytes:
    """Return a random member or field."""
    position = rng.below(len(value))
    return value.rows(position, position + 1)[0][0]


def picks_from(rng: Rng, count: int, value: IndexedContainer, with_values: bool) -> Reply:
    """Like `picks`, for the rows of a collection."""
    if value.is_paged() and LONG_ITEMS <= abs(count) < len(value) // SCANNED_PER_PICK:
        held: Held = []
        names = value.subtables()[0]
        if names.is_complete() and names.dirty_count > 2 * abs(count):  # a view would copy those
            return finish(_picking(rng, count, value, with_values, held))
        view = cast(IndexedContainer, value.view())
        return SteppedReply(_picking(rng, count, view, with_values, held), held)
    if count >= len(value) or abs(count) >= LONG_ITEMS:
        return reply_of(
            value,
            0,
            len(value),
            lambda items, values: picks(rng, count, items, values if with_values else None),
        )
    rows = [value.rows(position, position + 1) for position in pick(rng, len(value), count)]
    picked = [items[0] for items, _ in rows]
    return Pairs(picked, [values[0] for _, values in rows]) if with_values else picked


def _picking(
    rng: Rng, count: int, value: IndexedContainer, with_values: bool, held: Held
) -> Steps[Reply]:
    """Read the rows of a paged value at the same positions as `pick`."""
    items: list[bytes] = []
    values: list[Any] = []
    held += [items, values]
    positions = islice(random_positions(rng, len(value), count > 0), abs(count))
    names, step = value.subtables()[0], min(STEP_PICKS, value.part_items())
    while some := list(islice(positions, step)):
        probe = Probe()
        names.probe_positions(some, probe)
        yield Prefetch(probe) if probe.cold else 0
        for position in some:
            row = value.rows(position, position + 1)
            items += row[0]
            values += row[1] if with_values else ()
    held.clear()
    return Pairs(items, values) if with_values else items


def picks(rng: Rng, count: int, items: list[bytes], values: Sequence[Any] | None = None) -> Reply:
    """Reply with |count| random items, paired with `values` if given; distinct if count > 0.

    The reply owns both sequences.
    """
    if count >= len(items):
        return items if values is None else Pairs(items, values)
    if abs(count) >= LONG_ITEMS:
        columns: list[Any] = [items] if values is None else [items, values]
        return SteppedReply(_pick_incrementally(rng, count, columns), columns)
    positions = pick(rng, len(items), count)
    picked = [items[position] for position in positions]
    return picked if values is None else Pairs(picked, [values[at] for at in positions])


def _pick_incrementally(rng: Rng, count: int, columns: list[list[Any]]) -> Steps[Reply]:
    """Sample the same positions as `pick`, incrementally. Shuffles `columns` in place."""
    size = len(columns[0])
    picked: list[list[Any]] = [[] for _ in columns]
    for start in range(0, abs(count), STEP_PICKS):
        for first in range(start, min(start + STEP_PICKS, abs(count))):
            other = rng.below(size) if count < 0 else first + rng.below(size - first)
            for column, found in zip(columns, picked, strict=True):
                found.append(column[other])
                if count > 0:
                    column[other] = column[first]
        yield 0
    return picked[0] if len(picked) == 1 else Pairs(picked[0], picked[1])
