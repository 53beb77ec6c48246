"""A hook with which tests delay or drop incoming peer frames."""

from collections.abc import Callable
from typing import Any


class FaultHook:
    """Frames are delivered normally unless `intercept` is set."""

    def __init__(self) -> None:
        # Called with each frame's connection and a callback that delivers the frame. It may invoke
        # the callback now, later or never.
        self.intercept: Callable[[Any, Callable[[], None]], None] | None = None
