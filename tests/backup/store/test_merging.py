"""Merged log objects restore the same moments, and a full volume can be cleaned up."""

import shutil
from contextlib import closing, suppress
from itertools import count

import pytest

from respkv.backup.capture.base import newest_head
from respkv.backup.capture.nodes import Nodes
from respkv.backup.capture.recorder import Recorder
from respkv.backup.generation import check_objects_exist, delete_generation, read_head
from respkv.backup.merging import MERGED_OBJECTS, LogReader, merging
from respkv.backup.store.directory import DirectoryStore
from respkv.remote.target import Target
from tests.backup.tools import (
    Follow,
    create,
    fail,
    logged_writes,
    quiet_moment,
    restore_into,
    succeed,
)
from tests.processes.injection.small_volume import small_volume, use_up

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
    """A store whose listings end early, as those of SeaweedFS do at many delete markers."""

    def objects(self, folder):
        return [name for name in super().objects(folder) if name.endswith("/head")]


def test_the_log_is_read_although_listings_omit_the_merged_objects(source, url):
    record(url, source, MERGED_OBJECTS + 5)
    store = DirectoryStore(str(url))
    head = read_head(store, 1)
    log = list(LogReader(store, head).read())
    assert merge(store) == []
    for first in (1, 30, head.log_objects):
        assert list(LogReader(Unlisted(str(url)), head).read(first)) == log[first - 1 :]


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
