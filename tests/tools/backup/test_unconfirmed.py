"""Restores and exports have the popped elements of `redeliver-keys` that were not confirmed."""

import shutil
import subprocess
from contextlib import ExitStack

import pytest

from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import (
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

LONG = [b"%0100d" % number for number in range(40_000)]  # it is paged
WHOLE = {
    (0, b"queue:a"): [b"2", b"3", b"4", b"5", b"6", b"7"],
    (0, b"permits"): [b"2"],
    (3, b"celery"): [b"only"],
}


@pytest.fixture
def take():
    """A function that sends pops to a deployment, and returns their client, which stays silent."""
    with ExitStack() as workers:

        def take(deployment, *pops, db=0):
            worker = workers.enter_context(deployment.connect(db=db))
            assert all([isinstance(each, list) for each in worker.pipeline(*pops)])
            return worker

        yield take


@pytest.fixture
def take_unread(tmp_path):
    """Like `take`, for slow tests: over TCP, 3 s of silence confirm a job, but not on a Unix socket."""
    with ExitStack() as workers:

        def take(_, *pops, db=0):
            workers.enter_context(Client(tmp_path / "s")).send_all(f"SELECT {db}", *pops)

        yield take


def wait_unconfirmed(deployment, count):
    wait_until(lambda: deployment.info("redelivery_unconfirmed") == str(count))


def fill(source, take):
    """Leave the lists of `WHOLE`, less five unconfirmed elements."""
    source.run("RPUSH queue:a 1 2 3 4 5 6 7", "RPUSH permits 1 2")
    source.run("RPUSH celery only", db=3)
    with source.connect() as worker:
        worker.call("BLPOP", "queue:a", "0")
        worker.call("PING")
    wait_unconfirmed(source, 0)
    take(source, "BLPOP permits 0", "BLMPOP 0 1 queue:a LEFT COUNT 2", "BRPOP queue:a 0")
    wait_unconfirmed(source, 3)
    take(source, "BLPOP queue:a 0")
    take(source, "BRPOP celery 0", db=3)
    wait_unconfirmed(source, 5)
    assert source.call("LRANGE", "queue:a", "0", "-1") == [b"5", b"6"]


def lists_of(deployment):
    return {name: value for name, (_, value, _) in deployment.state().keys.items()}


def lists_in(path, target):
    target.clear()
    succeed("import", path, "--port", target.port)
    return lists_of(target)


def crash(deployment):
    """Restart a server, which then returns all unconfirmed elements."""
    (server,) = deployment.servers
    server.kill()
    server.start()
    wait_unconfirmed(deployment, 0)


@pytest.mark.parametrize("is_saved", [False, True])
def test_every_form_of_restore_has_them(source, target, url, take, tmp_path, is_saved):
    fill(source, take)
    if is_saved:
        source.call("SAVE")
    create(url, source)
    succeed("backup", "verify", url)
    assert restore_into(target, url, "--dry-run")["keys"] == len(WHOLE)
    restore_into(target, url)
    assert lists_of(target) == WHOLE
    restore_into(target, url, "--match", "celery", "--prefix", "old:")
    assert lists_of(target) == WHOLE | {(3, b"old:celery"): [b"only"]}
    source.servers[0].kill()
    target.clear()
    restore_into(target, "--from-dir", source.servers[0].directory)
    assert lists_of(target) == WHOLE


def test_each_moment_has_a_job_once_until_it_is_confirmed(source, target, url, take):
    source.run("RPUSH queue:a 1 2")
    take(source, "BLPOP queue:a 0")
    popped = quiet_moment()
    crash(source)
    returned = quiet_moment()
    take(source, "BLPOP queue:a 0").call("PING")
    wait_unconfirmed(source, 0)
    create(url, source)
    writes = logged_writes(url, "--command", "blpop", "--command", "respkv.return")
    assert [each["command"] for each in writes] == ["BLPOP", "RESPKV.RETURN", "BLPOP"]
    for moment in [("--at", popped), ("--at", returned), *[("--before", w["id"]) for w in writes]]:
        restore_into(target, url, *moment, "--match", "queue:*")
        assert lists_of(target) == {(0, b"queue:a"): [b"1", b"2"]}
    restore_into(target, url, "--match", "queue:*")
    assert lists_of(target) == {(0, b"queue:a"): [b"2"]}


def test_they_expire_with_their_list_and_leave_another_type_alone(source, target, url, take):
    source.run("RPUSH queue:a 1 2", "RPUSH queue:b 1", "RPUSH queue:c 1", "EXPIRE queue:c 1000")
    take(source, "BLPOP queue:a 0", "BLPOP queue:b 0", "BLPOP queue:c 0")
    source.run("SET queue:b text", "PEXPIRE queue:a 5")
    quiet_moment()
    create(url, source)
    restore_into(target, url)
    assert lists_of(target) == {(0, b"queue:b"): b"text", (0, b"queue:c"): [b"1"]}
    assert 900 < target.run("TTL queue:c")[0] <= 1000


def test_every_rdb_file_has_them(target, take_unread, tmp_path, redis_programs):
    options = "--save-rdb-file", "yes", "--unixsocket", str(tmp_path / "s")
    with ServerProcess(tmp_path / "data", *options) as server:
        source = Deployment(server)
        fill(source, take_unread)
        succeed("export", tmp_path / "export.rdb", "--port", source.port)
        fetch = ["redis-cli", "--rdb", tmp_path / "fetched.rdb", "-p", str(source.port)]
        subprocess.run(fetch, check=True, capture_output=True)
        source.call("SAVE")
        shutil.copy(server.directory / "dump.rdb", tmp_path / "saved.rdb")
        assert source.info("redelivery_unconfirmed") == "5"
        for name in ("export.rdb", "fetched.rdb", "saved.rdb"):
            assert lists_in(tmp_path / name, target) == WHOLE
        urls = [f"redis://127.0.0.1:{each.port}" for each in (source, target)]
        assert run("compare", *urls).status == 1  # it sees the lists as clients do
        crash(source)
        assert run("compare", *urls).status == 0


@pytest.mark.slow
def test_the_file_of_a_stop_has_the_jobs_that_no_worker_has_received(target, take, tmp_path):
    with ServerProcess(tmp_path / "data", "--save-rdb-file", "yes") as server:
        source, large = Deployment(server), bytes(15 << 20)
        source.run(("RPUSH", "queue:a", "received", large, "waiting"))
        take(source, "BLPOP queue:a 0")
        with source.connect() as worker:
            worker.send("BLPOP", "queue:a", "0")  # the reply does not fit into the socket
            wait_unconfirmed(source, 2)
            assert server.stop() == 0
        found = lists_in(server.directory / "dump.rdb", target)
        assert found == {(0, b"queue:a"): [large, b"waiting"]}


def test_many_return_to_a_paged_list_and_a_save_leaves_no_other_file(target, take_unread, tmp_path):
    options = "--save-rdb-file", "yes", "--cache-memory", "1mb", "--unixsocket", str(tmp_path / "s")
    with ServerProcess(tmp_path / "data", *options) as server:
        source = Deployment(server)
        source.run(("RPUSH", "queue:a", *LONG))
        take_unread(source, "BLMPOP 0 1 queue:a LEFT COUNT 15000")
        take_unread(source, "BLMPOP 0 1 queue:a RIGHT COUNT 9000")
        wait_unconfirmed(source, 24_000)
        source.call("BGREWRITEAOF")
        wait_until(lambda: source.info("aof_rewrite_in_progress") == "0")
        wait_until(lambda: source.info("compactions") != "0")  # of the pops; it begins a file
        records = set(server.directory.glob("records-*"))
        source.call("SAVE")
        assert set(server.directory.glob("records-*")) <= records
        succeed("export", tmp_path / "export.rdb", "--port", source.port)
        for path in (server.directory / "dump.rdb", tmp_path / "export.rdb"):
            assert lists_in(path, target) == {(0, b"queue:a"): LONG}


def test_a_target_with_an_unconfirmed_job_is_not_empty(source, target, url, take, tmp_path):
    """Its return would change the copy of a list, or take the name of another key."""
    source.run("HSET queue:a field value")
    create(url, source)
    succeed("export", tmp_path / "dump.rdb", "--port", source.port)
    target.run("RPUSH queue:a job")
    take(target, "BLPOP queue:a 0")
    assert "not empty" in refused_restore(target, url)
    assert "may still return" in fail("import", tmp_path / "dump.rdb", "--port", target.port)
    assert target.all_keys() == set()
    target.call("FLUSHALL")
    restore_into(target, url)
    assert target.state().keys == source.state().keys


def test_a_return_leaves_a_restore_of_some_keys_open(source, take):
    source.run("RPUSH queue:a job")
    take(source, "BLPOP queue:a 0")
    version = source.call("RESPKV.RESTORE", "VERSION", "key")
    source.call("RESPKV.RESTORE", "BEGIN", "key", "run", version, "")
    crash(source)
    assert source.call("RESPKV.RESTORE", "CHECK", "key", "run") == [0, 0]
    assert lists_of(source) == {(0, b"queue:a"): [b"job"]}
