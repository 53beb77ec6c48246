"""A short search for calls of scripts that end or hang a process; by hand it may go on for hours."""

from tests.fuzz.scripts_search import SEARCH


def test_no_script_ends_or_hangs_the_process() -> None:
    assert SEARCH.search(first=1, calls=10_000) is None
