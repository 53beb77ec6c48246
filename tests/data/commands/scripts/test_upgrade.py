"""Scripts answer as in 0.8.0 until the cluster is upgraded, so it does not matter who leads."""

import pytest

from respkv.base.semantics import HISTORY_SEMANTICS, LUA_SEMANTICS
from tests.data.commands.reference import Ours
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster

TWINS = "#!lua name=twins\nredis.register_function('f', function() end) redis.register_function('F', function() end)"
SHARDED = pytest.param(SimulatedCluster, marks=pytest.mark.slow)


@pytest.mark.parametrize(
    ("expression", "before", "after"),
    [
        ("bit.tobit(2^52 + 6)", b":6", b":3"),
        ("bit.band(-2^51 - 1, 255)", b":255", b":254"),
        (r"cmsgpack.unpack('\207' .. ('\255'):rep(8)) > 0", b":1", b"$-1"),
        (r"pcall(cmsgpack.unpack, '\196\1a')", b":1", b"$-1"),
        ("struct.pack('>I8', 2^64):byte()", b":128", b":0"),
        (r"(struct.unpack('<i9', '\128' .. ('\0'):rep(8)))", b":128", b":-128"),
        ("struct.size('!bi3')", b":4", b":6"),
    ],
)
def test_a_result_changes_with_the_semantics(expression: str, before: bytes, after: bytes) -> None:
    ours = Ours(proves=False)
    for ours.semantics, reply in (LUA_SEMANTICS - 1, before), (LUA_SEMANTICS, after):
        for command in b"EVAL", b"EVAL_RO":
            assert ours.call([command, b"return " + expression.encode(), b"0"]) == reply + b"\r\n"


def test_a_library_that_0_8_cannot_run_waits_for_the_upgrade() -> None:
    ours = Ours()
    ours.semantics = LUA_SEMANTICS - 1
    assert b"already exists" in ours.call([b"FUNCTION", b"LOAD", TWINS.encode()])
    ours.semantics = LUA_SEMANTICS
    assert ours.call([b"FUNCTION", b"LOAD", TWINS.encode()]) == b"$5\r\ntwins\r\n"
    assert ours.call([b"FCALL", b"f", b"0"]) == b"$-1\r\n"
    ours.check_replicas()


@pytest.mark.parametrize("kind", [SimulatedReplicatedCluster, SHARDED])
def test_all_nodes_switch_with_the_cluster(kind) -> None:
    body = "return bit.tobit(2^52 + 6)"
    library = f"#!lua name=hashes\nredis.register_function('hash', function() {body} end)"
    with kind() as cluster:
        assert cluster.nodes[0].call("FUNCTION", "LOAD", library) == b"hashes"
        for semantics, result in (LUA_SEMANTICS - 1, 6), (LUA_SEMANTICS, 3):
            for each in cluster.nodes:
                each.machine.member.view.semantics = semantics
                each.machine.member.partitions.use_semantics()
            for node in cluster.nodes:
                calls = ["EVAL", body, "0"], ["EVAL_RO", body, "0"], "FCALL hash 0"
                assert node.pipeline(*calls) == [result] * 3


@pytest.mark.parametrize("semantics", [HISTORY_SEMANTICS - 1, HISTORY_SEMANTICS])
def test_only_an_upgraded_cluster_names_the_users_of_scripts(semantics: int) -> None:
    """Release 0.8.0 cannot read RESPKV.AUTHOR without a version."""
    with SimulatedReplicatedCluster() as cluster:
        for each in cluster.nodes:
            each.machine.member.view.semantics = semantics
            each.machine.member.partitions.use_semantics()
        node = cluster.leader_of(b"k")
        assert node.call("EVAL", "return redis.call('INCR', KEYS[1])", "1", "k") == 1
        log = node.machine.node.replica.raft.log
        (entry,) = log.slice(log.last_index, log.last_index)
        assert b"INCR" in entry.payload
        assert (b"default" in entry.payload) == (semantics == HISTORY_SEMANTICS)
