"""What an application saw, and the checks of it. Times are those of `time.monotonic`."""

from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple


class Call(NamedTuple):
    number: int
    began: float
    ended: float
    reply: str

    @property
    def is_ok(self) -> bool:
        return self.reply.partition(" ")[0] == "ok"

    @property
    def is_failed(self) -> bool:
        return not self.is_ok and self.reply not in ("taken", "revoked")

    @property
    def result(self) -> int:
        """The number in the reply to a successful call."""
        return int(self.reply.removeprefix("ok "))


class Hold(NamedTuple):
    """The time during which a client could rely on its lock."""

    began: float
    ended: float


def write_violations(calls: list[Call], stored: list[int], may_double: bool) -> Iterator[str]:
    """Compare one writer's calls, whose numbers increase, with the list that they appended to.

    A write is undone if an earlier one runs after it: with SET, the old value would be back.
    """
    acknowledged = {call.number for call in calls if call.is_ok}
    counts = Counter(stored)
    for call in calls:
        if call.is_ok and not counts[call.number]:
            yield f"lost: {call}"
        if counts[call.number] > 1 and not may_double:
            yield f"doubled: {call}"
    latest = 0
    for number in stored:
        if number < latest:
            yield f"undone: {number} ran after {latest}"
        elif number in acknowledged:
            latest = number


def reply_violations(calls: list[Call], stored: list[int]) -> Iterator[str]:
    """Compare the lengths that a writer has got with the positions of its numbers."""
    for call in calls:
        if call.is_ok and stored[call.result - 1 : call.result] != [call.number]:
            yield f"wrong reply: {call}"


def lock_violations(holds: list[Hold]) -> Iterator[str]:
    for first, second in pairwise(sorted(holds)):
        if second.began < first.ended:
            yield f"two holders: {first} and {second}"


def longest_pause(calls: list[Call]) -> float:
    """Return the most seconds between two acknowledgements."""
    times = [call.ended for call in calls if call.is_ok]
    return max(later - earlier for earlier, later in pairwise(times))
