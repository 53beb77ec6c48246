"""Kills, stops, pauses and starts nodes at random, and checks that a majority always recovers.

python -m tests liveness-rounds --rounds 50 [--seed N]

A round is twenty random steps on a new cluster of three nodes with 2 or 4 partitions. After each
healing, all running nodes must agree on the leaders of all slots, and must accept writes.
"""

import argparse
import random
import tempfile
from pathlib import Path
from typing import Final

from tests.harness.local_cluster import LocalCluster, LocalNode

STEPS: Final = 20
HEALED_EVERY: Final = 4  # steps, on average
KEYS: Final = 8


class Rounds:
    """Applies random steps to one cluster, and records them."""

    def __init__(self, local_cluster: LocalCluster, rng: random.Random) -> None:
        self.done: list[str] = []
        self._local_cluster = local_cluster
        self._rng = rng
        self._paused: set[LocalNode] = set()

    def run(self, steps: int) -> None:
        """Take random steps, then heal the cluster."""
        for _ in range(steps):
            step = self._rng.choice([self._kill, self._stop, self._start, self._pause])
            node = self._rng.choice(self._local_cluster.nodes)
            self.done.append(f"{step.__name__} {node.port}")
            step(node)
            if self._rng.randrange(HEALED_EVERY) == 0:
                self._heal()
        self._heal()

    def _kill(self, node: LocalNode) -> None:
        if node.is_running:
            node.kill()
            self._paused.discard(node)

    def _stop(self, node: LocalNode) -> None:
        if node.is_running and node not in self._paused:
            node.stop()

    def _start(self, node: LocalNode) -> None:
        if not node.is_running:
            node.launch()

    def _pause(self, node: LocalNode) -> None:
        if node.is_running:
            node.pause()
            self._paused.add(node)

    def _heal(self) -> None:
        """Make a majority run, and check that it agrees on leaders and accepts writes."""
        while self._paused:
            self._paused.pop().resume()
        while len(self._local_cluster.running()) < 2:
            self._start(self._rng.choice(self._local_cluster.nodes))
        self.done.append("heal")
        self._local_cluster.wait_ready()
        for number in range(KEYS):
            if self._local_cluster.at_leader(b"SET", b"key:%d" % number, b"v") != b"OK":
                raise RuntimeError(f"key:{number} is not written")


def run(directory: Path, seed: int, steps: int = STEPS) -> list[str]:
    """Run one round, and return its steps.

    Raises:
        AssertionError: the running nodes did not agree in time, or accepted no writes.
    """
    rng = random.Random(seed)
    with LocalCluster(
        directory, "--cluster-partitions", str(rng.choice([2, 4])), default_timeout=True
    ) as local_cluster:
        rounds = Rounds(local_cluster, rng)
        try:
            rounds.run(steps)
        except AssertionError as error:
            raise AssertionError(f"seed {seed}, after {', '.join(rounds.done)}") from error
        if faults := local_cluster.errors_logged():
            raise AssertionError(f"seed {seed}, after {', '.join(rounds.done)}: {faults}")
    return rounds.done


def main() -> int:
    """Run rounds with consecutive seeds."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    for seed in range(options.seed, options.seed + options.rounds):
        with tempfile.TemporaryDirectory() as directory:
            done = run(Path(directory), seed)
        print(f"seed {seed}: agreed {done.count('heal')} times in {len(done)} steps", flush=True)
    return 0
