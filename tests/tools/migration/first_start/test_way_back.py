"""Redis and Valkey do not start on the AOF that respkv has left behind, and the manual's steps work."""

import re
import shutil
import signal
import subprocess
from itertools import count

import pytest

from tests.harness.process import ServerProcess
from tests.harness.releases import unpack
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.pages import DOCS
from tests.tools.backup.tools import fail, run
from tests.tools.migration.first_start.test_unreadable_files import Unprivileged
from tests.tools.migration.sources import REDIS_6, REDIS_7, REDIS_8, VALKEY, Source
from tests.tools.migration.test_first_start import AOF, refusal, run_redis, value

pytestmark = [pytest.mark.system, pytest.mark.reference]

MANIFEST = "appendonlydir/appendonly.aof.manifest"
each_server = pytest.mark.parametrize("kind", [REDIS_7, REDIS_8, VALKEY])
each_layout = pytest.mark.parametrize("is_single", [False, True], ids=["multi-part", "single-file"])


@pytest.fixture
def volume(tmp_path):
    return tmp_path / "volume"


@pytest.fixture(scope="module")
def release_0_9(tmp_path_factory):
    return unpack("0.9.0", tmp_path_factory.mktemp("release"))


def leave_aof(volume, is_single=False, kind=REDIS_7, options=AOF):
    run_redis(volume, "SAVE", "SET a first", options=options, kind=REDIS_6 if is_single else kind)


def take_over(volume, options=AOF, source=None):
    server = ServerProcess(volume, *options)
    server.source = source
    with server:
        assert server.ask(b"SET a ours") == b"+OK\r\n"
        server.ask(b"SHUTDOWN SAVE")
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0


def assert_refuses(kind, volume, options=AOF):
    log = volume.with_name(f"{kind}.log")
    redis = Source(kind, volume, *options, "--save", "1", "1", "--logfile", str(log))
    redis.launch()
    try:
        assert redis.process.wait(WAIT_TIMEOUT_SECONDS) == 1
    finally:
        redis.close()
    assert "see-Return-to-Redis-in-migration.md" in log.read_text()


def value_on(kind, volume):
    with Source(kind, volume, *AOF) as redis:
        return redis.data.call("GET", "a")


def run_from_manual(start, volume):
    """Run the only command of the section that begins like this."""
    section = (DOCS / "migration.md").read_text().partition("### Return to Redis\n")[2]
    (command,) = re.findall(f"`({start}[^`]*)`", section.partition("\n#")[0])
    subprocess.run(command, shell=True, check=True, cwd=volume)


@each_server
@each_layout
def test_redis_starts_only_after_the_steps_and_then_has_every_write(volume, kind, is_single):
    leave_aof(volume, is_single, kind)
    take_over(volume)
    assert_refuses(kind, volume)
    assert value(volume, "a", *AOF) == b"ours"
    run_from_manual("mkdir", volume)
    with Source(kind, volume, "--appendonly", "no") as redis:
        redis.data.call("CONFIG", "SET", "appendonly", "yes")
        wait_until(lambda: str(redis.data.info("aof_rewrite_in_progress")) == "0")
    assert value_on(kind, volume) == b"ours"
    assert "may each have writes that the other lacks" in refusal(volume, *AOF)
    assert value(volume / "old-aof", "a", *AOF) == b"first"


@each_server
@each_layout
def test_the_originals_can_be_restored(volume, kind, is_single):
    leave_aof(volume, is_single, kind)
    take_over(volume)
    run_from_manual("rm" if is_single else "mv appendonlydir/", volume)
    run_from_manual("mv dump.rdb", volume)
    assert value_on(kind, volume) == b"first"


@each_server
@each_layout
def test_other_names_are_guarded(volume, kind, is_single):
    options = (*AOF, "--appendfilename", "my data.log")
    folder = ("--appenddirname", "parts")
    leave_aof(volume, is_single, kind, options + folder * (not is_single))
    take_over(volume, options + folder)
    assert_refuses(kind, volume, options + folder)
    assert value(volume, "a") == b"ours"
    assert not (volume / "appendonlydir").exists()


def test_the_aof_of_another_server_in_the_folder_is_left_alone(volume):
    other = (*AOF, "--appendfilename", "other.aof")
    run_redis(volume, "SET a other", options=other)
    leave_aof(volume)
    take_over(volume)
    with Source(REDIS_7, volume, *other) as redis:
        assert redis.data.call("GET", "a") == b"other"


def test_the_guard_is_there_before_the_first_write_and_a_running_redis_goes_on(volume):
    with Source(REDIS_7, volume, *AOF, "--appendfsync", "always") as redis:
        redis.data.call("SET", "a", "first")
        with ServerProcess(volume, *AOF) as server:
            server.kill()
        redis.data.call("SET", "a", "theirs")
    assert_refuses(REDIS_7, volume)
    run_from_manual("mv appendonlydir/", volume)
    assert value_on(REDIS_7, volume) == b"theirs"


def test_redis_does_not_start_empty_after_its_aof_was_deleted(volume, target):
    leave_aof(volume)
    take_over(volume)
    shutil.rmtree(volume / "appendonlydir")
    assert value(volume, "a") == b"ours"
    assert_refuses(REDIS_7, volume)
    assert "no longer there" in fail("import", volume / "appendonlydir", "--port", target.port)


def test_a_directory_without_an_aof_gets_a_guard_only_with_appendonly(volume, tmp_path):
    run_redis(volume, "SET a first", "SAVE")
    take_over(volume, options=())
    assert not (volume / "appendonlydir").exists()
    take_over(volume)
    assert_refuses(REDIS_7, volume)
    shutil.copytree(volume / "appendonlydir", tmp_path / "copy/appendonlydir")
    shutil.copy(volume / "dump.rdb", tmp_path / "copy")
    assert value(tmp_path / "copy", "a") == b"ours"


@each_layout
def test_an_import_reads_the_originals_and_warns(volume, target, is_single):
    leave_aof(volume, is_single)
    take_over(volume)
    result = run("import", volume / "appendonlydir", "--port", target.port)
    assert "the AOF lacks any writes that it took" in result.out + result.err
    assert target.call("GET", "a") == b"first"


@each_layout
@pytest.mark.parametrize("options", [AOF, ()], ids=["same-options", "no-options"])
def test_a_directory_of_0_9_0_gets_the_guard(volume, release_0_9, is_single, options):
    names = () if is_single or options else ("--appenddirname", "parts")
    leave_aof(volume, is_single, options=AOF + names)
    take_over(volume, AOF + names, release_0_9)
    assert value(volume, "a", *options) == b"ours"
    assert_refuses(REDIS_7, volume, AOF + names)


@each_layout
def test_every_start_accepts_what_a_kill_at_any_step_leaves(
    volume, tmp_path, release_0_9, is_single
):
    leave_aof(volume, is_single)
    take_over(volume, source=release_0_9)
    for step in count(1):
        copy = shutil.copytree(volume, tmp_path / f"step-{step}")
        program = "tests.tools.migration.first_start.killed_server", str(step)
        killed = ServerProcess(copy, *AOF, program=program)
        killed.launch()
        try:
            wait_until(lambda at=killed: not at.is_running or at.ask(b"PING") == b"+PONG\r\n")
            if killed.is_running:
                break
            assert killed.process.returncode == -signal.SIGKILL, killed.log_text()
        finally:
            killed.close()
        take_over(shutil.copytree(copy, tmp_path / f"old-{step}"), source=release_0_9)
        assert value(copy, "a", *AOF) == b"ours"
        assert_refuses(REDIS_7, copy)
        run_from_manual("rm" if is_single else "mv appendonlydir/", copy)
        assert value_on(REDIS_7, copy) == b"first"
    assert step > 3


def test_an_unwritable_folder_gets_a_warning_and_later_the_guard(volume):
    leave_aof(volume)
    original = (volume / MANIFEST).read_bytes()
    (volume / "appendonlydir").chmod(0o555)
    for _ in range(2):
        with Unprivileged(volume, *AOF) as server:
            assert server.ask(b"GET a") == b"$5\r\nfirst\r\n"
            assert f"cannot write {volume / MANIFEST}: Permission denied" in server.log_text()
    assert (volume / MANIFEST).read_bytes() == original
    (volume / "appendonlydir").chmod(0o755)
    assert value(volume, "a", *AOF) == b"first"
    assert_refuses(REDIS_7, volume)


@pytest.mark.parametrize("mode", ["processes", "replicated"])
def test_a_mode_that_refuses_the_directory_leaves_it_to_redis(volume, mode):
    leave_aof(volume)
    server = ServerProcess(volume, *AOF, "--cluster-secret-optional", "yes")
    if mode == "processes":
        server.options += ("--cluster-enabled", "yes", "--processes", "2")
    else:
        server.options += ("--cluster-peers", f"127.0.0.1:{server.port}")
    server.launch()
    try:
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
    finally:
        server.close()
    assert "contains redis-server data" in server.log_text()
    assert value_on(REDIS_7, volume) == b"first"
