"""Filters survive their leader, wait for the upgrade, and stay within the memory limits."""

import tracemalloc

import pytest

from respkv.semantics import BLOOM_SEMANTICS
from tests.commands.newer.test_before_upgrade import UPGRADE, replies_to
from tests.commands.reference import Ours
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer


@pytest.mark.slow
@pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])
def test_every_add_survives_its_leader(kind):
    with kind() as cluster:
        is_sharded = kind is SimulatedCluster
        leader = cluster.leader_of(b"f") if is_sharded else cluster.leader()
        client = InlineClient(leader if is_sharded else cluster.followers()[0])
        ticket = int(client("TIME")[0]) * 10**6
        assert client.pipeline(
            "BF.RESERVE f 0.0001 2 EXPANSION 1000000",
            "BF.ADD f a",
            *["MULTI", "BF.MADD f a b", "EXEC"],
            ["EVAL", "return redis.call('BF.INSERT', KEYS[1], 'ITEMS', 'b', 'c')", "1", "f"],
            *[f"RESPKV.ONCE me {ticket} BF.ADD f d"] * 2,
        ) == [b"OK", 1, b"OK", b"QUEUED", [[0, 1]], [0, 1], 1, 1]
        payload = client("DUMP f")
        leader.kill()
        cluster.advance(3)
        successor = cluster.leader_of(b"f") if is_sharded else cluster.leader()
        assert successor.call("BF.MEXISTS", "f", *"abcde") == [1, 1, 1, 1, 0]
        assert successor.call("DUMP", "f") == payload


def test_filters_wait_for_their_upgrade():
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.followers()[0]
        _, payload = node.pipeline("BF.ADD k a", "DUMP k")
        for each in cluster.nodes:
            each.machine.member.view.semantics = BLOOM_SEMANTICS - 1
        cluster.advance(0.2)
        assert [UPGRADE in reply for reply in replies_to(node, "BF.ADD k a")] == [True] * 3
        assert UPGRADE in str(node.call("ACL", "SETUSER", "u", "+@bloom"))
        assert node.pipeline("ACL SETUSER u +@read +@fast -@dangerous") == [b"OK"]
        assert "Bad data format" in str(node.call("RESTORE", "copy", "0", payload))


def test_categories_decide_who_may_use_filters():
    with SimulatedServer() as server:
        admin = InlineClient(server.nodes[0])
        for rules, allowed in {
            "+@bloom": [True, True],
            "+@read": [False, True],
            "+@all -@write": [False, True],
            "+@all -@bloom": [False, False],
        }.items():
            assert admin(f"ACL SETUSER ann reset on >pw ~f {rules}") == b"OK"
            replies = InlineClient(server.nodes[0], "ann pw").pipeline("BF.ADD f a", "BF.CARD f")
            assert ["NOPERM" not in str(reply) for reply in replies] == allowed, rules


@pytest.mark.parametrize("option", ["memory-limit 100mb", "maxmemory 30mb"])
def test_a_filter_that_cannot_fit_is_refused(option):
    with SimulatedServer() as server:
        client = InlineClient(server.nodes[0])
        client(f"CONFIG SET {option}")
        reserve = "BF.RESERVE f 0.01 100000000"
        script = ["EVAL", "return redis.call(unpack(ARGV))", "1", "f", *reserve.split()]
        calls = [reserve, "BF.INSERT f CAPACITY 100000000 ITEMS a"]
        for call in calls + [script] * option.startswith("memory-limit"):
            assert "lower capacity" in str(client.pipeline(call)[0])
        assert client.pipeline("EXISTS f", "BF.RESERVE f 0.01 1000000") == [0, b"OK"]


def test_a_layer_that_cannot_fit_is_refused_before_any_item_is_added():
    with SimulatedServer() as server:
        client = InlineClient(server.nodes[0])
        client.pipeline("CONFIG SET memory-limit 100mb", "BF.RESERVE f 0.01 2 EXPANSION 50000000")
        assert "lower capacity" in client("BF.MADD f a b c")
        assert client("BF.MADD f a b") == [1, 1]


def test_neither_an_add_nor_a_copy_allocates_much_of_a_large_filter():
    ours = Ours(proves=False)
    ours.call(b"BF.RESERVE f 0.0000001 12000000".split())
    tracemalloc.start()
    try:
        for line in b"BF.ADD f a", b"COPY f g", b"BF.ADD f b":
            assert ours.call(line.split()) == b":1\r\n"
        assert tracemalloc.get_traced_memory()[1] < 1 << 20
    finally:
        tracemalloc.stop()
