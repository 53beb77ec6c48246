"""A few fault rounds on three nodes; `python -m tests cluster-rounds` runs more."""

from pathlib import Path

import pytest

from tests.processes.cluster_rounds import run
from tests.processes.faults import FAULTS, LEASE_FAULTS, kill_all, kill_leader, kill_two

pytestmark = pytest.mark.system


def test_no_acknowledged_write_is_lost_and_histories_are_linearizable(tmp_path: Path) -> None:
    faults = FAULTS[:7]
    done = run(tmp_path, faults, seed=0, writers=64)
    assert [error for round_ in done for error in round_.errors] == []
    assert len(done) == len(faults)
    assert all(round_.acknowledged for round_ in done)
    assert sum(round_.in_flight for round_ in done)


def test_reads_under_leases_are_linearizable_at_every_node(tmp_path: Path) -> None:
    done = run(tmp_path, LEASE_FAULTS[:2], seed=0, writers=16, local_reads=True)
    assert [error for round_ in done for error in round_.errors] == []
    assert len(done) == 2


def test_a_loss_of_power_on_one_two_and_all_nodes_loses_nothing(tmp_path: Path) -> None:
    done = run(tmp_path, [kill_leader, kill_two, kill_all], seed=0, writers=64, lossy=True)
    assert [error for round_ in done for error in round_.errors] == []
    assert len(done) == 3


def test_without_fdatasync_a_loss_of_power_is_noticed(tmp_path: Path) -> None:
    done = run(tmp_path, [kill_all] * 4, seed=0, writers=64, lossy=True, without_fdatasync=True)
    assert done[-1].lost > 0  # the run stops at the first round that loses data
