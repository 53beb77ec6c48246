"""The tools leave their source unharmed, do not undo each other, and say what is missing."""

import signal
import subprocess
import sys
from contextlib import closing, suppress
from random import Random

import pytest

from respkv.tools.migration.errors import ImportEnded, MigrationError
from respkv.tools.migration.export import new_file
from respkv.tools.migration.feed.destination import Destination
from respkv.tools.migration.live.follower import Follower
from respkv.tools.migration.live.pause import paused_writes
from respkv.tools.migration.server import server_at
from respkv.tools.migration.target.deployment import Deployment, Request
from respkv.tools.remote.target import Target
from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.tools.backup.tools import fail, succeed
from tests.tools.migration.sources import REDIS_7, VALKEY, program_of
from tests.tools.migration.tools import LiveImport


def test_the_source_does_not_rely_on_the_import(source, start, target, tmp_path):
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
        replica = start(REDIS_7, "--replicaof", "127.0.0.1", source.port)
        wait_until(lambda: replica.data.info("master_link_status") == "up")
        replica.process.send_signal(signal.SIGSTOP)
        assert source.data.run("INCR a", "WAIT 1 500") == [1, 0]
        source.data.call("FAILOVER")
        replica.process.send_signal(signal.SIGCONT)
        wait_until(lambda: replica.data.info("role") == "master")


def test_failover_does_not_pick_the_import_of_an_idle_source(start, target, tmp_path):
    source = start(REDIS_7, "--repl-ping-replica-period", 3_600)
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
        source.data.call("FAILOVER")
        wait_until(lambda: source.data.info("master_failover_state") == "no-failover")
        assert source.data.run("INCR a") == [1]


@pytest.mark.parametrize("was_paused", [False, True])
def test_a_failed_cutover_leaves_the_pause_as_it_was(was_paused, start):
    source = start(VALKEY)
    if was_paused:
        source.data.call("CLIENT", "PAUSE", "3600000", "WRITE")
    server = server_at(source.url, "", "")
    with suppress(MigrationError), paused_writes(server, server.shards(), lambda: False):
        raise MigrationError("the sides differ")
    assert source.data.info("paused_actions") == ("write" if was_paused else "none")


def test_a_shutdown_does_not_wait_for_the_import(start, target, tmp_path):
    source = start(REDIS_7, "--shutdown-timeout", 3_600, "--min-replicas-to-write", 1)
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
        assert "min-replicas-to-write" in tool.log_text()
        source.process.terminate()
        assert source.process.wait(WAIT_TIMEOUT_SECONDS) == 0


@pytest.mark.parametrize("side", ["source", "target"])
def test_the_lag_grows_while_a_side_does_not_answer(side, source, target, target_server, tmp_path):
    process = (source if side == "source" else target_server).process
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
        process.send_signal(signal.SIGSTOP)
        try:
            seen = len(tool.events("status"))
            tool.wait(lambda: len(tool.events("status")) > seen + 1)  # the tool is stuck by now
            if side == "target":
                source.data.run("INCR a")
            tool.wait(lambda: tool.events("status")[-1]["lag_ms"] > 500)
        finally:
            process.send_signal(signal.SIGCONT)


def test_imports_that_were_waiting_cannot_undo_a_cut_over(source, target):
    source.data.run("SET a old")
    server, request = server_at(source.url, "", ""), Request(source.url, is_live=True)
    with closing(Deployment(Target("127.0.0.1", target.port, ""), 60)) as own:
        early, late = [Follower(server, *server.shards(), own, request, print) for _ in range(2)]
        early.open(is_repeat=False)
        succeed("import", source.url, "--finish", "--port", target.port)
        target.run("SET a new")
        with pytest.raises(ImportEnded, match="finished"):
            early.run()
        with pytest.raises(MigrationError, match="not empty"):
            late.open(is_repeat=False)
    assert target.run("GET a") == [b"new"]


def test_a_terminated_cut_over_ends_its_pause(source, target):
    source.data.run("DEBUG POPULATE 20000")
    words = "-m", "respkv", "import", source.url, "--finish", "--port", str(target.port)
    with subprocess.Popen([sys.executable, *words], stdout=subprocess.PIPE) as tool:
        assert any(b"writes are paused" in line for line in tool.stdout)
        tool.terminate()
        assert tool.wait(WAIT_TIMEOUT_SECONDS) == -signal.SIGTERM
    assert b"client|unpause" in source.data.call("INFO", "commandstats")


def test_databases_that_were_left_out_are_named(source, target):
    source.data.run("MSET a 1 b 2", "MOVE b 4")
    result = succeed("import", f"{source.url}/0", "--finish", "--port", target.port)
    assert "1 in database 4" in result["warnings"][0]
    result = succeed("compare", f"{source.url}/0", f"127.0.0.1:{target.port}")
    assert "outside database 0" in result["warnings"][0]


def test_keys_that_are_in_several_files_are_counted(source, target):
    source.data.run("MSET a 1 b 2")
    result = succeed("import", source.saved(), source.saved(), "--port", target.port)
    assert "2 of the keys" in result["warnings"][0]


def test_a_sentinel_is_refused_with_the_url_of_its_master(source, target, tmp_path):
    port, file = listening_port(), tmp_path / "sentinel.conf"
    file.write_text(f"bind 127.0.0.1\nport {port}\nsentinel monitor shop 127.0.0.1 {source.port} 1")
    command = "import", f"127.0.0.1:{port}", "--finish", "--port", target.port
    with subprocess.Popen([program_of(REDIS_7), file, "--sentinel"]) as sentinel:
        try:
            wait_until(lambda: f"shop is {source.url}" in fail(*command))
        finally:
            sentinel.kill()


def test_the_cutover_is_refused_just_after_a_sentinel_failover(source, start, target, tmp_path):
    promoted, file = start(REDIS_7), tmp_path / "sentinel.conf"
    monitor = f"sentinel monitor shop 127.0.0.1 {promoted.port} 1"
    old = f"sentinel known-replica shop 127.0.0.1 {source.port}"
    file.write_text(f"bind 127.0.0.1\nport {listening_port()}\n{monitor}\n{old}")
    source.data.run("ACL SETUSER default -slaveof -replicaof")  # it is not demoted yet
    with subprocess.Popen([program_of(REDIS_7), file, "--sentinel"]) as sentinel:
        try:
            wait_until(lambda: b"name=sentinel" in source.data.call("CLIENT", "LIST"))
            error = fail("import", source.url, "--finish", "--port", target.port)
        finally:
            sentinel.kill()
    assert f"failed over to 127.0.0.1:{promoted.port}" in error


def test_a_cutover_without_comparison_still_finds_changed_functions(source, target, tmp_path):
    target.call("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)")
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
        assert "functions" in fail("import", "--finish", "--no-compare", "--port", target.port)


def test_the_url_of_an_application_is_accepted():
    server = server_at("redis://host?password=secret&db=2&socket_timeout=5\n", "", "")
    assert (server.url, server.db) == ("redis://host?socket_timeout=5", 2)
    with pytest.raises(ValueError, match="parameter colour"):
        server_at("rediss://host?colour=red", "", "")


def test_an_export_replaces_a_file_only_if_asked_and_keeps_its_mode(tmp_path):
    path = tmp_path / "dump.rdb"
    with pytest.raises(MigrationError, match="exists"), new_file(path, replaces=False):
        path.write_bytes(b"of another run")
    path.chmod(0o640)
    with new_file(path, replaces=True) as file:
        file.write(b"new")
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"new", 0o640)
    assert list(tmp_path.iterdir()) == [path]


def test_a_destination_takes_large_values_from_one_export_and_may_not_evict(start, target):
    copy = start(REDIS_7, "--proto-max-bulk-len", "1mb", "--maxmemory-policy", "allkeys-lru")
    items = [Random(seed).randbytes(100_000) for seed in range(30)]
    target.call("RPUSH", "list", *items)
    server = server_at(copy.url, "", "")
    with closing(Destination(server)) as first, closing(Destination(server)) as second:
        first.register("first")
        with pytest.raises(MigrationError, match="another respkv export"):
            second.register("second")
        first.write(0, {b"list": (target.call("DUMP", "list"), 0)})
        assert copy.data.run("LRANGE list 0 -1") == [items]
        first.check_evictions()
        copy.data.call("CONFIG", "SET", "maxmemory", "2mb")
        with pytest.raises(MigrationError, match="evicted"):
            first.check_evictions()
