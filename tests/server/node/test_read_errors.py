"""A standalone server whose disk fails to deliver intact bytes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from respkv.data.keyspace.cache.value_records import ATTACHED_BYTES
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.processes.injection.failing_reads import unreadable_flag

pytestmark = pytest.mark.system

FAULTY = ("tests.processes.injection.faulty_server",)
UNREADABLE = "TRYAGAIN This node cannot read a data file"
VALUE = b"$7\r\n<value>\r\n"


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ServerProcess]:
    with ServerProcess(tmp_path / "data", program=FAULTY) as process:
        with Client(process.port) as client:
            client.pipeline("MSET key <value> other intact", "SAVE")
        yield process


def restart_unreadable(server: ServerProcess, text: bytes = b"<value>") -> Path:
    server.stop()
    flag = unreadable_flag(server.directory)
    flag.write_bytes(text)
    server.start()
    return flag


def assert_start_fails(server: ServerProcess, text: bytes, prefix: str) -> None:
    server.stop()
    before = set(server.directory.iterdir())
    unreadable_flag(server.directory).write_bytes(text)
    server.launch()
    wait_until(lambda: not server.is_running or server.ask(b"PING") == b"+PONG\r\n")
    assert server.process.poll() == 1
    last = server.log_text().splitlines()[-1]
    assert f"{server.directory}/{prefix}" in last
    assert "start the server again" in last
    assert before <= set(server.directory.iterdir())
    unreadable_flag(server.directory).unlink()


def test_a_replay_gives_up_nothing_that_it_cannot_read(server: ServerProcess) -> None:
    with Client(server.port) as client:
        client.pipeline("RPUSH waiting <job> b", "SAVE", "LMOVE waiting done LEFT RIGHT")
    assert_start_fails(server, b"<job>", "records-")
    server.start()
    with Client(server.port) as client:
        assert client.pipeline("LRANGE waiting 0 -1", "LRANGE done 0 -1") == [[b"b"], [b"<job>"]]


def test_an_unreadable_value_file_is_not_lost(server: ServerProcess) -> None:
    with Client(server.port) as client:
        client.pipeline(("SETRANGE", "large", str(ATTACHED_BYTES), "<end>"), "SAVE")
        client.call("APPEND", "large", "!")
    assert_start_fails(server, b"<end>", "value-")
    server.start()
    assert server.ask(b"GETRANGE large -2 -1") == b"$2\r\n>!\r\n"


def test_a_rescued_copy_costs_only_the_keys_that_need_the_bad_sector(server) -> None:
    server.ask(b"APPEND key !")
    assert_start_fails(server, b"<value>", "records-")
    for path in server.directory.glob("records-*"):  # as ddrescue leaves it
        path.write_bytes(path.read_bytes().replace(b"<value>", bytes(7)))
    server.start()
    assert server.ask(b"GET key").startswith(b"-DAMAGED")
    assert server.ask(b"GET other") == b"$6\r\nintact\r\n"


def test_a_bad_sector_refuses_only_the_commands_that_need_it(server: ServerProcess) -> None:
    flag = restart_unreadable(server)
    with Client(server.port) as client:
        for line in ("GET key", "APPEND key !", "RENAME key other", "DEL key", "SET key new"):
            assert str(client.pipeline(line)[0]).startswith(UNREADABLE)
        written, read = client.pipeline("SET new 1", "GET key")
        assert (written, str(read).startswith(UNREADABLE)) == (b"OK", True)
        assert UNREADABLE in str(client.pipeline("MULTI", "DEL other", "GET key", "EXEC")[-1])
        script = "redis.pcall('GET', 'key') return redis.call('DEL', 'other')"
        assert str(client.call("EVAL", script, "0")).startswith(UNREADABLE)
        assert client.pipeline("GET other", "SAVE") == [b"intact", b"OK"]
        server.wait(lambda: "alarm data_damaged" in server.log_text())
        flag.unlink()
        assert client.call("MGET", "key", "other") == [b"<value>", b"intact"]
        server.wait(lambda: b"alarm_data_damaged" not in client.call("INFO"))
    assert "Traceback" not in server.log_text()


def test_a_bad_page_refuses_a_pop(server: ServerProcess) -> None:
    jobs = [b"<job %d>" % number for number in range(20_000)]
    with Client(server.port) as client:
        client.pipeline(("RPUSH", "queue", *jobs), "SAVE")
    flag = restart_unreadable(server, b"<job 0>")
    with Client(server.port) as client:
        assert str(client.call("LPOP", "queue")).startswith(UNREADABLE)
        flag.unlink()
        assert client.pipeline("LPOP queue", "LLEN queue") == [jobs[0], len(jobs) - 1]


def test_the_expiry_of_an_unreadable_key_waits(server: ServerProcess) -> None:
    with Client(server.port) as client:
        client.pipeline("SET brief <brief> PX 2500", "SET marker 1 PX 3500", "SAVE")
    flag = restart_unreadable(server, b"<brief>")
    server.wait(lambda: server.ask(b"GET marker") == b"$-1\r\n")
    assert server.ask(b"GET key") == VALUE
    flag.unlink()
    server.wait(lambda: server.ask(b"DBSIZE") == b":2\r\n")


def test_a_logged_write_waits_for_its_value(server: ServerProcess) -> None:
    flag = restart_unreadable(server)
    server.ask(b"RPUSH ids ey")
    with Client(server.port) as client:
        client.send("SORT", "ids", "ALPHA", "GET", "k*", "STORE", "sorted")
        server.wait(lambda: "reading its files again" in server.log_text())
    flag.unlink()
    server.wait(lambda: server.ask(b"LINDEX sorted 0") == VALUE)
    assert server.ask(b"GET key") == VALUE


def test_a_script_that_has_written_is_undone(server: ServerProcess) -> None:
    restart_unreadable(server)
    with Client(server.port) as client:
        script = "redis.call('INCR', 'runs') return redis.pcall('GET', 'key')"
        assert isinstance(client.call("EVAL", script, "0"), Exception)
    server.wait(lambda: server.ask(b"GET runs") == b"$-1\r\n")


def test_compaction_keeps_a_file_that_it_cannot_read(server: ServerProcess) -> None:
    flag = restart_unreadable(server)
    with Client(server.port) as client:
        client.call("CONFIG", "SET", "cache-memory", "0")
        while b"compactions:0" in client.call("INFO", "storage"):
            assert client.call("SET", "other", bytes(100_000)) == b"OK"
        assert client.call("SAVE") == b"OK"
    flag.unlink()
    server.kill()
    server.start()
    assert server.ask(b"GET key") == VALUE


def test_a_search_index_is_built_again(server: ServerProcess) -> None:
    with Client(server.port) as client:
        client.pipeline("HSET doc:1 t <word>", "SAVE")
    flag = restart_unreadable(server, b"<word>")
    with Client(server.port) as client:
        client.pipeline("FT.CREATE docs PREFIX 1 doc: SCHEMA t TEXT")
        search = "FT.SEARCH docs word NOCONTENT"
        assert isinstance(client.pipeline(search)[0], Exception)
        flag.unlink()
        server.wait(lambda: client.pipeline(search)[0] == [1, b"doc:1"])
