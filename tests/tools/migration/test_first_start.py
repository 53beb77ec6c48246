"""A standalone server starts on the files of Redis or Valkey, and imports them once."""

import os
import shutil
import subprocess
import sys
from random import Random

import pytest

import respkv
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.migration.data import content, fill
from tests.tools.migration.first_start_rounds import digests, run_round
from tests.tools.migration.sources import KINDS, REDIS_6, REDIS_7, Source

AOF = ("--appendonly", "yes")
pytestmark = [pytest.mark.system, pytest.mark.reference]


@pytest.fixture
def volume(tmp_path):
    return tmp_path / "volume"


def run_redis(volume, *commands, options=(), kind=REDIS_7):
    with Source(kind, volume, *options) as redis:
        for command in commands:
            redis.data.call(*command.split())
        assert redis.stop() == 0


def age(*paths, seconds=10):
    for path in paths:
        for each in (path, *path.glob("*")):
            os.utime(each, (each.stat().st_mtime - seconds,) * 2)


def refusal(volume, *options):
    """Return the last line of a server that does not start, and has imported nothing."""
    had_log = (volume / "identity").exists()
    before = digests(volume)
    server = ServerProcess(volume, *options)
    server.launch()
    try:
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1, server.log_text()
    finally:
        server.close()
    assert (volume / "identity").exists() == had_log
    assert digests(volume) == before
    assert not list(volume.glob("redis-import.*finished"))
    return server.log_text().splitlines()[-1]


def value(volume, key, *options):
    with ServerProcess(volume, *options) as server:
        return Deployment(server).call("GET", key)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("options", [(), AOF], ids=["rdb", "aof"])
def test_every_type_is_served_and_the_files_stay(volume, kind, options):
    with Source(kind, volume, *options, "--save", "3600", "1") as redis:
        fill(redis.data, kind)
        redis.data.run("SET other 1", db=9)
        expected = content(redis.data, kind)
        assert redis.stop() == 0  # which saves, so the RDB file is later than the AOF
    if options:
        age(volume / ("appendonly.aof" if kind == REDIS_6 else "appendonlydir"))
    before = digests(volume)
    with ServerProcess(volume, *options) as server:
        assert content(Deployment(server), kind) == expected
        assert "importing: " in server.log_text()
        Deployment(server).call("FLUSHALL")
    with ServerProcess(volume, *options) as server:
        assert not Deployment(server).all_keys()
    assert digests(volume) == before


def test_passwords_and_limits_do_not_hinder_the_import(volume, monkeypatch):
    run_redis(volume, "SET a 1", "SAVE", options=("--dbfilename", "my data.rdb"))
    monkeypatch.setenv("RESPKV_MAXCLIENTS", "3")
    users = "--user", "default off", "--user", "reader on >secret ~* +get +ping"
    with ServerProcess(volume, "--dbfilename", "my data.rdb", "--maxmemory", "1", *users) as server:
        reader = Deployment(server)
        reader.login = ("reader", "secret")
        assert reader.call("GET", "a") == b"1"
        assert "above maxmemory" in server.log_text()


def test_an_embedded_server_imports_too(volume):
    run_redis(volume, "SET a 1", "SAVE")
    with respkv.Server(dir=volume) as server:
        assert server.client().get("a") == b"1"


def test_an_aof_that_redis_would_pass_over_is_refused(volume):
    run_redis(volume, "SET a old", options=AOF)
    assert "has data, but Redis reads an AOF only with --appendonly yes" in refusal(volume)
    run_redis(volume, "SAVE", "SET a new", options=AOF)
    assert f"is newer than {volume}/dump.rdb" in refusal(volume, "--appendonly", "no")
    os.utime(volume / "dump.rdb", (2e9, 2e9))  # as if it had been copied last
    age(volume / "appendonlydir", seconds=-10)
    assert "is newer than" in refusal(volume)
    assert "--appendfilename" in refusal(volume, *AOF, "--appendfilename", "other.aof")
    assert value(volume, "a", *AOF) == b"new"


def test_an_rdb_file_that_redis_would_pass_over_is_refused(volume):
    run_redis(volume, "SET a 1", "SAVE")
    assert "Start with --appendonly no" in refusal(volume, *AOF)
    assert value(volume, "a", "--appendonly", "no") == b"1"
    assert value(volume, "a", *AOF) == b"1"


@pytest.mark.parametrize("later", ["SET a new", "SET c 1", "DEL b", "EXPIRE b 1000"])
def test_writes_after_the_aof_was_turned_off_are_not_passed_over(volume, later):
    run_redis(volume, "MSET a old b 1", "SAVE", options=AOF)
    age(volume / "appendonlydir")
    run_redis(volume, later, "SAVE")
    assert "Redis seems to have run without the AOF" in refusal(volume, *AOF)
    assert value(volume, "a") == (b"new" if "new" in later else b"old")


@pytest.mark.parametrize("options", [(), AOF], ids=["rdb", "aof"])
def test_two_histories_are_refused_and_the_advice_keeps_either(volume, tmp_path, options):
    run_redis(volume, "SET a first", "SAVE", options=options)
    with ServerProcess(volume, *options) as server:
        Deployment(server).call("SET", "a", "ours")
    volume = shutil.copytree(volume, tmp_path / "a copy", copy_function=shutil.copy)
    assert value(volume, "a", *options) == b"ours"
    for kept in volume.glob("appendonlydir/*.from-redis"):
        kept.replace(kept.with_suffix(""))
    run_redis(volume, "SET a their", *["SAVE"] * (not options), options=options)
    message = refusal(volume, *options)
    assert f"has changed since respkv {'imported' if options else 'saved'} it" in message
    subprocess.run(message.partition("with: ")[2].partition(" ; ")[0], shell=True, check=True)
    assert value(volume, "a", *options) == b"ours"
    assert f"--dir '{volume}/redis'" in message
    assert value(volume / "redis", "a", *options) == b"their"


def test_what_cannot_be_imported_stops_the_start(volume):
    with Source(REDIS_7, volume) as redis:
        redis.data.run("SET a 1", db=9)
        whole = redis.saved().read_bytes()
    assert "raise its --databases" in refusal(volume, "--databases", "4")
    (volume / "dump.rdb").write_bytes(whole[:-12])
    assert "is truncated" in refusal(volume)


def test_a_lost_log_is_not_replaced_by_the_old_data(volume):
    run_redis(volume, "SET a 1", "SAVE")
    assert value(volume, "a") == b"1"
    for segment in volume.glob("wal-*"):
        segment.unlink()
    assert "its segments are gone" in refusal(volume)


def test_a_start_completes_an_interrupted_move(volume):
    run_redis(volume, "SET a 1", "SAVE")
    assert value(volume, "a") == b"1"
    (finished := volume / "redis-import.finished").mkdir()
    for path in [*volume.glob("wal-*"), volume / "redis-import.json"]:
        path.rename(finished / path.name)
    assert value(volume, "a") == b"1"
    assert not finished.exists()


def test_clients_get_loading_and_sigterm_stops_the_import(volume):
    with Source(REDIS_7, volume) as redis:
        redis.data.call("DEBUG", "POPULATE", "300000")
        redis.saved()
    server = ServerProcess(volume)
    server.spawn(
        [sys.executable, "-m", "respkv", "server", f"--dir={volume}", f"--port={server.port}"]
    )
    try:
        wait_until(lambda: "importing: 1" in server.log_text(), server.log_text)
        assert server.ask(b"GET key:1").startswith(b"-LOADING ")
        assert server.stop() == 0
    finally:
        server.close()
    assert not (volume / "identity").exists()


@pytest.mark.parametrize("has_aof", [False, True])
def test_kills_at_random_moments_serve_all_or_nothing(tmp_path, has_aof):
    run_round(tmp_path, Random(1), has_aof, kills_max=3)
