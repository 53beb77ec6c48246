"""A leader becomes the sole voter, before the follower learns of its removal."""

import pytest

from respkv.replication.consensus.configuration import Configuration
from tests.harness.client import InlineClient
from tests.replication.latency.zones import Zones

pytestmark = pytest.mark.slow


class Pair:
    """Two nodes in the joint configuration that precedes the follower's removal."""

    def __init__(self, zones: Zones) -> None:
        self.zones, self.leader, self.follower = zones, zones.leader(), zones.followers()[0]
        self.at_leader, self.at_follower = InlineClient(self.leader), InlineClient(self.follower)
        self.replica = self.leader.machine.partitions[0]
        self.leader.machine.member.partitions.unsettled = lambda _: []  # the test takes the steps
        self.configure(outgoing=self.replica.raft.voters)
        zones.advance(0.3)

    def configure(self, outgoing: list[int]) -> None:
        replica, raft = self.replica, self.replica.raft
        raft.propose_configuration(Configuration([raft.node_id], [], outgoing=outgoing))
        self.leader.machine.handle(lambda: replica.log_writer.touch(replica))
        self.at_leader("PING")


@pytest.mark.parametrize("consistency", ["readindex", "lease", "local"])
def test_the_leader_reads_what_the_removed_follower_has_acknowledged(consistency) -> None:
    with Zones("--read-consistency", consistency, count=2) as zones:
        pair = Pair(zones)
        assert pair.at_follower("SET a new") == b"OK"
        assert pair.replica.applied_index < pair.replica.raft.commit_bound
        pair.configure(outgoing=[])
        assert pair.at_leader("GET a") == b"new"


def test_a_rebuilt_leader_keeps_its_promise_to_the_removed_follower() -> None:
    with Zones("--read-consistency", "local", count=2) as zones:
        pair = Pair(zones)
        replica, holder = pair.replica, pair.follower.machine.partitions[0]
        pair.at_follower("GET a")
        assert holder._has_lease()
        zones.cut(pair.follower)
        pair.configure(outgoing=[])
        replica.give_up_proposals()
        replica.state_rebuilt(replica.keyspace, replica.applied_index, replica.applied_term)
        while pair.at_leader("SET a new") != b"OK":
            pass
        assert not holder._has_lease()
