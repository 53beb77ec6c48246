"""Reads of many fields from a hash that still holds expired ones.

A read may not remove them, and the sweep needs seconds for a million. So they are filtered out.
"""

from functools import partial
from itertools import compress, islice
from typing import Final

from respkv.base.clock import Rng
from respkv.base.semantics import PARTS_SEMANTICS
from respkv.data.commands.common.random_picks import pick, picks, random_positions
from respkv.data.commands.long_reads import Build, reply_of
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import Rows
from respkv.data.keyspace.types.hash import Hash
from respkv.data.wire.reply import Pairs, Reply
from respkv.data.wire.streamed_reply import LONG_ITEMS

DRAWS_MAX: Final = 20  # attempts to pick only live fields, before the whole hash is filtered
DRAWN_MAX: Final = 100  # fields in such an attempt


def live_reply(
    hash_: Hash, now_ms: int, build: Build, start: int = 0, end: int | None = None
) -> Reply:
    """Return the reply that `build` makes of the unexpired fields at these positions."""
    end = len(hash_) if end is None else end
    return reply_of(hash_, start, end, build, partial(_live_rows, now_ms))


def _live_rows(now_ms: int, hash_: Hash, start: int, end: int) -> Rows:
    fields, values = hash_.rows(start, end)
    is_live = list(map(now_ms.__le__, map(hash_.ensure_deadlines().get, fields)))
    return list(compress(fields, is_live)), list(compress(values, is_live))


def _drawn_together(rng: Rng, now_ms: int, hash_: Hash, count: int) -> list[Rows]:
    for _ in range(DRAWS_MAX if abs(count) <= DRAWN_MAX else 0):
        rows = [_live_rows(now_ms, hash_, at, at + 1) for at in pick(rng, len(hash_), count)]
        if all([fields for fields, _ in rows]):
            return rows
    return []


def live_picks(keyspace: Keyspace, hash_: Hash, count: int | None, with_values: bool) -> Reply:
    """Return the reply of HRANDFIELD; without a `count`, a single field."""
    rng, now_ms = keyspace.rng(), keyspace.now_ms
    wanted, live = abs(count or 1), len(hash_) - hash_.count_expired(now_ms)
    rows: list[Rows] = []
    if keyspace.context.semantics < PARTS_SEMANTICS:  # RESPKV.ONCE stores the reply
        rows = _drawn_together(rng, now_ms, hash_, count or 1)
    elif wanted * len(hash_) < live * min(len(hash_), LONG_ITEMS):  # bounds the expected draws
        positions = random_positions(rng, len(hash_), (count or 1) > 0)
        drawn = (_live_rows(now_ms, hash_, at, at + 1) for at in positions)
        rows = list(islice((row for row in drawn if row[0]), wanted))
    if rows:
        picked = [fields[0] for fields, _ in rows]
        if count is None:
            return picked[0]
        return Pairs(picked, [values[0] for _, values in rows]) if with_values else picked

    def build(fields: list[bytes], values: list[bytes]) -> Reply:
        if count is None:
            return fields[rng.below(len(fields))]
        return picks(rng, count, fields, values if with_values else None)

    return live_reply(hash_, now_ms, build)
