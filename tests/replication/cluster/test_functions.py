"""Functions in cluster mode and in replicated mode: libraries propagate to every node."""

import hiredis
import pytest
import redis

from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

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


def test_any_node_accepts_functions_in_replicated_mode() -> None:
    with SimulatedReplicatedCluster("--busy-reply-threshold", "50") as server:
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
            with node.redis() as client:
                assert client.fcall("count", 1, "n", 1) > 9


def test_any_node_shows_and_kills_a_function_in_replicated_mode() -> None:
    code = "#!lua name=slow\nredis.register_function('slow', function() while true do end end)"
    with SimulatedReplicatedCluster("--busy-reply-threshold", "50") as server:
        server.clients[0].function_load(code)
        caller = server.followers()[0].redis().connection_pool.get_connection()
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


@pytest.mark.slow
def test_a_cluster_has_functions_at_every_key() -> None:
    large = COUNTER + "-- " + "x" * 300_000
    with SimulatedCluster("--cluster-partitions", "8") as cluster:
        nodes = cluster.nodes
        assert nodes[0].call("FUNCTION", "LOAD", large) == b"counters"
        for number in range(40):
            key = b"key:%d" % number
            assert cluster.at_leader(b"FCALL", b"count", b"1", key, b"3", key_at=3) == 3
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


@pytest.mark.slow
def test_clients_that_send_changes_to_every_node_see_them_succeed() -> None:
    """Redis Cluster clients broadcast these commands, as each Redis node has its own libraries."""
    with (
        SimulatedCluster("--cluster-partitions", "8") as cluster,
        cluster.nodes[0].redis_cluster() as client,
    ):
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


KEYS = [b"key:%d" % number for number in range(80)]  # covers all partitions


def versions(cluster: SimulatedCluster) -> set[str]:
    """Return what the function `version` returns at the leaders of all partitions."""
    return {str(cluster.at_leader(b"FCALL_RO", b"version", b"1", key, key_at=3)) for key in KEYS}


def load_version(node: SimulatedNode, number: int) -> str:
    return str(node.call("FUNCTION", "LOAD", "REPLACE", VERSION % number))


@pytest.mark.slow
def test_a_change_is_answered_once_all_partitions_have_it() -> None:
    with SimulatedCluster("--cluster-partitions", "32", count=5) as cluster:
        leader = cluster.leader_of(SLOT_0)
        assert load_version(leader, 0) == LOADED
        others = [node for node in cluster.nodes if node is not leader]
        for node in others[:2]:  # some partitions have two of three replicas there
            node.pause()
        assert load_version(leader, 1) != LOADED
        cluster.resume(*others[:2])
        wait_until(lambda: len(versions(cluster)) == 1)
        wait_until(lambda: load_version(others[0], 2) == LOADED)
        assert versions(cluster) == {"2"}


@pytest.mark.slow
def test_a_change_reaches_all_partitions_although_leaders_die() -> None:
    with SimulatedCluster("--cluster-partitions", "8") as cluster:
        assert load_version(cluster.nodes[0], 0) == LOADED
        assert versions(cluster) == {"0"}
        for number in range(1, 7):
            victim = cluster.leader_of(SLOT_0) if number % 2 else cluster.nodes[number % 3]
            asked = next(node for node in cluster.nodes if node is not victim)
            with asked.redis() as client:
                connection = client.connection_pool.get_connection()
                connection.send_command("FUNCTION", "LOAD", "REPLACE", VERSION % number)
                cluster.advance(number / 1000)  # a different step of the change each time
                victim.kill()
                connection.disconnect()
            if number % 3:  # otherwise the change may be lost, but on all partitions alike
                wait_until(lambda asked=asked, number=number: load_version(asked, number) == LOADED)
                cluster.wait_ready()
                assert versions(cluster) == {str(number)}
            cluster.start(victim)
            wait_until(lambda: len(versions(cluster)) == 1)
