"""The script checker accepts every possible outcome of the scripts, and no other."""

from typing import Any

from tests.simulation.checkers.linearizability import UNKNOWN, Operation, explain
from tests.simulation.checkers.scripts import (
    COUNT_MAX,
    Failure,
    losing_elements,
    step,
    with_anonymous_tokens,
)

WRONG_TYPE = Failure(b"WRONGTYPE Operation against a key holding the wrong kind of value script: x")
NO_SCRIPT = Failure(b"NOSCRIPT No matching script. Please use EVAL.")


def done(at: int, *steps: tuple[str, Any, Any], by_script: bool = False) -> Operation:
    """Return an operation from `at` to `at` + 5, with steps of (name, argument, reply)."""
    what = tuple([(name, argument, by_script) for name, argument, _ in steps])
    return Operation("script", what, at, at + 5, [reply for _, _, reply in steps])


def lost(at: int, *steps: tuple[str, Any], by_script: bool = False) -> Operation:
    """Return an operation of unknown outcome."""
    return Operation("script", tuple([(*one, by_script) for one in steps]), at, UNKNOWN)


def is_possible(*history: Operation) -> bool:
    """Return whether the checker accepts a history."""
    return explain(list(history), step=step) is None


def test_a_lock_is_released_by_its_holder_only() -> None:
    taken = done(0, ("acquire", b"mine", b"OK"))
    assert is_possible(taken, done(10, ("release", b"other", 0)), done(20, ("read", None, b"mine")))
    assert is_possible(taken, done(10, ("release", b"mine", 1)), done(20, ("acquire", b"x", b"OK")))
    assert not is_possible(taken, done(10, ("release", b"other", 1)))
    assert not is_possible(taken, done(10, ("acquire", b"x", b"OK")))


def test_a_moved_amount_is_neither_lost_nor_doubled() -> None:
    paid = done(0, ("deposit", 3, 3))
    assert is_possible(
        paid, done(10, ("move", 2, [1, 2])), done(20, ("read accounts", None, [1, 2]))
    )
    assert is_possible(paid, done(10, ("move", 2, [2, 1])))
    assert is_possible(paid, lost(10, ("move", 2)), done(20, ("read accounts", None, [3, 0])))
    assert not is_possible(paid, lost(10, ("move", 2)), done(20, ("read accounts", None, [1, 0])))
    assert not is_possible(paid, done(10, ("move", 2, [3, 2])))


def test_a_counter_stops_at_its_limit() -> None:
    full = done(0, *[("increment", None, number + 1) for number in range(COUNT_MAX)])
    assert is_possible(full, done(10, ("count up", 1, -1)), done(20, ("forget", None, 1)))
    assert not is_possible(full, done(10, ("count up", 1, COUNT_MAX + 1)))


def test_a_reply_reveals_the_random_choice_of_a_script() -> None:
    counted = done(0, ("count on", None, [2, 2]))
    assert is_possible(counted, done(10, ("read count", None, b"2")))
    assert not is_possible(counted, done(10, ("read count", None, b"3")))
    pushed = [done(0, ("push", b"a", [b"R", 1])), done(10, ("push", b"b", [b"L", 2]))]
    assert is_possible(*pushed, done(20, ("read elements", None, [b"b", b"a"])))
    assert not is_possible(*pushed, done(20, ("read elements", None, [b"a", b"b"])))


def test_a_script_without_a_reply_may_have_made_any_choice() -> None:
    for replies in (None, b"1", b"3"):
        sent = lost(0, ("count on", None), by_script=True)
        assert is_possible(sent, done(10, ("read count", None, replies)))
    assert not is_possible(lost(0, ("count on", None)), done(10, ("read count", None, b"4")))


def test_a_failed_script_is_not_rolled_back() -> None:
    failed = done(0, ("write and fail", b"v1", WRONG_TYPE))
    assert is_possible(failed, done(10, ("read", None, b"v1")))
    assert not is_possible(failed, done(10, ("read", None, None)))


def test_a_script_that_the_node_did_not_know_does_nothing() -> None:
    sent = done(0, ("push", b"a", [b"R", 1]), ("take", None, NO_SCRIPT))
    assert is_possible(sent, done(10, ("read elements", None, [b"a"])))
    assert not is_possible(sent, done(10, ("read elements", None, [])))


def test_scripts_of_an_unknown_transaction_may_have_got_noscript() -> None:
    sent = (("deposit", 3, False), ("move", 1, True), ("move", 2, True))
    for replies in ([3, 0], [2, 1], [1, 2], [0, 3]):
        read = done(10, ("read accounts", None, replies))
        assert is_possible(Operation("script", sent, 0, UNKNOWN), read)
    read = done(10, ("read accounts", None, [0, 1]))
    assert not is_possible(Operation("script", sent, 0, UNKNOWN), read)


def test_many_lost_writes_are_judged_quickly() -> None:
    """Unseen values are interchangeable; otherwise each would double the search."""
    history = [lost(number, ("write", b"v%d" % number)) for number in range(40)]
    history += [done(100 + number, ("read", None, None)) for number in range(0, 60, 10)]
    history.append(done(200, ("read", None, b"v7")))
    assert is_possible(*with_anonymous_tokens(history))
    history.append(done(220, ("read", None, b"never written")))
    assert not is_possible(*with_anonymous_tokens(history))


def test_many_lost_pushes_are_judged_by_the_order_that_was_read() -> None:
    elements = [b"v%d" % (number * 5 % 12) for number in range(12)]
    pushes = [lost(at, ("push", element)) for at, element in enumerate(sorted(elements))]
    history = [*pushes, done(100, ("read elements", None, elements))]
    assert explain(history, step=step, loses=losing_elements(history)) is None
    history.append(done(200, ("read elements", None, elements[::-1])))
    assert explain(history, step=step, loses=losing_elements(history)).startswith("after")
