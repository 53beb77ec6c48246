"""Orders that change who the members are and where copies lie: any node takes them, then they run."""

import time
from collections.abc import Callable
from typing import Any

from respkv.admin.client import Refused, Unreachable
from respkv.admin.replace import ORDER_SECONDS, wait
from respkv.admin.target import Target

RETRIED = "TRYAGAIN "  # the metadata group is electing a leader


def members_seen(target: Target) -> dict[str, Any]:
    """Return what the nodes say of the members and of copies on their way.

    Each node knows how far the moves are that it leads, and how large the partitions are.

    Raises:
        Refused, Unreachable: the first node does not say.
    """
    seen = target.ask("RESPKV.MEMBERS")
    for node in target.all_nodes():
        try:
            told = node.ask("RESPKV.MEMBERS")
        except (Refused, Unreachable):
            continue  # whoever leads its partitions now will say
        seen["moves"].update(told["moves"])
        seen["bytes"].update(told["bytes"])
    return seen


def give(target: Target, deadline: float, *order: str) -> dict[str, Any]:
    """Have an order decided, and return what will be done.

    Raises:
        Refused, Unreachable: the cluster says why not, or nobody answers.
        NotDone: nothing is decided by the deadline, a time of the monotonic clock.
    """
    target = target.patient(ORDER_SECONDS)
    while True:
        try:
            return target.ask("RESPKV.MEMBERS", *order)
        except Refused as refusal:
            if not str(refusal).startswith(RETRIED):
                raise
            why = str(refusal)
        wait(deadline, f"nothing was decided: {why}")


def watch(target: Target, deadline: float, show: Callable[[str], None]) -> dict[str, Any]:
    """Return the members once all copies are where they are wanted, and who leaves has left.

    Raises:
        NotDone: it is not over in time; it goes on by itself.
        Unreachable: nobody answers.
    """
    shown, progress = "", Progress()
    while True:
        seen = members_seen(target)
        leaving = [each for each in seen["members"] if each["duty"] == "leaving"]
        if not (seen["moving"] or leaving):
            return seen
        line = progress.line(seen)
        if line != shown:
            shown = line
            show(line)
        down = ", ".join(each["address"] for each in seen["members"] if not each["up"])
        advice = f". Not reached: {down}; respkv cluster check says what to do" if down else ""
        wait(deadline, f"{line}; it goes on by itself{advice}")


class Progress:
    """How far moves are; those that have ended go on counting for the rate."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._sent: dict[str, int] = {}  # bytes of each partition, the most that were seen

    def line(self, seen: dict[str, Any]) -> str:
        """Return how many partitions still move, what has arrived, how fast, and the time left."""
        moves = seen["moves"]
        for partition, move in moves.items():
            self._sent[partition] = max(move["sent_bytes"], self._sent.get(partition, 0))
        line = f"{seen['moving']} partitions to move"
        size = sum(move["bytes"] for move in moves.values())
        sent = sum(move["sent_bytes"] for move in moves.values())
        if size:
            line += f", {megabytes(sent)} of {megabytes(size)} under way have arrived"
        seconds = time.monotonic() - self._began
        if sent and seconds > 1:
            rate = sum(self._sent.values()) / seconds
            line += f", {megabytes(int(rate))}/s, about {(size - sent) / rate:.0f} s left"
        return line


def megabytes(size: int) -> str:
    """Return a number of bytes as people read it."""
    return f"{size / 1e6:,.1f} MB"
