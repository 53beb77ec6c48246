"""A node that has missed acknowledged writes answers no read before it has them."""

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster


def test_a_follower_that_lost_an_entry_waits_for_it_after_its_read_is_confirmed() -> None:
    with SimulatedReplicatedCluster() as nodes:
        follower = nodes.followers()[0]
        writer, reader = InlineClient(nodes.leader()), InlineClient(follower)
        assert (writer("SET key old"), reader("GET key")) == (b"OK", b"old")
        nodes.cut(follower)
        assert writer("SET key new") == b"OK"
        nodes.advance(0.01)
        nodes.heal(settle=False)
        assert reader("GET key") == b"new"
