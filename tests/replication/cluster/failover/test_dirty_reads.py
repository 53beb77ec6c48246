"""Speculative execution causes no dirty reads: uncommitted script writes stay invisible."""

import pytest

from respkv.data.wire.streamed_reply import LONG_ITEMS
from respkv.replication.replica.core import reads
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster

SET_DIRTY = ("EVAL", "return redis.call('SET', KEYS[1], 'dirty')", "1", "{k}")
LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 'dirty' end)"


def depose_frozen(cluster: SimulatedCluster, leader: SimulatedNode) -> None:
    """Replace the leader while it is frozen, so that it does not step down by itself."""
    leader.pause()
    cluster.heal(settle=False)
    cluster.cut(leader, inbound=False)  # so it cannot submit the script again
    cluster.advance(3.5)
    leader.resume()


@pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])
def test_a_read_confirmed_after_an_uncommitted_script_is_not_dirty(
    kind: type[SimulatedCluster],
) -> None:
    with kind() as cluster:
        leader = cluster.leader() if kind is not SimulatedCluster else cluster.leader_of(b"k")
        assert leader.call("SET", "{k}", "clean") == b"OK"
        reader, writer = leader.raw_client(), leader.raw_client()
        others = [node for node in cluster.nodes if node is not leader]
        for node in others:
            node.pause()
        reader.send("GET", "{k}")
        cluster.advance(0.05)
        cluster.cut(leader, inbound=False)
        writer.send(*SET_DIRTY)
        cluster.advance(0.05)
        for node in others:
            node.resume()
        cluster.advance(0.05)
        depose_frozen(cluster, leader)
        cluster.advance(1)
        leader.kill()
        assert reader.reply() != b"dirty"


@pytest.mark.slow
def test_a_long_sort_does_not_resume_in_a_discarded_keyspace() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        assert leader.call("SET", "{k}", "clean") == b"OK"
        assert leader.call("RPUSH", "list", *["k"] * 2 * LONG_ITEMS) == 2 * LONG_ITEMS
        reader, writer = leader.raw_client(), leader.raw_client()
        reader.send_all("SORT list BY nosort GET {*}")
        while not leader.machine.node.long_replies.is_busy:
            cluster.world.run_until(cluster.world.next_time())
        cluster.cut(leader)
        writer.send(*SET_DIRTY)
        cluster.advance(0.01)
        depose_frozen(cluster, leader)
        assert str(reader.reply()).startswith("TRYAGAIN")


def test_a_function_that_is_not_committed_cannot_be_called(cluster: SimulatedCluster) -> None:
    key = next(
        key
        for key in map(str, range(1000))
        if cluster.nodes[0].call("CLUSTER", "KEYSLOT", key) < 200
    )
    leader = cluster.leader_of(key.encode())  # of partition 0, which decides on functions
    cluster.cut(leader)
    leader.pause()
    loader, scripter = leader.raw_client(), leader.raw_client()
    loader.send("FUNCTION", "LOAD", LIBRARY)
    scripter.send(*SET_DIRTY[:3], key)
    cluster.advance(0.01)
    leader.resume()
    cluster.advance(0.05)
    assert str(leader.call("FCALL", "f", "0")) == "ERR Function not found"


def test_scripts_behind_one_read_are_invisible_to_the_next_read_of_its_round(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """WATCH releases a script, then a write that seals its entry. Hung disks keep it uncommitted."""
    with SimulatedReplicatedCluster() as nodes:
        monkeypatch.setattr(reads, "ENTRY_BYTES_MAX", 200)
        leader = nodes.leader()
        with (
            InlineClient(leader) as writer,
            InlineClient(leader) as filler,
            InlineClient(leader) as reader,
        ):
            assert (writer("SET x old"), reader("GET x")) == (b"OK", b"old")
            for follower in nodes.followers():
                follower.hang_disk(1)
            leader.pause()  # so that all reads arrive in one turn
            script = "EVAL \"return redis.call('SET', 'x', 'new')\" 0"
            writer.send_all("WATCH a", "MULTI", "EXEC", script, "SET a 1")
            nodes.advance(0.01)
            filler.send_all("WATCH b", "MULTI", "EXEC", f"SET b {'b' * 200}")
            nodes.advance(0.01)
            reader.send_all("GET x")
            nodes.advance(0.01)
            leader.resume()
            assert reader.reply() == b"old"
            assert writer.replies(5) == [b"OK", b"OK", [], b"OK", b"OK"]
            assert [filler.reply() for _ in range(2)] == [b"OK"] * 2
