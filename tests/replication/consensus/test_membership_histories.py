"""The safety properties of `test_random_histories` under membership changes.

A configuration takes effect when it is appended and may be rolled back, so members can disagree
about the voters. Elections must stay safe across configurations, and no committed entry may be
lost.
"""

import contextlib

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import initialize, rule

from respkv.base.clock import SeededRng
from respkv.base.errors import InvariantViolation, NotLeader, NotReady
from respkv.replication.consensus.configuration import Configuration
from tests.replication.consensus.group import Group
from tests.replication.consensus.test_random_histories import Histories, picks


class MembershipHistories(Histories):
    """Three voters and three spares, with random membership changes by the leader."""

    @initialize(size=st.just(3), seed=picks)
    def begin(self, size: int, seed: int) -> None:
        super().begin(size, seed)
        self.group = Group(size, spares=3)
        for member in self.group.members.values():
            member.rng = SeededRng(seed + member.id)
            member.start()

    @rule(member=picks, promote=st.booleans())
    def change_members(self, member: int, promote: bool) -> None:
        """Each leader adds the chosen node as a learner, promotes it, or removes it."""
        chosen = self.pick(member).id
        for leader_id in self.group.leaders():
            raft = self.group[leader_id]
            if raft.configuration.outgoing:
                continue  # `move` completes the joint configuration
            voters = [voter for voter in raft.voters if voter != chosen]
            learners = [learner for learner in raft.learners if learner != chosen]
            if chosen in raft.learners and promote:
                voters.append(chosen)
            elif chosen not in raft.voters and chosen not in raft.learners:
                learners.append(chosen)
            if not voters:
                continue
            try:
                raft.propose_configuration(Configuration(voters, learners))
            except NotReady:
                continue
            self.group.collect()

    @rule(member=picks)
    def replace(self, member: int) -> None:
        """Replace one of the leader's voters without faults."""
        self.heal()
        for leader_id in self.group.leaders():
            raft = self.group[leader_id]
            others = [number for number in self.group.members if number not in raft.voters]
            old = raft.voters[member % len(raft.voters)]
            new = others[member % len(others)] if others else old
            left = [voter for voter in raft.voters if voter != old]
            if new == old or not left:
                continue
            for configuration in (
                Configuration(raft.voters, [new]),
                Configuration(left, [new]),
                Configuration([*left, new], []),
            ):
                try:
                    raft.propose_configuration(configuration)
                except NotReady, NotLeader, InvariantViolation:
                    # The leader is deposed, its last step is uncommitted, or its voters differ.
                    break
                self.run_without_faults(3)

    @rule(first=picks, second=picks)
    def move(self, first: int, second: int) -> None:
        """Each leader enters joint consensus to replace up to two voters, or leaves it."""
        for leader_id in self.group.leaders():
            raft = self.group[leader_id]
            now = raft.configuration
            following = Configuration(now.voters, now.learners)
            if not now.outgoing:
                leaving = {now.voters[pick % len(now.voters)] for pick in (first, second)}
                others = [number for number in self.group.members if number not in now.voters]
                coming = others[: len(leaving)]
                voters = [voter for voter in now.voters if voter not in leaving] + coming
                learners = [learner for learner in now.learners if learner not in coming]
                following = Configuration(voters, learners, outgoing=now.voters)
            with contextlib.suppress(NotReady):
                raft.propose_configuration(following)
            self.group.collect()

    def check_liveness(self) -> None:
        """Assert that the voters have elected a leader and committed its whole log."""
        # A leader that missed its own removal may still use an older configuration.
        leading = [self.group[leader] for leader in self.group.leaders()]
        newest = max(leading, key=lambda raft: raft.term, default=None)
        assert newest is not None, "no leader"
        assert newest.commit_index == newest.last_index
        for number in newest.voters:
            assert self.group[number].last_index == newest.last_index


TestMembershipHistories = pytest.mark.slow(MembershipHistories.TestCase)
TestMembershipHistories.settings = settings(max_examples=50, stateful_step_count=60, deadline=None)
