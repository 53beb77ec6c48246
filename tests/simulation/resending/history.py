"""Checks one client's attempts to write against the order in which they took effect.

Each attempt appends its own number to the client's list. The final list thus shows every value that
a register would have had, and every step of a counter, also those that no read would have caught.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import SECOND

LATE = "waited too long"


@dataclass
class Attempt:
    """One transmission of a write. Times are those of the simulated world."""

    write: int  # equal for a write and its repeats
    pipeline: int  # a client begins the next one once all writes of this one are acknowledged
    sent: int
    description: str
    is_acknowledged: bool = False
    refusal: str = ""
    ended: int = 0  # when the client had its replies, or gave up
    deadline: int = 0  # if unanswered: it must not follow a newer write that is sent after this

    def __str__(self) -> str:
        return f"{self.description} at {self.sent / SECOND:.3f} s"


def check_replies(attempts: list[Attempt], applied: list[int]) -> None:
    """Check that an acknowledged attempt ran once, a refused one never, and none twice."""
    times = Counter(applied)
    for number, attempt in enumerate(attempts):
        if times[number] > 1:
            raise Violation(f"a write that was sent once ran {times[number]} times: {attempt}")
        if attempt.is_acknowledged and not times[number]:
            raise Violation(f"an acknowledged write is lost: {attempt}")
        if attempt.refusal and times[number]:
            raise Violation(f"a refused write took effect: {attempt}: {attempt.refusal}")


def check_no_late_write(attempts: list[Attempt], applied: list[int]) -> None:
    """Check that no write took effect after a newer one that was sent after its deadline."""
    newest = 0
    for number in applied:
        newest = max(newest, number)
        old, new = attempts[number], attempts[newest]
        if new.pipeline > old.pipeline and new.sent >= old.deadline:
            raise Violation(f"an abandoned write came back: {old} ran after {new}")


def check_all_ran(attempts: list[Attempt], applied: list[int]) -> None:
    """Check that every attempt took effect, even if its client did not wait for the reply."""
    if dropped := set(range(len(attempts))) - set(applied):
        raise Violation(f"a healthy node dropped a write: {attempts[min(dropped)]}")


def check_no_hole(
    attempts: list[Attempt], applied: list[int], causes: Sequence[str] = (LATE,)
) -> None:
    """Check that no write took effect behind a command that was refused for one of the causes.

    A write is behind a command if it was sent with that one, or before its reply.
    """
    refused = None
    for number, attempt in enumerate(attempts):
        if any([cause in attempt.refusal for cause in causes]):
            refused = attempt
        elif refused and number in applied and attempt.sent <= max(refused.sent, refused.ended - 1):
            raise Violation(
                f"a pipeline has a hole: {attempt} ran behind {refused}: {refused.refusal}"
            )


def check_counted_once(attempts: list[Attempt], applied: list[int]) -> None:
    """Check that only one attempt of each write took effect."""
    first: dict[int, Attempt] = {}
    for number in applied:
        attempt = attempts[number]
        if first.setdefault(attempt.write, attempt) is not attempt:
            raise Violation(f"a write counted twice: {first[attempt.write]} and {attempt}")
