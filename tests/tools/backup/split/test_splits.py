"""The tools, with a cluster that splits its partitions while they run or before."""

from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from respkv.cli.wal import wal
from respkv.data.keyspace.slots import SLOTS, slot_of
from respkv.data.log.snapshot import SnapshotName
from respkv.testing.simulation.machine import DIRECTORY
from respkv.tools.backup.fence import Fence
from respkv.tools.backup.history.cut import cut_at_end
from respkv.tools.backup.history.replay import replay
from respkv.tools.backup.history.survivors import history_of_directories
from respkv.tools.migration.server import ALL_SLOTS
from respkv.tools.migration.target import deployment as importing
from respkv.tools.migration.target.batches import Batches
from respkv.tools.remote.errors import ToolError
from respkv.tools.remote.router import Router
from respkv.tools.remote.target import Target
from tests.harness.local_cluster import LocalCluster
from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import (
    partitions_at,
    request_split,
    split,
    wait_for_split,
)
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import (
    Follow,
    create,
    fail,
    logged_writes,
    quiet_moment,
    restore_into,
    succeed,
)
from tests.tools.backup.undoing import logged_in, undo

pytestmark = pytest.mark.system

KEYS = [f"key{number}" for number in range(60)]


def increment(cluster):
    return cluster.nodes[0].pipeline(*[("INCR", key) for key in KEYS])


def restored(target, *arguments):
    target.clear()
    assert restore_into(target, *arguments)["warnings"] == []
    return [int(value or 0) for value in target.call("MGET", *KEYS)]


def test_one_generation_restores_moments_before_during_and_after_splits(target, url, tmp_path):
    with (
        LocalCluster(tmp_path, "--cluster-partitions", "2", count=1) as cluster,
        Follow(url, cluster.nodes[0].port) as follow,
    ):
        (node,) = cluster.nodes
        moments = {0: (increment(cluster), quiet_moment())}
        node.call("FLUSHALL")
        request_split(cluster, 4)
        while 4 not in moments:
            count = partitions_at(node)
            moments[count] = increment(cluster), quiet_moment()
        follow.stop()
        split(cluster, 8)
        moments[8] = increment(cluster), quiet_moment()
        node.call("FLUSHALL")
        last = increment(cluster)
        node.call("SAVE")
        follow.start()
        follow.stop()
        create(tmp_path / "later", Deployment(node))
    (generation,) = succeed("backup", "list", url)["generations"]
    assert generation["partitions"] == 8
    succeed("backup", "verify", url)
    for values, moment in moments.values():
        assert restored(target, url, "--at", moment) == values
    for source in ([url], [tmp_path / "later"], ["--from-dir", node.directory]):
        assert restored(target, *source) == last
    for flush, count in zip(logged_writes(url, "--command", "flushall"), (0, 8), strict=True):
        target.clear()
        restore_into(target, url, "--before", flush["id"])
        assert list(map(int, target.call("MGET", *KEYS))) == moments[count][0]


def test_an_undo_follows_the_keys_through_splits_that_the_backup_lacks(url, tmp_path):
    with LocalCluster(tmp_path, "--cluster-partitions", "1", count=1) as cluster:
        source = Deployment(*cluster.nodes)
        bad = logged_in(source, "bad")
        increment(cluster)
        since = quiet_moment()
        with Follow(url, source.port) as follow:
            bad.run(*[("INCRBY", key, "100") for key in KEYS[:40]])
            split(cluster, 2)
            follow.stop()
        split(cluster, 4)
        bad.run(*[("INCRBY", key, "100") for key in KEYS[20:]])
        source.run(*[("INCR", key) for key in KEYS[::7]])
        assert {each["key"] for each in undo(source, url, since)["conflicts"]} == set(KEYS[::7])
        assert [value == 2 for value in increment(cluster)] == [at % 7 > 0 for at in range(60)]
        split(cluster, 8)
        assert undo(source, url, since, "--replay", "--match", "*")["complete"]
        assert increment(cluster) == [3 if at % 7 else 4 for at in range(60)]


def test_no_tool_writes_by_an_outdated_layout(source, url, tmp_path):
    source.run(*[("SET", key, "1") for key in KEYS])
    create(url, source)
    succeed("export", tmp_path / "dump.rdb", "--port", source.port)
    with LocalCluster(tmp_path, "--cluster-partitions", "1", count=1) as cluster:
        (node,) = cluster.nodes
        seed = Target("127.0.0.1", node.port, "")
        import_ = "import", tmp_path / "dump.rdb", "--port", node.port
        with closing(Router(seed, 30)) as router, closing(importing.Deployment(seed, 30)) as opened:
            fence, batches = Fence(router), Batches(opened, ALL_SLOTS, importing.Request("file"))
            split(cluster, 2)
            with pytest.raises(ToolError, match="is splitting"):
                batches.open()
            batches.withdraw()
            assert "upgrade" in str(node.call("RESPKV.IMPORT", "SEEK", "0", "shard", "", "new"))
            with pytest.raises(ToolError, match="is splitting"):
                fence.begin("")
            fence.abort()
        # The second of these splits waits for a run that stays open, as one that was killed.
        version = node.call("RESPKV.RESTORE", "VERSION", "{a}")
        node.pipeline(
            ("RESPKV.MEMBERS", "PARTITIONS", "4"),
            ("RESPKV.RESTORE", "BEGIN", "{a}", "killed", version, ""),
        )
        assert "is splitting" in fail(*import_)
        wait_until(lambda: "a restore is unfinished" in node.log_text())
        restore_into(node, url)
        wait_for_split(cluster, 4)
        for command in (import_, ("restore", url, "--port", node.port)):
            node.call("FLUSHALL")
            succeed(*command)
            assert increment(cluster) == [2] * len(KEYS)


def copy_directory(node, destination):
    disk = node.machine.disk
    destination.mkdir()
    for name in disk.names(DIRECTORY):
        with closing(disk.open(f"{DIRECTORY}/{name}")) as file:
            (destination / name).write_bytes(file.read_at(0, file.size()))
    return str(destination)


def values_in(*paths):
    """Return the values of `KEYS` in directories, with any duplicates, and the warnings."""
    items = []
    with ExitStack() as resources:
        history = history_of_directories(list(paths), False, resources)
        warnings = replay(
            history, cut_at_end(history), lambda at, _: items.extend(at.database.iter_items())
        )
    values = [int(value) for key in KEYS for name, value, _ in items if name == key.encode()]
    return values, history.warnings + warnings


def test_a_directory_is_whole_at_each_step_of_a_split(tmp_path):
    copies = {}
    with SimulatedCluster("--cluster-partitions", "1", count=1) as cluster:
        (node,) = cluster.nodes
        member, values = node.machine.member, increment(cluster)
        node.call("SAVE")
        node.raw_client().send("RESPKV.MEMBERS", "PARTITIONS", "4")
        while member.topology.partitions < 4:
            cluster.advance(0.001)
            step = tuple(
                (each.keyspace.split.halves is None, each.snapshot_index)
                for each in member.partitions.replicas.values()
            )
            if step not in copies:
                copies[step] = copy_directory(node, tmp_path / str(len(copies))), values
                values = increment(cluster)
                copies[step, "written"] = copy_directory(node, tmp_path / str(len(copies))), values
    assert any(step[-1] == (True, 1) for step in copies), "no child was unsaved"
    for directory, values in copies.values():
        assert values_in(directory) == (values, [])
        assert wal(["salvage", directory]) == 0

    # A parent from before the split must not bring back the old values of a saved child.
    (stale, old), *_, (newest, _) = copies.values()
    (child,) = [
        at for at in Path(newest).glob("checkpoint-*") if SnapshotName(at.name).partition == 1
    ]
    for key, before, value in zip(KEYS, old, values_in(stale, str(child))[0], strict=True):
        assert (value > before) == (slot_of(key.encode()) >= SLOTS // 2)
