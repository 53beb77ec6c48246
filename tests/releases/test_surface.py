"""Everything in `surface.txt`, which the last release's manual shows, is still offered."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.releases import ROOT
from tests.releases.surface import Manual, calls_of


def items_of(text: str) -> set[str]:
    lines = [line.split(": ") for line in text.splitlines()]
    return {f"{subject}: {item}" for subject, items in lines for item in items.split()}


@pytest.mark.system
def test_nothing_that_was_released_is_removed() -> None:
    released = items_of(Path(__file__).with_name("surface.txt").read_text())
    assert released
    command = [sys.executable, "-m", "tests.releases.surface", "--all"]
    source = os.environ | {"RESPKV_COMPILED": "no"}  # `respkv.testing.simulate` needs it
    removed = released - items_of(subprocess.check_output(command, cwd=ROOT, text=True, env=source))
    assert not removed, "\n".join(sorted(removed))


@pytest.mark.parametrize(
    ("changed", "is_compatible"),
    [
        (lambda key, ttl=0, db=0: None, True),
        (lambda key="", ttl=0, **options: None, True),
        (lambda key: None, False),
        (lambda key, ttl: None, False),
        (lambda name, ttl=0: None, False),
        (lambda key, db=0, ttl=0: None, False),
        (lambda key, *, ttl=0: None, False),
        (lambda key, ttl=0, *, db: None, False),
    ],
)
def test_only_incompatible_signatures_lose_items(changed: object, is_compatible: bool) -> None:
    assert (calls_of(lambda key, ttl=0: None) <= calls_of(changed)) == is_compatible


@pytest.mark.parametrize(
    ("subject", "items", "shown"),
    [
        ("INFO", "cache_hits cache term", "cache_hits"),
        ("commands", "acl|cat acl|log get", "acl|cat"),
        ("respkv top", "--once --on -o", "--once"),
        ("respkv bottom", "--once", ""),
        ("GET /kv/{key}", "404 410 ttl from", "404 ttl"),
        ("GET /kv", "404", ""),
        ("respkv.Server.__init__()", "(1) 0:dir dir? port? sync", "(1) 0:dir dir? sync"),
        ("respkv.Node.__init__()", "(1) sync", ""),
    ],
)
def test_only_what_the_manual_shows_is_listed(subject: str, items: str, shown: str) -> None:
    manual = Manual(
        "`cache_hits` is a term. ACL&nbsp;CAT and `respkv top --once` get 404 from a `Node`.\n"
        "```\ncurl $H/kv/a?ttl=1\nServer(dir)\n```\n"
    )
    assert manual.shown(subject, items.split()) == shown.split()
