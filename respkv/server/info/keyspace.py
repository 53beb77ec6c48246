"""INFO keyspace, and the estimates that come from a sample of deadlines."""

from collections import Counter
from collections.abc import Iterator
from statistics import fmean
from typing import Final

from respkv.node.node import Node

SAMPLED_KEYS: Final = 256  # of one database number, over all partitions
SAMPLED_KEYS_MIN: Final = 8  # of one partition


def keyspace_fields(node: Node) -> dict[str, object]:
    """Return the key counts of the reported replicas, and the estimated mean TTL in milliseconds."""
    keys: Counter[int] = Counter()
    expires: Counter[int] = Counter()
    hashes: Counter[int] = Counter()
    total_ttl_ms: Counter[int] = Counter()
    for replica in node.reported_replicas():
        for number, count, with_deadline, with_field_deadlines in replica.committed_sizes:
            keys[number] += count
            expires[number] += with_deadline
            hashes[number] += with_field_deadlines
    for number, count, ttls_ms in _sampled_ttls(node):
        total_ttl_ms[number] += int(count * fmean([max(0, ttl_ms) for ttl_ms in ttls_ms]))
    return {
        f"db{number}": f"keys={count},expires={expires[number]},"
        f"avg_ttl={total_ttl_ms[number] // max(1, expires[number])},subexpiry={hashes[number]}"
        for number, count in keys.items()
        if count
    }


def stale_percent(node: Node) -> float:
    """Estimate the percentage of keys with a deadline that have expired and are not removed yet."""
    stale, total = 0.0, 0
    for _, count, ttls_ms in _sampled_ttls(node):
        stale += count * fmean([ttl_ms < 0 for ttl_ms in ttls_ms])
        total += count
    return 100 * stale / max(1, total)


def _sampled_ttls(node: Node) -> Iterator[tuple[int, int, list[int]]]:
    """Yield the number of each database with deadlines, their count, and a sample of TTLs."""
    replicas, now_ms = node.reported_replicas(), node.runtime.now_ms()
    for replica in replicas:
        keyspace, wanted = replica.keyspace, max(SAMPLED_KEYS_MIN, SAMPLED_KEYS // len(replicas))
        for number, db in keyspace.databases.items():
            deadlines = db.deadlines
            if not deadlines.count:
                continue
            positions = range(0, db.size(), db.size() // wanted + 1)
            found = [each for each in map(deadlines.at, positions) if each >= 0]
            found = found or list(map(deadlines.at, deadlines.earliest(wanted)))
            ttls_ms = [keyspace.to_unix_ms(each) - now_ms for each in found]
            yield number, deadlines.count, ttls_ms or [0]
