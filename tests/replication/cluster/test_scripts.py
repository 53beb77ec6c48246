"""Scripts in cluster mode: where they run, and which keys they may touch."""

import hashlib
from typing import Any

import hiredis
import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.replication.cluster.test_script_processes import COMPARE_AND_SET


@pytest.mark.slow
def test_a_script_runs_at_the_leader_of_its_keys_and_replicates() -> None:
    with SimulatedCluster("--cluster-partitions", "4") as cluster:
        node = cluster.leader_of(b"{a}")
        others = [other for other in cluster.running() if other is not node]
        node.call("SET", "{a}", "0")
        sha = hashlib.sha1(COMPARE_AND_SET.encode()).hexdigest()
        assert str(node.call("EVALSHA", sha, "2", "{a}", "{a}list", "0", "1"))[:8] == "NOSCRIPT"
        for step in range(20):
            text = (str(step), str(step + 1))
            assert node.call("EVAL", COMPARE_AND_SET, "2", "{a}", "{a}list", *text) == 1
        assert node.call("EVALSHA", sha, "2", "{a}", "{a}list", "20", "21") == 1
        moved = others[0].call("EVAL", "return 1", "1", "{a}")
        assert isinstance(moved, hiredis.ReplyError)
        assert str(moved).endswith(f":{node.port}")
        assert node.call("EVAL", "return ARGV[1]", "0", "x") == b"x"
        refusals = {
            "return redis.call('get', 'b')": "non local key",
            "return redis.call('mget', '{a}', 'b')": "non local key",
            "return redis.call('dbsize')": "not allowed",
        }
        for script, text in refusals.items():
            assert text in str(node.call("EVAL", script, "1", "{a}"))
        assert "non local key" in str(node.call("EVAL", "return redis.call('get', '{a}')", "0"))
        assert "CROSSSLOT" in str(node.call("EVAL", "return 1", "2", "a", "b"))
        for other in others:
            other.call("READONLY")
        node.kill()
        cluster.wait_ready()
        leader = cluster.leader_of(b"{a}")
        assert leader.call("EVAL_RO", "return redis.call('get', KEYS[1])", "1", "{a}") == b"21"
        assert leader.call("EVAL", COMPARE_AND_SET, "2", "{a}", "{a}list", "21", "22") == 1
        one, other = [read(node, "LRANGE", "{a}list", "0", "-1") for node in others]
        known = min(len(one), len(other))  # the follower may lack the last write
        assert known >= 21 * 4
        assert one[:known] == other[:known]


def read(node: SimulatedNode, *argv: str) -> Any:
    """Read from a node's local replica, even on a follower."""
    with node.redis() as client:
        client.execute_command("READONLY")
        return client.execute_command(*argv)


def test_an_eval_with_an_invalid_number_of_keys_caches_nothing(cluster: SimulatedCluster) -> None:
    calls = [("EVAL", "return 1", count) for count in ("-1", "1", "x")]
    exists = "SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
    assert cluster.nodes[0].pipeline(*calls, "MULTI", *calls, "EXEC", exists)[-1] == [0]
    assert cluster.nodes[0].pipeline(("EVAL", "return 1", "0"), exists) == [1, [1]]
