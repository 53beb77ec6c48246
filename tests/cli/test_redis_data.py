"""A node with peers refuses a redis-server's files, and prints a working migration command."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import redis

from tests.data.commands.reference import Reference
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.system


@pytest.mark.reference
@pytest.mark.parametrize("password", ["", "of mine"])
def test_the_printed_command_migrates_redis_data(tmp_path: Path, password: str) -> None:
    directory = tmp_path / "redis"
    directory.mkdir()
    port = listening_port()
    old = Reference(directory, port=port)
    keys = {
        0: [b"order:1", b"two\nlines", b"\xff \"'", *map(b"%d".__mod__, range(2_500))],
        3: [b"k"],
    }
    try:
        for database, names in keys.items():
            with redis.Redis(port=port, db=database) as client:
                client.mset(dict.fromkeys(names, "paid"))
                client.rpush("list", "a", "b")
                client.save()
        server = ServerProcess(directory, "--requirepass", password)
        server.options += ("--cluster-peers", f"127.0.0.1:{server.port}")
        server.options += ("--cluster-secret-optional", "yes")
        server.launch()
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
        log = server.log.read_text()
        assert f"{directory}/dump.rdb contains redis-server data" in log
        server.directory = tmp_path / "data"
        with server:
            words = shlex.split(log.partition(" with: ")[2].replace("PASSWORD", f"'{password}'"))
            subprocess.run([sys.executable, "-m", *words], check=True)
            for database, names in keys.items():
                with redis.Redis(port=server.port, db=database, password=password) as client:
                    assert client.mget(names) == [b"paid"] * len(names)
                    assert client.lrange("list", 0, -1) == [b"a", b"b"]
    finally:
        old.close()


@pytest.mark.parametrize("name", ["appendonly.aof", "appendonlydir", "other.rdb"])
def test_aof_files_and_renamed_dumps_are_detected(tmp_path: Path, name: str) -> None:
    with ServerProcess(tmp_path / "data", "--dbfilename", "other.rdb") as server:
        assert server.ask(b"SET a 1") == b"+OK\r\n"
        (server.directory / name).mkdir()
        assert server.stop() == 0
        server.start()  # starts, because the directory has a WAL
        assert server.ask(b"GET a") == b"$1\r\n1\r\n"
        assert server.stop() == 0
        server.options += ("--cluster-enabled", "yes")
        for file in server.directory.glob("wal-*"):
            file.unlink()
        server.launch()
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
        assert f"{name} contains redis-server data" in server.log.read_text()
