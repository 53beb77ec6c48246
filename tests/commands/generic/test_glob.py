"""Glob patterns that would take long if each place of a text were tried, or are refused."""

import time

import pytest

from respkv.commands.common.glob import REPEATED_ITEMS_MAX, matcher
from respkv.errors import CommandError

LONG = 8_000


def seconds(pattern: bytes, text: bytes) -> float:
    """Return how long a pattern takes to say whether it matches, at best of five."""
    best = float("inf")
    for _ in range(5):
        began = time.process_time()
        matcher(pattern)(text)
        best = min(best, time.process_time() - began)
    return best


@pytest.mark.parametrize(
    "pattern",
    [b"*%b", b"*%bb", b"*%bb*", b"*[ab]%b", b"a*%bb*b", b"%b*%b", b"[%b", b"*[%b*", b"*?*%b"],
)
def test_a_pattern_takes_time_as_it_and_the_text_are_long(pattern: bytes) -> None:
    """Where each place is tried, four times the length takes sixteen times as long."""
    times = [
        seconds(pattern.replace(b"%b", b"a" * length), b"a" * 2 * length + b"c")
        for length in (LONG, 4 * LONG - 100)
    ]
    assert times[1] < 10 * times[0] + 0.001


@pytest.mark.parametrize("item", [b"?", b"[ab]", b"[^b]"])
def test_many_characters_that_may_vary_are_refused_between_two_stars(item: bytes) -> None:
    """They would be tried at each place. In front, behind, and without stars they have one."""
    many = item * (REPEATED_ITEMS_MAX + 1)
    with pytest.raises(CommandError, match="between two stars"):
        matcher(b"*" + many + b"*")
    text = b"a" * (REPEATED_ITEMS_MAX + 1)
    for pattern in (many, many + b"*", b"*" + many, b"*" + item * REPEATED_ITEMS_MAX + b"*"):
        assert matcher(pattern)(text)
        assert not matcher(pattern)(text[2:])


@pytest.mark.parametrize("length", [1, 300])
def test_what_stands_between_stars_does_not_overlap(length: int) -> None:
    """A long text between stars is searched for, a short one is left to a regular expression."""
    a, b = b"a" * length, b"b" * length
    matches = matcher(a + b"*" + b + b"*" + b + a)
    assert matches(a + b + b + a)
    assert matches(a + b"x" + b + b"y" + b + a)
    assert not matches(a + b + a)
    assert not matches(a + b + b)
