"""Lists, scans and samples the keys of the selected database."""

from respkv.errors import LogTimeBehind
from respkv.keyspace.keyspace import Keyspace


def random_key(keyspace: Keyspace) -> bytes | None:
    """Return any key, None when there is none that has not expired."""
    rng = keyspace.rng()
    for _ in range(100):
        if not keyspace.database.size():
            return None
        key = keyspace.database.key_at(rng.below(keyspace.database.size()))
        if keyspace.contains(key):
            return key
    return next((key for key in keyspace.database.copy_keys() if keyspace.contains(key)), None)


def scan_keys(keyspace: Keyspace, cursor: int, count: int) -> tuple[int, list[bytes]]:
    """Return the next cursor (0: done) and about `count` keys, without expired ones.

    A cursor is the number of positions still to visit. Positions are walked downwards, so a
    key that fills the gap of a removed one never moves from a position still to visit to one
    already visited.
    """
    start, end = _scanned(keyspace, cursor, count)
    found = keyspace.database.copy_keys(start, end)
    found.reverse()
    return start, _existing(keyspace, found)


def scan_copied(keyspace: Keyspace, cursor: int, count: int) -> tuple[int, list[bytes]]:
    """Like `scan_keys` for a large `count`; expired keys are included, see `copy_keys`.

    Raises:
        LogTimeBehind: as `copy_keys`.
    """
    start, end = _scanned(keyspace, cursor, count)
    found = copy_keys(keyspace, start, end)
    found.reverse()
    return start, found


def _scanned(keyspace: Keyspace, cursor: int, count: int) -> tuple[int, int]:
    end = keyspace.database.size()
    if 0 < cursor < end:
        end = cursor
    return max(end - count, 0), end


def all_keys(keyspace: Keyspace) -> list[bytes]:
    """Return every key that has not expired."""
    return _existing(keyspace, keyspace.database.copy_keys())


def _existing(keyspace: Keyspace, copied: list[bytes]) -> list[bytes]:
    """Filter keys by lookups, which may remove expired ones from the database or raise."""
    database, latest_ms = keyspace.database, max(keyspace.now_ms, keyspace.context.leader_ms)
    if not database.may_have_expired(latest_ms):
        return copied
    return [
        key
        for key in copied
        # A lookup of any other key would only load it.
        if (database.get_cached(key) is None and not database.has_expired(key, latest_ms))
        or keyspace.contains(key)
    ]


def copy_keys(keyspace: Keyspace, start: int = 0, end: int | None = None) -> list[bytes]:
    """Return the keys at these positions, including those that have expired by log time.

    `live_keys` removes the expired ones.

    Raises:
        LogTimeBehind: not applying, and more of them may have expired by the leader's clock.
    """
    if keyspace.context.leader_ms > keyspace.now_ms and keyspace.database.may_have_expired(
        keyspace.context.leader_ms
    ):
        raise LogTimeBehind
    return keyspace.database.copy_keys(start, end)


def live_keys(keyspace: Keyspace, keys: list[bytes]) -> list[bytes]:
    """Filter a result of `copy_keys` down to the keys that have not expired by log time."""
    return keyspace.database.unexpired(keys, keyspace.now_ms)
