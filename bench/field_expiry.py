"""The `field-expiry` scenario: client pauses while a million hash fields expire at once."""

import time

from bench.harness.bench import Bench
from bench.harness.client import Client, probe
from bench.harness.processes import Build, running
from bench.report import Figure

FIELDS = 1_000_000
BATCH = 1_000  # fields in one pipeline
FILL_SECONDS = 30
# The fields of a hash that expire, and whether it has one more, which prevents freeing it whole.
SHAPES = {
    "all of one hash": (FIELDS, False),
    "all but one of one hash": (FIELDS, True),
    "in 100,000 hashes": (10, True),
}


def field_expiry(bench: Bench) -> list[Figure]:
    """Measure the longest SET from just before the deadline until all fields are removed."""
    figures = {
        name: Figure(f"longest pause, 1,000,000 fields expire: {name}", "ms") for name in SHAPES
    }

    def measure(build: Build) -> None:
        if build.is_redis:  # Redis 7.0 has no field expiry
            return
        for name, shape in SHAPES.items():
            with running(build, bench.scratch, "everysec") as server, Client(server.port) as client:
                deadline = time.time() + FILL_SECONDS
                _fill(client, *shape, round(deadline * 1000))
                if time.time() > deadline - 1:
                    raise RuntimeError(f"writing the fields took more than {FILL_SECONDS} s")
                time.sleep(deadline - 0.5 - time.time())
                longest_ms = 0.0
                while b"expired_fields:%d" % FIELDS not in client.call(b"INFO", b"stats"):
                    longest_ms = max(longest_ms, probe(server.port, 2)[-1])
                figures[name].add(build.name, longest_ms)

    bench.run_rounds("field-expiry", measure)
    return list(figures.values())


def _fill(client: Client, per_hash: int, has_lasting: bool, deadline_ms: int) -> None:
    width = min(per_hash, BATCH)
    options = [b"PXAT", b"%d" % deadline_ms, b"FIELDS", b"%d" % width]
    for batch in range(0, FIELDS, BATCH):
        argvs = []
        for first in range(batch, batch + BATCH, width):
            key = b"hash:%d" % (first // per_hash)
            items = [
                word for at in range(first, first + width) for word in (b"f:%d" % at, b"value")
            ]
            argvs.append([b"HSETEX", key, *options, *items])
            if has_lasting:
                argvs.append([b"HSET", key, b"lasting", b"value"])
        client.pipeline(*argvs)
