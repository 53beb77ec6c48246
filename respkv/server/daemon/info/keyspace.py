"""INFO keyspace, and the estimates that come from a sample of deadlines."""

from typing import Final

from respkv.data.keyspace.database import Database
from respkv.server.node.node import Node

SAMPLED_KEYS: Final = 256  # of one database number, over all partitions
SAMPLED_KEYS_MIN: Final = 8  # of one partition


def keyspace_fields(node: Node) -> dict[str, object]:
    """Return the key counts of the reported replicas, and the estimated mean TTL in milliseconds."""
    sums: dict[int, list[int]] = {}  # by database: keys, deadlines, hashes with deadlines, TTLs
    for replica in node.reported_replicas():
        for number, count, with_deadline, with_field_deadlines in replica.committed_sizes:
            own = sums.setdefault(number, [0, 0, 0, 0])
            own[0] += count
            own[1] += with_deadline
            own[2] += with_field_deadlines
    for number, total_ttl_ms, _, _ in _estimates(node):
        if number in sums:
            sums[number][3] += total_ttl_ms
    return {
        f"db{number}": f"keys={keys},expires={expires},"
        f"avg_ttl={total_ttl_ms // max(1, expires)},subexpiry={hashes}"
        for number, (keys, expires, hashes, total_ttl_ms) in sums.items()
        if keys
    }


def stale_percent(node: Node) -> float:
    """Estimate the percentage of keys with a deadline that have expired and are not removed yet."""
    stale, total = 0.0, 0
    for _, _, expired, count in _estimates(node):
        stale += expired
        total += count
    return 100 * stale / max(1, total)


def _estimates(node: Node) -> list[tuple[int, int, float, int]]:
    """Return (database, sum of TTLs in ms, expired keys, keys with a TTL); the middle two are sampled."""
    replicas, now_ms = node.reported_replicas(), node.runtime.now_ms()
    estimates: list[tuple[int, int, float, int]] = []
    for replica in replicas:
        keyspace, wanted = replica.keyspace, max(SAMPLED_KEYS_MIN, SAMPLED_KEYS // len(replicas))
        for number, db in keyspace.databases.items():
            if count := db.deadlines.count:
                sample, total_ms, expired = _sample(db, wanted), 0, 0
                for deadline_ms in sample:
                    ttl_ms = keyspace.to_unix_ms(deadline_ms) - now_ms
                    total_ms += max(ttl_ms, 0)
                    expired += ttl_ms < 0
                size = max(len(sample), 1)
                estimates.append((number, count * total_ms // size, count * expired / size, count))
    return estimates


def _sample(db: Database, wanted: int) -> list[int]:
    deadlines, size = db.deadlines, db.size()
    found: list[int] = []
    step = size // wanted + 1
    for stride in range(-(-size // step)):
        # The offset varies, since a program may write keys of several kinds in turn.
        position = stride * step + stride % step
        if position < size and (deadline_ms := deadlines.at(position)) >= 0:
            found.append(deadline_ms)
    return found or [deadlines.at(at) for at in deadlines.earliest(wanted)]
