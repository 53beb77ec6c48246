"""Lists, scans and samples the keys of the selected database."""

from collections.abc import Sequence
from typing import Final

from respkv.base.errors import LogTimeBehind
from respkv.data.keyspace.key_walk import STEP_BYTES, Inspect, KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.storage.prefetch import Probe

READS_AT_ONCE: Final = 2_500  # records; about 5 ms


def random_key(keyspace: Keyspace) -> bytes | None:
    """Return any key, None when there is none that has not expired."""
    key = sample_key(keyspace)
    return _first_key(keyspace) if key is None else key


def sample_key(keyspace: Keyspace) -> bytes | None:
    """Return a random key; None if a hundred tries have found none that has not expired."""
    rng, database = keyspace.rng(), keyspace.database
    for _ in range(100):
        if not database.size():
            return None
        position = rng.below(database.size())
        if not _is_passed_over(keyspace, position):
            key = database.key_at(position)
            if key is not None and keyspace.exists_or_lost(key):
                return key
    return None


def _first_key(keyspace: Keyspace) -> bytes | None:
    """Look up keys in their order, and return the first that has not expired."""
    database, keys = keyspace.database, []
    for position in range(database.size()):
        key = None if _is_passed_over(keyspace, position) else database.key_at(position)
        if key is not None:
            keys.append(key)
            if not database.has_expired(key, keyspace.now_ms):
                break
    return next((key for key in keys if keyspace.exists_or_lost(key)), None)


def _is_passed_over(keyspace: Keyspace, position: int) -> bool:
    """Return whether a read would load this key only to find it expired."""
    return (
        not keyspace.context.applying
        and position not in keyspace.database.cache.by_position
        and 0 <= keyspace.database.deadlines.at(position) < keyspace.now_ms
    )


def scan_keys(keyspace: Keyspace, cursor: int, count: int) -> tuple[int, list[bytes]]:
    """Return the next cursor (0: done) and about `count` keys, without expired ones.

    A cursor is the number of positions still to visit. Positions are walked downwards, so a
    key that fills the gap of a removed one never moves from a position still to visit to one
    already visited.
    """
    start, end = scan_range(keyspace, cursor, count)
    return start, _existing(keyspace, keyspace.database.page_positions(start, end))


def scan_range(keyspace: Keyspace, cursor: int, count: int) -> tuple[int, int]:
    """Return the start, which is the next cursor, and the end of a page; see `page_positions`."""
    end = keyspace.database.scan_end()
    if 0 < cursor < end:
        end = cursor
    return max(end - count, 0), end


def warm_page(
    keyspace: Keyspace, start: int, end: int, type_name: str | None
) -> list[bytes] | None:
    """Return a short page's keys, or those of a type, as `scan_keys` would; None: it needs probes."""
    if end - start > READS_AT_ONCE or not is_plain_read(keyspace):
        return None
    positions = keyspace.database.page_positions(start, end)
    cache = keyspace.database.cache
    if type_name is not None:
        typed = None if reads_slowly(keyspace, start, end) else cache.of_type(positions, type_name)
        if typed is None:
            return None
        positions = typed
    keys = cache.warm_keys(positions, STEP_BYTES)
    return None if keys is None else _unexpired(keyspace, positions, keys)


def all_keys(keyspace: Keyspace) -> list[bytes]:
    """Return every key that has not expired."""
    return _existing(keyspace, list(range(keyspace.size())))


def _existing(keyspace: Keyspace, positions: list[int]) -> list[bytes]:
    """Raises `RecordLost` rather than omit an unexpired key whose name is lost."""
    database = keyspace.database
    keys = [database.key_at(at) for at in positions]
    for at, key in enumerate(keys):
        if key is None and not 0 <= database.deadlines.at(positions[at]) < keyspace.now_ms:
            database.check_name(positions[at])
    return _unexpired(keyspace, positions, keys)


def _unexpired(
    keyspace: Keyspace, positions: list[int], keys: Sequence[bytes | None]
) -> list[bytes]:
    """Filter keys by lookups, which may remove expired ones from the database or raise."""
    database, latest_ms = keyspace.database, max(keyspace.now_ms, keyspace.context.leader_ms)
    if not database.may_have_expired(latest_ms):
        return [key for key in keys if key is not None]
    is_due = [0 <= database.deadlines.at(position) < latest_ms for position in positions]
    return [
        key
        for at, key in enumerate(keys)
        # A lookup of any other key would only load it.
        if key is not None
        and (
            (not is_due[at] and database.expiring_hash(key) is None) or keyspace.exists_or_lost(key)
        )
    ]


def is_plain_read(keyspace: Keyspace) -> bool:
    """Return whether only a client gets the reply, so that its form may depend on the cache."""
    context = keyspace.context
    is_scripted = context.in_script or context.in_legacy_script
    return not (context.applying or is_scripted) and context.effects is None


def reads_slowly(keyspace: Keyspace, start: int, end: int) -> bool:
    """Return whether a plain read of these positions needs many, large or cold records."""
    if keyspace.database.cache.is_complete() or not is_plain_read(keyspace):
        return False
    probe, end = Probe(), min(end, keyspace.size())
    return (
        end - start > READS_AT_ONCE
        or keyspace.database.probe_range(start, end, STEP_BYTES, probe) > start
        or bool(probe.cold)
    )


def check_log_time(keyspace: Keyspace) -> None:
    """Check that log time tells which keys have expired.

    Raises:
        LogTimeBehind: not applying, and more of them may have expired by the leader's clock.
    """
    leader_ms = keyspace.context.leader_ms
    if leader_ms > keyspace.now_ms and keyspace.database.may_have_expired(leader_ms):
        raise LogTimeBehind


def walk_keys(keyspace: Keyspace, start: int, end: int, inspect: Inspect | None = None) -> KeyWalk:
    """Return a walk over the unexpired keys at these positions; raises like `check_log_time`."""
    check_log_time(keyspace)
    return KeyWalk(
        keyspace, keyspace.db_index, start, end, expired_before_ms=keyspace.now_ms, inspect=inspect
    )
