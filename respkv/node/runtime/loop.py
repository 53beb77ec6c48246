"""What parts of a node ask of the event loop."""

from collections.abc import Callable
from typing import Protocol


class Timer(Protocol):
    """A scheduled call."""

    def cancel(self) -> None:
        """Drop the call."""
        ...


class Loop(Protocol):
    """An asyncio loop, or virtual time."""

    def call_soon(self, call: Callable[[], object], /) -> object:
        """Run something after the replies of this turn are on their way."""
        ...

    def call_later(self, seconds: float, call: Callable[[], object], /) -> Timer:
        """Run something after a while."""
        ...
