"""INFO activity: cumulative latency histograms, from which the dashboard computes percentiles.

The percentiles of INFO latencystats cover the whole uptime, exclude fsync and replication, and
cannot be combined across nodes. Histograms can be subtracted and added.
"""

from typing import Final

from respkv.data.commands.table import READONLY, lookup
from respkv.data.keyspace.command_stats import (
    MICROSECOND,
    CommandStats,
    CommandTimes,
    bucket_upper_bound,
)

MERGED_BUCKETS: Final = 4  # a power of two; a reported bucket is then at most 12.5 % wide


def activity_fields(stats: CommandStats, own_clients: int) -> dict[str, object]:
    """Return the fields of the section."""
    reads = [
        times
        for name, times in stats.spent.items()
        if (command := lookup(name.encode())) is not None and command.flags & READONLY
    ]
    return {
        "http_clients": own_clients,
        "observer_calls": ",".join([f"{name}={calls}" for name, calls in stats.observed.items()]),
        "write_wait_histogram_usec": _histogram([stats.waits.write]),
        "read_wait_histogram_usec": _histogram([stats.waits.read]),
        "read_execution_histogram_usec": _histogram(reads),
    }


def _histogram(parts: list[CommandTimes]) -> str:
    """Format the sum of histograms as `upper bound=calls,...`."""
    merged: dict[int, int] = {}
    for times in parts:
        for bucket, calls in times.durations().items():
            bound = bucket_upper_bound(bucket | (MERGED_BUCKETS - 1)) // MICROSECOND + 1
            merged[bound] = merged.get(bound, 0) + calls
    return ",".join([f"{bound}={merged[bound]}" for bound in sorted(merged)])
