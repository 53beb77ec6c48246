"""Searches at any node, while documents and indexes change and expire.

Each search must equal a full scan, reflect every acknowledged write and no uncommitted one, or be
refused. After healing, every node must answer. In one seed of five, a node lacks the extra.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from respkv.data.keyspace import key_walk
from respkv.data.search import definitions, documents, indexer
from respkv.data.search.index import matching
from respkv.data.search.index.fields import base
from respkv.server.daemon.search import backpressure, drop, indexing, scheduler
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.data.search.model.changes import KINDS
from tests.data.search.workloads import NO_EXTRA, WATCHED, Changes, Counter, Scans
from tests.harness.long_threshold import lowered_threshold
from tests.simulation.model.cluster import HEAL_SECONDS, Cluster
from tests.simulation.model.node import SimulatedNode
from tests.simulation.workloads.clients import DataClient, SimulatedClient
from tests.simulation.workloads.keys import Call

HEALED = "searches after healing"
SHAPES = ((3, 1, 2), (3, 1, 2), (3, 1, 2), (5, 1, 2))
# Each applies to half of the seeds, so that a dozen keys take the paths of a large database.
SMALL_LIMITS = (
    ("STEP_WORK", 1, (indexer,)),
    ("INLINE_WORK_MAX", 1_500, (indexer,)),
    ("INLINE_BUILD_KEYS", 2, (indexer,)),
    ("PACED_ITEMS", 1, (base,)),
    ("CACHED_BYTES_MAX", 0, (documents,)),
    ("INLINE_KEYS", 0, (indexing,)),
    ("BACKLOG_MAX", 2, (backpressure,)),
    ("DROP_STEP_KEYS", 3, (definitions, drop, scheduler)),
    ("STEP_KEYS", 2, (key_walk,)),
    ("LOADED_KEYS_MAX", 0, (documents,)),
    ("FIRST_SLICE_WORK", 0, (matching,)),
    ("SLICE_WORK", 20_000, (matching,)),
)


class Searches:
    """The clients that change or search documents, and the faults that matter to them."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self.world = cluster, cluster.world
        self._rng = rng = Random(self.world.seed)
        self._without_extra = cluster.nodes.get(2) if rng.random() < 0.2 else None
        cluster.expected_errors.add(NO_EXTRA.encode())
        cluster.faults.cuts_after_runs = rng.choice((0, 5))
        cluster.faults.late_confirmations = rng.choice((0, 20))
        cluster.faults.saves = rng.choice((0, 200))  # followers that lag then need a snapshot
        cluster.faults.shortages *= 4
        cluster.workload.late_chunks = 20
        cluster.workload.unrecorded_keys.update(WATCHED)
        is_alone = not cluster.clients
        self._changes, self._scans = Changes(rng, may_flush=is_alone), Scans(self.world, rng)
        readers = [self._scans, Counter(self.world, rng)] * (2 if is_alone else 1)
        self._clients = [SimulatedClient(cluster, *each) for each in enumerate(readers)]
        self._clients.append(DataClient(cluster, len(readers), self._changes))
        cluster.clients += self._clients

    def node_joined(self, node: Any) -> None:
        if node is self._without_extra:
            node.node.search.indexings.extra.index_class = NO_EXTRA.encode()

    @contextmanager
    def running(self) -> Iterator[None]:
        self.world.after(self._cluster.end - (HEAL_SECONDS - 2) * SECOND, self._stop_clients)
        with ExitStack() as stack:
            stack.enter_context(lowered_threshold(self._rng.random() < 0.5))
            for name, value, modules in SMALL_LIMITS:
                for module in modules if self._rng.random() < 0.5 else ():
                    stack.enter_context(patch.object(module, name, value))
            yield

    def _stop_clients(self) -> None:
        for client in self._clients:
            client.stopped = True

    def check_healed(self) -> None:
        self._cluster.workload.late_chunks = 0
        for node in self._cluster.nodes.values():
            if node.booted and node is not self._without_extra:
                for kind in KINDS:
                    self._check_answers(node, kind)

    def _check_answers(self, node: SimulatedNode, kind: str) -> None:
        before, deadline = self.world.counts.get(HEALED, 0), self.world.now + 3 * SECOND
        while self.world.counts.get(HEALED, 0) == before:
            if self.world.now > deadline:
                raise Violation(f"after healing node {node.id} answers no search")
            self._send(node, [self._changes.create(kind), *self._scans.between_scans(kind, HEALED)])

    def _send(self, node: SimulatedNode, calls: list[Call]) -> None:
        client = SimulatedClient(self._cluster, 0, SimpleNamespace(burst=lambda _: calls))
        client.hurry(node)
        client.stopped = True
        self.world.run_until(self.world.now + 300 * MILLISECOND)


def add_search(cluster: Cluster) -> None:
    """Add the clients and their checks. The cluster must not be in cluster mode."""
    searches = Searches(cluster)
    cluster.on_join.append(searches.node_joined)
    cluster.contexts.append(searches.running())
    cluster.healed_checks.append(searches.check_healed)
