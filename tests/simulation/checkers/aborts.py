"""Checks that EXEC was nil only if a watched key may have been written since its WATCH.

The opposite, a transaction that runs although its key was written, breaks linearizability.
"""

from dataclasses import dataclass

from tests.simulation.checkers.linearizability import UNKNOWN, Operation


@dataclass
class Abort:
    """An EXEC that returned nil."""

    watched: dict[bytes, int]  # key → when its first WATCH reached the node
    completed: int


def write_intervals(history: list[Operation], last_value: object) -> list[tuple[int, int]]:
    """Return the times between which each swap of a key took effect.

    Values are unique, and a swap replaces only a value that was read. So a swap with an unknown
    outcome took effect only if its value was read or is the key's last, and before that read ended.
    """
    seen = {last_value: UNKNOWN}
    for each in history:
        if each.name == "get":
            seen[each.result] = min(each.completed, seen.get(each.result, UNKNOWN))
    return [
        (each.invoked, min(each.completed, seen.get(each.argument[1], UNKNOWN)))
        for each in history
        if each.name == "swap" and (each.known or each.argument[1] in seen)
    ]


def is_justified(abort: Abort, writes: dict[bytes, list[tuple[int, int]]]) -> bool:
    """Return whether a write of a watched key may have come between its WATCH and the EXEC."""
    return any(
        began <= abort.completed and ended >= since
        for key, since in abort.watched.items()
        for began, ended in writes.get(key, [])
    )
