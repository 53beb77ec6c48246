"""The rows without a fault: CPU time, rates, memory, and goodput under overload."""

import os
import time
from collections.abc import Callable, Iterator
from hashlib import sha1
from typing import NamedTuple

from bench.harness.client import Client
from bench.harness.driver import Run, drive, driver_command_line
from bench.harness.loads import PAGE_BYTES, PAGES, Load
from bench.overload.retry_storm import Clients, Generator
from bench.proxy.site import DIRECT, PROXY, Route, Site

KEYS = 1_000
SCRIPT = b"return redis.call('SET', KEYS[1], ARGV[1])"
SCRIPT_SHA = sha1(SCRIPT).hexdigest()
WARM_UP_SHARE = 0.1  # of a measurement
CONNECTING = ["-k", "0", "-c", "20", "-d", "64", "-r", str(KEYS), "-t", "set"]
TRIAL_REQUESTS = 200


class Value(NamedTuple):
    """One round of one of a row's figures."""

    name: str
    unit: str
    value: float
    run: Run | None = None


def proxy_cpu(load: Load, site: Site) -> Iterator[Value]:
    """Compare the CPU time of the proxy for a request with that of HAProxy."""
    runs = _load_runs(site, [site.proxy(), site.haproxy()], load, Route.cpu_seconds)
    return _compared(runs, "its own CPU", "µs", lambda run: run.server_cpu_us)


def leader_cpu(load: Load, site: Site) -> Iterator[Value]:
    """Compare the CPU time of the leader for a request through the proxy with a direct one."""
    runs = _load_runs(
        site, [site.proxy(), site.direct()], load, lambda _: site.leader.cpu_seconds()
    )
    return _compared(runs, "the leader's CPU", "µs", lambda run: run.server_cpu_us)


def rate(load: Load, site: Site) -> Iterator[Value]:
    """Compare the rate through the proxy with that of a direct connection."""
    runs = _load_runs(site, [site.proxy(), site.direct()], load, Route.cpu_seconds)
    return _compared(runs, "rate", "requests/s", lambda run: run.rps)


def connection_rate(site: Site) -> Iterator[Value]:
    """Compare the rates of clients that connect for each request."""
    site.commands["driver"] = driver_command_line(CONNECTING)

    def run(route: Route, seconds: float) -> Run:
        has_tls = site.nodes.tls and route.name == DIRECT
        options = [*CONNECTING, "--tls", "--cacert", site.nodes.ca_file] if has_tls else CONNECTING
        trial = drive(route, options, TRIAL_REQUESTS)
        return drive(route, options, max(TRIAL_REQUESTS, int(trial.rps * seconds)))

    runs = _runs(site, [site.proxy(), site.direct(), site.haproxy()], run)
    return _compared(runs, "rate", "requests/s", lambda run: run.rps)


def idle_memory(site: Site) -> Iterator[Value]:
    """Measure the proxy after it has served one request."""
    process = site.proxy().process
    time.sleep(site.bench.seconds / 4)
    yield Value("resident", "MiB", process.resident_bytes(["Anon", "File", "Shmem"]) / (1 << 20))


def goodput(clients: Clients, timeouts: int, site: Site) -> Iterator[Value]:
    """Send a retry storm through each proxy. The capacity is that of direct clients."""
    scratch = site.bench.scratch
    capacity = Generator(scratch, [site.leader.port], clients).capacity(site.bench.seconds / 2)
    if not capacity:
        raise SystemExit("proxy: too few replies to measure the capacity; raise --seconds")
    for start in site.proxy, site.haproxy:
        route = start()
        share = Generator(scratch, [route.port], clients).timely_share(capacity, timeouts)
        yield Value(f"timely replies, {route.name}", "% of capacity", 100 * share)
        route.process.kill()  # with its backlog, which would slow the next storm
        with Client(site.leader.port) as client:
            client.call(b"SET", b"after", b"1")  # waits for the backlog of the leader


def pages() -> Iterator[bytes]:
    """Yield the keys and values that a load with the option -g reads."""
    for page in range(PAGES):
        yield from (b"page:%d" % page, os.urandom(PAGE_BYTES // 2).hex().encode())


def _load_runs(
    site: Site, routes: list[Route], load: Load, cpu_seconds: Callable[[Route], float]
) -> dict[str, Run]:
    with Client(site.leader.port) as client:
        client.call(b"SCRIPT", b"LOAD", SCRIPT)
        if "-g" in load.options:
            client.call(b"MSET", *pages())
    leader = site.leader
    fill = Load("fill", 8, 64, load.keys)
    site.start_load(Route(DIRECT, leader.port, leader), fill, 0, leader.cpu_seconds).end()

    def run(route: Route, seconds: float) -> Run:
        site.start_load(route, load, seconds * WARM_UP_SHARE, route.cpu_seconds).end()
        return site.start_load(route, load, seconds, lambda: cpu_seconds(route)).end()

    return _runs(site, routes, run)


def _runs(site: Site, routes: list[Route], run: Callable[[Route, float], Run]) -> dict[str, Run]:
    """Give each route its share of the time, in random order."""
    seconds = site.bench.seconds / len(routes)
    runs = {each.name: run(each, seconds) for each in site.bench.rng.sample(routes, len(routes))}
    site.require_calm()
    return {route.name: runs[route.name] for route in routes}


def _compared(
    runs: dict[str, Run], what: str, unit: str, value_of: Callable[[Run], float]
) -> Iterator[Value]:
    for name, run in runs.items():
        if name != PROXY:
            yield Value(f"{what} ÷ {name}", "×", value_of(runs[PROXY]) / value_of(run))
    for name, run in runs.items():
        yield Value(f"{what}, {name}", unit, value_of(run), run)
