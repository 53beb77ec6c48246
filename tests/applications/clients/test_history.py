"""The checks of the clients' histories notice each kind of violation."""

import pytest

from tests.applications.clients.history import (
    Call,
    Hold,
    lock_violations,
    reply_violations,
    write_violations,
)

pytestmark = pytest.mark.ecosystem

CALLS = [Call(1, 0, 1, "ok 1"), Call(2, 1, 2, "error timeout"), Call(3, 2, 3, "ok 3")]


@pytest.mark.parametrize(
    ("stored", "may_double", "expected"),
    [
        ([1, 2, 3], False, []),
        ([1, 3], False, []),
        ([1, 1, 3], True, []),
        ([1, 1, 3], False, ["doubled"]),
        ([1, 2], True, ["lost"]),
        ([1, 3, 2], True, ["undone"]),
        ([1, 3, 1], True, ["undone"]),
    ],
)
def test_lost_doubled_and_undone_writes_are_found(
    stored: list[int], may_double: bool, expected: list[str]
) -> None:
    assert [text.split(":")[0] for text in write_violations(CALLS, stored, may_double)] == expected


def test_wrong_lengths_are_found() -> None:
    assert not list(reply_violations(CALLS, [1, 2, 3]))
    assert list(reply_violations(CALLS, [1, 3]))


def test_overlapping_holds_are_found() -> None:
    assert not list(lock_violations([Hold(2, 3), Hold(0, 1)]))
    assert list(lock_violations([Hold(2, 3), Hold(0, 4)]))
