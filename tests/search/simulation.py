"""Simulates searches at any node under all faults, while documents and indexes change and expire.

python -m tests search [--seed N | --seeds A..B] [--seconds 40]

Each search must equal a full scan, reflect every acknowledged write and no uncommitted one, or be
refused. After healing, every node must answer. In one seed of five, a node lacks the extra.
"""

from contextlib import ExitStack
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from respkv.keyspace import key_walk
from respkv.node.search import backpressure, drop, scheduler
from respkv.search import definitions, documents, indexer
from respkv.search.index.fields import base
from respkv.simulation.violation import Violation
from respkv.simulation.world import MILLISECOND, SECOND
from tests.harness.long_threshold import lowered_threshold
from tests.search.model.changes import KINDS
from tests.search.workloads import NO_EXTRA, WATCHED, Changes, Counter, Scans
from tests.simulation.data import DataClient
from tests.simulation.model.cluster import HEAL_SECONDS, Cluster
from tests.simulation.model.node import SimulatedNode
from tests.simulation.runs import run_seeds
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call

HEALED = "searches after healing"
SHOWN = (
    "searches in transactions",
    "searches between equal scans",
    "searches for the last write",
    HEALED,
    "searches refused",
    "documents found",
    "keys evicted",
    "evicted values read",
    "leaders",
    "truncations",
    "snapshots installed",
)
SHAPES = ((3, 1, 2), (3, 1, 2), (3, 1, 2), (5, 1, 2))
# Each applies to half of the seeds, so that a dozen keys take the paths of a large database.
SMALL_LIMITS = (
    ("STEP_WORK", 1, (indexer,)),
    ("INLINE_WORK_MAX", 1_500, (indexer,)),
    ("INLINE_BUILD_KEYS", 2, (indexer,)),
    ("PACED_ITEMS", 1, (base,)),
    ("CACHED_BYTES_MAX", 0, (documents,)),
    ("INLINE_KEYS", 0, (scheduler,)),
    ("BACKLOG_MAX", 2, (backpressure,)),
    ("DROP_STEP_KEYS", 3, (definitions, drop, scheduler)),
    ("STEP_KEYS", 2, (key_walk,)),
    ("LOADED_KEYS_MAX", 0, (documents,)),
)


class SearchingCluster(Cluster):
    """Nodes in replicated mode, all of whose clients change or search documents."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, shapes=SHAPES)
        self._rng = rng = Random(seed)
        self._without_extra = self.nodes[2] if rng.random() < 0.2 else None
        self.expected_errors.add(NO_EXTRA.encode())
        self.faults.cuts_after_runs = rng.choice((0, 5))
        self.faults.late_confirmations = rng.choice((0, 20))
        self.faults.saves = rng.choice((0, 200))  # followers that lag then need a snapshot
        self.faults.shortages *= 4
        self.workload.late_chunks = 20
        self.workload.unrecorded_keys.update(WATCHED)
        self._changes, self._scans = Changes(rng), Scans(self.world, rng)
        readers = [self._scans, Counter(self.world, rng)] * 2
        self.clients = [SimulatedClient(self, *each) for each in enumerate(readers)]
        self.clients.append(DataClient(self, len(readers), self._changes))

    def node_joined(self, node: Any) -> None:
        super().node_joined(node)
        if node is self._without_extra:
            node.node.search.indexing.index_class = NO_EXTRA.encode()

    def run(self, seconds: int) -> None:
        self.world.after((seconds - HEAL_SECONDS + 2) * SECOND, self._stop_clients)
        with ExitStack() as stack:
            stack.enter_context(lowered_threshold(self._rng.random() < 0.5))
            for name, value, modules in SMALL_LIMITS:
                for module in modules if self._rng.random() < 0.5 else ():
                    stack.enter_context(patch.object(module, name, value))
            super().run(seconds)

    def _stop_clients(self) -> None:
        for client in self.clients:
            client.stopped = True

    def _check_healed(self) -> None:
        super()._check_healed()
        self.workload.late_chunks = 0
        for node in self.nodes.values():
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
        client = SimulatedClient(self, 0, SimpleNamespace(burst=lambda _: calls))
        client.hurry(node)
        client.stopped = True
        self.world.run_until(self.world.now + 300 * MILLISECOND)


def main() -> int:
    return run_seeds("tests search", SearchingCluster, 40, SHOWN)
