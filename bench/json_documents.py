"""The scenario `json`: JSON.SET and JSON.GET of a 1 KB document, against SET and GET of its text."""

import json
from collections import defaultdict
from statistics import median

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build, running
from bench.report import Figure

BURSTS = 15
CALLS = 480
PIPELINES = (1, 16)
ORDER = {
    "id": 184_467,
    "customer": {"name": "Example Trading", "email": "orders@example.com", "verified": True},
    "items": [
        {"sku": f"A-{n:05}", "title": "A teapot of cast iron", "count": n, "price": 19.95 + n}
        for n in range(9)
    ],
    "tags": ["gift", "express", "fragile"],
    "note": "Please leave the parcel at the reception desk on the second floor. Thank you.",
}
TEXT = json.dumps(ORDER).encode()
# What follows the key in each command
ARGUMENTS = {b"SET": [TEXT], b"JSON.SET": [b"$", TEXT], b"GET": [], b"JSON.GET": [b"$"]}


def json_documents(bench: Bench) -> list[Figure]:
    """Measure the server's CPU time for each command, in interleaved bursts."""
    figures: dict[str, Figure] = {}

    def measure(build: Build) -> None:
        if build.is_redis:  # the reference servers have no JSON
            return
        for pipeline in PIPELINES:
            costs = _costs(bench, build, pipeline)
            for name in (b"SET", b"GET"):
                ours = costs[b"JSON." + name]
                ratio = median([one / other for one, other in zip(ours, costs[name], strict=True)])
                for label, unit, value in (
                    ("CPU of JSON.{0}", "µs", median(ours) * 1e6),
                    ("JSON.{0} against {0}", "×", ratio),
                ):
                    title = (
                        f"{label.format(name.decode())}, {len(TEXT):,} bytes, pipeline {pipeline}"
                    )
                    figures.setdefault(title, Figure(title, unit)).add(build.name, value)

    bench.run_rounds("JSON documents", measure)
    return list(figures.values())


def _costs(bench: Bench, build: Build, pipeline: int) -> dict[bytes, list[float]]:
    costs = defaultdict(list)
    with running(build, bench.scratch, "everysec") as server, Client(server.port) as client:
        for name, arguments in list(ARGUMENTS.items()) * BURSTS:
            calls = [[name, b"%b:%d" % (name[:-3], n), *arguments] for n in range(CALLS)]
            before = server.cpu_seconds_when_idle()
            for first in range(0, CALLS, pipeline):
                client.pipeline(*calls[first : first + pipeline])
            costs[name].append((server.cpu_seconds_when_idle() - before) / CALLS)
    return costs
