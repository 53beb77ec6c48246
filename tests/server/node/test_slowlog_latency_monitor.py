"""SLOWLOG, MONITOR and LATENCY report commands as Valkey does."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.data.commands.comparison import parse
from tests.data.commands.reference import VALKEY, Reference, split
from tests.harness.client import BytesClient
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

SHOWN = r"""
SET key 1
SET "a\x00b é\"" "x\ny\t\\z"
GET key
LPUSH key 1
GET
NOSUCH x
AUTH name password
AUTH password
HELLO 2 AUTH default password
HELLO 2 SETNAME joe
CONFIG SET requirepass ""
MIGRATE 127.0.0.1 1 nosuch 0 10 AUTH password
MIGRATE 127.0.0.1 1 nosuch 0 10 AUTH2 name password
MULTI
SET key 2
GET key
EXEC
MULTI
SET key 3
DISCARD
MULTI
NOSUCH
EXEC
EVAL "return redis.call('INCR',KEYS[1])" 1 key
SELECT 3
DBSIZE
PING
CLIENT SETNAME joe
CLIENT LIST
OBJECT ENCODING key
SUBSCRIBE channel
UNSUBSCRIBE channel
"""


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory, redis_programs: None) -> Iterator[list[Path]]:
    """The Unix sockets of Valkey and respkv."""
    directory = tmp_path_factory.mktemp("pair")
    reference = Reference(directory, kind=VALKEY)
    with ServerProcess(directory / "data", "--unixsocket", str(directory / "ours.sock")):
        yield [directory / "redis.sock", directory / "ours.sock"]
    reference.close()


def send_all(path: Path, *before: str) -> BytesClient:
    """Send the commands one by one, and return their connection."""
    connection = BytesClient(path)
    for line in (*before, *SHOWN.strip().splitlines()):
        connection.call(split(line))
    return connection


def monitored(path: Path) -> list[bytes]:
    monitor, end = BytesClient(path), BytesClient(path)
    assert monitor.call([b"MONITOR"]) == b"+OK\r\n"
    send_all(path).close()
    end.call([b"ECHO", b"end"])
    lines = []
    while not lines or b'"end"' not in lines[-1]:
        lines.append(re.sub(rb"^\+[0-9.]+ \[(\d+) (lua)?[^\]]*\]", rb"\1\2", monitor.reply()))
    assert monitor.call([b"RESET"]) == b"+RESET\r\n"
    end.call([b"PING"])
    assert not monitor.has_reply()
    monitor.close()
    end.close()
    return lines


def test_monitor_matches_redis(pair: list[Path]) -> None:
    reference, ours = map(monitored, pair)
    assert ours == reference


def slow(path: Path) -> list[object]:
    connection = send_all(path, "CONFIG SET slowlog-log-slower-than 0", "SLOWLOG RESET")
    connection.call([b"CONFIG", b"SET", b"slowlog-log-slower-than", b"10000"])
    found = parse(connection.call([b"SLOWLOG", b"GET", b"-1"]))
    connection.close()
    numbers = [int(entry[0][1:]) for entry in found]
    assert numbers == list(range(numbers[0], numbers[0] - len(numbers), -1))
    return [(entry[3], entry[5]) for entry in found]


def test_the_slow_log_matches_redis(pair: list[Path]) -> None:
    reference, ours = map(slow, pair)
    assert ours == reference


def test_the_slow_log_hides_users_and_passwords(server: ServerProcess) -> None:
    with redis.Redis(port=server.port) as client:
        client.config_set("slowlog-log-slower-than", 0)
        client.config_set("primaryauth", "secret", "primaryuser", "secret")
        client.acl_getuser("secret")
        client.config_set("slowlog-log-slower-than", 10_000)
        assert b"".join(entry["command"] for entry in client.slowlog_get(2)).count(b"redacted") == 3


def test_long_commands_are_shortened_and_old_ones_dropped(pair: list[Path]) -> None:
    shown = []
    for path in pair:
        with redis.Redis(unix_socket_path=str(path)) as client:
            client.config_set("slowlog-max-len", 3)
            client.config_set("slowlog-log-slower-than", 0)
            client.mset({f"key{number}": "v" * 40 * number for number in range(40)})
            client.mset({f"key{number}": number for number in range(16)})
            shown.append([entry["command"] for entry in client.slowlog_get(128)])
            client.config_set("slowlog-log-slower-than", 10_000)
            client.config_set("slowlog-max-len", 128)
    assert shown[0] == shown[1]
    assert len(shown[0]) == 3


def test_the_one_slow_call_in_a_pipeline_is_named(server: ServerProcess) -> None:
    with redis.Redis(port=server.port) as client:
        client.delete("large", "small")
        for start in range(0, 200_000, 10_000):
            client.sadd("large", *range(start, start + 10_000))
        client.sadd("small", 1)
        client.config_set("slowlog-log-slower-than", 2_000)

        def named() -> list[bytes]:
            client.execute_command("SLOWLOG", "RESET")
            with client.pipeline(transaction=False) as pipeline:
                for name in ["small"] * 20 + ["large"] + ["small"] * 20:
                    pipeline.sunionstore(f"copy:{name}", name)
                pipeline.execute()
            return [entry["command"] for entry in client.slowlog_get()]

        # Any call is slow if the server is descheduled during it, so take the best of three.
        assert [b"SUNIONSTORE copy:large large"] in (named() for _ in range(3))
        client.config_set("slowlog-log-slower-than", 10_000)


def test_a_scripts_slow_call_is_logged_before_the_script(server: ServerProcess) -> None:
    with redis.Redis(port=server.port, client_name="joe") as client:
        client.sadd("many", *range(50_000))
        client.config_set("slowlog-log-slower-than", 1_000)
        client.eval("redis.call('SUNIONSTORE', 'copy', 'many')", 0)
        script, call = client.slowlog_get(2)
        client.config_set("slowlog-log-slower-than", 10_000)
        assert (call["command"], call["client_name"]) == (b"SUNIONSTORE copy many", b"joe")
        assert script["duration"] >= call["duration"]


def test_latency_counts_calls_and_records_slow_ones(server: ServerProcess) -> None:
    with redis.Redis(port=server.port, decode_responses=True) as client:
        client.config_resetstat()
        # Even a GET takes a millisecond if the server is descheduled during it.
        client.config_set("latency-monitor-threshold", 60_000)
        client.execute_command("LATENCY", "RESET")
        for _ in range(3):
            client.get("key")
        assert client.execute_command("LATENCY", "LATEST") == []
        client.config_set("latency-monitor-threshold", 1)
        client.eval("for i = 1, 2000000 do end", 0)
        client.config_set("latency-monitor-threshold", 0)
        found = client.execute_command("LATENCY", "HISTOGRAM", "get")["get"]
        assert found["calls"] == max(found["histogram_usec"].values()) == 3
        events = {name: rest for name, *rest in client.execute_command("LATENCY", "LATEST")}
        _, last, longest = events["command"]
        assert 1 <= last <= longest
        assert client.execute_command("LATENCY", "HISTORY", "command")[-1][1] == last
        assert f"all time high {longest} ms" in client.execute_command(
            "LATENCY", "GRAPH", "command"
        )
        assert f"maximum {longest} ms" in client.execute_command("LATENCY", "DOCTOR")
        assert client.execute_command("LATENCY", "RESET") == len(events)
        found = client.info("latencystats")
        assert set(found["latency_percentiles_usec_get"]) == {"p50", "p99", "p99.9"}


def test_a_disconnected_monitor_is_removed(server: ServerProcess) -> None:
    with redis.Redis(port=server.port) as client, redis.Redis(port=server.port) as watcher:
        with watcher.monitor() as monitor:
            client.set("key", 1)
            assert any(each["command"] == "SET key 1" for each in monitor.listen())
        wait_until(lambda: not any("O" in each["flags"] for each in client.client_list()))
