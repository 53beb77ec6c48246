"""The checker of aborted transactions accepts a conflict, and nothing else."""

import pytest

from tests.simulation.checkers.aborts import Abort, is_justified, write_intervals
from tests.simulation.checkers.linearizability import UNKNOWN, Operation


def swap(invoked: int, completed: int = UNKNOWN) -> Operation:
    return Operation("swap", (None, b"new"), invoked, completed)


def read(completed: int) -> Operation:
    return Operation("get", None, completed - 1, completed, b"new")


@pytest.mark.parametrize(
    ("history", "last_value", "expected"),
    [
        ([], None, False),
        ([swap(5, 12)], b"new", True),
        ([swap(18, 30)], b"new", True),
        ([swap(1, 9)], b"new", False),
        ([swap(21, 30)], b"new", False),
        ([swap(1)], None, False),
        ([swap(1)], b"new", True),
        ([swap(1), read(9)], b"new", False),
        ([swap(1), read(30)], b"later", True),
    ],
)
def test_an_abort_needs_a_write_during_the_watch(
    history: list[Operation], last_value: bytes | None, expected: bool
) -> None:
    writes = write_intervals(history, last_value)
    assert is_justified(Abort({b"key": 10}, 20), {b"key": writes}) == expected
    assert not is_justified(Abort({b"key": 10}, 20), {b"other": writes})
