"""Latencies of this tree in the simulator, where only links and disks take time."""

from random import Random
from statistics import median

from bench.harness import delays
from bench.harness.bench import Bench
from bench.latency.loads import KEYS
from bench.report import Figure
from tests.replication.latency.zones import Zones

REQUESTS = 3_000
PINGS = 1_000


def virtual_figures(bench: Bench, reads: int) -> list[Figure]:
    """Send `reads` GETs for each SET, with the delays of this run."""
    active, rate = delays.active(), max(bench.rates)
    assert active is not None
    figures = {
        name: Figure(f"{reads} GETs for each SET: median {name}", "virtual ms")
        for name in ("GET", "SET")
    }
    rng = Random(bench.rng.getrandbits(32))
    requests = [
        f"GET {key}" if rng.randrange(reads + 1) else f"SET {key} value"
        for key in rng.choices(range(KEYS), k=REQUESTS)
    ]
    for consistency in "readindex", "local":
        zones = Zones("--read-consistency", consistency)
        zones.round_trip_ms, zones.sync_ms = active.rtt_ms, active.sync_ms
        with zones:
            times = zones.open_loop(rate, REQUESTS / rate, lambda number: [requests[number]])
            # A client's own link takes a random time.
            ping_ms = median(zones.time_ms(zones.nodes[0], "PING") for _ in range(PINGS))
        for name, figure in figures.items():
            own = [ms for ms, line in zip(times, requests, strict=True) if line.startswith(name)]
            figure.add(f"simulated, {consistency}", max(median(own) - ping_ms, 0))
    return list(figures.values())
