"""A sequential model of the script workload, for the linearizability checker.

A step is (name, argument, whether a script runs it). An operation runs its steps atomically.
"""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import combinations
from typing import Any

from respkv.data.scripts.lua_state import KILLED
from tests.simulation.checkers.linearizability import ANONYMOUS, Loses, Operation

State = Any  # of one slot's keys; None if they do not exist
Step = tuple[str, Any, bool]

COUNT_MAX = 20  # the counter script refuses to exceed this
AMOUNT_MAX = 3  # the largest random increment of a script
MANY_CALLS = 6  # calls of redis.call in one script

UNSEEN = object()  # the reply to a step of unknown outcome

# Errors of a script that had no effect: it was unknown, lacked memory, or was killed before its
# first write.
WITHOUT_EFFECT = (b"NOSCRIPT", b"OOM", KILLED)


@dataclass(frozen=True, slots=True)
class Failure:
    """An error reply, or the prefix of an expected one."""

    text: bytes


Outcomes = list[tuple[State, Any]]  # the possible (next state, reply) pairs of one step


def _acquire(holder: State, token: bytes) -> Outcomes:
    return [(token, b"OK") if holder is None else (holder, None)]


def _release(holder: State, token: bytes) -> Outcomes:
    return [(None, 1) if holder == token else (holder, 0)]


def _read(state: State, _: None) -> Outcomes:
    return [(state, state)]


def _count_up(count: State, amount: int) -> Outcomes:
    total = (count or 0) + amount
    return [(total, total) if total <= COUNT_MAX else (count, -1)]


def _count_randomly(count: State, _: None) -> Outcomes:
    totals = [(amount, (count or 0) + amount) for amount in range(1, AMOUNT_MAX + 1)]
    return [(total, [amount, total]) for amount, total in totals]


def _count_many(count: State, _: None) -> Outcomes:
    total = (count or 0) + MANY_CALLS
    return [(total, total)]


def _increment(count: State, _: None) -> Outcomes:
    return [((count or 0) + 1, (count or 0) + 1)]


def _delete(count: State, _: None) -> Outcomes:
    return [(None, int(count is not None))]


def _read_count(count: State, _: None) -> Outcomes:
    return [(count, None if count is None else b"%d" % count)]


def _deposit(accounts: State, amount: int) -> Outcomes:
    one, other = accounts or (0, 0)
    return [((one + amount, other), one + amount)]


def _move(accounts: State, most: int) -> Outcomes:
    one, other = accounts or (0, 0)
    amounts = range(min(1, one), min(most, one) + 1)
    after = [(one - amount, other + amount) for amount in amounts]
    return [(balances, list(balances)) for balances in after]


def _read_accounts(accounts: State, _: None) -> Outcomes:
    return [(accounts, list(accounts or (0, 0)))]


def _write(_: State, value: bytes) -> Outcomes:
    return [(value, value)]


def _write_and_fail(_: State, value: bytes) -> Outcomes:
    return [(value, Failure(b"WRONGTYPE"))]


def _push(elements: State, element: bytes) -> Outcomes:
    elements = elements or ()
    sides = ((b"L", (element, *elements)), (b"R", (*elements, element)))
    return [(after, [side, len(after)]) for side, after in sides]


def _pop(elements: State, _: None) -> Outcomes:
    if not elements:
        return [((), None)]
    return [(elements[1:], elements[0]), (elements[:-1], elements[-1])]


def _read_elements(elements: State, _: None) -> Outcomes:
    return [(elements, list(elements or ()))]


EFFECTS: dict[str, Callable[[State, Any], Outcomes]] = {
    "acquire": _acquire,
    "release": _release,
    "read": _read,
    "count up": _count_up,
    "count on": _count_randomly,
    "count many": _count_many,
    "increment": _increment,
    "forget": _delete,
    "read count": _read_count,
    "deposit": _deposit,
    "move": _move,
    "read accounts": _read_accounts,
    "write": _write,
    "write and fail": _write_and_fail,
    "push": _push,
    "take": _pop,
    "read elements": _read_elements,
}


def with_anonymous_tokens(history: list[Operation]) -> list[Operation]:
    """Give one common token to all unknown writes that no client saw: they are interchangeable."""
    seen: set[bytes] = set()
    for operation in history:
        for reply in operation.result or ():
            seen.update(reply if isinstance(reply, list) else [reply])
    return [one if one.known else _anonymous(one, seen) for one in history]


def _anonymous(operation: Operation, seen: set[bytes]) -> Operation:
    steps = tuple(
        (name, argument if argument in seen or argument is None else ANONYMOUS, by_script)
        for name, argument, by_script in operation.argument
    )
    return Operation(operation.name, steps, operation.invoked)


def losing_elements(history: list[Operation]) -> Loses:
    """Return a test for list states that contradict the replies.

    Each element is pushed once, so it never returns. Only the ends of a list change, so the
    distance between two elements is fixed.
    """
    distances: dict[tuple[bytes, bytes], int] = {}
    seen_by: dict[bytes, int] = {}  # a bitmask of operations, in the order of `explain`
    pushed_by: dict[bytes, int] = {}  # likewise
    for number, operation in enumerate(sorted(history, key=lambda each: each.invoked)):
        for name, element, _ in operation.argument:
            if name == "push":
                pushed_by[element] = pushed_by.get(element, 0) | 1 << number
        for one, reply in zip(operation.argument, operation.result or (), strict=False):
            is_list = one[0] == "read elements" and isinstance(reply, list)
            for (left, first), (right, second) in combinations(
                enumerate(reply if is_list else ()), 2
            ):
                distances[first, second], distances[second, first] = right - left, left - right
            for element in reply if is_list else [reply] * isinstance(reply, bytes):
                seen_by[element] = seen_by.get(element, 0) | 1 << number

    def loses(before: State, after: State, done: int) -> bool:
        elements = after or ()
        for element, readers in seen_by.items():
            is_due = readers & ~done and not pushed_by.get(element, 0) & ~done
            if is_due and element not in elements:
                return True
        return any(
            distances.get((first, second), right - left) != right - left
            for (left, first), (right, second) in combinations(enumerate(elements), 2)
        )

    return loses


def step(state: State, operation: Operation) -> list[State]:
    """Return the states that an operation may lead to; none if its replies are impossible."""
    steps: tuple[Step, ...] = operation.argument
    replies = operation.result if operation.known else [UNSEEN] * len(steps)
    if len(replies) != len(steps):
        return []
    states = [state]
    for one, reply in zip(steps, replies, strict=True):
        states = [
            *dict.fromkeys([after for before in states for after in _after(before, one, reply)])
        ]
    return states


def _after(state: State, step: Step, reply: Any) -> list[State]:
    """Return the states that one step may lead to; its reply reveals a script's random choice."""
    name, argument, by_script = step
    if isinstance(reply, Failure) and reply.text.startswith(WITHOUT_EFFECT):
        return [state]
    outcomes = EFFECTS[name](state, argument)
    if reply is UNSEEN:
        return [*([state] if by_script else []), *[after for after, _ in outcomes]]
    return [after for after, expected in outcomes if _fits(reply, expected)]


def _fits(reply: Any, expected: Any) -> bool:
    if isinstance(expected, Failure):
        return isinstance(reply, Failure) and reply.text.startswith(expected.text)
    return bool(reply == expected)
