"""`next_configuration` reaches the target voters in safe steps from any configuration."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from respkv.replication.consensus.configuration import Configuration
from respkv.replication.consensus.reconfiguration import next_configuration

Step = tuple[list[int], list[int], list[int]]  # voters, learners, outgoing


def steps(
    now: Configuration, wanted: list[int], lost: tuple[int, ...] = (), ready: bool = True
) -> list[Step]:
    """Return the configurations that follow `now`, until no further step is possible."""
    members = {*now.voters, *now.learners, *wanted} - set(lost)
    taken: list[Step] = []
    while True:
        following = next_configuration(
            now, wanted, members, members.__contains__, lambda _: True, lambda _: ready
        )
        if following is None:
            return taken
        assert now.may_become(following)
        now = following
        taken.append((now.voters, now.learners, now.outgoing))
        assert len(taken) < 20


def test_a_replica_moves_by_joint_consensus_once_the_learner_has_caught_up() -> None:
    assert steps(Configuration([1, 2, 3], []), [1, 2, 9]) == [
        ([1, 2, 3], [9], []),
        ([1, 2, 9], [], [1, 2, 3]),
        ([1, 2, 9], [], []),
    ]


def test_a_lost_voter_is_removed_before_the_learner_is_promoted() -> None:
    assert steps(Configuration([1, 2, 3], []), [1, 2, 9], lost=(3,)) == [
        ([1, 2, 3], [9], []),
        ([1, 2], [9], []),
        ([1, 2, 9], [], []),
    ]


def test_voters_do_not_change_before_the_learner_has_caught_up() -> None:
    for lost in ((), (3,)):
        learning = [([1, 2, 3], [9], [])]
        assert steps(Configuration([1, 2, 3], []), [1, 2, 9], lost, ready=False) == learning


def test_a_move_waits_for_a_node_that_may_not_become_a_learner_yet() -> None:
    now = Configuration([1, 2, 3], [])
    assert (
        next_configuration(now, [1, 2, 9], [1, 2, 3, 9], bool, lambda _: False, lambda _: True)
        is None
    )


def test_a_learner_that_is_no_longer_wanted_is_removed() -> None:
    assert steps(Configuration([1, 2, 3], [9]), [1, 2, 3]) == [([1, 2, 3], [], [])]


@pytest.mark.slow
@given(st.data())
def test_any_move_ends_with_the_wanted_voters(data: st.DataObject) -> None:
    numbers = st.sets(st.integers(1, 9), min_size=1, max_size=5)
    before, wanted = data.draw(numbers), data.draw(numbers)
    lost = data.draw(st.sets(st.sampled_from(sorted(before)), max_size=(len(before) - 1) // 2))
    wanted = (wanted - lost) or {10}
    taken = steps(Configuration(sorted(before), []), sorted(wanted), tuple(lost))
    voters, learners, outgoing = taken[-1] if taken else (sorted(before), [], [])
    assert (set(voters), learners, outgoing) == (wanted, [], [])


def test_a_voter_that_is_down_goes_first_and_none_that_is_up_goes_while_it_stays() -> None:
    def step(now: Configuration, wanted: list[int]) -> Configuration | None:
        is_up = {1, 2, 3, 4, 9}.__contains__
        return next_configuration(now, wanted, range(10), is_up, bool, is_up)

    assert step(Configuration([1, 2, 3, 4, 5], []), [1, 2, 3]).voters == [1, 2, 3, 4]
    assert step(Configuration([1, 2, 3, 4, 5], []), [1, 2, 5]) is None
    assert step(Configuration([1, 2, 5], [9]), [1, 5, 9]) is None
    assert step(Configuration([1, 2, 3], [5]), [1, 2, 5]) is None
