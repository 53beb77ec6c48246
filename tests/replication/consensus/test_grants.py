"""A follower with a lease has every committed entry; see "Leases" in consensus/DESIGN.md."""

import pytest

from respkv.base.semantics import LOCAL_READ_SEMANTICS
from respkv.replication.consensus.configuration import Configuration
from respkv.replication.consensus.election_timer import SHORT_PROMISE_TICKS
from respkv.replication.consensus.messages import APPEND, GRANT, HEARTBEAT, READ, RECEIPT
from respkv.replication.consensus.raft import LEADER
from tests.replication.consensus.group import Group


def led_group(size: int = 3, spares: int = 0) -> Group:
    group = Group(size, spares=spares)
    for number in group.members:
        group[number].use_semantics(LOCAL_READ_SEMANTICS)
    group.elect(1)
    return group


def is_granted(group: Group, now_ms: int = 1000) -> bool:
    group[2].ask_read_index(now_ms)
    group.deliver(READ)
    group.deliver(GRANT)
    return group[2].read_rounds.lease_from_ms == now_ms


@pytest.fixture
def group() -> Group:
    """Member 1 leads, and member 2 has a lease."""
    group = led_group()
    assert is_granted(group)
    group.settle()
    return group


def test_a_commit_waits_for_the_receipt_of_a_holder_but_not_for_its_disk(group) -> None:
    index = group.propose(1).index
    group.deliver(APPEND, recipient=3)
    group.sync(1, 3)
    group.deliver(sender=3)
    assert group[1].commit_index < index
    group.deliver(APPEND)
    assert group.deliver(RECEIPT, sender=2)
    assert group[1].commit_index == index == group[2].lease_horizon()


def test_the_leader_vouches_for_nothing_that_a_holder_lacks(group) -> None:
    group.cut(2)
    index = group.propose(1, for_follower=3).index
    group.settle()
    assert max(group[1].commit_bound, group[3].commit_index) < index


def test_the_leaders_own_horizon_has_what_it_has_vouched_for() -> None:
    group = led_group()
    index = group.propose(1, for_follower=3).index
    group.sync(1)
    assert group[1].commit_index < index == group[1].lease_horizon()


def test_a_lost_holder_delays_a_commit_for_the_whole_promise_and_no_longer(group) -> None:
    group.cut(2)
    index = group.propose(1).index
    group.settle()
    group.settle_with_ticks(1, SHORT_PROMISE_TICKS - 1)
    assert group[1].commit_index < index
    group.settle_with_ticks(1, 1)
    assert group[1].commit_index == index


def test_a_heartbeat_reply_replaces_a_lost_receipt(group) -> None:
    index = group.propose(1).index
    group.deliver(APPEND)
    group.drop(RECEIPT)
    group.sync(1, 3)
    group[1].tick()
    group.deliver()
    group.deliver()
    assert group[1].commit_index == index


def test_a_lease_does_not_count_until_the_log_reaches_the_floor() -> None:
    group = led_group()
    group.propose(1)
    group.collect()
    assert is_granted(group)
    assert group[2].lease_horizon() == 0
    group.deliver(APPEND)
    assert group[2].lease_horizon() == group[1].last_index


def test_a_holder_that_receives_nothing_gets_no_third_lease(group) -> None:
    group.propose(1)
    group.drop(APPEND, recipient=2)
    assert [is_granted(group, 1010), is_granted(group, 1020)] == [True, False]


def test_a_leader_that_has_stepped_down_elects_nobody_during_its_promise(group) -> None:
    group.cut(2)
    group[1].resign()
    group[3].leader_lost()
    for _ in range(SHORT_PROMISE_TICKS):
        group[1].force_election()
        group[3].start_pre_vote()
        group.settle()
        assert group.leaders() == []
        group[1].tick()
    group[3].start_pre_vote()
    group.settle()
    assert group.leaders() == [3]


def test_a_transfer_ends_the_grants_and_waits_for_the_holders(group) -> None:
    group[1].transfer(3)
    assert not is_granted(group, 1010)
    index = group.propose(1).index
    group.settle_with_ticks(1, SHORT_PROMISE_TICKS - 1)
    assert (group.leaders(), group[1].commit_index) == ([1], index)
    group.settle_with_ticks(1, 1)
    assert group.leaders() == [3]


def test_no_lease_is_granted_after_timeout_now_in_that_term() -> None:
    group = led_group()
    group.cut(3)
    group[1].transfer(3)
    group.settle_with_ticks(1, 10)
    assert group[1].role == LEADER
    assert not group[1].has_transfer
    assert not is_granted(group)


def test_a_follower_of_five_voters_gets_no_lease() -> None:
    assert not is_granted(led_group(5))


def test_a_configuration_after_the_floor_ends_the_lease(group) -> None:
    group[1].propose_configuration(Configuration([1, 2, 3], []))
    group.deliver(APPEND)
    assert group[2].lease_horizon() == 0
    assert not is_granted(group, 1010)


def test_a_removed_voter_stays_a_holder(group) -> None:
    index = group[1].propose_configuration(Configuration([1, 3], [])).index
    group.settle()
    assert group[1].commit_index < index
    group.settle_with_ticks(1, SHORT_PROMISE_TICKS)
    assert group[1].commit_index == index


def test_a_campaign_ends_the_lease(group) -> None:
    group[2].campaign()
    assert group[2].read_rounds.lease_from_ms == 0


def test_a_restarted_follower_takes_no_grant_of_its_earlier_process() -> None:
    group = led_group()
    group[2].ask_read_index(1000)
    group.deliver(READ)
    group.restart(2)
    group[2].number_reads_after(1 << 40)
    assert group.deliver(GRANT)
    assert group[2].read_rounds.lease_from_ms == 0


def test_a_leader_asks_for_promises_only_while_a_round_is_open() -> None:
    group = led_group()
    group[1].use_lease()
    group[1].tick()
    assert {message.index for message in group.deliver(HEARTBEAT)} == {0}
    group[1].read_index(1000)
    assert {message.index for message in group.deliver(HEARTBEAT)} == {SHORT_PROMISE_TICKS}
