"""The rows of the scenario `overload`. Each puts one load on new servers, and returns one figure."""

import itertools
import os
import signal
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from bench.applications.driver import send_to_all
from bench.harness.client import REPLY_TIMEOUT_SECONDS
from bench.harness.client import Client as CheckedClient
from bench.harness.three_nodes import RespNodes
from bench.overload.retry_storm import measure_capacity, timely_share
from bench.storage.meters import MB, peak_of
from respkv.wire.run import encode_command
from tests.harness.client import Client

LOADERS = 10
PIPELINE = 1_000
CACHE_BYTES_PER_SET = 100  # less than half of what the keys need
CACHE_BYTES_MIN = 4 << 20  # a peer needs some without any key
POOLED_TIMEOUTS = 20
LOGIN_TIMEOUT_SECONDS = 1
SECONDS_PER_DAY = 86_400


class Target(NamedTuple):
    """Running servers. The connections to them stay open until `stack` is closed."""

    nodes: RespNodes
    seconds: float
    stack: ExitStack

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


def _storm(
    target: Target,
    timeouts: int,
    pooled: int = 0,
    logs_in: bool = False,
    timeout_seconds: float = 0,
) -> float:
    ports = target.nodes.client_ports()
    if not (capacity := measure_capacity(ports, target.seconds)):
        raise SystemExit("overload: too few replies to measure the capacity; raise --seconds")
    return 100 * timely_share(ports, capacity, timeouts, pooled, logs_in, timeout_seconds)


def _wait_after_storm(target: Target, timeouts: int, logs_in: bool = False) -> float:
    """Return the milliseconds for which a write waits behind the backlog of a storm."""
    [patient] = target.connect(1)
    _storm(target, timeouts, logs_in=logs_in)
    began = time.monotonic()
    if (reply := patient.call("SET", "after", "1")) != b"OK":
        raise RuntimeError(f"SET after the storm got {reply}")
    return 1000 * (time.monotonic() - began)


def _pooled_storm(target: Target, connections: int) -> float:
    return _storm(target, POOLED_TIMEOUTS, connections)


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


ROWS = {
    "login-storm": Row(
        partial(_storm, logs_in=True, timeout_seconds=LOGIN_TIMEOUT_SECONDS),
        (6, 20),
        "timely replies in a retry storm with logins and {:,} timeouts of 1 s",
        "% of capacity",
        5,
    ),
    "retry-storm": Row(
        _storm, (5, 50), "timely replies in a retry storm of {:,} timeouts", "% of capacity", 5
    ),
    "pooled-storm": Row(
        _pooled_storm,
        (100, 1_000),
        "timely replies in a retry storm from a pool of {:,}",
        "% of capacity",
        5,
    ),
    "short-login-storm": Row(
        partial(_storm, logs_in=True),
        (6, 20),
        "timely replies in a retry storm with logins and {:,} short timeouts",
        "% of capacity",
        5,
    ),
    "after-storm": Row(
        _wait_after_storm, (6, 50), "wait of a write after a retry storm of {:,} timeouts", "ms", 50
    ),
    "after-login-storm": Row(
        partial(_wait_after_storm, logs_in=True),
        (6, 20),
        "wait of a write after a retry storm with logins and {:,} short timeouts",
        "ms",
        50,
    ),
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
