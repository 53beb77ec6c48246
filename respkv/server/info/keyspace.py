"""INFO keyspace, and the estimates that come from a sample of deadlines."""

from collections.abc import Iterator
from typing import Final

from respkv.node.node import Node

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
    for number, count, ttls_ms in _sampled_ttls(node):
        if number in sums:
            sums[number][3] += int(count * _mean([max(0, ttl_ms) for ttl_ms in ttls_ms]))
    return {
        f"db{number}": f"keys={keys},expires={expires},"
        f"avg_ttl={total_ttl_ms // max(1, expires)},subexpiry={hashes}"
        for number, (keys, expires, hashes, total_ttl_ms) in sums.items()
        if keys
    }


def stale_percent(node: Node) -> float:
    """Estimate the percentage of keys with a deadline that have expired and are not removed yet."""
    stale, total = 0.0, 0
    for _, count, ttls_ms in _sampled_ttls(node):
        stale += count * _mean([1 if ttl_ms < 0 else 0 for ttl_ms in ttls_ms])
        total += count
    return 100 * stale / max(1, total)


def _mean(numbers: list[int]) -> float:
    return float(sum(numbers)) / len(numbers)


def _sampled_ttls(node: Node) -> Iterator[tuple[int, int, list[int]]]:
    """Yield the number of each database with deadlines, their count, and a sample of TTLs."""
    replicas, now_ms = node.reported_replicas(), node.runtime.now_ms()
    for replica in replicas:
        keyspace, wanted = replica.keyspace, max(SAMPLED_KEYS_MIN, SAMPLED_KEYS // len(replicas))
        for number, db in keyspace.databases.items():
            deadlines = db.deadlines
            if not deadlines.count:
                continue
            step = db.size() // wanted + 1
            sample = [deadlines.at(at * step) for at in range(-(-db.size() // step))]
            found = [each for each in sample if each >= 0]
            found = found or [deadlines.at(at) for at in deadlines.earliest(wanted)]
            ttls_ms = [keyspace.to_unix_ms(each) - now_ms for each in found]
            yield number, deadlines.count, ttls_ms or [0]
