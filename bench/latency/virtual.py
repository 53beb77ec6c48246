"""Prints latencies of this tree in the simulator, where only links and disks take time.

It needs a process of its own, because the simulator cannot run beside compiled modules.
"""

import json
import sys
from random import Random
from statistics import median

from tests.replication.latency.zones import Zones

REQUESTS = 3_000
PINGS = 1_000


def medians_ms(
    rtt_ms: float, sync_ms: float, rate: int, reads: int, keys: int, seed: int
) -> list[tuple[str, str, float]]:
    """Send `reads` GETs for each SET; return each command, setting and median."""
    rng = Random(seed)
    requests = [
        f"GET {key}" if rng.randrange(reads + 1) else f"SET {key} value"
        for key in rng.choices(range(keys), k=REQUESTS)
    ]
    found = []
    for consistency in "readindex", "local":
        zones = Zones("--read-consistency", consistency)
        zones.round_trip_ms, zones.sync_ms = rtt_ms, sync_ms
        with zones:
            times = zones.open_loop(rate, REQUESTS / rate, lambda number: [requests[number]])
            # A client's own link takes a random time.
            ping_ms = median(zones.time_ms(zones.nodes[0], "PING") for _ in range(PINGS))
        for name in "GET", "SET":
            own = [ms for ms, line in zip(times, requests, strict=True) if line.startswith(name)]
            found.append((name, consistency, max(median(own) - ping_ms, 0)))
    return found


if __name__ == "__main__":
    print(json.dumps(medians_ms(*json.loads(sys.argv[1]))))
