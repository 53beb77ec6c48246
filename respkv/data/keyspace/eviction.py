"""`maxmemory` eviction: chooses victim keys by sampling, as Redis does, and removes them.

Only the leader chooses, from the LRU/LFU data of its replica. It then logs the keys in RESPKV.EVICT.
"""

from typing import Final

from respkv.base.clock import Rng
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.event_classes import EVICTED
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.memory_estimate import KEY_BYTES, memory_of
from respkv.data.storage.prefetch import Probe
from respkv.data.storage.records import size_at
from respkv.data.storage.table import Table

SAMPLED_MAX: Final = 5_000  # keys sampled per round, which takes a few milliseconds
SAMPLES_PER_BUCKET: Final = 16  # keys sampled per expiry bucket when few keys have a deadline

# Rank (the lowest is evicted first), number of the database, position.
Candidate = tuple[int, int, int]
# Number of the database, position, and the address of its record when it was sampled.
Sampled = tuple[int, int, int]


def has_victims(keyspace: Keyspace, policy: str) -> bool:
    """Return whether there is any key that the policy allows to evict."""
    if policy.startswith("allkeys"):
        return any([database.size() > 0 for database in keyspace.databases.values()])
    return any([database.deadlines.count > 0 for database in keyspace.databases.values()])


def sample_victims(
    keyspace: Keyspace, policy: str, samples: int, wanted_bytes: int, keys_max: int, rng: Rng
) -> list[Sampled]:
    """Return the best candidates for freeing `wanted_bytes`, without reading a record."""
    volatile = policy.startswith("volatile")
    count = 0
    for database in keyspace.databases.values():
        count += database.deadlines.count if volatile else database.size()
    if not count:
        return []
    mean_bytes = max(1, keyspace.used_bytes() // max(1, sum_keys(keyspace)))
    keys = min(keys_max, wanted_bytes // mean_bytes + 1)
    per_key = 1 if policy.endswith(("random", "ttl")) else samples
    sampled = min(keys * per_key + samples, SAMPLED_MAX)
    candidates: list[Candidate] = []
    for db, database in keyspace.databases.items():
        size = database.deadlines.count if volatile else database.size()
        if size:
            share = max(1, sampled * size // count)
            candidates += _candidates(keyspace, db, database, policy, share, rng)
    if not policy.endswith("random"):
        candidates.sort()
    tables = _key_tables(keyspace)
    return [(db, at, tables[db].address(at)) for _, db, at in candidates[:keys_max]]


def _key_tables(keyspace: Keyspace) -> dict[int, Table]:
    return {db: database.cache.table for db, database in keyspace.databases.items()}


def probe_victims(keyspace: Keyspace, sampled: list[Sampled], wanted_bytes: int) -> Probe:
    """Probe the candidates that may be needed, and remove the others from `sampled`."""
    probe = Probe()
    for count, (db, position, address) in enumerate(sampled, 1):
        keyspace.databases[db].probe_position(position, probe)
        wanted_bytes -= KEY_BYTES + size_at(address)
        if wanted_bytes <= 0:
            del sampled[count:]
    return probe


def choose_victims(
    keyspace: Keyspace, policy: str, sampled: list[Sampled], wanted_bytes: int
) -> list[tuple[int, bytes]]:
    """Return (database, key) of candidates that together free `wanted_bytes`, or of all of them.

    The keys may have changed since they were sampled.
    """
    chosen: list[tuple[int, bytes]] = []
    tables, volatile = _key_tables(keyspace), policy.startswith("volatile")
    for db, position, address in sampled:
        if wanted_bytes <= 0:
            break
        if db not in tables or position >= tables[db].count:
            continue
        if tables[db].address(position) != address:
            continue
        cached = keyspace.databases[db].cache.head_at(position)
        if (volatile and cached.deadline_ms < 0) or not cached.has_name():
            continue
        chosen.append((db, cached.key))
        wanted_bytes -= memory_of(cached.key, cached.value)
        wanted_bytes -= keyspace.local.index_memory.bytes_of(db, cached.key)
    return chosen


def evict_keys(keyspace: Keyspace, db: int, keys: list[bytes], counters: list[int]) -> int:
    """Evict the keys of `db` whose modification counters still match; return how many.

    A change to another key that shares the counter also spares a key; the next eviction round
    then picks other keys.
    """
    selected_db = keyspace.db_index
    keyspace.select(db)
    unchanged = [
        key
        for key, counter in zip(keys, counters, strict=True)
        if keyspace.database.contains(key) and keyspace.counter(db, key) == counter
    ]
    used_bytes = keyspace.database.used_bytes()
    index_memory = keyspace.local.index_memory
    for key in unchanged:
        index_memory.evicted_bytes += index_memory.bytes_of(db, key)
        if keyspace.delete(key):
            keyspace.notify(EVICTED, b"evicted", key)
    keyspace.local.evicted_bytes += used_bytes - keyspace.database.used_bytes()
    keyspace.local.stats.evicted += len(unchanged)
    keyspace.select(selected_db)
    return len(unchanged)


def sum_keys(keyspace: Keyspace) -> int:
    """Return the number of keys of all databases."""
    return sum([database.size() for database in keyspace.databases.values()])


def _candidates(
    keyspace: Keyspace, db: int, database: Database, policy: str, count: int, rng: Rng
) -> list[Candidate]:
    deadlines = database.deadlines
    if policy == "volatile-ttl":
        return [(deadlines.at(at), db, at) for at in deadlines.earliest(count)]
    size = database.size()
    sampled = {rng.below(size): None for _ in range(count)}
    if policy.startswith("volatile"):
        sampled = {at: None for at in sampled if deadlines.at(at) >= 0}
        if len(sampled) < count:
            for at in deadlines.sample(count - len(sampled), SAMPLES_PER_BUCKET, rng):
                sampled[at] = None
    accesses = keyspace.local.accesses
    if accesses is None or policy.endswith("random"):
        return [(0, db, at) for at in sampled]
    now_ms = max(keyspace.context.leader_ms, keyspace.local.tick_ms)
    known = database.accesses
    if accesses.counts:
        return [(accesses.frequency(known, at, now_ms), db, at) for at in sampled]
    return [(-accesses.idle_ms(known, at, now_ms), db, at) for at in sampled]
