"""Incremental work: generators that yield between steps, so that the caller can do other work.

Each step yields the number of input bytes it has processed. The generator's return value is the
result.
"""

from collections.abc import Generator
from typing import Any, Final, TypeVar

Result = TypeVar("Result")
FREED_AT_ONCE: Final = 10_000
Steps = Generator[int, None, Result]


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


def finish(steps: Steps[Result]) -> Result:
    """Run all steps without yielding, and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: Result = end.value
            return result
