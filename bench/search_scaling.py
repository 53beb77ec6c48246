"""The scenario `search-scaling`: searches in a cluster, from the busiest node's CPU time.

As in `write-scaling`, several requests are in flight for each node, and share its turns. The clients
are spread over the nodes, or all use one, as with redis-py. A single client shows the cost without
that sharing. What a node uses without requests is subtracted. `--keys` sets the number of vectors.

Left out: the network. The results are ratios of CPU time, not measured rates.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import batched, cycle, islice, product
from random import Random
from statistics import median

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build, MeasuredProcess, running
from bench.harness.three_nodes import SLOTS, RespkvNodes, cluster_directory, running_nodes
from bench.report import Figure
from bench.search import DIMENSIONS, VECTOR_FIELD, Argv, knn_query
from respkv.data.keyspace.slots import slot_of

VECTORS = 300_000
DOCUMENTS = 10_000
MATCHES = 5
BURSTS = 7
CLIENTS = 36  # a multiple of the nodes
SETTLING_SECONDS = 12  # after a build, the nodes save their indexes
ALONE = "a standalone server"
KNN_NODES, FEW_MATCHES_NODES = 9, 3
WORD = f"a word with {MATCHES} matches"
SPREAD = f"{CLIENTS} clients at all nodes"
# The nodes that get queries, and how many are in flight.
PATTERNS = {
    SPREAD: (slice(None), CLIENTS),
    f"{CLIENTS} clients at one node": (slice(1), CLIENTS),
    "one client at one node": (slice(1), 1),
}


def knn_subject(vectors: int) -> str:
    """Return the name of the vector query."""
    return f"KNN 10 over {vectors:,} vectors"


def cpu_name(subject: str, pattern: str, nodes: int) -> str:
    """Return the name of the figure for all nodes together."""
    return f"{subject}, {pattern}: CPU of {ALONE if nodes == 1 else f'all {nodes} nodes'}"


def share_name(subject: str, pattern: str, nodes: int) -> str:
    """Return the name of the figure that compares the busiest node with one server."""
    return f"{subject}, {pattern}: the busiest of {nodes} nodes ÷ {ALONE}"


def search_scaling(bench: Bench) -> list[Figure]:
    """Measure KNN on nine nodes, and queries with few matches on three, against one server."""
    figures: dict[str, Figure] = {}

    def compare(build: Build, count: int, load: _Load) -> None:
        def record(name: str, unit: str, value: float) -> None:
            figures.setdefault(name, Figure(name, unit)).add(build.name, value)

        with (
            _deployment(bench, build, 1, load) as alone,
            _deployment(bench, build, count, load) as nodes,
        ):
            for (subject, query), pattern in product(load.queries.items(), PATTERNS):
                measure_on = partial(_cpu_per_query, query, load.repeats, *PATTERNS[pattern])
                bursts = [measure_on(alone) + measure_on(nodes) for _ in range(BURSTS)]
                base, *by_node = map(median, zip(*bursts, strict=True))
                busiest = max(by_node)
                record(cpu_name(subject, pattern, 1), "µs", base)
                record(f"{subject}, {pattern}: CPU of the busiest of {count} nodes", "µs", busiest)
                record(cpu_name(subject, pattern, count), "µs", sum(by_node))
                record(share_name(subject, pattern, count), "", busiest / base)

    def measure(build: Build) -> None:
        if not build.is_redis:
            compare(build, FEW_MATCHES_NODES, _few_matches(bench.rng))
            for count in bench.keys or [VECTORS]:
                compare(build, KNN_NODES, _vectors(bench.rng, count))

    bench.run_rounds("search scaling", measure)
    return list(figures.values())


class _Load:
    """An index with its documents, and its queries by name."""

    def __init__(
        self, schema: bytes, count: int, fields: Callable[[int], Argv], repeats: int
    ) -> None:
        self.schema, self.count, self.fields, self.repeats = schema, count, fields, repeats
        self.queries: dict[str, Callable[[], Argv]] = {}


def _vectors(rng: Random, count: int) -> _Load:
    import numpy as np

    generator = np.random.default_rng(rng.getrandbits(32))

    def vector() -> bytes:
        return generator.standard_normal(DIMENSIONS, np.float32).tobytes()

    load = _Load(VECTOR_FIELD, count, lambda _: [b"v", vector()], CLIENTS)
    load.queries[knn_subject(count)] = lambda: knn_query(vector())
    return load


def _few_matches(rng: Random) -> _Load:
    def fields(number: int) -> Argv:
        return (b"tag t%d text w%d" % (number // MATCHES, number // MATCHES)).split()

    def query(text: bytes) -> Argv:
        return [b"FT.SEARCH", b"index", text % rng.randrange(DOCUMENTS // MATCHES)]

    load = _Load(b"tag TAG text TEXT", DOCUMENTS, fields, 5 * CLIENTS)
    load.queries[f"a tag with {MATCHES} matches"] = partial(query, b"@tag:{t%d}")
    load.queries[WORD] = partial(query, b"w%d")  # takes two passes
    return load


_Nodes = dict[int, MeasuredProcess]  # by port


@contextmanager
def _deployment(bench: Bench, build: Build, count: int, load: _Load) -> Iterator[_Nodes]:
    """Run a standalone server or a cluster, all of whose replicas have built the index."""
    processes: _Nodes
    with ExitStack() as stack:
        if count == 1:
            server = stack.enter_context(running(build, bench.scratch, "everysec"))
            processes, leaders = {server.port: server}, [server.port] * SLOTS
        else:
            home = stack.enter_context(cluster_directory(bench.scratch))
            # Nodes that share two cores while they load would otherwise have elections.
            cluster = RespkvNodes(
                build, home, "--cluster-election-timeout-ms", "10000", count=count
            )
            cluster.set_appendfsync("everysec")
            stack.enter_context(running_nodes(cluster))
            processes, leaders = {node.port: node for node in cluster.nodes}, cluster.slot_leaders()
        clients = {port: stack.enter_context(Client(port)) for port in processes}
        for numbers in batched(range(load.count), 2_000, strict=False):
            writes = defaultdict(list)
            for key, number in [(b"doc:%d" % number, number) for number in numbers]:
                writes[leaders[slot_of(key)]].append([b"HSET", key, *load.fields(number)])
            for port, commands in writes.items():
                clients[port].pipeline(*commands)
        first = clients[leaders[0]]
        first.call(b"FT.CREATE", b"index", b"SCHEMA", *load.schema.split())
        while b" indexing 0 " not in (info := first.call(b"FT.INFO", b"index")) or any(
            [client.info("search_pending_keys") != "0" for client in clients.values()]
        ):
            time.sleep(1)
        if b" num_docs %d " % load.count not in info:
            raise RuntimeError(f"the index lacks documents: {info!r}")
        time.sleep(SETTLING_SECONDS)
        if count > 1:
            cluster.wait_ready()
        yield processes


def _cpu_per_query(
    query: Callable[[], Argv], repeats: int, asked: slice, in_flight: int, nodes: _Nodes
) -> list[float]:
    """Return each node's µs for one query."""

    def seconds() -> list[float]:
        return [process.cpu_seconds_when_idle() for process in nodes.values()]

    with ExitStack() as stack:
        ports = islice(cycle(list(nodes)[asked]), in_flight)
        clients = [stack.enter_context(Client(port)) for port in ports]
        for client in clients:
            client.call(b"PING")
        queries, before, began = [query() for _ in range(repeats)], seconds(), time.monotonic()
        for batch in batched(queries, in_flight, strict=True):
            for client, argv in zip(clients, batch, strict=True):
                client.send(argv)
            for client in clients:
                client.reply()
        loaded, elapsed = seconds(), time.monotonic() - began
        time.sleep(elapsed)
        times = zip(before, loaded, seconds(), strict=True)
    return [(middle - start - (end - middle)) / repeats * 1e6 for start, middle, end in times]
