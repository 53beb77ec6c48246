"""The list checker: histories that it must reject, and ones that it must accept."""

from tests.simulation.checkers.observed import UNKNOWN
from tests.simulation.checkers.queues import QueueCall, Step, problem

IN, OUT = b"in", b"out"


def push(elements: bytes, invoked: int, completed: int = UNKNOWN) -> QueueCall:
    """Return an RPUSH of one-letter elements."""
    each = [elements[at : at + 1] for at in range(len(elements))]
    return QueueCall(invoked, completed, False, steps=[Step([], pushed=each, into=IN)])


def pop(
    element: bytes,
    invoked: int,
    completed: int = UNKNOWN,
    *,
    into: bytes = b"",
    source: bytes = IN,
    blocked_at: int = 0,
    times_out: int = 0,
) -> QueueCall:
    """Return a BLPOP or BLMOVE; `element` is empty after a timeout or an unknown outcome."""
    step = Step([], sources=[source], into=into, taken=[(source, element)] if element else [])
    return QueueCall(
        invoked, completed, False, steps=[step], blocked_at=blocked_at, times_out=times_out
    )


def violation(*calls: QueueCall, left: bytes = b"", moved: bytes = b"") -> str:
    """Return the checker's verdict; `left` and `moved` are the final contents of the lists."""
    lists = {IN: left, OUT: moved}
    return problem(
        list(calls),
        {key: [held[at : at + 1] for at in range(len(held))] for key, held in lists.items()},
    )


def test_an_ordinary_history_is_accepted():
    assert violation(push(b"ab", 1, 2), pop(b"a", 3, 4), push(b"c", 5, 6), left=b"bc") == ""


def test_an_element_is_delivered_once():
    assert "delivered to" in violation(push(b"a", 1, 2), pop(b"a", 3, 4), pop(b"a", 5, 6))
    assert "still there" in violation(push(b"a", 1, 2), pop(b"a", 3, 4), left=b"a")
    assert "still there" in violation(push(b"a", 1, 2), left=b"aa")


def test_only_pushed_elements_are_delivered():
    assert "nobody has pushed" in violation(pop(b"a", 1, 2))
    assert "before it was pushed" in violation(pop(b"a", 1, 2), push(b"a", 3, 4))
    refused = push(b"a", 1, 2)
    refused.refused = True
    assert "nobody has pushed" in violation(refused, left=b"a")


def test_a_push_of_unknown_outcome_may_have_happened():
    assert violation(push(b"a", 1), pop(b"a", 3, 4)) == ""
    assert violation(push(b"a", 1)) == ""


def test_an_acknowledged_element_is_lost_only_to_a_pop_of_unknown_outcome():
    assert "lost" in violation(push(b"a", 1, 2))
    assert violation(push(b"a", 1, 2), pop(b"", 3)) == ""
    assert "lost" in violation(push(b"ab", 1, 2), pop(b"", 3))


def test_elements_leave_in_the_order_they_came():
    assert "overtakes" in violation(push(b"ab", 1, 2), pop(b"b", 3, 4), pop(b"a", 5, 6))
    assert "overtakes" in violation(push(b"ab", 1, 2), pop(b"b", 3, 4), left=b"a")
    assert "overtakes" in violation(push(b"ab", 1, 2), left=b"ba")
    assert violation(push(b"a", 1, 5), push(b"b", 1, 5), pop(b"b", 6, 7), left=b"a") == ""
    assert violation(push(b"ab", 1, 2), pop(b"b", 3, 8), pop(b"a", 5, 6)) == ""


def test_one_connection_sends_in_order():
    first, second = push(b"a", 1, 5), push(b"b", 1, 5)
    first.connection = second.connection = object()
    second.number = 1
    assert "overtakes" in violation(first, second, left=b"ba")


def test_a_moved_element_was_in_the_source_list():
    assert violation(push(b"a", 1, 2), pop(b"a", 3, 4, into=OUT), pop(b"a", 5, 6, source=OUT)) == ""
    assert "lost" in violation(push(b"a", 1, 2), pop(b"a", 3, 4, into=OUT))
    assert violation(push(b"a", 1, 2), pop(b"", 3, into=OUT), moved=b"a") == ""
    assert "nobody has pushed" in violation(push(b"a", 1, 2), pop(b"", 3), moved=b"a")


def test_no_pop_returns_nil_while_the_list_is_nonempty():
    assert "all the time" in violation(push(b"a", 1, 2), pop(b"", 3, 4), left=b"a")
    assert "all the time" in violation(
        push(b"a", 1, 2), push(b"b", 1, 2), pop(b"", 3, 9), pop(b"a", 5, 8), left=b"b"
    )
    assert violation(push(b"a", 1, 4), pop(b"", 3, 5), left=b"a") == ""


def test_a_blocked_client_gets_a_pushed_element():
    waiting = pop(b"", 1, 50, blocked_at=5, times_out=40)
    assert "not given to" in violation(waiting, push(b"a", 10, 20), left=b"a")
    late = pop(b"", 1, 50, blocked_at=5, times_out=18)
    assert violation(late, push(b"a", 10, 20), left=b"a") == ""


def test_the_client_blocked_longest_is_served_first():
    first = pop(b"b", 1, 50, blocked_at=5, times_out=90)
    second = pop(b"a", 10, 50, blocked_at=15, times_out=90)
    assert "waited when" in violation(push(b"ab", 20, 30), first, second)
    timed_out = pop(b"", 1, 95, blocked_at=5, times_out=90)
    assert "waited when" in violation(push(b"a", 20, 30), timed_out, second)
    at_once = pop(b"a", 4, 50)
    assert violation(push(b"ab", 20, 30), first, at_once) == ""


def test_no_element_goes_to_a_consumer_that_was_known_to_be_gone():
    def gone(**known: int) -> QueueCall:
        return QueueCall(1, UNKNOWN, False, steps=[Step([], sources=[IN])], **known)

    assert "was gone" in violation(gone(closed=2), push(b"a", 3, 4))
    assert "was gone" in violation(gone(expired=2, node=2), push(b"a", 3, 4))
    # The other node may not know yet
    assert violation(gone(closed=2, node=2), push(b"a", 3, 4)) == ""
    assert violation(gone(), gone(closed=4), push(b"a", 3, 4), push(b"b", 5, 6)) == ""
    assert "was gone" in violation(gone(), gone(closed=2), push(b"a", 3, 4), push(b"b", 5, 6))
