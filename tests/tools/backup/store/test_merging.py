"""Merged log objects restore the same moments, and a full volume can be cleaned up."""

import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from itertools import count

import pytest

from respkv.tools.backup.capture.base import newest_head
from respkv.tools.backup.capture.follow import FollowOptions
from respkv.tools.backup.capture.follow import follow as follow_in_process
from respkv.tools.backup.capture.nodes import Nodes
from respkv.tools.backup.capture.recorder import Recorder
from respkv.tools.backup.catalog import find_missing, read_catalog, verify
from respkv.tools.backup.copying import copy_backup
from respkv.tools.backup.errors import BackupError, StoreFull
from respkv.tools.backup.generation import (
    MERGED_OBJECTS,
    check_objects_exist,
    delete_generation,
    log_name,
    read_head,
)
from respkv.tools.backup.merging import LogReader, merging
from respkv.tools.backup.retention import prune, recorded_retention
from respkv.tools.backup.store.directory import DirectoryStore
from respkv.tools.backup.times import now_ms, parse_duration
from respkv.tools.remote.target import Target
from tests.harness.wait import wait_until
from tests.processes.injection.small_volume import small_volume, use_up
from tests.tools.backup.tools import (
    Follow,
    create,
    fail,
    logged_writes,
    quiet_moment,
    restore_into,
    succeed,
)

pytestmark = pytest.mark.system


def record(url, source, rounds):
    """Add a generation with a log object for each INCR; return the moment after each."""
    create(url, source)
    store, moments = DirectoryStore(str(url)), []
    head = newest_head(store)
    with closing(Nodes(Target("127.0.0.1", source.port, None), head.deployment_ids)) as nodes:
        nodes.connect()
        recorder = Recorder(store, nodes, head)
        for _ in range(rounds):
            source.run("INCR n")
            moments.append(quiet_moment())
            recorder.advance()
            recorder.publish(True)
    return moments


def merge(store):
    damage = []
    list(merging(store, read_head(store, 1), True, damage.append))
    return damage


def restored(target, *arguments):
    target.clear()
    restore_into(target, *arguments)
    return int(target.call("GET", "n"))


class Interrupted(DirectoryStore):
    """A directory where something happens before the change of a file with the given number."""

    def __init__(self, url, step, event):
        super().__init__(str(url))
        self.steps_left, self._event = step, event

    def _step(self):
        self.steps_left -= 1
        if self.steps_left == -1:
            self._event()

    def put(self, name, data):
        self._step()
        super().put(name, data)

    def delete(self, names):
        for name in names:
            self._step()
            super().delete([name])


class Unlisted(DirectoryStore):
    """A store whose listings omit objects, as those of SeaweedFS do after many delete markers."""

    def __init__(self, url, omitted=""):
        super().__init__(str(url))
        self._omitted = omitted

    def objects(self, folder):
        return [name for name in super().objects(folder) if not re.search(self._omitted, name)]

    def folders(self, is_wanted):
        return [name for name in super().folders(is_wanted) if not re.search(self._omitted, name)]


@pytest.mark.parametrize("omitted", ["", "/[l-z]", "merged", "merged-0000000002", "-0*3$"])
def test_no_tool_depends_on_a_listing(source, url, tmp_path, omitted):
    create(url, source)
    record(url, source, MERGED_OBJECTS + 5)
    create(url, source)
    succeed("backup", "prune", url, "--keep-last", 2)
    store, damage = Unlisted(url, omitted), []
    head = read_head(store, 2)
    log = list(LogReader(store, head).read())
    for includes_rest in (False, True, True):
        list(merging(store, head, includes_rest, damage.append))
    assert (damage, len(list(url.glob("*2/merged-*"))), len(list(url.glob("*2/log-*")))) == (
        [],
        2,
        1,
    )
    for first in (1, 30, head.log_objects):
        assert list(LogReader(store, head).read(first)) == log[first - 1 :]
    catalog = read_catalog(store)
    assert [each.number for each in catalog.heads] == [2, 3]
    assert find_missing(store, catalog) == []
    assert verify(store, catalog) == (len(list(url.glob("*/*"))), [])
    copy_backup(store, DirectoryStore(str(tmp_path / "copy")))
    assert (
        succeed("backup", "list", tmp_path / "copy")["ranges"]
        == succeed("backup", "list", url)["ranges"]
    )
    prune(store, 0, 1, is_dry_run=False)
    assert [path.name for path in url.glob("generation-*")] == ["generation-00000003"]


def test_without_a_listing_only_the_lost_objects_are_reported(source, url):
    record(url, source, MERGED_OBJECTS + 5)
    store = Unlisted(url)
    merge(store)
    min(url.glob("*/merged-*")).unlink()
    assert len(verify(store, read_catalog(store))[1]) == MERGED_OBJECTS


def test_follow_resumes_without_a_listing(source, url):
    record(url, source, 5)
    store, stop, events = Unlisted(url), threading.Event(), []
    merge(store)
    stop.set()
    source.run("INCR n")
    seed, options = Target("127.0.0.1", source.port, ""), FollowOptions(10**9, None, 30)
    follow_in_process(store, seed, options, stop, lambda event, _: events.append(event))
    assert events == ["resumed", "stopped"]
    assert len(logged_writes(url, "--command", "INCR")) == 6


@pytest.mark.parametrize("remaining", [2, 4, 6])
def test_an_unlisted_merged_object_is_found_although_some_originals_remain(source, url, remaining):
    record(url, source, 6)
    store, path = Unlisted(url), url / log_name(1, remaining)
    head, data = read_head(store, 1), path.read_bytes()
    log = list(LogReader(store, head).read())
    merge(store)
    path.write_bytes(data)
    assert list(LogReader(store, head).read()) == log


class Failing(DirectoryStore):
    """A store that raises an error for each merged object, or without one, corrupts it."""

    def __init__(self, url, error):
        super().__init__(str(url))
        self._error = error

    def put(self, name, data):
        if "/merged-" in name and self._error:
            raise self._error
        super().put(name, data[:-1] if "/merged-" in name else data)


@pytest.mark.parametrize("error", [BackupError("refused"), StoreFull("full"), MemoryError(), None])
def test_a_failed_merge_does_not_end_follow(source, target, url, error):
    record(url, source, 3)
    create(url, source)
    store, stop, events = Failing(url, error), threading.Event(), []
    seed, options = Target("127.0.0.1", source.port, ""), FollowOptions(10**9, None, 30)
    with ThreadPoolExecutor(1) as thread:
        run = thread.submit(
            follow_in_process, store, seed, options, stop, lambda event, _: events.append(event)
        )
        try:
            wait_until(lambda: {"unmerged", "damaged"} & set(events))
            failed_ms = now_ms()
            source.run("INCR n")
            wait_until(lambda: run.done() or read_head(store, 2).end_ms > failed_ms + 1000)
        finally:
            stop.set()
        run.result()
    succeed("backup", "verify", url)
    assert restored(target, url) == 4


@pytest.mark.parametrize("event", ["merge", "prune"])
def test_a_copy_is_whole_whenever_a_merge_or_a_prune_happens(source, target, url, tmp_path, event):
    record(url, source, 12)
    record(url, source, 1)
    for step in count():
        original = DirectoryStore(str(shutil.copytree(url, tmp_path / f"original-{step}")))
        action = merge if event == "merge" else partial(delete_generation, number=1)
        copy = Interrupted(tmp_path / f"copy-{step}", step, partial(action, original))
        copy_backup(original, copy)
        verified = succeed("backup", "verify", copy.url)
        assert len(read_catalog(copy).heads) == 2 or event == "prune", verified
        if copy.steps_left >= 0:
            break
    assert restored(target, copy.url) == 13


def test_a_copy_keeps_the_retention_and_replaces_only_an_unfinished_one(source, url, tmp_path):
    def crash():
        raise SystemExit

    copy = tmp_path / "copy"
    record(url, source, 2)
    succeed("backup", "prune", url, "--keep", "90d")
    with pytest.raises(SystemExit):
        copy_backup(DirectoryStore(str(url)), Interrupted(copy, 3, crash))
    assert "only an unfinished backup" in fail("backup", "verify", copy)
    succeed("backup", "copy", url, copy)
    assert recorded_retention(DirectoryStore(str(copy))) == parse_duration("90d")
    assert "already holds a backup" in fail("backup", "copy", url, copy)
    assert "already holds a backup" in fail("backup", "copy", url, url)
    (url / log_name(1, 2)).write_bytes(b"")
    assert "log-0000000002 is truncated" in fail("backup", "copy", url, tmp_path / "other")


def test_follow_merges_ended_and_current_generations_and_keeps_each_moment(source, target, url):
    moments = record(url, source, 5) + record(url, source, MERGED_OBJECTS + 3)
    writes = logged_writes(url, "--since", moments[20])
    with Follow(url, source.port) as follow:
        follow.wait(lambda: len(list(url.glob("*/log-*"))) <= 5)
        follow.stop()
    assert follow.events("gap", "damaged", "unmerged") == []
    assert logged_writes(url, "--since", moments[20]) == writes
    assert [restored(target, url, "--at", at) for at in moments] == list(range(1, len(moments) + 1))
    assert restored(target, url, "--before", writes[0]["id"]) == 21
    succeed("backup", "prune", url, "--keep-last", 1)
    assert succeed("backup", "verify", url)["objects"] == len(list(url.glob("*/*")))
    next(url.glob("*/merged-*")).unlink()
    assert "is missing" in fail("backup", "list", url)


def test_a_crash_at_any_step_of_a_merge_loses_nothing_and_leaves_nothing(source, url, tmp_path):
    def crash():
        raise SystemExit

    record(url, source, 4)
    head = read_head(DirectoryStore(str(url)), 1)
    log = list(LogReader(DirectoryStore(str(url)), head).read())
    for step in count():
        store = Interrupted(copy := shutil.copytree(url, tmp_path / str(step)), step, crash)
        with suppress(SystemExit):
            merge(store)
            break
        check_objects_exist(store, head)
        assert list(LogReader(store, head).read()) == log
        merge(store)
        assert list(LogReader(store, head).read()) == log
        assert len(list(copy.glob("*/log-*"))) == 1
    assert step >= 4  # one write, and the deletions


def test_a_merge_may_overtake_a_reader(source, url):
    record(url, source, 15)
    store = DirectoryStore(str(url))
    head = read_head(store, 1)
    log, reading = list(LogReader(store, head).read()), LogReader(store, head).read()
    begun = [next(reading), next(reading)]
    merge(store)
    assert [*begun, *reading] == log


def test_a_merge_does_not_revive_a_pruned_generation(source, url):
    record(url, source, 3)
    create(url, source)
    assert merge(Interrupted(url, 0, lambda: delete_generation(DirectoryStore(str(url)), 1))) == []
    assert [path.name for path in url.glob("generation-*")] == ["generation-00000002"]


def test_a_damaged_object_stays_and_the_others_are_merged(source, target, url):
    record(url, source, 7)
    path = url / "generation-00000001" / "log-0000000004"
    intact = path.read_bytes()
    path.write_bytes(intact[:-1])
    assert len(merge(DirectoryStore(str(url)))) == 1
    assert len(list(url.glob("*/merged-*"))) == 2
    assert path.name in fail("backup", "verify", url)
    path.write_bytes(intact)
    assert restored(target, url) == 7


def test_a_copy_whose_head_is_older_than_a_merge_is_restored_but_not_extended(source, target, url):
    record(url, source, 3)
    path = url / "generation-00000001" / "head"
    older = path.read_bytes()
    source.run("INCR n")
    with Follow(url, source.port) as follow:
        follow.stop()
    merge(DirectoryStore(str(url)))
    path.write_bytes(older)
    assert restored(target, url) == 3
    source.run("INCR n")
    with Follow(url, source.port) as follow:
        follow.stop()
    succeed("backup", "verify", url)
    assert restored(target, url) == 5


@pytest.mark.parametrize("resource", ["bytes", "inodes"])
@pytest.mark.parametrize("tool", ["prune", "follow"])
def test_a_full_volume_is_pruned(source, target, url, tmp_path, resource, tool):
    with small_volume(tmp_path / "volume") as volume:
        url.symlink_to(volume)
        record(url, source, 3)
        record(url, source, 1)
        use_up(volume, resource)
        if tool == "prune":
            succeed("backup", "prune", url, "--keep-last", 1)
        source.run("INCR n")
        with Follow(url, source.port, *["--keep", "0s"] * (tool == "follow")) as follow:
            follow.stop()
        assert len(succeed("backup", "list", url)["generations"]) == 1
        assert restored(target, url) == 5


def test_follow_merges_when_its_log_has_taken_the_last_inode(source, target, url, tmp_path):
    with small_volume(tmp_path / "volume") as volume:
        url.symlink_to(volume)
        record(url, source, 5)
        use_up(volume, "inodes")
        (volume / "other").unlink()
        source.run("INCR n")
        with Follow(url, source.port) as follow:
            follow.stop()
        assert len(follow.events("full")) == 1
        assert restored(target, url) == 6
