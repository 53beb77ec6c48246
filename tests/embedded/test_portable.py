"""What a developer uses on any system. `.ci/wine` runs this file without the other tests' harness."""

import os
import signal
import subprocess
import sys
import time

import pytest

import respkv

pytestmark = pytest.mark.system

RESPKV = [sys.executable, "-m", "respkv"]
KILL = getattr(signal, "SIGKILL", signal.SIGTERM)


def output(*command, lines=""):
    done = subprocess.run(list(map(str, command)), input=lines, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.mark.parametrize("again", range(2))
async def test_each_test_has_an_empty_server_and_the_real_time(
    respkv_server, respkv_async_client, again
):
    client = respkv_async_client
    assert await client.incr("tests") == 1
    assert (await client.time())[0] == pytest.approx(time.time(), abs=60)
    await client.set("session", "open", ex=3600)
    respkv_server.advance_time(3600)
    assert await client.get("session") is None


def test_a_reset_rebuilds_a_changed_server(respkv_server):
    respkv_server.client().acl_setuser("somebody")
    respkv_server.reset()
    assert len(respkv_server.client().acl_users()) == 1


def test_processes_share_a_server_that_returns_after_a_crash(tmp_path):
    other = "import respkv, sys; print(respkv.Server(dir=sys.argv[1], shared=True).start().url)"
    with respkv.Server(dir=tmp_path, shared=True) as server:
        client = server.connect()
        client.set("key", 1, ex=7200)
        server.advance_time(3600)
        # Ask early: Wine 8 may never free the port of a process that is killed just after a reply.
        process_id = client.info()["process_id"]
        assert output(sys.executable, "-c", other, tmp_path) == [server.url]
        with pytest.raises(respkv.Error, match="pass shared=True"):
            respkv.Server(dir=tmp_path).start()
        os.kill(process_id, KILL)
        assert 0 < client.ttl("key") <= 3600
    with respkv.Server(dir=tmp_path) as server:
        assert server.client().get("key") == b"1"


def test_the_shell_talks_to_a_server_from_the_command_line(respkv_server, tmp_path):
    port = respkv_server.port
    respkv_server.kill()  # its port stays reserved
    with subprocess.Popen([*RESPKV, "server", "--port", str(port), "--dir", tmp_path]) as process:
        try:
            output(*RESPKV, "wait-ready", "--port", port)
            shell = *RESPKV, "cli", "-p", port
            assert output(*shell, "SET", "key", "1") == ["OK"]
            assert output(*shell, lines="INCR key\nGET key\n") == ["2", "2"]
            output(*shell, "SHUTDOWN")
            assert process.wait() == 0
        finally:
            process.kill()


def test_data_survives_saves_a_kill_and_a_backup(respkv_server, tmp_path):
    with respkv.Server(dir=tmp_path / "dätä", save_rdb_file="yes") as server:
        for _ in range(2):
            server.client().eval("redis.call('append', 'key', '\\r\\n\\26')", 0)
            server.client(socket_timeout=None).save()
        server.kill()
        output(*RESPKV, "backup", "create", tmp_path / "backup", "--port", server.start().port)
    output(*RESPKV, "restore", tmp_path / "backup", "--port", respkv_server.port)
    assert respkv_server.client().get("key") == b"\r\n\x1a" * 2


@pytest.mark.parametrize("replicated", [True, False])
def test_a_key_survives_its_leader_until_it_expires(respkv_cluster_factory, replicated):
    cluster = respkv_cluster_factory(replicated=replicated)
    cluster.client().set("key", 1, ex=3600)
    cluster.kill_leader_of("key")
    assert cluster.client().get("key") == b"1"
    cluster.heal()
    cluster.advance_time(3600)
    assert cluster.connect().get("key") is None
