"""The loop in which admin commands wait."""

import time
from collections.abc import Callable
from typing import Final

POLL_SECONDS: Final = 0.1
LINE_SECONDS: Final = 0.5  # between progress lines, whose figures change with every poll
REQUEST_TIMEOUT_SECONDS: Final = 10.0  # a node replies sooner, with the result or TRYAGAIN


class OperationTimeout(Exception):
    """An admin operation did not finish before its deadline."""


def wait(pending: Callable[[], str], deadline: float, show: Callable[[str], None]) -> None:
    """Show what `pending` returns until that is empty; raises like `sleep_before_retry`."""
    shown, shown_at = "", time.monotonic()
    while line := pending():
        if line != shown and time.monotonic() >= shown_at + LINE_SECONDS:
            shown, shown_at = line, time.monotonic()
            show(line)
        sleep_before_retry(deadline, f"{line}; the operation continues in the background")


def sleep_before_retry(deadline: float, reason: str) -> None:
    """Raise `OperationTimeout` if `deadline`, a `time.monotonic` value, has passed; else sleep."""
    if time.monotonic() > deadline:
        raise OperationTimeout(f"timed out; {reason}")
    time.sleep(POLL_SECONDS)
