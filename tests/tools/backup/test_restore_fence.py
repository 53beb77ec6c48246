"""A restore that meets another tool, a signal or an eviction does no harm, and says what happened."""

import signal
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest

from respkv.tools.backup.fence import MARKER, Fence
from respkv.tools.remote.client import ErrorReply, pack_command
from respkv.tools.remote.large_values import temporary_key
from respkv.tools.remote.router import Router
from respkv.tools.remote.target import Target
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.tools.backup.tools import create, fail, refused_restore, restore_into, succeed

pytestmark = pytest.mark.system


@contextmanager
def stalled_run(target):
    """Yield a run that has looked at the target, and goes on only when the test says so."""
    with closing(Router(Target("127.0.0.1", target.port, ""), 30)) as router:
        yield Fence(router)


@contextmanager
def limited(target, policy):
    target.call("CONFIG", "SET", "maxmemory", "2mb", "maxmemory-policy", policy)
    try:
        yield
    finally:
        target.call("CONFIG", "SET", "maxmemory", "0", "maxmemory-policy", "noeviction")


def back_up_four_megabytes(source, url):
    source.run(*[("SET", f"key:{number}", "x" * 10_000) for number in range(400)])
    create(url, source)


def test_match_reports_evictions(source, target, url):
    back_up_four_megabytes(source, url)
    with limited(target, "allkeys-lru"):
        error = fail("restore", url, "--port", target.port, "--match", "*", "--keep-existing")
    assert "has evicted keys" in error
    assert "At least" in error


@pytest.mark.parametrize("options", [(), ("--every-write",)])
def test_an_unfinished_restore_whose_moment_is_gone_says_how_to_start_over(
    source, target, url, options
):
    back_up_four_megabytes(source, url)
    with limited(target, "noeviction"):
        fail("restore", url, "--port", target.port, *options)
    source.run("DEL key:0")
    source.call("SAVE")
    create(url, source)
    succeed("backup", "prune", url, "--keep-last", 1)
    assert "FLUSHALL" in refused_restore(target, url, *options)
    assert "unfinished restore" in refused_restore(target, url, "--match", "*")
    target.call("FLUSHALL")
    assert restore_into(target, url, *options)["keys"] == 399


def test_stalled_runs_cannot_undo_a_later_one_which_removes_their_temporary_key(
    source, cluster, url
):
    source.run("SET a restored")
    create(url, source)
    with stalled_run(cluster) as reading, stalled_run(cluster) as writing:
        writing.begin("")
        name = temporary_key(b"large", 0)
        writing.build(name, [(b"APPEND", name, b"half")])
        restore_into(cluster, url, "--match", "*")
        with pytest.raises(ErrorReply, match="taken over"):
            reading.begin("marker")
        writing.add(b"a", pack_command((b"SET", b"a", b"stale")))
        with pytest.raises(ErrorReply, match="taken over"):
            writing.flush()
    assert cluster.all_keys() == {(0, b"a")}
    assert cluster.run("GET a") == [b"restored"]


def test_a_run_cannot_continue_one_that_has_finished_meanwhile(target):
    with stalled_run(target) as first:
        first.begin("marker")
        with stalled_run(target) as second:
            first.finish(has_marker=True)
            with pytest.raises(ErrorReply, match="taken over"):
                second.begin("marker")
    assert not target.all_keys()


def test_a_restore_does_not_write_into_an_import(source, target, url):
    source.run("SET a 1")
    create(url, source)
    target.call("RESPKV.IMPORT", "SEEK", "key", "shard", "", "position")
    assert "unfinished import" in refused_restore(target, url)
    assert "unfinished import" in refused_restore(target, url, "--match", "*")


@pytest.mark.parametrize("event", ["SIGINT", "SIGTERM", "FLUSHALL"])
def test_an_interrupted_restore_fails_and_leaves_no_temporary_key(source, target, url, event):
    source.run("SETRANGE large 30000000 x")
    create(url, source)
    words = [sys.executable, "-m", "respkv", "restore", str(url), "--port", str(target.port)]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as process:
        try:
            with target.connect() as client:
                while not client.call("EXISTS", temporary_key(b"large", 0)):
                    assert process.poll() is None
                if event == "FLUSHALL":
                    client.call(event)
                else:
                    process.send_signal(signal.Signals[event])
            error = process.communicate(timeout=WAIT_TIMEOUT_SECONDS)[1]
        finally:
            process.kill()
    assert process.returncode == (1 if event == "FLUSHALL" else -signal.Signals[event])
    assert ("was flushed" if event == "FLUSHALL" else "is incomplete") in error
    assert "UserWarning" not in error
    assert target.all_keys() <= {(0, MARKER)}
    assert restore_into(target, url)["keys"] == 1


def test_replaced_keys_are_counted(source, url):
    source.run("SET a 1", "SET b 1", db=2)
    source.call("SAVE")
    create(url, source)
    source.run("DEL b", db=2)
    result = restore_into(source, url, "--match", "*")
    assert (result["keys"], result["replaced"]) == (2, 1)


def test_a_restricted_user_restores_its_keys_with_a_warning(source, target, url):
    source.run("SET app:a 1", "SETRANGE app:large 2000000 x")
    create(url, source)
    target.call("ACL", "SETUSER", "app", "on", ">pw", "~app:*", "~respkv:restore:{*", "+@all")
    result = restore_into(target, url, "--match", "app:*", "--user", "app", "--password", "pw")
    assert "could not protect" in result["warnings"][0]
    assert target.all_keys() == source.all_keys()


def test_a_foreign_value_at_the_marker_is_just_a_key(source, target, url):
    create(url, source)
    target.run(("SET", MARKER, "x"))
    assert "not empty" in refused_restore(target, url)
