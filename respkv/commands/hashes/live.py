"""Reads of many fields from a hash that still holds expired ones.

A read may not remove them, and the sweep needs seconds for a million. So they are filtered from a
copy, incrementally if it is long.
"""

from collections.abc import Callable, Sequence
from itertools import compress
from typing import Any, Final

from respkv.commands.common.random_picks import pick, picks
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.hash import Hash
from respkv.steps import Steps, finish
from respkv.wire.reply import Pairs, Reply, SteppedReply
from respkv.wire.streamed_reply import LONG_ITEMS

STEP_FIELDS: Final = 5_000
DRAWS_MAX: Final = 20  # attempts to pick only live fields, before the whole hash is filtered
DRAWN_MAX: Final = 100  # fields in such an attempt

Build = Callable[[list[bytes], list[bytes]], Reply]  # takes fields and their values


def live_reply(
    hash_: Hash, now_ms: int, build: Build, start: int = 0, end: int | None = None
) -> Reply:
    """Return the reply that `build` makes of the unexpired fields at these positions."""
    held = [hash_.fields.items[start:end], hash_.values[start:end]]
    steps = _filtered(held, hash_.ensure_deadlines().by_position[start:end], now_ms, build)
    return SteppedReply(steps, held) if len(held[0]) >= LONG_ITEMS else finish(steps)


def live_picks(keyspace: Keyspace, hash_: Hash, count: int | None, with_values: bool) -> Reply:
    """Return the reply of HRANDFIELD; without a `count`, a single field."""
    rng, now_ms = keyspace.rng(), keyspace.now_ms
    deadlines = hash_.ensure_deadlines().by_position
    for _ in range(DRAWS_MAX if abs(count or 1) <= DRAWN_MAX else 0):
        positions = pick(rng, len(hash_), count or 1)
        if all([deadlines[at] >= now_ms for at in positions]):
            drawn = [hash_.fields.items[at] for at in positions]
            if count is None:
                return drawn[0]
            return Pairs(drawn, [hash_.values[at] for at in positions]) if with_values else drawn

    def build(fields: list[bytes], values: list[bytes]) -> Reply:
        if count is None:
            return fields[rng.below(len(fields))]
        return picks(rng, count, fields, values if with_values else None)

    return live_reply(hash_, now_ms, build)


def _filtered(
    held: list[list[Any]], deadlines: Sequence[int], now_ms: int, build: Build
) -> Steps[Reply]:
    fields: list[bytes] = []
    values: list[bytes] = []
    for start in range(0, len(deadlines), STEP_FIELDS):
        end = start + STEP_FIELDS
        is_live = list(map(now_ms.__le__, deadlines[start:end]))
        fields += compress(held[0][start:end], is_live)
        values += compress(held[1][start:end], is_live)
        yield 0
    reply = build(fields, values)
    if isinstance(reply, SteppedReply):
        held += reply.held
        reply = yield from reply.steps
    return reply
