"""The scenarios `search`, `search-vectors` and `search-restart`: queries, and building an index.

`--keys` sets the numbers of documents. Each query has about `MATCHES` matches at any size.
"""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from math import isqrt
from random import Random
from statistics import median

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build, Server, running
from bench.report import Figure

MATCHES = 100
DIMENSIONS = 384
VECTOR_FIELD = b"v VECTOR FLAT 6 TYPE FLOAT32 DIM %d DISTANCE_METRIC COSINE" % DIMENSIONS
TEXT_WORDS = 50
VOCABULARY = 50_000
BURSTS = 15
Argv = list[bytes]
Measurements = dict[tuple[str, str], float]  # by name and unit

# It has its own process, because the number of BLAS threads is fixed at import.
BARE_PRODUCT = """
import statistics, time, timeit, numpy
matrix = numpy.random.default_rng(1).random((%d, %d), "f4")
times = timeit.repeat(lambda: matrix @ matrix[0], timer=time.process_time, number=1, repeat=30)
print(statistics.median(times))
"""


def search(bench: Bench) -> list[Figure]:
    """Measure tag and range queries against GET, and the pauses and memory of their index."""
    return _run(bench, "documents", [100_000, 1_000_000], _measure_filters)


def search_vectors(bench: Bench) -> list[Figure]:
    """Measure KNN against a bare numpy product, and the pauses and memory of its index."""
    return _run(bench, "vectors", [100_000], _measure_vectors)


def search_restart(bench: Bench) -> list[Figure]:
    """Measure how long a restarted node takes to answer a search of texts and vectors."""
    return _run(bench, "texts with vectors", [200_000], _measure_restart)


def _run(
    bench: Bench,
    noun: str,
    sizes: list[int],
    measure: Callable[[Server, Client, Random, int], Measurements],
) -> list[Figure]:
    figures: dict[str, Figure] = {}

    def measure_build(build: Build) -> None:
        if build.is_redis:  # the reference servers have no search
            return
        for count in bench.keys or sizes:
            with running(build, bench.scratch, "everysec") as server, Client(server.port) as client:
                for (name, unit), value in measure(server, client, bench.rng, count).items():
                    title = f"{count:,} {noun}: {name}"
                    figures.setdefault(title, Figure(title, unit)).add(build.name, value)

    bench.run_rounds(f"search of {noun}", measure_build)
    return list(figures.values())


def _measure_filters(server: Server, client: Client, rng: Random, count: int) -> Measurements:
    # The distinct tags of each field, which is named after the selective part of its query.
    tags = {"tag": count // MATCHES // 2, "range": 10, "intersection": isqrt(count // MATCHES)}

    def fields() -> Argv:
        pairs = [f"{name} t{rng.randrange(values)}" for name, values in tags.items()]
        return f"{' '.join(pairs)} n {rng.randrange(count)}".encode().split()

    def query(name: str) -> Argv:
        width = MATCHES * tags[name]
        low = rng.randrange(count - width + 1)
        text = f"@{name}:{{t{rng.randrange(tags[name])}}} @n:[{low} {low + width}]"
        return [b"FT.SEARCH", b"index", text.encode(), b"DIALECT", b"2"]

    results = _build(server, client, count, fields, b"tag TAG range TAG intersection TAG n NUMERIC")
    for name in tags:
        costs, ratios = [], []
        for _ in range(BURSTS):
            costs.append(_cpu_seconds(server, client, partial(query, name), 100))
            ratios.append(costs[-1] / _cpu_seconds(server, client, lambda: [b"GET", b"probe"], 300))
        results[f"CPU of a query, selective {name}", "µs"] = median(costs) * 1e6
        results[f"query against GET, selective {name}", "×"] = median(ratios)
    grouping = b"FT.AGGREGATE index * GROUPBY 1 @range REDUCE COUNT 0 REDUCE AVG 1 @n".split()
    if client.call(b"COMMAND", b"INFO", grouping[0]):  # earlier releases lack it
        pause, seconds = _longest_pause(server, partial(client.call, *grouping))
        results["longest pause while all are grouped", "ms"] = pause * 1e3
        results["time to group all by a tag", "s"] = seconds
    return results


def _measure_restart(server: Server, client: Client, rng: Random, count: int) -> Measurements:
    import numpy as np

    generator = np.random.default_rng(rng.getrandbits(32))

    def fields() -> Argv:
        words = [b"w%d" % (at % VOCABULARY) for at in generator.zipf(1.1, TEXT_WORDS).tolist()]
        vector = generator.standard_normal(DIMENSIONS, np.float32).tobytes()
        return [b"text", b" ".join(words), b"v", vector]

    results = _build(server, client, count, fields, b"text TEXT " + VECTOR_FIELD)
    server.snapshot()
    server.stop()
    began = time.perf_counter()
    server.start()
    with Client(server.port) as restarted:
        _await_index(restarted, b"index")
    results["restart until the index is built", "s"] = time.perf_counter() - began
    results["CPU of that restart", "s"] = server.cpu_seconds()
    return results


def knn_query(vector: bytes) -> Argv:
    """Return the query for the ten nearest vectors."""
    options = b"SORTBY d RETURN 1 d DIALECT 2 PARAMS 2 v".split()
    return [b"FT.SEARCH", b"index", b"*=>[KNN 10 @v $v AS d]", *options, vector]


def _measure_vectors(server: Server, client: Client, rng: Random, count: int) -> Measurements:
    import numpy as np

    generator = np.random.default_rng(rng.getrandbits(32))

    def fields() -> Argv:
        return [b"v", generator.standard_normal(DIMENSIONS, np.float32).tobytes()]

    def query() -> Argv:
        return knn_query(fields()[1])

    results = _build(server, client, count, fields, VECTOR_FIELD)
    cost = median(_cpu_seconds(server, client, query, 2) for _ in range(BURSTS))
    bare = subprocess.check_output(
        [sys.executable, "-c", BARE_PRODUCT % (count, DIMENSIONS)],
        env={**os.environ, "OPENBLAS_NUM_THREADS": "1"},
    )
    results["CPU of KNN 10", "ms"] = cost * 1e3
    pauses = [_longest_pause(server, partial(client.call, *query()))[0] for _ in range(BURSTS)]
    results["longest pause during a KNN, median", "ms"] = median(pauses) * 1e3
    results["KNN against a bare numpy product", "×"] = cost / float(bare)
    return results


def _build(
    server: Server, client: Client, count: int, fields: Callable[[], Argv], schema: bytes
) -> Measurements:
    """Write the documents, and then index them while another client reads."""
    client.call(b"SET", b"probe", b"x" * 64)
    # The first index imports the libraries, whose memory is not that of an index.
    first_pause, _ = _create(server, client, b"empty", b"PREFIX 1 none SCHEMA " + schema)
    for first in range(0, count, 1000):
        numbers = range(first, min(first + 1000, count))
        client.pipeline(*([b"HSET", b"doc:%d" % number, *fields()] for number in numbers))
    server.snapshot()
    resident = server.resident_bytes(["Anon"])
    pause, seconds = _create(server, client, b"index", b"PREFIX 1 doc: SCHEMA " + schema)
    growth = server.resident_bytes(["Anon"]) - resident
    info = client.call(b"FT.INFO", b"index").split()
    reported = float(info[info.index(b"total_index_memory_sz_mb") + 1])
    return {
        ("longest pause while the libraries load", "ms"): first_pause * 1e3,
        ("longest pause during the build", "ms"): pause * 1e3,
        ("time to build the index", "s"): seconds,
        ("reported memory of the index", "MiB"): reported,
        ("growth of resident memory", "MiB"): growth / 2**20,
    }


def _create(server: Server, client: Client, name: bytes, definition: bytes) -> tuple[float, float]:
    """Create an index; return the longest GET until it is complete, and the time until then."""

    def create() -> None:
        client.call(b"FT.CREATE", name, *definition.split())
        _await_index(client, name)

    return _longest_pause(server, create)


def _await_index(client: Client, name: bytes) -> None:
    while b" indexing 0 " not in client.call(b"FT.INFO", name):
        time.sleep(0.1)


def _longest_pause(server: Server, work: Callable[[], object]) -> tuple[float, float]:
    """Return the longest GET of another client during the work, and the work's duration."""
    longest, started = 0.0, time.perf_counter()
    with Client(server.port) as other, ThreadPoolExecutor(1) as pool:
        job = pool.submit(work)
        while not job.done():
            before = time.perf_counter()
            other.call(b"GET", b"probe")
            longest = max(longest, time.perf_counter() - before)
        job.result()
    return longest, time.perf_counter() - started


def _cpu_seconds(server: Server, client: Client, make: Callable[[], Argv], calls: int) -> float:
    """Return the server's CPU time for one call, without pipelining."""
    argvs = [make() for _ in range(calls)]
    before = server.cpu_seconds_when_idle()
    for argv in argvs:
        client.call(*argv)
    return (server.cpu_seconds_when_idle() - before) / calls
