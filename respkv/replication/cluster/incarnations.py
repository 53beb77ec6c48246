"""Rollback detection: checks that a data directory has all that its node once synced (sans-io).

An *incarnation* lasts from one start of a node's process to its exit. The directory lists its
latest incarnations, each with the log sequence number (LSN) that recovery found at that start.
Peers remember the last `Position` that the node reported: an incarnation, and an LSN synced in it.

The current directory lists that incarnation, and its next one began at that LSN or later. A stale
copy fails one of the two tests, and restarting it changes neither. Only synced LSNs are reported,
so a node that lost an unsynced tail (`appendfsync everysec` or `no`) passes.
"""

from typing import Final, NamedTuple

INCARNATIONS_MAX: Final = 32  # the list travels in the handshake, whose frames hold 4 KiB


class Position(NamedTuple):
    """An LSN in one incarnation; `start` counts the starts of the directory up to that incarnation."""

    start: int
    run_id: str
    lsn: int


def decode_positions(rows: list[list[int | str]]) -> list[Position]:
    """Parse positions from their JSON rows.

    Raises:
        ValueError, TypeError: a row is malformed.
    """
    return [Position(int(start), str(run_id), int(lsn)) for start, run_id, lsn in rows]


def is_rolled_back(
    incarnations: list[Position], reported: Position, was_refused: bool = False
) -> bool:
    """Return whether a directory with these incarnations, oldest first, lacks a reported position.

    If the reported incarnation is too old to be listed, only the LSNs can be compared. Each start
    adds a little to the log, so that would let a stale copy in after enough starts: once a node
    `was_refused`, it has to list the incarnation.
    """
    if reported.start < incarnations[0].start:
        return was_refused or incarnations[0].lsn < reported.lsn
    if not any(each[:2] == reported[:2] for each in incarnations):
        return True
    return any(each.start > reported.start and each.lsn < reported.lsn for each in incarnations)
