"""The size and request rate of each partition, from two samples of the nodes' INFO."""

from collections import Counter
from typing import NamedTuple

from respkv.replication.cluster.info_parser import partitions_in
from respkv.tools.admin.health import Fields


class PartitionLoad(NamedTuple):
    """A figure is None without a leader."""

    leader: str | None = None  # a node id
    keys: int | None = None
    bytes: int | None = None
    calls_per_second: float | None = None


def partition_loads(
    before: dict[str, Fields], after: dict[str, Fields], seconds: float
) -> dict[int, PartitionLoad]:
    """Return the partitions that have a leader. Both samples are keyed by node id."""
    calls: Counter[int] = Counter()
    leaders = []
    for node_id, fields in after.items():
        earlier = {row["partition"]: row for row in partitions_in(before.get(node_id, {}))}
        for row in partitions_in(fields):
            now = row.get("calls", 0)
            calls[row["partition"]] += max(
                now - earlier.get(row["partition"], row).get("calls", 0), 0
            )
            if row["role"] == "leader":
                leaders.append((node_id, row))
    return {
        row["partition"]: PartitionLoad(
            node_id,
            row.get("keys"),
            row.get("bytes"),
            round(calls[row["partition"]] / seconds, 1) if "calls" in row else None,
        )
        for node_id, row in sorted(leaders, key=lambda each: each[1]["term"])
    }
