"""One key's value and deadline, and whether a running deployment has them."""

from collections.abc import Iterable
from itertools import groupby
from typing import Final, NamedTuple

from hiredis import ReplyError

from respkv.data.commands.arguments import INT64_MAX
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb.payload import body_bytes, version_of
from respkv.data.keyspace.rdb.values import Neutral
from respkv.data.keyspace.type_table.table import (
    TYPES,
    load_value,
    neutral_of,
    payload_of,
    shift_times,
)
from respkv.data.keyspace.types.hash import has_only_expired_fields
from respkv.tools.remote.client import pack_command
from respkv.tools.remote.pipeline import BATCH_BYTES, BATCH_REQUESTS, replies_to
from respkv.tools.remote.router import Router

_READS: Final = (b"DUMP", b"PEXPIRETIME")


class KeyState(NamedTuple):
    """The arguments of RESTORE. The payload of an absent key is empty."""

    payload: bytes
    deadline_ms: int  # Unix time, or 0

    def at(self, time_ms: int) -> KeyState:
        """Return what is left of it at a Unix time."""
        return ABSENT if 0 < self.deadline_ms < time_ms else self

    def neutral(self) -> Neutral:
        """Return the value of a key that exists."""
        return load_value(self.payload, body_bytes(self.payload), version_of(self.payload))

    def comparable(self, now_ms: int) -> object:
        """Return a form that does not depend on the encoding; None if the key is absent by then."""
        if not self.at(now_ms).payload:
            return None
        name, content = self.neutral()
        content = TYPES[name].comparable(content, now_ms)
        return None if content is None else (name, content, self.deadline_ms)


ABSENT: Final = KeyState(b"", 0)


def state_of(keyspace: Keyspace, db: int, key: bytes, shift_ms: int) -> KeyState:
    """Return the state of a replayed key. `shift_ms` turns log time into Unix time."""
    database, now_ms = keyspace.databases[db], keyspace.now_ms
    value, deadline_ms = database.peek(key), database.deadline(key)
    if value is None or database.has_expired(key, now_ms) or has_only_expired_fields(value, now_ms):
        return ABSENT
    payload = payload_of(shift_times(neutral_of(value, now_ms), shift_ms))
    return KeyState(payload, 0 if deadline_ms is None else min(deadline_ms + shift_ms, INT64_MAX))


def are_current(router: Router, states: Iterable[tuple[int, bytes, KeyState]]) -> list[bool | None]:
    """Return for each database, key and state whether the deployment has it.

    None means that it refuses to dump the key. Raises like `Router.call`.
    """
    found, now_ms = [], router.time_ms()
    for db, rest in groupby(states, key=lambda each: each[0]):
        router.select(db)
        batch: list[tuple[bytes, KeyState]] = []
        size = 0
        for _, key, state in rest:
            batch.append((key, state))
            size += len(state.payload)
            if size >= BATCH_BYTES or len(batch) >= BATCH_REQUESTS:
                found += _compare(router, batch, now_ms)
                batch, size = [], 0
        found += _compare(router, batch, now_ms)
    router.select(0)
    return found


def _compare(router: Router, batch: list[tuple[bytes, KeyState]], now_ms: int) -> list[bool | None]:
    reads = [(key, pack_command((name, key))) for key, _ in batch for name in _READS]
    replies = replies_to(router, reads, ("NOPERM", "OOM", "ERR"))
    found: list[bool | None] = []
    for (_, state), payload, deadline_ms in zip(batch, replies[::2], replies[1::2], strict=True):
        if isinstance(payload, ReplyError) or isinstance(deadline_ms, ReplyError):
            found.append(None)
            continue
        other = KeyState(payload or b"", max(deadline_ms, 0))
        found.append(state == other or state.comparable(now_ms) == other.comparable(now_ms))
    return found
