"""What goes on, and what does not, during a long script and during CLIENT PAUSE."""

import pytest

from respkv.replication.cluster.info_parser import parse_info_value
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

ABORTED = "EXECABORT Transaction discarded because of: "


@pytest.mark.parametrize("queued", ["INCR count", "GET count", "EVAL return(1) 0"])
@pytest.mark.parametrize("is_at_leader", [True, False])
@pytest.mark.parametrize("is_early", [True, False], ids=["before BUSY", "during BUSY"])
def test_exec_behind_a_long_script_is_aborted(queued, is_at_leader, is_early) -> None:
    with SimulatedReplicatedCluster("--busy-reply-threshold", "300") as group:
        leader = group.leader()
        client = InlineClient(leader if is_at_leader else group.followers()[0])
        client.pipeline("MULTI", queued)
        leader.raw_client().send("EVAL", "while true do end", "0")
        group.advance(0.05 if is_early else 0.6)
        assert client("EXEC").startswith(ABORTED + "BUSY")
        assert leader.call("SCRIPT", "KILL") == b"OK"
        assert client("EXEC") == "ERR EXEC without MULTI"


@pytest.mark.slow
def test_exec_names_the_long_script_that_refused_a_queued_command() -> None:
    with SimulatedReplicatedCluster("--busy-reply-threshold", "300") as group:
        leader = group.leader()
        client = InlineClient(leader)
        client("MULTI")
        leader.raw_client().send("EVAL", "while true do end", "0")
        group.advance(0.6)
        assert client("INCR count").startswith("BUSY")
        assert client("EXEC").startswith(ABORTED + "BUSY")
        assert leader.call("SCRIPT", "KILL") == b"OK"


def test_exec_at_maxmemory_is_aborted(group: SimulatedReplicatedCluster) -> None:
    client = InlineClient(group.leader())
    client.pipeline("SET key 1", "MULTI", "INCR count")
    group.leader().call("CONFIG", "SET", "maxmemory", "1")
    group.advance(1)
    assert client("EXEC").startswith(ABORTED + "OOM")


@pytest.mark.parametrize("place", ["leader", "follower", "cluster"])
def test_a_write_at_maxmemory_counts_only_as_rejected(place: str) -> None:
    with SimulatedCluster() if place == "cluster" else SimulatedReplicatedCluster() as nodes:
        if place == "cluster":
            node = nodes.nodes[0]
            key = nodes.key_led_by(node).decode()
        else:
            node, key = nodes.leader() if place == "leader" else nodes.followers()[0], "key"
        client = InlineClient(node)
        client.pipeline(f"SET {key} 1", "CONFIG SET maxmemory 1")
        nodes.advance(1)
        writes = [f"INCR {key}", f"INCR {key}", f"RESPKV.ONCE client 1 INCR {key}"]
        assert [reply[:3] for reply in client.pipeline(*writes)] == ["OOM"] * 3
        stats = parse_info_value(node.info("commandstats")["cmdstat_incr"])
        assert [stats[name] for name in ("calls", "rejected_calls")] == ["0", "3"]


@pytest.mark.parametrize("is_at_leader", [True, False])
def test_nothing_expires_during_a_pause(group: SimulatedReplicatedCluster, is_at_leader) -> None:
    client = InlineClient(group.leader() if is_at_leader else group.followers()[0])
    client.pipeline("SET key 1 PX 500", "HSET hash field 1", "HPEXPIRE hash 500 FIELDS 1 field")
    assert client("CLIENT PAUSE 5000 WRITE") == b"OK"
    group.advance(1)
    assert client.pipeline("GET key", "HGET hash field") == [None, None]
    group.advance(1)
    assert client("DBSIZE") == 2
    group.advance(4)
    assert client("DBSIZE") == 0


def test_nothing_is_evicted_during_a_pause(group: SimulatedReplicatedCluster) -> None:
    client = InlineClient(group.leader())
    client.pipeline("SET key 1", "CLIENT PAUSE 5000 WRITE")
    assert client("CONFIG SET maxmemory-policy allkeys-random maxmemory 1") == b"OK"
    group.advance(1)
    assert client("DBSIZE") == 1
    client("CLIENT UNPAUSE")
    wait_until(lambda: client("DBSIZE") == 0)
