"""A few seeds of the simulator; `python -m tests.simulation` runs more."""

import os
import subprocess
import sys
from itertools import count

import pytest

from respkv.testing.simulation.world import SECOND
from tests.simulation.few_seeds import run_until_exercised
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.faults import PROFILES, profile_of, share_of
from tests.simulation.runs import run_seed

SEEDS = range(2 * len(PROFILES), 3 * len(PROFILES) + 3)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS, ids=lambda seed: f"{profile_of(seed)} {share_of(seed)}")
def test_nothing_is_violated(seed: int) -> None:
    result = run_seed(Cluster, seed, 40)
    assert result.failure == ""
    assert result.counts["ok"] > 50


@pytest.mark.slow
def test_a_cluster_recovers_from_poison_entries_that_outlast_the_other_faults() -> None:
    seeds = (each for each in count() if share_of(each) == "fatal")

    def with_late_poison(_: int) -> Cluster:
        cluster = Cluster(next(seeds))
        poison = cluster.poison_entries
        poison.one_in = 1 << 60
        cluster.world.after(20 * SECOND, lambda: setattr(poison, "one_in", 1))  # healing is at 22
        return cluster

    run_until_exercised(with_late_poison, 40, lambda counts: counts["poison entries"] == 2, 1)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [22, 30])
def test_a_run_repeats_exactly_in_another_process(seed: int) -> None:
    """Python hashes bytes differently in each process: no run may depend on that."""
    script = (
        "from tests.simulation.model.cluster import Cluster;"
        "from tests.simulation.runs import run_seed;"
        f"result = run_seed(Cluster, {seed}, 30);"
        "print(result.trace, sorted(result.counts.items()))"
    )
    seen = {
        subprocess.run(
            [sys.executable, "-c", script],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "2")
    }
    assert len(seen) == 1
