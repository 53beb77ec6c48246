"""Runs a few seeds of a simulation for a test, and checks that they exercised its subject."""

from collections import Counter
from collections.abc import Callable

from tests.simulation.model.cluster import Cluster
from tests.simulation.runs import run_seed

SEEDS_MAX = 30


def run_until_exercised(
    simulation: Callable[[int], Cluster],
    seconds: int,
    is_exercised: Callable[[Counter[str]], bool],
    times: int,
) -> None:
    """Run seeds from 1 until `times` of them satisfy `is_exercised`; none may fail.

    Any change to the product changes what a seed does, so tests do not name seeds.
    """
    for seed in range(1, SEEDS_MAX + 1):
        result = run_seed(simulation, seed, seconds)
        assert result.failure == "", f"seed {seed}: {result.failure}"
        times -= is_exercised(Counter(result.counts))
        if not times:
            return
    raise AssertionError(f"too few of {SEEDS_MAX} seeds exercise what this test is about")
