"""`respkv restore --from-dir`: a lost quorum, copies, damage, and undoing a FLUSHALL."""

import json
import shutil
from contextlib import suppress
from types import SimpleNamespace

import pytest
import redis

from respkv.data.keyspace.cache.value_records import ATTACHED_BYTES
from respkv.tools.backup.times import now_ms
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import (
    checksums,
    create,
    fail,
    logged_writes,
    quiet_moment,
    refused_restore,
    restore_into,
    wait_past,
)
from tests.tools.backup.workload import write_sample

pytestmark = pytest.mark.system


def copy_of(server, destination):
    """Copy the directory of a server, which may be running but must be idle."""
    ignored = shutil.ignore_patterns("spare-*", "*.new")
    return shutil.copytree(server.directory, destination, ignore=ignored, copy_function=_copy)


def _copy(source, destination):
    with suppress(FileNotFoundError):  # obsolete files are deleted in the background
        shutil.copy2(source, destination)


def is_replicated_everywhere(nodes):
    """Return whether the replicas of each partition have applied the same entries."""
    applied = {}
    for node in nodes.running():
        for each in json.loads(node.call("RESPKV.BACKUP", "STATUS"))["replicas"]:
            applied.setdefault(each["partition"], set()).add(each["applied_index"])
    return all(len(indexes) == 1 for indexes in applied.values())


def crashed(nodes):
    """Write, kill the first node, write more, and kill the others. Return what there was."""
    with nodes:
        deployment = Deployment(*nodes.nodes)
        write_sample(deployment)
        nodes.nodes[1].call("SAVE")
        deployment.run(*[f"INCR count:{number % 50}" for number in range(200)])
        wait_until(lambda: is_replicated_everywhere(nodes))
        early = deployment.state()
        nodes.nodes[0].kill()
        nodes.wait_ready()
        deployment.run(*[f"INCR count:{number}" for number in range(60)])
        late = deployment.state()
        nodes.nodes[1].kill()
        survivor, paths = nodes.nodes[2], [node.directory for node in nodes.nodes]
        url = survivor.directory.with_name("backup")
        refusal = fail("backup", "create", url, "--port", survivor.port, "--timeout", "0.1")
        survivor.kill()
    return SimpleNamespace(early=early, late=late, paths=paths, refusal=refusal)


@pytest.fixture(scope="module")
def lost(tmp_path_factory):
    """The directories of a killed deployment in each mode."""
    directory = tmp_path_factory.mktemp
    return {
        "replicated": crashed(LocalReplicated(directory("lost"))),
        "cluster": crashed(LocalCluster(directory("lost"), "--cluster-partitions", "4")),
    }


def test_without_a_quorum_create_points_to_from_dir(lost):
    for each in lost.values():
        assert "no leader is reachable" in each.refusal
        assert "respkv restore --from-dir" in each.refusal


def test_one_directory_of_three_gives_every_write_that_it_holds(lost, target):
    for each in lost.values():
        for path, expected in zip(each.paths, (each.early, each.late, each.late), strict=True):
            target.clear()
            before = checksums(path)
            for file in before:
                file.chmod(0o400)
            path.chmod(0o500)
            try:
                result = restore_into(target, "--from-dir", path)
            finally:
                path.chmod(0o700)
            assert target.state() == expected
            assert "only a minority of the replicas" in result["warnings"][0]
            assert checksums(path) == before


def test_of_several_directories_the_newest_log_counts(lost, target):
    for each in lost.values():
        for paths in (each.paths[:2], each.paths[1::-1]):
            target.clear()
            assert restore_into(target, "--from-dir", *paths)["warnings"] == []
            assert target.state() == each.late


def test_directories_of_different_deployments_are_refused(lost, target):
    paths = [each.paths[0] for each in lost.values()]
    assert "different deployments" in refused_restore(target, "--from-dir", *paths)


def test_missing_partitions_are_named(target, tmp_path):
    options = "--cluster-partitions", "4", "--cluster-replication-factor", "1"
    with LocalCluster(tmp_path, *options, count=2) as nodes:
        deployment = Deployment(*nodes.nodes)
        deployment.run(*[f"SET {number} value" for number in range(40)])
        port_of, survivor = deployment.router(), nodes.nodes[0]
        held = {name for name in deployment.all_keys() if port_of(name[1]) == survivor.port}
    result = restore_into(target, "--from-dir", survivor.directory)
    assert target.all_keys() == held
    assert len(result["partitions"]) < result["partition_count"] == 4
    assert result["warnings"][0].startswith("All keys of partition")


def test_paths_that_are_no_stopped_node_are_refused(source, target, tmp_path):
    running = source.servers[0].directory
    assert "in use by a running server" in refused_restore(target, "--from-dir", running)
    assert "holds no WAL and no snapshot" in refused_restore(target, "--from-dir", tmp_path)
    assert "does not exist" in refused_restore(target, "--from-dir", tmp_path / "absent")


def test_a_saved_state_is_restored_without_a_log(source, target, tmp_path, url):
    write_sample(source)
    source.call("SAVE")
    create(url, source)  # the node exports a snapshot
    copy = copy_of(source.servers[0], tmp_path / "copy")
    for file in shutil.copy(max(copy.glob("snapshot-*")), tmp_path), max(copy.glob("checkpoint-*")):
        target.clear()
        assert "only snapshots" in restore_into(target, "--from-dir", file)["warnings"][0]
        assert target.state() == source.state()


def test_a_copy_that_lacks_its_snapshot_gives_at_most_an_earlier_one(source, target, tmp_path):
    server = source.servers[0]
    source.run("SET early value")
    source.call("SAVE")
    create(tmp_path / "backup", source)
    earlier = shutil.copy(max(server.directory.glob("snapshot-*")), tmp_path)
    source.run("SET middle value")
    source.call("SAVE")
    source.run("SET late value")
    copy = copy_of(server, tmp_path / "copy")
    for manifest in copy.glob("*checkpoint-*"):
        manifest.unlink()
    error = refused_restore(target, "--from-dir", copy, "--accept-loss")
    assert "which is missing; no data can be read" in error
    shutil.copy(earlier, copy)
    assert "add --accept-loss" in refused_restore(target, "--from-dir", copy)
    restore_into(target, "--from-dir", copy, "--accept-loss")
    assert target.all_keys() == {(0, b"early")}


@pytest.mark.parametrize("files", ["records-*", "value-*"])
def test_a_damaged_value_loses_only_its_key(source, target, tmp_path, files):
    write_sample(source)
    source.run(("SET", "victim", b"flipped" + bytes(ATTACHED_BYTES * (files == "value-*"))))
    source.call("SAVE")
    source.run("SET late value")
    copy = copy_of(source.servers[0], tmp_path / "copy")
    for file in copy.glob(files):
        file.write_bytes(file.read_bytes().replace(b"flipped", b"flopped"))
    assert files[:-1] in refused_restore(target, "--from-dir", copy)
    (warning,) = restore_into(target, "--from-dir", copy, "--accept-loss")["warnings"]
    assert "Lost 1 key: 'victim'" in warning
    source.run("DEL victim")
    assert target.state() == source.state()


def test_a_manifest_that_a_power_loss_brought_back_is_no_damage(source, target, tmp_path):
    source.run(("SET", "key", bytes(ATTACHED_BYTES + 1)))
    source.call("SAVE")
    source.run("SET key small")
    earlier = copy_of(source.servers[0], tmp_path / "earlier")
    segment = max(source.servers[0].directory.glob("wal-*"))
    (tmp_path / segment.name).hardlink_to(segment)  # it grows until it is recycled
    source.call("SAVE")
    copy = copy_of(source.servers[0], tmp_path / "copy")
    for file in copy.glob("value-*"):
        file.unlink()
    for file in (*earlier.glob("checkpoint-*"), tmp_path / segment.name):
        shutil.copy(file, copy)
    assert restore_into(target, "--from-dir", copy)["warnings"] == []
    assert target.state() == source.state()


def test_a_damaged_log_needs_accept_loss(source, target, tmp_path):
    for key in ("early", "damaged", "late", "last"):
        source.run(f"SET {key} value")
    copy = copy_of(source.servers[0], tmp_path / "copy")
    for segment in copy.glob("wal-*"):
        segment.write_bytes(segment.read_bytes().replace(b"damaged", b"dam4ged"))
    assert "is damaged at byte" in refused_restore(target, "--from-dir", copy)
    result = restore_into(target, "--from-dir", copy, "--accept-loss")
    assert "Writes after the damage may be missing" in result["warnings"][0]
    assert target.all_keys() == {(0, b"early")}


@pytest.mark.parametrize(
    "commands",
    [
        "SET a 1|FLUSHALL|SET b 1",
        "SET a 1|MULTI|SET b 1|FLUSHALL|SET c 1|EXEC",
        "MULTI|SET a 1|EXEC|EVAL redis.call('set','b',1);redis.call('flushall') 0",
    ],
)
def test_a_flushall_is_undone_from_the_log(source, target, tmp_path, commands):
    source.run("SET old 1")
    moment = quiet_moment()
    with source.connect() as client:
        client.pipeline(*commands.split("|"))
    copy = "--from-dir", copy_of(source.servers[0], tmp_path / "copy")
    (flush,) = logged_writes(*copy, "--command", "flushall", "--since", moment)
    restore_into(target, *copy, "--before", flush["id"])
    assert target.all_keys() == {(0, b"old"), (0, b"a")}
    target.clear()
    restore_into(target, *copy, "--at", moment)
    assert target.all_keys() == {(0, b"old")}


def test_a_flushall_can_be_undone_after_compaction_has_given_up_its_files(source, target, tmp_path):
    source.run("SET earlier 1")
    source.call("FLUSHALL")  # the next flush then drops a table that is only milliseconds old
    source.run(("SET", "old", bytes(1 << 20)))
    source.call("SAVE")
    source.call("FLUSHALL")
    wait_past(now_ms() + 2_500)  # otherwise an idle server would have deleted them by now
    copy = "--from-dir", copy_of(source.servers[0], tmp_path / "copy")
    (flush,) = logged_writes(*copy, "--command", "flushall")
    restore_into(target, *copy, "--before", flush["id"])
    assert target.all_keys() == {(0, b"old")}


def test_a_time_outside_the_log_is_refused(source, target, tmp_path):
    source.run("SET key value")
    copy = "--from-dir", copy_of(source.servers[0], tmp_path / "copy")
    for time in ("1970-01-01T00:00:00Z", "-1w", "2999-01-01"):
        assert "outside the stored range" in refused_restore(target, *copy, "--at", time)


def test_the_flushes_of_a_cluster_client_are_undone_together(cluster_nodes, target):
    cluster = Deployment(*cluster_nodes.nodes)
    write_sample(cluster)
    expected, leaders = cluster.state(), cluster_nodes.leaders()
    with redis.RedisCluster("127.0.0.1", cluster.port) as client:
        client.flushall()  # goes to each leader, and each flushes all partitions
    cluster.run("SET later value")
    for node in cluster_nodes.nodes:
        node.kill()
    paths = "--from-dir", *[node.directory for node in cluster_nodes.nodes]
    flushes = logged_writes(*paths, "--command", "FLUSHALL")
    assert len(flushes) == len(leaders) > 1
    for flush in flushes:
        target.clear()
        restore_into(target, *paths, "--before", flush["id"])
        assert target.state() == expected
