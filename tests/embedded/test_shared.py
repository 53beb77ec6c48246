"""`respkv.Server(shared=True)`, used by several processes."""

import contextlib
import os
import pickle
import shutil
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

import respkv
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

USER = """
import os, sys, respkv
server = respkv.Server(dir="data", shared=True).start()
print(server.url, flush=True)
exec(sys.stdin.readline())
"""


@pytest.fixture(autouse=True)
def user(tmp_path, monkeypatch, left_behind):
    """Yield a function that starts a process which uses the server; then check for leftovers."""
    monkeypatch.chdir(tmp_path)
    pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
    with contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(
            subprocess.Popen(
                [sys.executable, "-c", USER], text=True, bufsize=1, start_new_session=True, **pipes
            )
        )
    wait_until(lambda: not left_behind(), lambda: str(left_behind()))


def shared(**options):
    return respkv.Server(dir="data", shared=True, **options)


def url_of(process):
    return process.stdout.readline().strip() or pytest.fail(process.stderr.read())


def process_at(url):
    with redis.from_url(url) as client:
        return client.info()["process_id"]


def status_of(process_id):
    """Return a process's state and parent; "Z" is that of one that has exited."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()[:2]
    return ["Z", "0"]


def test_racing_starts_give_a_single_server_that_ends_after_the_last_user_is_killed(user):
    users = [user() for _ in range(4)]
    (url,) = set(map(url_of, users))
    first = process_at(url)
    for each in users:
        with shared() as server:
            assert process_at(server.url) == first
        each.kill()
        each.wait()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_it_outlives_the_first_users_process_group_and_the_last_stop_waits(user, number):
    process_id = process_at(url_of(first := user()))
    with shared() as server:
        os.killpg(first.pid, number)
        first.communicate()  # the server holds none of its pipes
        assert process_at(server.start().url) == process_id
    assert status_of(process_id)[0] == "Z"


def test_a_start_right_after_the_last_exit_keeps_the_data_and_the_address(user):
    url = url_of(last := user())
    assert last.communicate("server.client().incr('visits')\n") == ("", "")
    with shared(maxmemory="9mb") as server:
        assert (server.url, server.client().incr("visits")) == (url, 2)
        port = server.port
    with socket.create_server(("127.0.0.1", port)), shared() as server:
        assert server.client().incr("visits") == 3


def test_a_user_that_is_killed_during_its_start_blocks_nobody(user):
    first = user()
    wait_until(Path("data/.respkv-shared/address").exists)
    first.kill()
    with shared() as server:
        assert server.client().ping()


def test_a_fork_is_a_user_of_its_own(user):
    process_id = process_at(url_of(parent := user()))
    parent.stdin.write("server.stop() if os.fork() else sys.stdin.read()\n")
    assert parent.wait() == 0
    with shared() as server:
        assert process_at(server.url) == process_id


@pytest.mark.parametrize("is_shared", [True, False])
def test_threads_that_start_one_object_need_only_one_stop(is_shared):
    server = respkv.Server(dir="data", shared=is_shared)
    with ThreadPoolExecutor() as pool:
        (url,) = set(pool.map(lambda _: server.start().url, range(3)))
    process_id = process_at(url)
    server.stop()
    assert status_of(process_id)[0] == "Z"


def test_a_pickled_copy_is_a_user_of_its_own():
    with shared(maxmemory="9mb") as server, server.client() as client:
        process_id = client.info()["process_id"]
        copy = pickle.loads(pickle.dumps(server))
    assert process_at(copy.url) == process_id
    copy.stop()
    assert status_of(process_id)[0] == "Z"


def test_errors_say_what_to_do_about_a_server_that_is_not_shared():
    with respkv.Server(dir="data") as earlier:
        with pytest.raises(respkv.Error, match="not shared, stop it first"):
            shared().start()
        with pytest.raises(TypeError, match="pass its `url`"):
            pickle.dumps(earlier)


def test_a_notebook_cell_can_run_again_and_again(user):
    url_of(notebook := user())
    cell = "respkv.Server(dir='data', shared=True).start().client().incr('runs')"
    count = "len(os.listdir('/dev/fd'))"
    line = f"del server; runs = [{cell} for _ in range(20)]; import gc; gc.collect(); "
    assert notebook.communicate(f"{line}print(runs[-1], {count} < 10)\n") == ("20 True\n", "")


def test_errors_name_the_options_but_no_secret():
    with pytest.raises(respkv.Error, match="did you mean --maxmemory"):
        shared(max_memory=1).start()
    with shared(maxmemory="9mb", requirepass="hunter2", databases=2) as server:
        with pytest.raises(respkv.Error, match=r"options: maxmemory, requirepass\.") as raised:
            shared(requirepass="hunter3", databases="2").start()
        assert "hunter" not in str(raised.value)
        with pytest.raises(respkv.Error, match="pass shared=True"):
            respkv.Server(dir="data").start()
        assert server.client().ping()
    assert not any("hunter" in each.read_text() for each in Path("data/.respkv-shared").iterdir())
    with pytest.raises(ValueError, match="needs `dir`"):
        respkv.Server(shared=True)
    with pytest.raises(ValueError, match="cannot be shared"):
        respkv.Cluster(dir="data", shared=True)


def test_only_the_owner_of_the_directory_learns_the_password(left_behind):
    folder = Path("data/.respkv-shared")
    folder.parent.mkdir(0o755)
    folder.write_text("mine")
    with pytest.raises(respkv.Error, match="move it away"):
        shared().start()
    folder.unlink()
    with shared() as server:
        assert not any(each.stat().st_mode & 0o077 for each in [folder, *folder.iterdir()])
        password = server.client().get_connection_kwargs()["password"]
        assert password not in str(left_behind()) + server.log()
        with pytest.raises(redis.AuthenticationError):
            server.client(password=None, retry=None).get("key")
        server.client().config_set("requirepass", "changed")
        with shared() as later:
            assert later.client().ping()


def test_any_user_can_advance_kill_and_restart_it_for_all():
    with shared() as one:
        with shared() as other:
            one.client().set("key", 1, ex=3600)
            other.advance_time(3600)
            assert one.client().get("key") is None
            with pytest.raises(respkv.Error, match="would destroy"):
                other.reset()
            other.kill()
            assert "killed by" in one.log()
            one.start()
            for victim in (lambda node: node, lambda node: int(status_of(node)[1])):
                os.kill(victim(node := process_at(one.url)), signal.SIGKILL)
                wait_until(lambda node=node: status_of(node)[0] == "Z")
                other.start()
        assert one.client().time()[0] > time.time() + 3000
    with one:
        assert one.client().time()[0] <= time.time()


@pytest.mark.parametrize("is_shared", [False, True])
def test_start_replaces_a_server_that_has_only_just_been_killed(is_shared):
    with respkv.Server(dir="data", shared=is_shared) as server:
        os.kill(killed := process_at(server.url), signal.SIGKILL)
        assert process_at(server.start().url) != killed


def test_start_replaces_a_supervisor_that_is_killed_before_it_answers():
    with shared() as server, ThreadPoolExecutor(1) as pool:
        server.client().set("key", "kept")
        os.kill(supervisor := int(status_of(process_at(server.url))[1]), signal.SIGSTOP)
        try:
            started = pool.submit(server.start)
            wait_until(Path("data/.respkv-shared/request").exists)
        finally:
            os.kill(supervisor, signal.SIGKILL)
        assert started.result().client().get("key") == b"kept"


def test_it_returns_by_itself_after_a_crash():
    with shared() as server:
        client = server.connect()
        for count in (1, 2):
            os.kill(process_at(server.url), signal.SIGKILL)
            assert client.incr("visits") == count


def test_it_starts_inside_a_program_that_is_not_python(monkeypatch):
    monkeypatch.setattr(sys, "executable", shutil.which("false"))
    with shared() as server, respkv.Cluster(1, replicated=True) as cluster:
        assert process_at(server.url) != process_at(cluster.url)


def test_the_url_names_the_user_as_redis_cli_requires():
    with shared(requirepass="a@b") as server:
        assert server.url == f"redis://default:a%40b@127.0.0.1:{server.port}"


def test_on_a_volume_with_one_owner_it_ignores_what_others_can_prepare(monkeypatch, tmp_path):
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    Path("data/.respkv-shared").mkdir(parents=True)
    Path("data/.respkv-shared/address").write_text('[0, "planted"]')
    with pytest.raises(respkv.Error, match="set HOME"):
        shared().start()
    Path("home").mkdir()
    with shared() as one, shared() as other:
        assert process_at(one.url) == process_at(other.url)
        assert "planted" not in one.url


def test_the_server_ends_if_its_directory_is_deleted(left_behind):
    with shared() as server:
        shutil.rmtree(Path("data").rename("gone"), ignore_errors=True)
        wait_until(lambda: not left_behind())
        with pytest.raises(respkv.Error, match=r"No such file.*call stop\(\) and then start"):
            server.log()
        server.stop()
        assert server.start().client().dbsize() == 0


@pytest.mark.parametrize("system", ["macos", "windows"])
def test_it_needs_only_the_apis_of_another_system(system, user, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent / "other_system"), os.pathsep)
    monkeypatch.setenv("LIKE_SYSTEM", system)
    one, other = user(), user()
    assert url_of(one) == url_of(other)
    for each in (one, other):
        assert each.communicate("server.advance_time(1); server.stop()\n") == ("", "")
