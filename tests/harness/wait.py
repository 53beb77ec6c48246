"""Waits for conditions in tests, with a generous timeout instead of fixed sleeps."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

WAIT_TIMEOUT_SECONDS: Final = 60.0  # far longer than any operation, even on a busy machine
_PAUSE_SECONDS: Final = 0.005  # leaves the CPU to the processes under test
_PAUSE_SECONDS_MAX: Final = 0.05
_PAUSE_SHARE: Final = 0.1  # of the time waited so far


class TimedOut(AssertionError):
    """A condition did not hold in time. CI retries a test of real processes that fails with it."""


def wait_until(
    condition: Callable[[], object],
    explain: Callable[[], str] | None = None,
    seconds: float = WAIT_TIMEOUT_SECONDS,
) -> None:
    """Return once the condition holds.

    Raises:
        TimedOut: it did not hold within `seconds`; the message includes the result of `explain`.
    """
    began = time.monotonic()
    while not condition():
        waited = time.monotonic() - began
        if waited > seconds:
            raise TimedOut(_timeout_message(explain, seconds))
        time.sleep(min(max(_PAUSE_SECONDS, waited * _PAUSE_SHARE), _PAUSE_SECONDS_MAX))


async def until(condition: Callable[[], object], explain: Callable[[], str] | None = None) -> None:
    """Wait as `wait_until` does, but asynchronously; `condition` runs on the event loop."""
    deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimedOut(_timeout_message(explain, WAIT_TIMEOUT_SECONDS))
        await asyncio.sleep(_PAUSE_SECONDS)


def _timeout_message(explain: Callable[[], str] | None, seconds: float) -> str:
    return f"timed out after {seconds} s" + (f":\n{explain()}" if explain else "")
