"""A short run of the script fuzzer; `python -m tests fuzz-scripts` can run for hours."""

import pytest

from tests.fuzz.scripts_search import SEARCH


@pytest.mark.slow
def test_no_script_crashes_or_hangs_the_process() -> None:
    assert SEARCH.search(first=1, calls=10_000) is None
