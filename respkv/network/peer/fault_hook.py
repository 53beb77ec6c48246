"""Where a test can keep back what other nodes send."""

from collections.abc import Callable
from typing import Any


class Gate:
    """Open, unless `passing` is set."""

    def __init__(self) -> None:
        # Gets the connection of each frame and the call that takes it in: now, later or never.
        self.passing: Callable[[Any, Callable[[], None]], None] | None = None
