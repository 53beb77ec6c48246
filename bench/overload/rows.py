"""The rows of the scenario `overload`. Each puts one load on new servers, and returns one figure."""

import asyncio
import itertools
import os
import signal
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.applications.driver import send_to_all
from bench.harness.client import REPLY_TIMEOUT_SECONDS
from bench.harness.client import Client as CheckedClient
from bench.harness.three_nodes import RespNodes
from bench.overload import bursts
from bench.overload.retry_storm import SECOND_HALF, WHOLE, Clients, Generator
from bench.storage.meters import MB, peak_of
from respkv.base.system import system
from respkv.data.wire.run import encode_command
from tests.harness.client import Client

LOADERS = 10
PIPELINE = 1_000
CACHE_BYTES_PER_SET = 100  # less than half of what the keys need
CACHE_BYTES_MIN = 4 << 20  # a peer needs some without any key
POOLED_TIMEOUTS = 20
LOGINS = Clients(logs_in=True)
SECONDS_PER_DAY = 86_400


class Target(NamedTuple):
    """Running servers. The connections to them stay open until `stack` is closed."""

    nodes: RespNodes
    seconds: float
    stack: ExitStack
    scratch: Path

    def connect(self, count: int, tls: ssl.SSLContext | None = None) -> list[Client]:
        """Open connections to the nodes in turn."""
        clients = []
        for port in itertools.islice(itertools.cycle(self.nodes.client_ports()), count):
            client = Client(self.nodes.tls_ports[port] if tls else port, REPLY_TIMEOUT_SECONDS)
            if tls:
                client.socket = tls.wrap_socket(client.socket, server_hostname="127.0.0.1")
            clients.append(self.stack.enter_context(client))
        return clients

    def leader(self) -> CheckedClient:
        """Connect to the leader."""
        return self.stack.enter_context(CheckedClient(self.nodes.slot_leaders()[0]))

    def memory_meter(self) -> Callable[[], float]:
        """Return a function that gives the largest growth of a node from now on, in MB."""
        before = {node: node.resident_bytes(["Anon"]) for node in self.nodes.nodes}
        return lambda: max(node.resident_bytes(["Anon"]) - before[node] for node in before) / MB


def _storm(clients: Clients, target: Target, timeouts: int, part: slice = SECOND_HALF) -> float:
    generator = Generator(target.scratch, target.nodes.client_ports(), clients)
    if not (capacity := generator.capacity(target.seconds)):
        raise SystemExit("overload: too few replies to measure the capacity; raise --seconds")
    return 100 * generator.timely_share(capacity, timeouts, part)


def _wait_after_storm(clients: Clients, target: Target, timeouts: int) -> float:
    """Return the milliseconds for which a write waits behind the backlog of a storm."""
    [patient] = target.connect(1)
    _storm(clients, target, timeouts)
    began = time.monotonic()
    if (reply := patient.call("SET", "after", "1")) != b"OK":
        raise RuntimeError(f"SET after the storm got {reply}")
    return 1000 * (time.monotonic() - began)


def _pooled_storm(clients: Clients, target: Target, connections: int) -> float:
    return _storm(clients._replace(pooled=connections), target, POOLED_TIMEOUTS)


def _burst(burst: bursts.Burst, target: Target, clients: int) -> float:
    system.allow_files(2 * clients + 1_000)
    return 1000 * asyncio.run(bursts.burst_seconds(burst, target.nodes.client_ports(), clients))


def _load(target: Target, keys: int, *options: bytes) -> int:
    """Set new keys in pipelines from several clients; return how many were accepted."""
    template = encode_command([b"SET", b"#" * 16, b"x" * 100, *options])
    template = template.replace(b"#" * 16, b"key:%012d")

    def send(number: int, client: Client) -> int:
        accepted = 0
        for first in range(number * PIPELINE, keys, LOADERS * PIPELINE):
            client.send_bytes(b"".join([template % at for at in range(first, first + PIPELINE)]))
            accepted += client.replies(PIPELINE).count(b"OK")
        return accepted

    with ThreadPoolExecutor(LOADERS) as pool:
        return sum(pool.map(send, range(LOADERS), target.connect(LOADERS)))


def _full_cache(target: Target, keys: int) -> float:
    limit = b"%d" % max(keys * CACHE_BYTES_PER_SET, CACHE_BYTES_MIN)
    command = [b"CONFIG", b"SET", b"maxmemory-policy", b"allkeys-lru", b"maxmemory", limit]
    send_to_all(target.nodes.client_ports(), [command])
    return 100 * (1 - _load(target, keys) / keys)


def _short_ttls(target: Target, keys: int) -> float:
    leader = target.leader()
    accepted = _load(target, keys, b"PX", b"100")
    return 100 * (1 - int(leader.info("expired_keys")) / accepted)


def _idle_workers(target: Target, count: int) -> float:
    def work(number: int, client: Client) -> None:
        time.sleep(number / count)
        while time.monotonic() < end:
            if (reply := client.call("BRPOP", "a", "b", "c", "d", "1")) is not None:
                raise RuntimeError(f"BRPOP got {reply}")

    clients, warm_up_seconds = target.connect(count), 3
    end = time.monotonic() + warm_up_seconds + target.seconds
    with ThreadPoolExecutor(count) as pool:
        results = pool.map(work, range(count), clients)
        time.sleep(warm_up_seconds)
        before = {node: node.device_written_bytes() for node in target.nodes.nodes}
        time.sleep(target.seconds)
        written = max(node.device_written_bytes() - before[node] for node in before)
        list(results)
    return written / target.seconds * SECONDS_PER_DAY / 1e9


def _store_page(leader: CheckedClient) -> bytes:
    page = os.urandom(int(MB))
    leader.call(b"SET", b"page", page)
    return page


def _unread_replies(target: Target, count: int) -> float:
    """The last follower is stopped meanwhile, so that it gets the GETs before it has the value."""
    leader, clients = target.leader(), target.connect(len(target.nodes.client_ports()))
    for client in clients:
        client.call("PING")
    with ExitStack() as stopped:
        for node in target.nodes.leader_first()[2:]:
            node.process.send_signal(signal.SIGSTOP)
            stopped.callback(node.process.send_signal, signal.SIGCONT)
        _store_page(leader)
        growth_mb = target.memory_meter()
        for client in clients:
            client.send_all(*["GET page"] * count)
    with peak_of(growth_mb) as peak:
        time.sleep(target.seconds)
    return peak.value


def _idle_tls(target: Target, count: int) -> float:
    page = _store_page(target.leader())
    growth_mb = target.memory_meter()
    for client in target.connect(count, target.nodes.tls):
        if client.call("GET", "page") != page:
            raise RuntimeError("GET over TLS did not return the value")
    time.sleep(target.seconds)
    return growth_mb()


class Row(NamedTuple):
    """A load, and the figure that it yields."""

    measure: Callable[[Target, int], float]
    sizes: tuple[int, int]
    label: str  # with a placeholder for the size
    unit: str
    resolution: float
    needs_tls: bool = False


def _storm_row(measure: Callable[[Target, int], float], sizes: tuple[int, int], kind: str) -> Row:
    return Row(measure, sizes, f"timely replies in a retry storm {kind}", "% of capacity", 5)


def _burst_row(burst: bursts.Burst, sizes: tuple[int, int], label: str) -> Row:
    return Row(partial(_burst, burst), sizes, f"time of {{:,}} {label}", "ms", 100)


ROWS = {
    "login-storm": _storm_row(
        partial(_storm, Clients(logs_in=True, timeout_seconds=1)),
        (6, 20),
        "with logins and {:,} timeouts of 1 s",
    ),
    "short-login-storm": _storm_row(
        partial(_storm, LOGINS), (6, 20), "with logins and {:,} short timeouts"
    ),
    "pooled-login-storm": _storm_row(
        partial(_pooled_storm, LOGINS), (100, 1_000), "with logins, from a pool of {:,}"
    ),
    "unpooled-storm": _storm_row(
        partial(_storm, Clients(logs_in=True, connects_each_time=True)),
        (6, 20),
        "with a login for each request and {:,} short timeouts",
    ),
    "retry-storm": _storm_row(partial(_storm, Clients()), (5, 50), "of {:,} timeouts"),
    "slow-retry-storm": _storm_row(
        partial(_storm, Clients(timeout_seconds=1)), (6, 20), "of {:,} timeouts of 1 s"
    ),
    "pooled-storm": _storm_row(
        partial(_pooled_storm, Clients()), (100, 1_000), "from a pool of {:,}"
    ),
    "storm-start": _storm_row(
        partial(_storm, Clients(), part=WHOLE), (5, 10), "during its first {:,} timeouts"
    ),
    "login-storm-start": _storm_row(
        partial(_storm, LOGINS, part=WHOLE), (5, 10), "with logins, during its first {:,} timeouts"
    ),
    "after-storm": Row(
        partial(_wait_after_storm, Clients()),
        (6, 50),
        "wait of a write after a retry storm of {:,} timeouts",
        "ms",
        50,
    ),
    "after-login-storm": Row(
        partial(_wait_after_storm, LOGINS),
        (6, 20),
        "wait of a write after a retry storm with logins and {:,} short timeouts",
        "ms",
        50,
    ),
    "pool-burst": _burst_row(bursts.POOL, (200, 1_000), "new connections beside slow writers"),
    "script-burst": _burst_row(bursts.SCRIPTS, (200, 1_000), "new connections with a script each"),
    "unpooled-burst": _burst_row(bursts.UNPOOLED, (20, 200), "clients that reconnect ten times"),
    "full-cache": Row(
        _full_cache, (50_000, 500_000), "refused of {:,} SETs to a full cache", "%", 0
    ),
    "short-ttls": Row(_short_ttls, (20_000, 200_000), "left of {:,} keys with short TTLs", "%", 5),
    "idle-workers": Row(_idle_workers, (10, 100), "written for {:,} idle workers", "GB a day", 0.5),
    "unread-replies": Row(
        _unread_replies, (50, 500), "memory of {:,} unread GETs of 1 MB", "MB", 2
    ),
    "idle-tls": Row(
        _idle_tls, (50, 500), "memory of {:,} idle TLS clients", "MB", 2, needs_tls=True
    ),
}
