"""A node holds a large transaction at most three times."""

import sys

import pytest

from tests.data.search.test_memory import peak_mebibytes
from tests.harness.local_replicated import LocalReplicated


@pytest.mark.system
@pytest.mark.skipif(sys.platform != "linux", reason="measures the process")
@pytest.mark.parametrize("at_leader", [True, False])
def test_55_mb_stay_within_256_mib_on_every_node(tmp_path, at_leader):
    with LocalReplicated(tmp_path, "--memory-limit", "256mb") as group:
        node = group.leader() if at_leader else group.followers()[0]
        transaction = group.clients[group.nodes.index(node)].pipeline()
        for number in range(550):
            transaction.set(f"k{number}", bytes(100_000))
        assert all(transaction.execute())
        assert [client.dbsize() for client in group.clients] == [550] * 3
        assert max(map(peak_mebibytes, group.nodes)) < 256
