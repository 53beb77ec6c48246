"""Filters survive their leader, wait for the upgrade, and stay within the memory limits."""

import tracemalloc

import pytest

from respkv.base.semantics import BLOOM_SEMANTICS
from tests.data.commands.newer.test_before_upgrade import UPGRADE, replies_to
from tests.data.commands.reference import Ours
from tests.harness.client import Client, InlineClient
from tests.harness.process import ServerProcess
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


@pytest.mark.parametrize("is_new", [False, True])
def test_the_adds_of_a_transaction_fill_a_layer_together(is_new):
    with SimulatedServer() as server:
        client = InlineClient(server.nodes[0])
        client("CONFIG SET memory-limit 100mb")
        reserve, adds = "BF.RESERVE f 0.01 2 EXPANSION 50000000", ["BF.ADD f a", "BF.ADD f b"]
        if not is_new:
            client(reserve)
        calls = [reserve] * is_new + adds
        assert "lower capacity" in str(client.pipeline("MULTI", *calls, "BF.ADD f c", "EXEC")[-1])
        assert client.pipeline("MULTI", *calls, "EXEC")[-1][-2:] == [1, 1]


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


@pytest.mark.system
def test_filters_count_in_full_before_their_bits_are_written(tmp_path):
    with (
        ServerProcess(tmp_path, "--memory-limit", "300mb") as server,
        Client(server.port) as client,
    ):
        reserve = "BF.RESERVE second 0.01 60000000"  # 81 MiB
        assert client.pipeline("BF.RESERVE first 0.01 60000000") == [b"OK"]
        script = ["EVAL", "return redis.call(unpack(ARGV))", "1", "second", *reserve.split()]
        for calls in [reserve], [script], ["MULTI", reserve, "EXEC"]:
            assert "lower capacity" in str(client.pipeline(*calls)[-1])
        assert "OOM COPY needs" in str(client.pipeline("COPY first second")[0])
        assert client.pipeline("BF.ADD first a", "DEL first") == [1, 1]
        assert client.pipeline(reserve) == [b"OK"]
        renew = ["EVAL", "redis.call('DEL', KEYS[1]) " + script[1], *script[2:]]
        assert client.pipeline(renew, "DEL second") == [b"OK", 1]
        several = "for n = 1, %d do redis.call('BF.RESERVE', n, 0.01, 20000000) end"  # 27 MiB each
        assert "lower capacity" in str(client.pipeline(["EVAL", several % 20, "0"])[0])
        assert client.pipeline("DBSIZE", ["EVAL", several % 5, "0"], "DBSIZE") == [0, None, 5]


def test_a_transaction_counts_a_new_layer_once():
    with SimulatedServer() as server:
        client = InlineClient(server.nodes[0])
        client("CONFIG SET memory-limit 200mb")
        client("BF.INSERT full CAPACITY 1 EXPANSION 9000000 ITEMS a")
        for line in "BF.ADD full", "BF.INSERT new CAPACITY 9000000 ITEMS":
            calls = [f"{line} {item}" for item in range(50)]
            assert client.pipeline("MULTI", *calls, "EXEC")[-1] in ([1] * 50, [[1]] * 50)


def test_an_undone_script_leaves_no_bits_and_no_events(monkeypatch):
    monkeypatch.setattr("tests.simulation.model.limits.SCRIPT_CALLS", 20)
    script = "for item = 1, 30 do redis.call('BF.ADD', KEYS[1], item) end"
    with SimulatedReplicatedCluster() as group:
        node = group.followers()[0]
        node.pipeline("RESPKV.FEED ON __feed__ 100", "BF.INSERT f CAPACITY 2 ITEMS a")
        before = node.pipeline("DUMP f", "XRANGE __feed__ - +")
        assert b"bf.add" in before[1][0][1]
        assert "The script was undone" in str(node.call("EVAL", script, "1", "f"))
        assert node.pipeline("DUMP f", "XRANGE __feed__ - +") == before
