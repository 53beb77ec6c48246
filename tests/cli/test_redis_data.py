"""A directory that a redis-server has used: no empty server starts there, and its data can move."""

import re
import subprocess
from pathlib import Path

import pytest
import redis

from tests.commands.reference import Reference
from tests.conftest import ServerProcess
from tests.harness.ports import listening_port
from tests.harness.wait import PATIENCE_SECONDS

pytestmark = pytest.mark.system


@pytest.mark.reference
@pytest.mark.parametrize("password", ["", "of mine"])
def test_the_data_of_a_redis_server_come_over_as_the_refusal_says(
    tmp_path: Path, password: str
) -> None:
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
        server.launch()
        assert server.process.wait(PATIENCE_SECONDS) == 1
        said = server.log.read_text()
        assert f"{directory}/dump.rdb is data of a redis-server" in said
        server.directory = tmp_path / "data"
        with server:
            copy = said.partition(" by: ")[2].replace("REDIS_PORT", str(port))
            copy = copy.replace("PASSWORD", f"'{password}'")
            for database, names in keys.items():
                line = re.sub(r"\bN\b", str(database), copy)
                done = subprocess.run(line, shell=True, capture_output=True, text=True)
                assert (done.stdout.strip(), done.stderr) == ("", "")
                with redis.Redis(port=server.port, db=database, password=password) as client:
                    assert client.mget(names) == [b"paid"] * len(names)
                    assert client.lrange("list", 0, -1) == [b"a", b"b"]
    finally:
        old.close()


@pytest.mark.parametrize("name", ["appendonly.aof", "appendonlydir", "other.rdb"])
def test_other_files_of_a_redis_server_are_known_as_well(tmp_path: Path, name: str) -> None:
    with ServerProcess(tmp_path / "data", "--dbfilename", "other.rdb") as server:
        assert server.ask(b"SET a 1") == b"+OK\r\n"
        (server.directory / name).mkdir()
        assert server.stop() == 0
        server.start()  # it has data of its own
        assert server.ask(b"GET a") == b"$1\r\n1\r\n"
        assert server.stop() == 0
        for file in server.directory.glob("wal-*"):
            file.unlink()
        server.launch()
        assert server.process.wait(PATIENCE_SECONDS) == 1
        assert f"{name} is data of a redis-server" in server.log.read_text()
