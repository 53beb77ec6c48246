"""A node that receives its peers' messages, while its own are lost."""

import pytest

from respkv.testing.simulation.world import SECOND
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster


@pytest.mark.slow
@pytest.mark.parametrize("leads", [True, False])
@pytest.mark.parametrize("command", ["GET n", "INCR other", "BLPOP queue:jobs 0"])
def test_a_node_that_cannot_send_leaves_service_and_returns(leads, command):
    with SimulatedReplicatedCluster() as group:
        node = group.leader() if leads else group.followers()[0]
        healthy = group.followers()[1]
        group.advance(3)  # the partition becomes idle
        group.cut(node, inbound=False)
        began = group.world.now
        assert InlineClient(node)(command).startswith(("closed", "MASTERDOWN"))
        assert group.world.now - began < 5 * SECOND

        group.advance(3)
        assert InlineClient(node)(command).startswith("MASTERDOWN")
        assert node.info()["ready"] == "0"
        assert healthy.call("INCR", "n") == 1

        group.heal()
        assert node.call("INCR", "n") == 2
