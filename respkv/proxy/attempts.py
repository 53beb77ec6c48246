"""Counts the failures of one batch, since its commands may be their cause."""

from typing import Final

from respkv.proxy.calls import Call

FAILURES_MAX: Final = 3
SCRIPT_LOSSES_MAX: Final = 2


class Attempts:
    """The links that have ended since the client last got a reply."""

    def __init__(self) -> None:
        self._failures = 0
        self._losses = 0  # the failures that were no refusal
        self._refusal = b""

    @property
    def is_last(self) -> bool:
        """Whether one more failure makes the proxy give up."""
        return self._failures + 1 >= FAILURES_MAX

    def note_failure(self, refusal: bytes) -> None:
        """Count a lost link, or one that was left for this transient error."""
        self._failures += 1
        self._losses += not refusal
        self._refusal = refusal

    def take_refusal(self) -> bytes:
        """Return the error that has ended the last link, if any, and forget it."""
        refusal, self._refusal = self._refusal, b""
        return refusal

    def are_used_up(self, calls: list[Call]) -> bool:
        """Return whether these calls must not be sent again."""
        if self._losses >= SCRIPT_LOSSES_MAX and any([call.is_script for call in calls]):
            return True
        return self._failures >= FAILURES_MAX

    def reset(self) -> None:
        """Begin to count again."""
        self._failures = self._losses = 0
