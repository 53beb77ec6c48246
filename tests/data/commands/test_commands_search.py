"""A short run of the command fuzzer; `python -m tests fuzz-commands` can run for hours."""

import pytest

from tests.fuzz.commands_search import SEARCH


@pytest.mark.slow
def test_no_call_raises_an_internal_error_or_exceeds_its_resource_limits() -> None:
    assert SEARCH.search(first=1, calls=6_000) is None
