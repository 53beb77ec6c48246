"""The watchdog: kills the process when one turn of the event loop uses a minute of CPU time.

The next process then knows which entry was being applied. Time does not count while the process is
stopped or waits for a disk. The operating system sends the signal, so it also interrupts a C call
that never returns. The stack is written to standard error.
"""

import asyncio
from typing import Final

from respkv.base.system import system

TURN_SECONDS_MAX: Final = 60.0
_PROGRESS_FACTOR: Final = 4
_PAUSE_SECONDS: Final = 1.0
_factor = 1


def rearm(factor: int) -> None:
    """Allow this many times the usual CPU time, until the loop runs again."""
    global _factor
    _factor = factor
    system.set_cpu_watchdog(factor * TURN_SECONDS_MAX)


def note_progress() -> None:
    """Allow more time to a command that has completed a part of its finite work."""
    rearm(max(_factor, _PROGRESS_FACTOR))  # a replay may have been granted more


def watch(loop: asyncio.AbstractEventLoop) -> None:
    """Start the watchdog, and rearm it every second for as long as the loop runs."""
    rearm(1)
    loop.call_later(_PAUSE_SECONDS, watch, loop)
