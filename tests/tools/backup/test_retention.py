"""A backup remembers its retention, so that a `follow` with other settings does not shorten it."""

import shlex
from dataclasses import replace

import pytest

from respkv.tools.backup.generation import read_head, require_generations, write_head
from respkv.tools.backup.retention import RECORD
from respkv.tools.backup.store import open_store
from tests.tools.backup.tools import Follow, create, succeed

pytestmark = pytest.mark.system

DAY_MS = 86_400_000


@pytest.fixture
def url(tmp_path, source):
    """A backup without a record, whose generations ended 100, 30 and 0 days ago."""
    url = tmp_path / "the backup"
    store = open_store(str(url))
    for days in (100, 30, 0):
        head = read_head(store, create(url, source)["generation"])
        start_ms, end_ms = head.start_ms - days * DAY_MS, head.end_ms - days * DAY_MS
        write_head(store, replace(head, start_ms=start_ms, end_ms=end_ms))
    return url


def follow_once(url, source, *options):
    """Return the generations that `follow` leaves, and what it says about the retention."""
    url.with_name(f"{url.name}.log").unlink(missing_ok=True)
    with Follow(url, source.port, *options) as follow:
        follow.stop()
    return require_generations(open_store(str(url))), "".join(follow.events("retention"))


@pytest.mark.parametrize("option", ["--keep", "--min-keep", "prune"])
def test_min_keep_yields_to_a_longer_retention_and_names_the_step_to_shorten_it(
    source, url, option
):
    succeed("backup", "prune", url, "--keep", "90d" if option == "prune" else "60d")
    if option != "prune":
        assert follow_once(url, source, option, "90d") == ([2, 3], "")
    succeed("backup", "prune", url, "--keep", "1d", "--dry-run")
    kept, message = follow_once(url, source, "--min-keep", "7d")
    assert kept == [2, 3]
    assert message.startswith("keeping 90d")
    succeed(*shlex.split(message.partition("run respkv ")[2]))
    assert follow_once(url, source, "--min-keep", "7d") == ([3], "")


def test_keep_shortens_the_recorded_retention(source, url):
    succeed("backup", "prune", url, "--keep", "90d")
    assert follow_once(url, source, "--keep", "7d") == ([3], "")
    assert follow_once(url, source, "--min-keep", "1d")[1].startswith("keeping 7d")


@pytest.mark.parametrize("is_damaged", [False, True])
def test_without_a_record_min_keep_deletes_nothing_that_was_kept(source, url, is_damaged):
    if is_damaged:
        (url / RECORD).write_bytes(b"")
    for _ in range(2):
        kept, message = follow_once(url, source, "--min-keep", "7d")
        assert kept == [1, 2, 3]
        assert message.startswith("deleting nothing")
    assert follow_once(url, source, "--min-keep", "101d") == ([1, 2, 3], "")
    assert follow_once(url, source, "--min-keep", "7d")[1].startswith("keeping 101d")


def test_a_running_follow_adopts_the_retention_of_a_prune(source, url):
    succeed("backup", "prune", url, "--keep", "90d")
    with Follow(url, source.port, "--min-keep", "1s") as follow:
        follow.wait(lambda: follow.events("retention"))
        succeed("backup", "prune", url, "--keep", "1s", "--keep-last", "2")
        follow.wait(lambda: follow.events("pruned") == ["deleted generation 2"])
