"""Incremental work: generators that yield between steps, so that the caller can do other work.

Each step yields the number of input bytes it has processed. The generator's return value is the
result.
"""

from collections.abc import Callable, Generator, Iterator
from typing import Any, Final

FREED_AT_ONCE: Final = 10_000
type Steps[Result] = Generator[int, None, Result]
# Steps that may also yield a blocking call. A thread runs it, and the yield raises its OSError.
type Work[Result] = Generator[int | Callable[[], None], None, Result]
# Work that yields the seconds for which it waits. With 0, it continues after the next input.
Waits = Iterator[float]
PAUSED: Final = -1  # work yields this while it waits for an event
ENDS_SLICE: Final = -2  # a reply yields this after a step that is as long as a slice should be


class Prefetch(int):
    """A step of no bytes, after which cold records are read. The caller may prefetch them first."""

    probe: Any

    def __new__(cls, probe: object) -> Prefetch:
        step = super().__new__(cls)
        step.probe = probe
        return step


def free_some(held: list[list[Any]]) -> bool:
    """Lazy free: release under 1 ms worth of items from `held`; return False if there were none."""
    while held and not held[-1]:
        held.pop()
    if not held:
        return False
    items = held[-1]
    last = items[-1]
    size = 1 + len(last) if isinstance(last, (list, dict, set)) else 1
    del items[-max(FREED_AT_ONCE // size, 1) :]
    return True


def finish[Result](steps: Steps[Result]) -> Result:
    """Run all steps without yielding, and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: Result = end.value
            return result


def complete[Result](work: Work[Result]) -> Result:
    """Like `finish`; the blocking calls run on this thread."""
    failure: OSError | None = None
    while True:
        try:
            step = next(work) if failure is None else work.throw(failure)
        except StopIteration as end:
            result: Result = end.value
            return result
        failure = None if isinstance(step, int) else failure_of(step)


def failure_of(call: Callable[[], None]) -> OSError | None:
    """Run a blocking call, and return its error."""
    try:
        call()
    except OSError as error:
        return error.with_traceback(None)  # its frames refer to whoever keeps it
    return None


class Finalizer:
    """Calls a function when it is freed. A compiled generator that is dropped runs no `finally`."""

    def __init__(self, call: Callable[[], object]) -> None:
        self._call: Callable[[], object] | None = call

    def cancel(self) -> None:
        """Do not call the function."""
        self._call = None

    def __del__(self) -> None:
        if self._call is not None:
            self._call()
