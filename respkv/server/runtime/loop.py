"""The subset of the event loop that node components use, so that the simulator can replace it."""

from collections.abc import Callable
from typing import Protocol


class Timer(Protocol):
    """The handle of a scheduled callback."""

    def cancel(self) -> None:
        """Cancel the callback."""
        ...


class Loop(Protocol):
    """An asyncio event loop, or the simulator's loop on virtual time."""

    def call_soon(self, call: Callable[[], object], /) -> object:
        """Schedule a callback to run after this turn's replies have been sent."""
        ...

    def call_later(self, seconds: float, call: Callable[[], object], /) -> Timer:
        """Schedule a callback to run after `seconds`."""
        ...
