"""While a command waits for the device, the node serves other clients and its peers."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from tests.harness.client import Client
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.processes.injection.slow_reads import cold_flag, stalled_mark

FAULTY = ("tests.processes.injection.faulty_server",)
SMALL_CACHE = "--cache-memory", "20kb"
INCREMENT = "return(redis.call('INCR',KEYS[1]))"
_numbers = count()


def displace(client: Client) -> None:
    """Push all earlier keys out of the cache and the write buffer, and cache the key `{t}hot`."""
    for _ in range(5):  # lists, because new strings bypass a full cache
        client.pipeline(*[("RPUSH", f"{{t}}{next(_numbers)}", "x" * 2_000) for _ in range(15)])
    for _ in range(2):
        client.call("SET", "{t}hot", "hot")


@contextmanager
def stalled(server: ServerProcess, client: Client, *commands: Any) -> Iterator[None]:
    """Send commands, and enter once a read on the server is stalled."""
    stalled_mark(server.directory).unlink(missing_ok=True)
    cold_flag(server.directory).touch()
    try:
        client.send_all(*commands)
        wait_until(stalled_mark(server.directory).exists)
        yield
    finally:
        cold_flag(server.directory).unlink()


@pytest.fixture(scope="module")
def standalone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    directory = tmp_path_factory.mktemp("cold") / "data"
    with ServerProcess(directory, *SMALL_CACHE, program=FAULTY) as server:
        yield server


@pytest.fixture
def client(standalone: ServerProcess) -> Iterator[Client]:
    """A client of a server whose keys `n`, `s`, and `other` in database 1, are not cached."""
    with Client(standalone.port) as client:
        # After FLUSHALL, compaction could move these keys back into the write buffer.
        client.call("DEL", "s", "new", "union", "unrelated")
        client.pipeline("SELECT 1", "SET other 7", "SELECT 0", "SET n 1", "SADD s a")
        displace(client)
        yield client


CASES: dict[str, list[Any]] = {
    "GET {t}hot; GET n; ECHO last": [b"hot", b"1", b"last"],
    "INCR n; GET n": [2, b"2"],
    "MGET missing n": [[None, b"1"]],
    "MULTI; INCR n; EXEC": [[2]],
    "WATCH n; MULTI; INCR new; EXEC": [[1]],
    f"EVAL {INCREMENT} 1 n": [2],
    "RESPKV.ONCE client 1 INCR n": [2],
    "SUNIONSTORE union s": [1],
    "OBJECT ENCODING n": [b"int"],
    "SELECT 1; GET other": [b"7"],
    "COPY {t}hot other DB 1": [0],
    "KEYS n": [[b"n"]],
    "MULTI; KEYS n; EXEC": [[[b"n"]]],
    "SCAN 0 COUNT 2000 TYPE set; ECHO last": [[b"0", [b"s"]], b"last"],
    "SELECT 1; FLUSHDB; DBSIZE": [0],
}


@pytest.mark.parametrize("case", CASES)
def test_others_are_served_meanwhile(standalone: ServerProcess, client: Client, case: str) -> None:
    commands, last_replies = case.split("; "), CASES[case]
    with stalled(standalone, client, *commands), Client(standalone.port) as other:
        assert other.pipeline("GET {t}hot", "INCR unrelated") == [b"hot", 1]
    assert client.replies(len(commands))[-len(last_replies) :] == last_replies


def test_the_keys_of_a_retriable_pipeline(standalone: ServerProcess, client: Client) -> None:
    call = "RESPKV.ONCE", "other", "1", "RESPKV.PIPELINE", b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n"
    with stalled(standalone, client, call):
        assert standalone.ask(b"INCR unrelated") == b":1\r\n"
    assert client.reply() == [2]


def test_malformed_commands_get_their_errors(client: Client) -> None:
    lines = "GET", "MOVE n x", "OBJECT", "OBJECT FREQ", "EVAL x 9 n", "RESPKV.ONCE c 1 NONE n"
    lines += "SELECT 99", "SWAPDB a -1", "RESPKV.EVICT x n 1", "XREAD COUNT 1 STREAMS"
    assert all(isinstance(reply, Exception) for reply in client.pipeline(*lines))


@pytest.mark.slow
def test_a_sweep_does_not_block(standalone: ServerProcess, client: Client) -> None:
    client.pipeline("SELECT 2", "SET brief 1 PX 1500", "SELECT 0")
    displace(client)
    cold_flag(standalone.directory).touch()
    try:
        wait_until(lambda: b"disk_stalled" in (info := client.call("INFO")) or b"db2:" not in info)
        assert client.call("INCR", "unrelated") == 1
    finally:
        cold_flag(standalone.directory).unlink()
    wait_until(lambda: b"db2:" not in client.call("INFO", "keyspace"))


def test_eviction_does_not_block(tmp_path: Path) -> None:
    server = ServerProcess(tmp_path / "data", *SMALL_CACHE, program=FAULTY)
    with server, Client(server.port) as client:
        displace(client)
        with stalled(server, client, "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"):
            assert server.ask(b"PING") == b"+PONG\r\n"
        client.reply()
        wait_until(lambda: client.call("DBSIZE") == 0)


@pytest.mark.slow
def test_replicas_wait_for_the_commands_of_other_nodes(tmp_path: Path) -> None:
    with LocalReplicated(tmp_path, *SMALL_CACHE, program=FAULTY) as group:
        leader, follower = group.leader(), group.followers()[0]
        with leader.raw_client() as direct, follower.raw_client() as forwarding:
            direct.pipeline("MSET a 1 b 1 c 1")
            displace(direct)
            assert forwarding.call("GET", "{t}hot") == b"hot"
            with stalled(follower, direct, "INCR a"):
                assert direct.reply() == 2
                assert follower.pipeline("READONLY", "GET {t}hot")[1] == b"hot"
                forwarding.send("GET", "a")
            assert forwarding.reply() == b"2"
            with stalled(leader, forwarding, f"EVAL {INCREMENT} 1 b"):
                assert direct.call("GET", "{t}hot") == b"hot"
            assert forwarding.reply() == 2


@pytest.mark.slow
def test_a_cluster_node_whose_read_hangs_redirects_the_client(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, *SMALL_CACHE, program=FAULTY, default_timeout=True) as cluster:
        leader = cluster.leader_of(b"{t}")
        with leader.raw_client() as client:
            client.call("SET", "{t}n", "1")
            displace(client)
            with stalled(leader, client, "INCR {t}n"):
                assert leader.call("GET", "{t}hot") == b"hot"
                assert "MOVED" in str(client.reply())
                assert "a read of a record file has taken" in leader.log_text()
                assert cluster.at_leader(b"INCR", b"{t}n") == 2
