"""`respkv backup follow`: restarts, gaps, changes of the deployment, and pruning beside it."""

import shutil
import stat

import pytest
import redis

from respkv.tools.backup.times import format_time, now_ms
from tests.harness.certificates import Authority
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.processes.injection.wrong_clock import set_clock
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import (
    Follow,
    create,
    fail,
    logged_writes,
    quiet_moment,
    refused_restore,
    restore_into,
    run,
    succeed,
)

pytestmark = pytest.mark.system

DAY_MS = 86_400_000


def restored_value(target, *arguments):
    target.clear()
    restore_into(target, *arguments)
    return target.run("GET key")[0]


def kept_bytes(deployment):
    return int(deployment.info("respkv_backup_kept_bytes"))


def test_a_restart_resumes_without_a_gap_after_snapshots_and_a_node_restart(target, url, tmp_path):
    with ServerProcess(tmp_path / "data") as server, Follow(url, server.port) as follow:
        source, moments = Deployment(server), {}
        follow.kill()
        for value in (b"1", b"2", b"3"):
            source.run(("SET", "key", value))
            moments[value] = quiet_moment()
            source.run("SET key between")
            source.call("SAVE")
            if value == b"2":
                server.stop()
                server.start()
        assert kept_bytes(source) > 0
        follow.start()
        source.run("SET key last")
        follow.stop()
        wait_until(lambda: not list(server.directory.glob("backup-log-*")))
    assert len(succeed("backup", "list", url)["generations"]) == 1
    assert restored_value(target, url) == b"last"
    for value, moment in moments.items():
        assert restored_value(target, url, "--at", moment) == value


def test_beyond_backup_keep_bytes_writes_continue_and_the_gap_is_reported(source, target, url):
    source.run("SET key early")
    source.call("CONFIG", "SET", "backup-keep-bytes", "10kb")
    try:
        with Follow(url, source.port) as follow:
            follow.stop()
            source.run(("SET", "key", "x" * 20_000))
            lost = quiet_moment()
            source.run("SET key late")
            source.call("SAVE")
            assert kept_bytes(source) == 0
            assert "exceeds backup-keep-bytes" in source.servers[0].log.read_text()
            assert source.info("respkv_backup_gap_age_seconds") == "-1"
            follow.start()
            follow.stop()
    finally:
        source.call("CONFIG", "SET", "backup-keep-bytes", "1gb")
    assert "no longer have the entries" in follow.events("gap")[0]
    assert float(source.info("respkv_backup_gap_age_seconds")) >= 0
    listed = succeed("backup", "list", url)
    (gap,) = listed["gaps"]
    assert gap["start"] < lost < gap["end"]
    assert "no longer have the entries" in gap["cause"]
    assert "outside the stored range" in refused_restore(target, url, "--at", lost)
    assert restored_value(target, url, "--at", gap["start"]) == b"early"
    assert restored_value(target, url) == b"late"


def test_a_running_follow_is_the_only_writer_and_its_files_are_private(source, url):
    assert source.info("respkv_backup_age_seconds") == "-1"
    create(url, source)
    assert float(source.info("respkv_backup_age_seconds")) >= 0
    assert source.info("respkv_backup_follow_age_seconds") == "-1"
    with Follow(url, source.port) as follow:
        error = fail("backup", "create", url, "--port", source.port)
        assert f"already has a writer (process {follow.process.pid} on " in error
        follow.wait(lambda: 0 <= float(source.info("respkv_backup_follow_age_seconds")) < 2)
    source.run("SET key value")
    source.call("SAVE")
    kept = list(source.servers[0].directory.glob("backup-log-*"))
    for path in (url, *url.rglob("*"), *kept):
        assert stat.S_IMODE(path.stat().st_mode) == (0o700 if path.is_dir() else 0o600), path
    assert kept_bytes(source) > 0
    assert len(succeed("backup", "release", "--port", source.port)["released"]) == 1
    source.run("SET key other")
    source.call("SAVE")
    assert (kept_bytes(source), source.info("respkv_backup_follow_age_seconds")) == (0, "-1")


def test_a_store_that_fails_loses_no_write(source, target, url):
    with Follow(url, source.port) as follow:
        follow.kill()
        (url / "generation-00000001" / "head.new").unlink(missing_ok=True)
        (url / "generation-00000001" / "head.new").symlink_to("/dev/full")
        source.run("SET key early")
        moment = quiet_moment()
        follow.launch()
        wait_until(lambda: follow.process.poll() is not None)
        assert follow.process.returncode == 1
        assert "the disk is full" in follow.log_text()
        source.run("SET key late")
        source.call("SAVE")
        follow.start()
    assert follow.events("gap") == []
    assert restored_value(target, url, "--at", moment) == b"early"


def test_an_outdated_password_ends_follow_so_that_a_supervisor_restarts_it(url, tmp_path):
    with ServerProcess(tmp_path / "data") as server, Follow(url, server.port) as follow:
        Deployment(server).run("CONFIG SET requirepass new", "CLIENT KILL TYPE normal")
        wait_until(lambda: follow.process.poll() is not None)
        assert follow.process.returncode == 1


def test_follow_takes_a_rotated_password_from_its_file(url, tmp_path, monkeypatch):
    path = tmp_path / "password"
    path.write_text("old")
    with ServerProcess(tmp_path / "data") as server, redis.Redis(port=server.port) as client:
        client.config_set("requirepass", "old")
        monkeypatch.setenv("RESPKV_REQUIREPASS_FILE", str(path))
        with Follow(url, server.port) as follow:
            for in_file, required in (("new", "old"), ("new", "new"), ("", "new")):
                path.write_text(in_file)
                client.config_set("requirepass", required)
                client.client_kill_filter(_type="normal")
                follow.wait_current()


def test_follow_takes_renewed_certificates_from_their_files(url, tmp_path):
    port, names = listening_port(), ("ca.crt", "tls.crt", "tls.key")
    ca, cert, key = files = [str(tmp_path / name) for name in names]

    def renew(name):
        authority = Authority(tmp_path, name)
        for issued, path in zip((authority.cert, *authority.issue("node")), files, strict=True):
            shutil.copyfile(issued, path)

    renew("old")
    tls = ("--tls-ca-cert-file", ca, "--tls-cert-file", cert, "--tls-key-file", key)
    with (
        ServerProcess(tmp_path / "data", "--tls-port", str(port), *tls) as server,
        Follow(url, port, "--tls", "--cacert", ca, "--cert", cert, "--key", key) as follow,
    ):
        renew("new")
        server.stop()
        server.start()
        follow.wait_current()
        (tmp_path / "tls.key").write_text("half of a renewal")
        Deployment(server).run("CLIENT KILL TYPE normal")
        follow.wait_current()


def test_another_deployment_is_refused(source, target, url):
    create(url, source)
    create(url, source)
    message = "is not the deployment that this backup holds"
    assert message in fail("backup", "create", url, "--port", target.port)
    follow = Follow(url, target.port, "--keep", "0s")
    follow.launch()
    try:
        wait_until(lambda: follow.process.poll() is not None)
    finally:
        follow.kill()
    assert follow.process.returncode == 1
    assert message in follow.log_text()
    assert len(succeed("backup", "list", url)["generations"]) == 2
    with Follow(url.with_name("another"), target.port) as follow:
        follow.stop()


def test_the_step_that_a_restore_names_after_a_stray_write_works(source, cluster, url):
    source.run("SET order paid")
    create(url, source)
    cluster.run(*[f"SET stray{number} 1" for number in range(20)])
    assert "run FLUSHALL (in a cluster, at a master: it empties the whole" in refused_restore(
        cluster, url
    )
    cluster.call("FLUSHALL")
    assert restore_into(cluster, url)["keys"] == 1


def test_a_rolled_back_directory_begins_a_new_generation(target, url, tmp_path):
    with ServerProcess(tmp_path / "data") as server:
        source = Deployment(server)
        create(url, source)
        copy = shutil.copytree(server.directory, tmp_path / "copy", ignore=_spares)
        source.run("SET key undone", "SET only-undone 1")
        for _ in range(3):
            source.run("INCR count")
        moment = quiet_moment()
        create(url, source)
    shutil.rmtree(server.directory)
    copy.rename(server.directory)
    with server:
        for _ in range(10):  # the new log is longer, so only the entries show the difference
            source.run("SET key new")
        with Follow(url, server.port) as follow:
            assert "was rolled back" in follow.events("gap")[0]
    assert restored_value(target, url) == b"new"
    assert target.all_keys() == {(0, b"key")}
    (gap,) = succeed("backup", "list", url)["gaps"]
    assert "was rolled back" in gap["cause"]
    assert restored_value(target, url, "--at", moment) == b"undone"
    first_incr = succeed("backup", "log", url, "--command", "INCR")["writes"][0]["id"]
    target.clear()
    assert "--generation 2 for the first" in fail(
        "restore", url, "--before", first_incr, "--port", target.port
    )
    assert restored_value(target, url, "--before", first_incr, "--generation", 2) == b"undone"


def _spares(_, names):
    return [name for name in names if name.startswith("spare-") or name.endswith(".new")]


def test_a_server_is_followed_as_it_grows_into_a_cluster(target, url, tmp_path):
    with ServerProcess(tmp_path / "data") as server, Follow(url, server.port) as follow:
        source = Deployment(server)
        source.run("SET key alone")
        moment = quiet_moment()
        assert run("cluster", "grow", "--port", server.port).status == 0
        source.run("SET key grown")
        grown = quiet_moment()
        source.call("RESPKV.MEMBERS", "SHARD")
        wait_until(lambda: b"cluster_partitions:2" in source.call("INFO", "everything"))
        source.run("APPEND key +sharded")
        follow.stop()
    (generation,) = succeed("backup", "list", url)["generations"]
    assert (generation["mode"], generation["partitions"]) == ("cluster", 2)
    assert restored_value(target, url, "--at", moment) == b"alone"
    assert restored_value(target, url, "--at", grown) == b"grown"
    assert restored_value(target, url) == b"grown+sharded"


def test_after_a_clock_correction_times_and_deadlines_follow_the_new_clock(target, url, tmp_path):
    server = ServerProcess(tmp_path / "data", program=("tests.processes.injection.faulty_server",))
    server.directory.with_name("data.clock").write_bytes(bytes(8))
    set_clock(server.directory, -DAY_MS)
    with server:
        source, follow = Deployment(server), Follow(url, server.port)
        source.run("SET key early EX 3600", "SET mark 1")
        create(url, source)
        follow.launch()
        try:
            follow.wait(lambda: follow.events("resumed"))
            set_clock(server.directory, 0)
            follow.wait(lambda: follow.events("base"))
            source.run("SET key wanted KEEPTTL")
            moment = quiet_moment()
            source.run("SET key late KEEPTTL")
            follow.stop()
        finally:
            follow.kill()
    assert (len(follow.events("clock")), follow.events("gap")) == (1, [])
    assert "clock was corrected" in succeed("backup", "list", url)["gaps"][0]["cause"]
    assert restored_value(target, url, "--at", moment) == b"wanted"
    assert 3000 < target.run("TTL key")[0] <= 3600
    directory = "--from-dir", server.directory
    (mark,) = logged_writes(*directory, "--match", "mark")
    assert restored_value(target, *directory, "--before", mark["id"]) == b"early"
    assert 3000 < target.run("TTL key")[0] <= 3600


def test_a_frozen_leader_does_not_stop_the_backup(replicated_nodes, target, url):
    leader, others = replicated_nodes.leader(), replicated_nodes.followers()
    with Follow(url, leader.port) as follow:
        leader.pause()
        try:
            wait_until(lambda: any(each.leads() for each in others))
            wait_until(lambda: others[0].call("SET", "key", "value") == b"OK")
            follow.wait_current()
        finally:
            leader.resume()
    assert restored_value(target, url) == b"value"


def test_new_bases_leave_no_gap_and_pruning_beside_follow_keeps_the_retention(source, target, url):
    def generations():
        return succeed("backup", "list", url)["generations"]

    def write_until_base(count):
        while len(follow.events("base")) < count:
            source.run("INCR key")
            source.call("SAVE")  # so each base begins as late as it can

    with Follow(url, source.port, "--base-every", "0s") as follow:
        write_until_base(3)
        assert succeed("backup", "list", url)["gaps"] == []
        assert succeed("backup", "prune", url, "--keep", "1h")["deleted"] == []
        planned = succeed("backup", "prune", url, "--keep-last", "2", "--dry-run")["deleted"]
        assert planned[0] == generations()[0]
        assert succeed("backup", "prune", url, "--keep", "0s")["deleted"][0] == planned[0]
        assert generations()[0]["generation"] >= 3
        source.run("SET key last")
        follow.stop()
    assert succeed("backup", "verify", url)["ok"]
    assert restored_value(target, url) == b"last"


def test_follow_prunes_and_outlives_a_damaged_old_generation(source, url):
    for _ in range(3):
        create(url, source)
    (url / "generation-00000001" / "head").write_bytes(b"")
    with Follow(url, source.port, "--keep", "0s") as follow:
        follow.wait(lambda: follow.events("damaged"))
        shutil.rmtree(url / "generation-00000001")
        follow.wait(lambda: follow.events("pruned") == ["deleted generation 2"])


def test_log_finds_writes_by_time_command_and_key_once_each(source, url):
    began = format_time(now_ms() - 1000)
    source.run("SET user:1 secret", "DEL other")
    create(url, source)
    moment = quiet_moment()
    source.run("HSET user:2 field secret", "DEL user:1", db=2)
    create(url, source)  # it overlaps the first generation

    def found(*options):
        writes = logged_writes(url, *options)
        return [f"{each['db']} {each['command']} {' '.join(each['keys'])}" for each in writes]

    everything = ["0 SET user:1", "0 DEL other", "2 HSET user:2", "2 DEL user:1"]
    assert found() == found("--since", began) == everything
    assert (found("--until", moment), found("--since", moment)) == (everything[:2], everything[2:])
    assert found("--command", "del", "--match", "user:*") == found("--limit", 1) == everything[3:]
    assert "secret" not in run("backup", "log", url).out
