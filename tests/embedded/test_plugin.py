"""The pytest plugin, tested in separate pytest runs."""

import shutil
import signal
import subprocess
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest

import respkv
from respkv.base.compiled import LIBRARY
from tests.harness.wait import wait_until
from tests.manual.pages import examples

pytestmark = pytest.mark.system


@pytest.fixture
def run(pytester, left_behind, monkeypatch):
    """Yield a function that runs tests with only this plugin; then check for leftovers."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")

    def run(tests, *arguments):
        pytester.makepyfile(tests)
        return pytester.runpytest_subprocess("-p", "respkv", *arguments)

    yield run
    wait_until(lambda: not left_behind(), lambda: str(left_behind()))


def test_manual_examples_pass_and_later_tests_get_a_clean_state(run, pytester):
    pytester.makepyfile(
        shop="""
        from fastapi import Depends, FastAPI

        app = FastAPI()

        def get_redis():
            raise NotImplementedError

        @app.post("/visits")
        async def visit(client=Depends(get_redis)):
            return await client.incr("visits")
        """
    )
    afterwards = """
import time_machine

def test_with_time_machine(respkv_server, respkv_client):
    with time_machine.travel(time.time()) as clock:
        clock.shift(86400)
        respkv_server.advance_time(86400)
        respkv_client.set("session", "open", exat=int(time.time()) + 3600)
        assert 3500 < respkv_client.ttl("session") <= 3600

def test_a_factory_takes_options(respkv_server_factory):
    client = respkv_server_factory(maxmemory="1mb").client()
    client.set("large", bytes(2_000_000))
    with pytest.raises(redis.OutOfMemoryError):
        client.set("more", 1)

@pytest.mark.asyncio
async def test_a_coroutine(respkv_async_client):
    assert await respkv_async_client.incr("visits") == 1

def test_a_failover_in_cluster_mode(respkv_cluster, respkv_client):
    respkv_client.set("order:1", "paid")
    respkv_cluster.kill_leader_of("order:1")
    assert respkv_client.get("order:1") == b"paid"

@pytest.mark.parametrize("again", range(2))
def test_as_new(respkv_cluster, respkv_client, again):
    assert [node.state for node in respkv_cluster.nodes] == ["running"] * 3
    assert [respkv_client.incr(f"order:{number}") for number in range(30)] == [1] * 30
"""
    run(examples("pytest.md") + afterwards, "-p", "asyncio").assert_outcomes(passed=13)


@pytest.mark.parametrize("arguments", [[], ["--respkv-env=THE_URL"]])
def test_a_server_that_a_test_stops_returns_at_the_same_address(run, arguments):
    tests = """
        import os, redis
        urls = []
        def test_stops(respkv_server, respkv_client):
            urls.append(respkv_server.url)
            respkv_client.set("key", 1)
            respkv_server.stop()
        def test_later(request):
            if "THE_URL" not in os.environ:
                request.getfixturevalue("respkv_server")
            assert redis.from_url(urls[0]).dbsize() == 0
    """
    run(tests, *arguments).assert_outcomes(passed=2)


def test_the_next_test_has_the_real_time_whatever_the_scope(run):
    tests = """
        import os, time, pytest, redis
        @pytest.mark.parametrize("again", range(2))
        def test_advances(respkv_server, respkv_session_server, again):
            for server in (respkv_server, respkv_session_server):
                assert abs(server.client().time()[0] - time.time()) < 60
                server.advance_time(3600)
            assert respkv_session_server.client().incr("tests") == again + 1
        def test_without_a_fixture():
            assert abs(redis.from_url(os.environ["URL"]).time()[0] - time.time()) < 60
    """
    run(tests, "--respkv-env=URL").assert_outcomes(passed=3)


def test_the_server_of_the_variable_has_a_fixture_and_the_other_one_warns(run):
    tests = """
        import os, redis
        def test_seeds(respkv_env_server, respkv_session_server):
            assert respkv_env_server.url == os.environ["URL"] != respkv_session_server.url
            respkv_env_server.client().set("key", 1)
        def test_reads(respkv_env_server, respkv_client):
            assert respkv_client.get("key") == b"1"
    """
    result = run(tests, "--respkv-env=URL", "-W", "error")
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(["*is not the server in URL*use respkv_env_server*"])


@pytest.mark.parametrize("kind", ["server", "cluster"])
def test_the_async_client_may_be_used_on_another_loop(run, kind):
    tests = """
        import gc, fastapi, fastapi.testclient, pytest
        async def count(client):
            return sum([await client.incr(key) for key in "abcdefgh"])
        @pytest.mark.parametrize("again", range(2))
        @pytest.mark.asyncio(loop_scope="session")
        async def test_session_loop(respkv_async_client, again):
            assert await count(respkv_async_client) == 8
        def test_loop_of_a_thread(respkv_async_client):
            app = fastapi.FastAPI()
            @app.get("/")
            async def visit():
                return await count(respkv_async_client)
            with fastapi.testclient.TestClient(app) as web:
                assert web.get("/").json() == 8
        def test_no_socket_is_left():
            gc.collect()
    """
    strict = "-Werror::ResourceWarning", "-Werror::pytest.PytestUnraisableExceptionWarning"
    result = run(tests, "-p", "asyncio", f"--respkv-kind={kind}", *strict)
    result.assert_outcomes(passed=4)
    assert result.ret == 0


def test_run_that_does_not_use_the_plugin_imports_almost_nothing(run):
    tests = """
        import sys
        def test():
            loaded = {name for name in sys.modules if name.startswith(("respkv", "redis", "asyncio"))}
            assert loaded == {"respkv", "respkv.base", "respkv.base.compiled", "respkv.testing", "respkv.testing.plugin"}
    """
    run(tests, "-p", "no:debugging").assert_outcomes(passed=1)  # pdb imports asyncio


def test_session_fixtures_keep_their_data_also_without_what_pytest_7_added(run, pytester):
    pytester.makepyfile(
        older="""
        import pytest
        del pytest.Config, pytest.Parser, pytest.Stash, pytest.StashKey
        """
    )
    tests = """
        import pytest
        @pytest.fixture(scope="module")
        def seeded(respkv_session_server):
            respkv_session_server.client().set("count", 10)
        def test_first(seeded, respkv_client):
            assert respkv_client.incr("count") == 11
        def test_own_server(seeded, respkv_server, respkv_client):
            assert respkv_client.incr("count") == 1
        def test_last(respkv_session_server):
            assert respkv_session_server.client().get("count") == b"11"
    """
    pytester.makepyfile(tests)
    arguments = ("-p", "older", "-p", "respkv", "-W", "error", "--strict-config")
    pytester.runpytest_subprocess(*arguments).assert_outcomes(passed=3)


def test_run_passes_although_the_compiled_library_and_the_dependencies_are_broken(
    run, pytester, monkeypatch
):
    package = pytester.path / "site" / "respkv"
    shutil.copytree(Path(respkv.__file__).with_name("testing"), package / "testing")
    (package / "base").mkdir()
    for name in ("__init__.py", "base/__init__.py", "base/compiled.py"):
        shutil.copy(Path(respkv.__file__).parent / name, package / name)
    (package / (LIBRARY + EXTENSION_SUFFIXES[0])).write_text("for another machine")
    (package.parent / "redis.py").write_text("raise ImportError")
    monkeypatch.setenv("PYTHONPATH", str(package.parent))
    monkeypatch.delenv("RESPKV_COMPILED", raising=False)
    tests = "import respkv\ndef test(): assert not respkv.is_compiled"
    run(tests, "-W", "error").assert_outcomes(passed=1)


def test_no_state_leaks_from_one_test_to_the_next(run):
    tests = """
        import pytest
        LIBRARY = "#!lua name=mine\\nredis.register_function('one', function() return 1 end)"
        DEEDS = [
            ["COPY", "key", "key", "DB", 3], ["SCRIPT LOAD", "return 1"], ["CLIENT PAUSE", 10**8],
            ["CONFIG SET", "requirepass", "x"], ["ACL SETUSER", "somebody"],
            ["FUNCTION LOAD", LIBRARY], ["PING"],
        ]
        runs = []
        @pytest.mark.parametrize("deed", DEEDS)
        def test(respkv_client, deed):
            info = respkv_client.info()
            runs.append(info["run_id"])
            assert not respkv_client.info("keyspace") and len(respkv_client.acl_users()) == 1
            assert info["number_of_cached_scripts"] == info["number_of_functions"] == 0
            respkv_client.set("key", 1)
            respkv_client.execute_command(*deed)
        def test_emptying_needs_no_new_process():
            assert len(set(runs[:4])) == 1
    """
    run(tests).assert_outcomes(passed=8)


def test_settings_come_from_the_file_and_the_command_line(run, pytester):
    pytester.makeini("[pytest]\nrespkv_kind=replicated\nrespkv_options=\n databases=2\n timeout=70")
    pytester.makeconftest("import os; URL = os.environ['ADDRESS']")
    tests = """
        import conftest, pytest
        @pytest.mark.asyncio
        async def test(respkv_async_client, request):
            found = await respkv_async_client.config_get("databases", "timeout")
            assert found == {"databases": "2", "timeout": "80"}
            replicated = request.getfixturevalue("respkv_replicated")
            assert (replicated.url, len(replicated.nodes)) == (conftest.URL, 2)
    """
    given = ["--respkv-env=ADDRESS", "--respkv-nodes=2", "--respkv-option=timeout=80"]
    run(tests, "-p", "asyncio", *given).assert_outcomes(passed=1)
    wrong = run(tests, "--respkv-kind=sentinel", *given)
    wrong.stderr.fnmatch_lines(["*choose one of server, replicated, cluster"])


def test_failure_shows_the_last_log_lines_of_the_nodes(run):
    tests = """
        def test(respkv_cluster_factory):
            respkv_cluster_factory(1).kill(1)
            assert False
    """
    lines = [
        "*Captured respkv log*",
        "node 1, port *",
        "*ready on*",
        "killed by the parent process",
    ]
    run(tests).stdout.fnmatch_lines(lines)


def test_eight_workers_have_a_server_each(run):
    tests = """
        import pytest
        @pytest.mark.parametrize("again", range(32))
        def test(respkv_client, again):
            assert [respkv_client.incr("key") for _ in range(20)] == list(range(1, 21))
    """
    run(tests, "-p", "xdist", "-n", "8").assert_outcomes(passed=32)


@pytest.mark.usefixtures("run")
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_interrupted_run_leaves_nothing_behind(pytester, left_behind, number):
    pytester.makepyfile("""
        import os, signal
        def test(respkv_cluster):
            signal.signal(signal.SIGINT, signal.default_int_handler)
            respkv_cluster.pause(1)
            respkv_cluster.kill(2)
            print("now", flush=True)
            os.read(0, 1)
    """)
    command = [sys.executable, "-m", "pytest", "-p", "respkv", "-qs"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"now\n"
        assert len(left_behind()) > 4
        process.send_signal(number)
        process.communicate()
    assert process.returncode in (pytest.ExitCode.INTERRUPTED, -signal.SIGKILL)
