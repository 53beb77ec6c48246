"""The CPU time of commands that miss the cache. README.md in this directory has the method."""

import contextlib
import statistics
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from bench.applications.driver import WARM_UP_SHARE, run_units, scale_snapshot_threshold
from bench.applications.units import Prepared, prepare_encoded
from bench.cpu.deployment import SNAPSHOT_THRESHOLD_FACTOR
from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.one_node import OneNode
from bench.harness.processes import Build
from bench.harness.three_nodes import cluster_directory, running_nodes
from bench.report import VALKEY, Figure
from bench.storage.loads import GET, in_order, send, template
from bench.storage.meters import Figures
from bench.storage.page_cache import evict_files, load_records

KEYS = 400_000  # There are this many strings, and as many hashes.
CACHE_KB = 24 << 10
CACHED_SHARE = 0.05  # This share of the strings fits in the cache.
LONG_SHARE = 0.5  # The number of long values is this share of the number of strings.
VALUE_BYTES, LONG_VALUE_BYTES = 100, 2048
CLIENTS, LONG_CLIENTS, PIPELINE = 20, 50, 16
MISSES_SECONDS = 0.3
# A longer burst would bring much of the evicted files back into the page cache.
BURST_SECONDS = 0.1
# A burst is prepared for these rates. A faster server repeats keys, which may then be cached.
UNITS_PER_SECOND, PIPELINES_PER_SECOND = 100_000, 40_000
# A burst from the page cache may read one page in 1,000 requests, such as file system metadata.
STRAY_BYTES_MAX = 4
ATTEMPTS = 5
CACHING_READS = 3  # A full cache takes a string only after repeated, recent misses.
METHOD = "# misses leaves out checkpoints and AOF rewrites; see bench/storage/README.md"


def _on_hash(name: bytes, *arguments: bytes) -> bytes:
    return template(name, *arguments).replace(b"key:", b"obj:")


# In a burst, each client puts a new number in place of STAMP, so that its writes change the values.
STAMP = b"#" * 12
SET = template(b"SET", STAMP.ljust(VALUE_BYTES, b"x"))
SET_LONG = template(b"SET", b"x" * LONG_VALUE_BYTES)
SET_HASH = _on_hash(b"HSET", b"user", b"12345", b"token", b"x" * 32, b"cart", b"0", b"seen", STAMP)
USE_HASH = [_on_hash(b"HGETALL"), _on_hash(b"HSET", b"seen", STAMP), _on_hash(b"EXPIRE", b"86400")]


class Work(NamedTuple):
    """A load of requests on uniformly chosen keys. A request is some commands on one key."""

    name: str
    commands: Sequence[bytes]
    keys: int
    clients: int = CLIENTS
    pipeline: int = PIPELINE
    from_device: bool = False
    fits_cache: bool = False


class Cost(NamedTuple):
    """What one request costs."""

    cpu_us: float
    cache_misses: float
    device_bytes: float


class WrongSource(Exception):
    """The records did not come from where the figure's name says, so it must not be reported."""


Servers = dict[Build, OneNode]
Bursts = dict[Build, list[Cost]]


def misses(bench: Bench) -> list[Figure]:
    """Measure misses from the device against the page cache, and from there against Valkey."""
    found = []
    for keys in bench.keys or [KEYS]:
        found += _long_values(bench, keys)
        found += _short_values(bench, keys)
    return found


def _long_values(bench: Bench, keys: int) -> list[Figure]:
    count = max(1, int(keys * LONG_SHARE))
    figures = Figures(f"{count:,} values of 2 KB")
    warm = Work("GET from the page cache", [GET], count, LONG_CLIENTS, 1)
    cold = warm._replace(name="GET from the device", from_device=True)
    works, refused = [warm, cold], []
    with _filled(bench, bench.respkv_builds(), keys, [SET_LONG], count) as servers:
        _warm_up(bench, servers, warm)
        for number in range(bench.rounds):
            costs = {}
            for work in list(works):
                try:
                    costs[work.name] = _measure_round(bench, servers, work, number, figures)
                except WrongSource as error:
                    works.remove(work)
                    refused.append(_not_measured(bench, work, error))
            for build in servers if len(works) == 2 else ():
                ratio = _median_ratio(costs[cold.name][build], costs[warm.name][build])
                figures.add(build, f"{cold.name}, relative to the page cache", ratio, "×")
    return figures.all() + refused


def _short_values(bench: Bench, keys: int) -> list[Figure]:
    figures, refused = Figures(f"{keys:,} strings and hashes"), []
    cached = max(1, int(keys * CACHED_SHARE))
    # The loads that cause compaction come last, so that it does not count towards the others.
    works = [
        Work(f"GET -P {PIPELINE} from the page cache", [GET], keys),
        Work(f"GET -P {PIPELINE} within the cache", [GET], cached, fits_cache=True),
        Work(f"SET -P {PIPELINE} within the cache", [SET], cached, fits_cache=True),
        Work("HGETALL, HSET and EXPIRE", USE_HASH, keys, pipeline=1),
        Work(f"SET -P {PIPELINE} beyond the cache", [SET], keys),
    ]
    with _filled(bench, bench.builds, keys, [SET, SET_HASH], keys) as servers:
        valkey = next((build for build in servers if build.name == VALKEY), None)
        for work in works:
            _warm_up(bench, servers, work)
            for number in range(bench.rounds):
                try:
                    costs = _measure_round(bench, servers, work, number, figures)
                except WrongSource as error:
                    refused.append(_not_measured(bench, work, error))
                    break
                if valkey is not None:
                    for build in bench.respkv_builds():
                        ratio = _median_ratio(costs[build], costs[valkey])
                        figures.add(build, f"{work.name}, relative to {VALKEY}", ratio, "×")
    return figures.all() + refused


def _not_measured(bench: Bench, work: Work, error: WrongSource) -> Figure:
    figure = Figure(f"{work.name} is not measured: {error}", "")
    bench.say(figure.name)
    return figure


def _median_ratio(own: list[Cost], other: list[Cost]) -> float:
    return statistics.median(a.cpu_us / b.cpu_us for a, b in zip(own, other, strict=True))


@contextlib.contextmanager
def _filled(
    bench: Bench, builds: list[Build], keys: int, writes: list[bytes], count: int
) -> Iterator[Servers]:
    """Run the builds, and apply each write to `count` keys. The cache shrinks with `keys`."""
    cache = f"{max(1, CACHE_KB * min(keys, KEYS) // KEYS)}kb"

    def fill(build: Build) -> None:
        server = servers[build]
        scale_snapshot_threshold(server, build.is_redis, SNAPSHOT_THRESHOLD_FACTOR)
        for write in writes:
            send(server.port, in_order([write], count))
        with Client(server.port) as client:
            # The load generator would accept the null replies for missing keys.
            if int(client.call(b"DBSIZE")) != count * len(writes):
                raise RuntimeError(f"{build.name} has lost keys")
            if not build.is_redis:
                client.call(b"SAVE")  # Only synced pages can be evicted from the page cache.

    with contextlib.ExitStack() as stack:
        servers: Servers = {}
        for build in builds:
            home = stack.enter_context(cluster_directory(bench.scratch))
            options = [] if build.is_redis else ["--cache-memory", cache]
            servers[build] = OneNode(build, home, *options)
            stack.enter_context(running_nodes(servers[build]))
        bench.say(f"misses: writing {count * len(writes):,} keys")
        with ThreadPoolExecutor() as pool:
            list(pool.map(fill, builds))
        yield servers


def _warm_up(bench: Bench, servers: Servers, work: Work) -> None:
    """Replace the content of the cache that the previous load has left."""
    prepared = _prepare(bench, work, 2 * BURST_SECONDS)
    for build, server in servers.items():
        if not build.is_redis:
            load_records(server.nodes[0].directory)
            if work.fits_cache:
                reads = ((data, 2 * count) for data, count in in_order([GET], work.keys))
                send(server.port, (each for each in reads for _ in range(CACHING_READS)), 1)
            run_units(server, prepared, 2 * BURST_SECONDS)


def _measure_round(
    bench: Bench, servers: Servers, work: Work, number: int, figures: Figures
) -> Bursts:
    """Send the same bursts to each server in turn, and record the medians of their costs."""
    # Without --seconds, `until_snapshot` is set.
    seconds = MISSES_SECONDS if bench.until_snapshot else bench.seconds
    bursts = max(1, round(seconds / BURST_SECONDS))
    costs: Bursts = defaultdict(list)
    for build, server in servers.items():
        if not (build.is_redis or work.from_device):
            load_records(server.nodes[0].directory)
    for burst in range(bursts):
        prepared = _prepare(bench, work, seconds / bursts)
        for build in bench.builds_of_round(number * bursts + burst):
            if build in servers:
                cost = _verified_burst(bench, servers[build], work, prepared, seconds / bursts)
                costs[build].append(cost)
    for build, server in servers.items():
        median = Cost(*map(statistics.median, zip(*costs[build], strict=True)))
        figure = figures.add(build, f"{work.name}, CPU", median.cpu_us, "µs")
        figure.commands |= {"method": METHOD, build.name: server.command_line()}
        if not build.is_redis:
            figures.add(build, f"{work.name}, cache misses", 100 * median.cache_misses, "%")
        if work.from_device:
            figures.add(build, f"{work.name}, read", median.device_bytes, "bytes")
    return costs


def _prepare(bench: Bench, work: Work, seconds: float, name: str = "burst") -> Prepared:
    """Draw new keys for a burst. Those of an earlier burst could still be in the cache."""
    rate = UNITS_PER_SECOND if work.pipeline == 1 else PIPELINES_PER_SECOND
    units = max(1, int(rate * seconds * (1 + WARM_UP_SHARE) / work.clients))
    pipeline = b"".join(work.commands) * work.pipeline

    def units_of(_: int) -> list[bytes]:
        # One format operation makes all of a client's units, which have the same length.
        keys = bench.rng.choices(range(work.keys), k=units * work.pipeline)
        stamped = pipeline.replace(STAMP, b"%012d" % bench.rng.getrandbits(32))
        data = stamped * units % tuple([key for key in keys for _ in work.commands])
        size = len(data) // units
        return [data[start : start + size] for start in range(0, len(data), size)]

    replies = len(work.commands) * work.pipeline
    return prepare_encoded(bench.scratch / f"{name}.units", work.clients, replies, units_of)


def _verified_burst(
    bench: Bench, server: OneNode, work: Work, prepared: Prepared, seconds: float
) -> Cost:
    """Return the cost in a burst that has read its records from the right place.

    Raises:
        WrongSource: the device was read too little, or in every attempt at the page cache.
    """
    cost = _burst(server, work, prepared, seconds)
    if server.build.is_redis:
        return cost
    if work.from_device:
        if not cost.cache_misses:
            raise WrongSource("all values fit in the cache; raise --keys")
        if not cost.device_bytes:
            raise WrongSource("the file system has no device; set TMPDIR to a directory on a disk")
        if cost.device_bytes < cost.cache_misses * LONG_VALUE_BYTES:
            raise WrongSource("most records were in the page cache; raise --keys")
        return cost
    attempts = 1
    while cost.device_bytes > STRAY_BYTES_MAX:
        if attempts == ATTEMPTS:
            raise WrongSource(f"{server.build.name} read the device in {ATTEMPTS} attempts")
        attempts += 1
        bench.say(f"{work.name}: repeating a burst in which {server.build.name} read the device")
        # The other servers still need the burst's file, so the new keys go into another one.
        prepared = _prepare(bench, work, seconds, "repeated")
        load_records(server.nodes[0].directory)
        cost = _burst(server, work, prepared, seconds)
    return cost


def _burst(server: OneNode, work: Work, prepared: Prepared, seconds: float) -> Cost:
    [node] = server.nodes
    counts: list[tuple[int, int]] = []

    def count() -> None:
        counts.append((_cache_misses(server), node.device_read_bytes()))

    @contextlib.contextmanager
    def watch() -> Iterator[None]:
        if work.from_device:
            evict_files(node.directory)
        count()
        yield
        count()

    run = run_units(server, prepared, seconds, watch=watch).run
    requests = run.requests * work.pipeline
    missed, read = ((after - before) / requests for before, after in zip(*counts, strict=True))
    return Cost(run.server_cpu_us / work.pipeline, missed, read)


def _cache_misses(server: OneNode) -> int:
    if server.build.is_redis:
        return 0
    with Client(server.port) as client:
        return int(client.info("cache_misses"))
