"""The rows in which the proxy's node fails."""

import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from bench.harness.client import Client, probe
from bench.harness.loads import Load
from bench.harness.three_nodes import Node
from bench.proxy.costs import Value
from bench.proxy.site import Site
from tests.harness.wait import WAIT_TIMEOUT_SECONDS


def pause(fault: signal.Signals, at_leader: bool, site: Site) -> Iterator[Value]:
    """Measure the longest wait of one client, which sends a SET after each reply."""
    node = _node(site, at_leader)
    route, is_over = site.proxy(node), threading.Event()
    with ThreadPoolExecutor(1) as pool:
        latencies_ms = pool.submit(probe, route.port, WAIT_TIMEOUT_SECONDS, is_over.is_set)
        try:
            _wait_for_any_phase(site)
            node.process.send_signal(fault)
            if fault != signal.SIGSTOP:
                node.process.wait(WAIT_TIMEOUT_SECONDS)
            with Client(route.port) as client:
                client.call(b"SET", b"after", b"1")
            time.sleep(0.2)  # for a further wait after the first reply
        finally:
            is_over.set()
        longest_ms = latencies_ms.result()[-1]
    site.require_moves(1)
    yield Value("pause", "s", longest_ms / 1000)


def last_answer(load: Load, at_leader: bool, site: Site) -> Iterator[Value]:
    """Measure the time from a kill until every client of a load has had a reply from another node."""
    node = _node(site, at_leader)
    route = site.proxy(node)
    running = site.start_load(route, load, WAIT_TIMEOUT_SECONDS, route.cpu_seconds)
    _wait_for_any_phase(site)
    site.require_calm()
    killed_at = time.monotonic()
    node.process.kill()
    running.note_kill()
    running.end()
    if not running.resumed_at:
        raise RuntimeError(f"not all clients have resumed:\n{route.process.log_end()}")
    yield Value("the last is answered", "s", running.resumed_at - killed_at)


def _node(site: Site, at_leader: bool) -> Node:
    return site.leader if at_leader else site.bench.rng.choice(site.followers)


def _wait_for_any_phase(site: Site) -> None:
    """Let the load settle, and the fault come at a random moment between probes and heartbeats."""
    time.sleep(0.5 + site.bench.rng.random() / 2)
