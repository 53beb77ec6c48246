"""A short search for calls that fail inside or take too much; by hand it may go on for hours."""

from tests.fuzz.commands_search import SEARCH


def test_no_call_fails_inside_or_takes_too_much() -> None:
    assert SEARCH.search(first=1, calls=6_000) is None
