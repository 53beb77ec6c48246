"""Glob patterns that are quadratic for a naive matcher run in linear time, or are refused."""

import time
from random import Random

import pytest

from respkv.base.errors import CommandError
from respkv.data.commands.common.glob import REPEATED_ITEMS_MAX, matcher, selected

LONG = 8_000


def seconds(pattern: bytes, text: bytes) -> float:
    """Return the CPU time of one match."""
    began = time.thread_time()
    matcher(pattern)(text)
    return time.thread_time() - began


@pytest.mark.parametrize(
    "pattern",
    [b"*%b", b"*%bb", b"*%bb*", b"*[ab]%b", b"a*%bb*b", b"%b*%b", b"[%b", b"*[%b*", b"*?*%b"],
)
def test_match_time_is_linear_in_pattern_and_string_length(pattern: bytes) -> None:
    """A matcher that tries every offset takes 16 times as long for 4 times the length."""
    cases = [
        (pattern.replace(b"%b", b"a" * length), b"a" * 2 * length + b"c")
        for length in (LONG, 4 * LONG - 100)
    ]
    # The two alternate, so that a slow phase of the machine affects both.
    rounds = [[seconds(*case) for case in cases] for _ in range(7)]
    short, long = map(min, zip(*rounds, strict=True))
    assert long < 10 * short + 0.001


@pytest.mark.parametrize("item", [b"?", b"[ab]", b"[^b]"])
def test_many_wildcard_characters_between_two_stars_are_refused(item: bytes) -> None:
    """They would be tried at every offset. A prefix, suffix or starless pattern has only one."""
    many = item * (REPEATED_ITEMS_MAX + 1)
    with pytest.raises(CommandError, match="between two stars"):
        matcher(b"*" + many + b"*")
    text = b"a" * (REPEATED_ITEMS_MAX + 1)
    for pattern in (many, many + b"*", b"*" + many, b"*" + item * REPEATED_ITEMS_MAX + b"*"):
        assert matcher(pattern)(text)
        assert not matcher(pattern)(text[2:])


@pytest.mark.parametrize("length", [1, 300])
def test_segments_between_stars_do_not_overlap(length: int) -> None:
    """A long literal segment uses substring search, a short one a regular expression."""
    a, b = b"a" * length, b"b" * length
    matches = matcher(a + b"*" + b + b"*" + b + a)
    assert matches(a + b + b + a)
    assert matches(a + b"x" + b + b"y" + b + a)
    assert not matches(a + b + a)
    assert not matches(a + b + b)


def test_selecting_many_names_agrees_with_matching_each() -> None:
    rng = Random(1)
    names = [bytes(rng.choices(b"ab*\\", k=rng.randrange(5))) for _ in range(100)]
    for _ in range(300):
        pattern = bytes(rng.choices(b"aabb**?[]^\\", k=rng.randrange(7)))
        matches = matcher(pattern)
        assert selected(pattern, matches, names) == list(filter(matches, names)), pattern
