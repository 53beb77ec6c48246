"""Rollback detection: checks that a data directory has all that its node once synced (sans-io).

A *run* lasts from one start of a node's process to its exit. The directory lists its latest runs,
each with the log sequence number (LSN) that recovery found when the run began. Peers remember the
last `Position` that the node reported: a run, and an LSN that was synced in it.

The current directory lists that run, and its next run began at that LSN or later. A stale copy
fails one of the two tests, and restarting it changes neither. Only synced LSNs are reported, so a
node that lost an unsynced tail (`appendfsync everysec` or `no`) passes.
"""

from typing import Final, NamedTuple

RUNS_MAX: Final = 32  # the list travels in the handshake, whose frames hold 4 KiB


class Position(NamedTuple):
    """An LSN in one run; `start` counts the starts of the directory up to that run."""

    start: int
    run_id: str
    lsn: int


def decode_positions(rows: list[list[int | str]]) -> list[Position]:
    """Parse positions from their JSON rows.

    Raises:
        ValueError, TypeError: a row is malformed.
    """
    return [Position(int(start), str(run_id), int(lsn)) for start, run_id, lsn in rows]


def is_rolled_back(runs: list[Position], reported: Position, was_refused: bool = False) -> bool:
    """Return whether a directory with these runs, oldest first, lacks a position of its node.

    If the reported run is too old to be listed, only the LSNs can be compared. Each start adds a
    little to the log, so that would let a stale copy in after enough starts: once a node
    `was_refused`, it has to list the run.
    """
    if reported.start < runs[0].start:
        return was_refused or runs[0].lsn < reported.lsn
    if not any(run[:2] == reported[:2] for run in runs):
        return True
    return any(run.start > reported.start and run.lsn < reported.lsn for run in runs)
