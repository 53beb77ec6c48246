"""Functions on real servers: they outlive crashes, and every node has them."""

from pathlib import Path

import hiredis
import pytest
import redis

from tests.conftest import ServerProcess
from tests.patience import wait_until
from tests.processes.one_server import OneServer
from tests.processes.trio import Trio, TrioProcess

COUNTER = """#!lua name=counters
redis.register_function{
  function_name='count', description='Adds to a counter',
  callback=function(keys, args) return redis.call('INCRBY', keys[1], args[1]) end
}
redis.register_function{
  function_name='shown', callback=function(keys) return redis.call('GET', keys[1]) end, flags={'no-writes'}
}
"""
VERSION = """#!lua name=versions
redis.register_function{function_name='version', callback=function() return %d end, flags={'no-writes'}}
"""
LOADED = "b'versions'"
SLOT_0 = b"3560"  # a key whose slot is 0
OTHER = "#!lua name=other\nredis.register_function('other', function() return 'other' end)"


def test_libraries_outlive_crashes_and_snapshots(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        with redis.Redis(port=server.port) as client:
            assert client.function_load(COUNTER) == b"counters"
            assert client.function_load(OTHER) == b"other"
            assert client.fcall("count", 1, "n", 5) == 5
            before = client.function_list(withcode=True)
        for with_snapshot in (False, True, False):
            if with_snapshot:
                with redis.Redis(port=server.port) as client:
                    began = client.lastsave()
                    client.bgsave()
                    wait_until(lambda: client.info("persistence")["rdb_bgsave_in_progress"] == 0)
                    assert client.lastsave() >= began
                    assert client.function_delete("other")
                    del before[1]
            server.kill()
            server.start()
            with redis.Redis(port=server.port) as client:
                assert client.function_list(withcode=True) == before
                number = client.fcall("count", 1, "n", 1)
                assert client.fcall_ro("shown", 1, "n") == b"%d" % number
        assert number == 8


def test_any_node_of_one_server_takes_functions(tmp_path: Path) -> None:
    options = ("--cluster-hold-ms", "60000")  # an election may take long here
    with OneServer(tmp_path, "--busy-reply-threshold", "50", *options) as server:
        for number, client in enumerate(server.clients, 1):
            assert client.function_load(COUNTER, replace=True) == b"counters"
            assert [each.fcall("count", 1, "n", 1) for each in server.clients] == [
                3 * number - 2,
                3 * number - 1,
                3 * number,
            ]
            with pytest.raises(redis.ResponseError, match="Library 'counters' already exists"):
                client.function_load(COUNTER)
            with client.pipeline() as pipeline:
                pipeline.execute_command("FUNCTION", "DELETE", "counters")
                pipeline.execute_command("FUNCTION", "LOAD", OTHER)
                pipeline.execute_command("FCALL", "other", 0)
                pipeline.execute_command("FUNCTION", "FLUSH")
                assert pipeline.execute() == [b"OK", b"other", b"other", b"OK"]
            assert [each.function_list() for each in server.clients] == [[]] * 3
        server.clients[0].function_load(COUNTER)
        server.leader().kill()
        server.wait_ready()
        for node in server.running():
            with redis.Redis(port=node.port, socket_timeout=60) as client:
                assert client.fcall("count", 1, "n", 1) > 9
        assert server.faults_logged() == []


def test_any_node_of_one_server_shows_and_ends_a_function(tmp_path: Path) -> None:
    code = "#!lua name=slow\nredis.register_function('slow', function() while true do end end)"
    with OneServer(tmp_path, "--busy-reply-threshold", "50") as server:
        server.clients[0].function_load(code)
        caller = redis.Connection(port=server.followers()[0].port, socket_timeout=60)
        for client in server.clients:
            caller.send_command("FCALL", "slow", "0")

            def runs(client: redis.Redis = client) -> bool:
                return client.function_stats()[1] is not None

            wait_until(runs)
            shown = client.function_stats()[1]
            assert shown[:4] == [b"name", b"slow", b"command", [b"FCALL", b"slow", b"0"]]
            with pytest.raises(redis.ResponseError, match="only call FUNCTION KILL"):
                client.script_kill()
            assert client.function_kill() == b"OK"
            with pytest.raises(redis.ResponseError, match="Script killed by user"):
                caller.read_response()
        caller.disconnect()


def test_a_cluster_has_functions_at_every_key(tmp_path: Path) -> None:
    large = COUNTER + "-- " + "x" * 300_000
    with Trio(tmp_path, "--cluster-partitions", "8") as trio:
        nodes = trio.nodes
        assert nodes[0].call("FUNCTION", "LOAD", large) == b"counters"
        for number in range(40):
            key = b"key:%d" % number
            assert trio.at_leader(b"FCALL", b"count", b"1", key, b"3", key_at=3) == 3
        assert "already exists" in str(nodes[0].call("FUNCTION", "LOAD", large))
        assert "already exists" in str(nodes[1].call("FUNCTION", "LOAD", COUNTER))
        for node in nodes:
            assert node.call("FUNCTION", "LIST", "LIBRARYNAME", "c*")[0][1] == b"counters"
        for node in nodes:
            for code in (
                "x",
                "#!lua\n",
                "#!lua name=a-b\n",
                "#!lua name=counters\n",
                "#!lua name=a\nx=1",
            ):
                assert isinstance(node.call("FUNCTION", "LOAD", code), hiredis.ReplyError)
            assert isinstance(node.call("FUNCTION", "RESTORE", "x"), hiredis.ReplyError)
            assert isinstance(node.call("FUNCTION", "DELETE", "none"), hiredis.ReplyError)
            assert isinstance(node.call("FUNCTION", "FLUSH", "x"), hiredis.ReplyError)
        assert nodes[2].call("FUNCTION", "LOAD", OTHER) == b"other"
        for node in nodes:
            assert node.call("FCALL", "other", "0") == b"other"


def test_clients_that_send_changes_to_every_node_see_them_succeed(tmp_path: Path) -> None:
    """Clients of Redis Cluster do that: each node of Redis has libraries of its own."""
    with (
        Trio(tmp_path, "--cluster-partitions", "8") as trio,
        redis.RedisCluster(host="127.0.0.1", port=trio.nodes[0].port) as client,
    ):
        trio.wait_balanced()
        client.nodes_manager.initialize()
        assert len(client.get_primaries()) == 3
        for _ in range(2):
            client.function_load(COUNTER)
            with pytest.raises(redis.ResponseError, match="Library 'counters' already exists"):
                client.function_load(COUNTER)
            client.function_load(OTHER)
            assert client.fcall("count", 1, "key", 1) > 0
            client.function_delete("other")
            with pytest.raises(redis.ResponseError, match="Library not found"):
                client.function_delete("other")
            with pytest.raises(redis.ResponseError, match="Library not found"):
                client.function_delete("none")
            payload = client.function_dump()
            client.function_flush()
            client.function_restore(payload)
            with pytest.raises(redis.ResponseError, match="Library counters already exists"):
                client.function_restore(payload)
            assert client.fcall("count", 1, "other", 1) > 0
            client.function_delete("counters")
            with pytest.raises(redis.ResponseError, match="Function not found"):
                client.fcall("count", 1, "key", 1)
        assert trio.faults_logged() == []


KEYS = [b"key:%d" % number for number in range(80)]  # of all partitions


def versions(trio: Trio) -> set[str]:
    """Return what the function `version` returns at the leaders of all partitions."""
    return {str(trio.at_leader(b"FCALL_RO", b"version", b"1", key, key_at=3)) for key in KEYS}


def load_version(node: TrioProcess, number: int) -> str:
    return str(node.call("FUNCTION", "LOAD", "REPLACE", VERSION % number))


def test_a_change_is_answered_once_all_partitions_have_it(tmp_path: Path) -> None:
    with Trio(tmp_path, "--cluster-partitions", "32", count=5) as trio:
        trio.wait_balanced()
        leader = trio.leader_of(SLOT_0)
        assert load_version(leader, 0) == LOADED
        others = [node for node in trio.nodes if node is not leader]
        for node in others[:2]:  # some partitions have two of their three copies there
            node.pause()
        assert load_version(leader, 1) != LOADED
        for node in others[:2]:
            node.resume()
        trio.wait_ready()
        wait_until(lambda: len(versions(trio)) == 1)
        wait_until(lambda: load_version(others[0], 2) == LOADED)
        assert versions(trio) == {"2"}


def test_a_change_reaches_all_partitions_although_leaders_die(tmp_path: Path) -> None:
    with Trio(tmp_path, "--cluster-partitions", "8") as trio:
        assert load_version(trio.nodes[0], 0) == LOADED
        assert versions(trio) == {"0"}
        for number in range(1, 7):
            victim = trio.leader_of(SLOT_0) if number % 2 else trio.nodes[number % 3]
            asked = next(node for node in trio.nodes if node is not victim)
            with redis.Redis(port=asked.port, socket_timeout=60) as client:
                connection = client.connection_pool.get_connection()
                connection.send_command("FUNCTION", "LOAD", "REPLACE", VERSION % number)
                victim.kill()
                connection.disconnect()
            if number % 3:  # else it may be there or not, but everywhere alike
                wait_until(lambda asked=asked, number=number: load_version(asked, number) == LOADED)
                trio.wait_ready()
                assert versions(trio) == {str(number)}
            victim.start()
            trio.wait_ready()
            wait_until(lambda: len(versions(trio)) == 1)
        assert trio.faults_logged() == []
