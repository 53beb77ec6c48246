"""Pair heartbeats under random faults: one leader per term, and no partition stays leaderless.

Hypothesis chooses the leaders, the messages that are lost, delayed, duplicated or reordered, the
restarts, and the concurrent writes, reads and leadership transfers.
"""

import contextlib

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from respkv.base.entry import Entry
from respkv.base.errors import NotReady
from respkv.replication.consensus.election_timer import ELECTION_TIMEOUT_TICKS
from respkv.replication.consensus.pair_heartbeat import BEAT
from respkv.replication.consensus.raft import LEADER
from tests.replication.consensus.nodes import Nodes

picks = st.integers(0, 1 << 16)
counts = st.integers(1, 8)
PARTITIONS = 2


class PairHistories(RuleBasedStateMachine):
    """Nodes, and the leaders, applied entries and reads observed in each partition."""

    @initialize(size=st.sampled_from([3, 5]), seed=picks)
    def begin(self, size: int, seed: int) -> None:
        self.nodes = Nodes(size, PARTITIONS, seed)
        self.size = size
        self.proposals = 0
        self.leader_of: dict[tuple[int, int], int] = {}  # partition, term
        self.applied: dict[tuple[int, int], Entry] = {}  # partition, index
        self.reads: dict[tuple[int, int, int, int], int] = {}  # minimum read index

    def node(self, number: int) -> int:
        return 1 + number % self.size

    @rule(node=picks, ticks=counts)
    def tick(self, node: int, ticks: int) -> None:
        for _ in range(ticks):
            self.nodes.tick(self.node(node))

    @rule(ticks=counts)
    def advance(self, ticks: int) -> None:
        """Run without faults for a while."""
        for _ in range(ticks):
            self.nodes.advance(1)
            self.check()

    @rule(ticks=counts)
    def advance_without_syncs(self, ticks: int) -> None:
        for _ in range(ticks):
            self.nodes.tick()
            for group in self.nodes.groups:
                group.deliver()
            in_flight, self.nodes.in_flight = self.nodes.in_flight, []
            for message in in_flight:
                self.nodes.deliver(message)

    @rule(message=picks, count=counts, duplicate=st.booleans())
    def deliver(self, message: int, count: int, duplicate: bool) -> None:
        """Deliver pair messages out of order, and perhaps again later."""
        for _ in range(count):
            in_flight = self.nodes.in_flight
            if in_flight:
                position = message % len(in_flight)
                self.nodes.deliver(in_flight[position] if duplicate else in_flight.pop(position))

    @rule(message=picks, count=counts)
    def lose(self, message: int, count: int) -> None:
        in_flight = self.nodes.in_flight
        for _ in range(min(count, len(in_flight))):
            del in_flight[message % len(in_flight)]

    @rule(message=picks, partition=picks, count=counts)
    def lose_ordinary(self, message: int, partition: int, count: int) -> None:
        messages = self.nodes.groups[partition % PARTITIONS].messages
        for _ in range(min(count, len(messages))):
            del messages[message % len(messages)]

    @rule(node=picks)
    def restart(self, node: int) -> None:
        self.nodes.restart(self.node(node))

    @rule(node=picks, partition=picks)
    def restart_one(self, node: int, partition: int) -> None:
        """Restart one partition on a node, which keeps leading its other partitions."""
        self.nodes.restart(self.node(node), partition % PARTITIONS)

    @rule(node=picks)
    def lead_all(self, node: int) -> None:
        self.heal()
        for group in self.nodes.groups:
            for member in group.members.values():
                if member.raft.role == LEADER:
                    member.raft.transfer(self.node(node))
        self.nodes.advance(3)

    @rule(node=picks, partition=picks)
    def cut(self, node: int, partition: int) -> None:
        """Cut one partition's messages to and from a node; pair heartbeats still arrive."""
        group = self.nodes.groups[partition % PARTITIONS]
        group.heal()
        group.cut(self.node(node))

    @rule()
    def heal(self) -> None:
        for group in self.nodes.groups:
            group.heal()

    @rule(node=picks, partition=picks)
    def lose_connection(self, node: int, partition: int) -> None:
        self.nodes.groups[partition % PARTITIONS][self.node(node)].leader_lost()

    @rule(node=picks, partition=picks)
    def campaign(self, node: int, partition: int) -> None:
        group = self.nodes.groups[partition % PARTITIONS]
        if group[self.node(node)].role != LEADER:
            group[self.node(node)].campaign()
            group.sync(self.node(node))

    @rule(node=picks, partition=picks)
    def transfer_leadership(self, node: int, partition: int) -> None:
        for leader in self.nodes.groups[partition % PARTITIONS].leaders():
            self.nodes.groups[partition % PARTITIONS][leader].transfer(self.node(node))

    @rule(partition=picks)
    def propose(self, partition: int) -> None:
        group = self.nodes.groups[partition % PARTITIONS]
        for leader in group.leaders():
            self.proposals += 1
            with contextlib.suppress(NotReady):  # a leadership transfer is in progress
                group.propose(leader, b"%d" % self.proposals)
        group.collect()

    @rule(partition=picks)
    def read(self, partition: int) -> None:
        number = partition % PARTITIONS
        group = self.nodes.groups[number]
        wanted = max((index for at, index in self.applied if at == number), default=0)
        for leader in group.leaders():
            try:
                round_ = group[leader].read_index()
            except NotReady:
                continue
            self.reads[number, leader, group[leader].term, round_] = wanted

    @invariant()
    def safety_holds(self) -> None:
        if hasattr(self, "nodes"):
            self.check()

    def check(self) -> None:
        for number, group in enumerate(self.nodes.groups):
            for node, member in group.members.items():
                raft = member.raft
                if raft.role == LEADER:
                    leader = self.leader_of.setdefault((number, raft.term), node)
                    assert leader == node, "two leaders in one term"
                for entry in member.applied:
                    first = self.applied.setdefault((number, entry.index), entry)
                    assert first == entry, "two entries committed at one index"
                for round_, index in member.reads:
                    wanted = self.reads.get((number, node, raft.term, round_), 0)
                    assert index >= wanted, "a read misses a committed write"
                member.reads.clear()

    def teardown(self) -> None:
        """Assert that, without faults, each partition elects one leader and quiesces."""
        if not hasattr(self, "nodes"):
            return
        self.heal()
        for _ in range(12 * ELECTION_TIMEOUT_TICKS):
            self.nodes.advance(1)
            self.check()
        for group in self.nodes.groups:
            (leader,) = group.leaders()
            raft = group[leader]
            for node in self.nodes.pairs:
                assert (group[node].leader_id, group[node].term) == (leader, raft.term)
                assert group[node].commit_index == raft.last_index, "a follower missed a commit"
        for _ in range(ELECTION_TIMEOUT_TICKS):
            self.nodes.tick()
            assert not any(group.messages for group in self.nodes.groups)
            delivered = [message.kind for message in self.nodes.settle()]
            assert delivered == [BEAT] * self.size * (self.size - 1)


TestPairHistories = pytest.mark.slow(PairHistories.TestCase)
TestPairHistories.settings = settings(max_examples=50, stateful_step_count=50, deadline=None)
