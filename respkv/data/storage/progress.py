"""Counts work on collections, so that the watchdog can tell a long command from a stuck one."""

from collections.abc import Callable
from typing import Final

REPORTED_ELEMENTS: Final = 1_024


class WorkProgress:
    """Calls `report` at intervals. Cache hits must not count, as an endless loop has those too."""

    def __init__(self) -> None:
        self.report: Callable[[], None] | None = None
        self._elements: int = 0

    def note(self, elements: int = REPORTED_ELEMENTS) -> None:
        """Note that elements or records were processed; by default, a whole part of a command."""
        self._elements += elements
        if self._elements >= REPORTED_ELEMENTS:
            self._elements = 0
            if self.report is not None:
                self.report()
