"""The sorted set checker: histories that it must reject, and ones that it must accept."""

from functools import partial

from tests.simulation.checkers.observed import UNKNOWN
from tests.simulation.checkers.queues import QueueCall, Step, problem
from tests.simulation.checkers.sorted_sets import SortedHistory

KEY = b"z"
ONE, TWO, THREE = b"01:a", b"02:b", b"03:c"


def push(invoked: int, completed: int, *members: bytes) -> QueueCall:
    """Return a ZADD."""
    return QueueCall(invoked, completed, False, steps=[Step([], pushed=list(members), into=KEY)])


def pop(
    invoked: int, completed: int, *members: bytes, blocked_at: int = 0, times_out: int = 0
) -> QueueCall:
    """Return a BZPOPMIN or BZMPOP; it has no members after a timeout or an unknown outcome."""
    step = Step([], sources=[KEY], count=2, taken=[(KEY, member) for member in members])
    return QueueCall(
        invoked, completed, False, steps=[step], blocked_at=blocked_at, times_out=times_out
    )


def violation(*calls: QueueCall, left: tuple[bytes, ...] = (), greatest_first: bool = False) -> str:
    """Return the checker's verdict; `left` holds the final members of the set."""
    history_of = partial(SortedHistory, greatest_first=greatest_first)
    return problem(list(calls), {KEY: list(left)}, history_of)


def test_a_pop_returns_the_minimum_or_the_maximum():
    added = push(1, 2, TWO, ONE)
    assert violation(added, pop(3, 4, ONE), left=(TWO,)) == ""
    assert "was there" in violation(added, pop(3, 4, TWO), left=(ONE,))
    assert violation(added, pop(3, 4, TWO), left=(ONE,), greatest_first=True) == ""
    assert "was there" in violation(added, pop(3, 4, ONE), left=(TWO,), greatest_first=True)
    assert violation(added, pop(3, 4, ONE, TWO)) == ""
    assert "was there" in violation(added, pop(3, 4, TWO, ONE))


def test_a_concurrently_added_member_need_not_be_popped_first():
    assert violation(push(1, 2, TWO), push(3, 6, ONE), pop(4, 5, TWO), left=(ONE,)) == ""
    late = push(1, 2, TWO), push(3, 4, ONE), pop(5, 6, TWO), pop(7, 8, ONE)
    assert "was there" in violation(*late)
    at_once = push(1, 2, TWO), push(3, 4, ONE), pop(5, 8, TWO), pop(6, 7, ONE)
    assert violation(*at_once) == ""


def test_a_member_is_popped_once_and_only_when_added():
    added = push(1, 2, ONE)
    assert "delivered to" in violation(added, pop(3, 4, ONE), pop(5, 6, ONE))
    assert "nobody has pushed" in violation(pop(3, 4, ONE))
    assert "before it was added" in violation(pop(1, 2, ONE), push(3, 4, ONE))
    assert "lost" in violation(added)
    assert violation(added, pop(3, UNKNOWN)) == ""


def test_pops_find_existing_members_and_are_served_in_blocking_order():
    assert "all the time" in violation(push(1, 2, ONE), pop(3, 4), left=(ONE,))
    first = pop(1, 50, THREE, blocked_at=5, times_out=90)
    second = pop(10, 50, ONE, blocked_at=15, times_out=90)
    assert "waited when" in violation(push(20, 21, ONE), push(30, 31, THREE), first, second)
    together = push(20, 21, ONE, THREE)  # the client that is served first gets the minimum
    assert violation(together, first, second) == ""
    timed_out = pop(1, 95, blocked_at=5, times_out=90)
    assert "waited when" in violation(push(20, 30, ONE), timed_out, second)
