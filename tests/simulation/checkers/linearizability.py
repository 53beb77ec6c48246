"""Checks one key's history for linearizability (Wing and Gong 1993; memoized as in Lowe 2017)."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

UNKNOWN = 1 << 62  # completion time of an operation that may take effect at any time, or never
STATES_MAX = 1_000_000
READS = ("get", "exists", "read")  # operations that never change the state
ANONYMOUS = b"?"

# A key's value (None: absent), or (value, earliest, latest) for a key with a TTL. Such a key never
# expires before the earliest time, has always expired after the latest, and never reappears. Other
# checkers define their own states.
State = Any
Loses = Callable[
    [State, State, int], bool
]  # state before and after a step, operations done after it


@dataclass(slots=True)
class Operation:
    """One call of a client. Refused calls had no effect, and do not enter a history."""

    name: str
    argument: Any
    invoked: int
    completed: int = UNKNOWN
    result: Any = None

    @property
    def known(self) -> bool:
        """Whether the client saw a result."""
        return self.completed != UNKNOWN


def step(state: State, operation: Operation) -> list[State]:
    """Return the states that an operation may lead to; none if its result is impossible."""
    if not isinstance(state, tuple):
        return _step_from(state, state, operation)
    after: list[State] = []
    if operation.invoked <= state[2]:
        after += _step_from(state, state[0], operation)
    if operation.completed >= state[1]:
        after += _step_from(None, None, operation)
    return after


_step_of_values = step


def _step_from(state: State, value: bytes | None, operation: Operation) -> list[State]:
    name, argument, result = operation.name, operation.argument, operation.result
    known = operation.known
    if name in ("set", "set expiring"):
        return [argument]
    if name == "get":
        return [state] if result == value else []
    if name == "exists":
        return [state] if bool(result) == (value is not None) else []
    if name == "delete":
        return [None] if not known or bool(result) == (value is not None) else []
    if name == "incr":  # `argument` increments, atomically
        number = int(value or 0)
        results = [number + count for count in range(1, argument + 1)]
        return [b"%d" % results[-1]] if not known or result == results else []
    if name == "swap":  # a transaction that WATCH did not abort
        before, after = argument
        return [after] if value == before else []
    raise ValueError(name)


def explain(
    history: list[Operation],
    initial: State = None,
    step: Callable[[State, Operation], list[State]] = step,
    loses: Loses | None = None,
) -> str | None:
    """Return None for a linearizable history, or else the operations around the violation.

    `loses` prunes the search: it reports a step that destroys something that is observed later.
    """
    operations = _with_anonymous_values(sorted(history, key=lambda operation: operation.invoked))
    twins = _earlier_twins(operations)
    needed = sum(1 << number for number, operation in enumerate(operations) if operation.known)
    if loses is None:
        loses = _losing(operations) if step is _step_of_values else lambda *_: False
    stack: list[tuple[int, State]] = [(0, initial)]
    seen = {(0, initial)}
    best = 0
    while stack:
        done, state = stack.pop()
        if done & needed == needed:
            return None
        if (done & needed).bit_count() > (best & needed).bit_count():
            best = done
        following: list[tuple[int, State]] = []
        for number in _candidates(operations, twins, done):
            afterwards = step(state, operations[number])
            if operations[number].name in READS and afterwards == [state]:
                # A matching read is never better placed later
                following = [(done | 1 << number, state)]
                break
            then = done | 1 << number
            following += [(then, after) for after in afterwards if not loses(state, after, then)]
        for reached in following:
            if reached not in seen:
                seen.add(reached)
                stack.append(reached)
        if len(seen) > STATES_MAX:
            return f"not decided after {STATES_MAX} states: {_around(operations, best)}"
    return _around(operations, best)


def _losing(operations: list[Operation]) -> Loses:
    """Return a test for steps that overwrite a uniquely written value before its last read."""
    written: dict[Any, int] = {}
    for operation in operations:
        if operation.name in ("set", "set expiring", "swap"):
            value = operation.argument
            if operation.name != "set":
                value = value[operation.name == "swap"]
            written[value] = written.get(value, 0) + 1
        elif operation.name == "incr":
            return lambda *_: False  # an increment may repeat another operation's value
    readers = {value: 0 for value, count in written.items() if count == 1}
    for number, operation in enumerate(operations):
        if operation.name == "get" and operation.known and operation.result in readers:
            readers[operation.result] |= 1 << number

    def loses(before: State, after: State, done: int) -> bool:
        value = _value(before)
        return value != _value(after) and readers.get(value, 0) & ~done != 0

    return loses


def _value(state: State) -> bytes | None:
    value: bytes | None = state[0] if isinstance(state, tuple) else state
    return value


def _candidates(operations: list[Operation], twins: list[int], done: int) -> list[int]:
    """Return the operations that may come next: those invoked before any pending one completes.

    The last one is tried first. That is the earliest to complete; unknown outcomes are tried last.
    """
    earliest_end = UNKNOWN + 1
    number = (~done & (done + 1)).bit_length() - 1  # the first that is not done
    found: list[int] = []
    while number < len(operations):
        operation = operations[number]
        if operation.invoked > earliest_end:
            break
        if not done >> number & 1:
            twin = twins[number]
            if twin < 0 or done >> twin & 1:
                found.append(number)
            earliest_end = min(earliest_end, operation.completed)
        number += 1
    found.sort(key=lambda candidate: -operations[candidate].completed)
    return found


def _with_anonymous_values(operations: list[Operation]) -> list[Operation]:
    """Give one common value to all unknown writes that no client saw: they are interchangeable."""
    if any(operation.name == "incr" for operation in operations):
        return operations  # an increment's result also reveals the value
    observed = {op.result for op in operations if op.name == "get"}
    observed |= {op.argument[0] for op in operations if op.name == "swap"}
    found: list[Operation] = []
    for operation in operations:
        name, argument = operation.name, operation.argument
        if not operation.known:
            if name == "set" and argument not in observed:
                argument = ANONYMOUS
            elif name == "set expiring" and argument[0] not in observed:
                argument = (ANONYMOUS, *argument[1:])
            elif name == "swap" and argument[1] not in observed:
                argument = (argument[0], ANONYMOUS)
        found.append(
            Operation(name, argument, operation.invoked, operation.completed, operation.result)
        )
    return found


def _earlier_twins(operations: list[Operation]) -> list[int]:
    """Return, for each unknown operation, the index of the previous identical one, or -1.

    It never matters which of two identical operations took effect, so the earlier one goes first.
    Without this rule, n lost replies would mean 2**n histories.
    """
    last: dict[tuple[str, object], int] = {}
    twins: list[int] = []
    for number, operation in enumerate(operations):
        twin = -1
        if not operation.known:
            signature = (operation.name, operation.argument)
            twin = last.get(signature, -1)
            last[signature] = number
        twins.append(twin)
    return twins


def _around(operations: list[Operation], best: int) -> str:
    missing = [op for number, op in enumerate(operations) if op.known and not best >> number & 1]
    before = [op for number, op in enumerate(operations) if best >> number & 1][-6:]
    return f"after {before} nothing explains {missing[:4]}"
