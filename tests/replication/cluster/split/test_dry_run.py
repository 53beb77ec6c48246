"""`cluster shard` says for how long the nodes have watched, and gives no all-clear before a day."""

import json

import pytest

from tests.replication.cluster.health.test_commands import id_of, operate

__all__ = ["operate"]
ALL_CLEAR = "nothing was found"


@pytest.fixture
def operator(operate, monkeypatch):
    """That of four nodes which have watched for a day, shortened to 24 s."""
    monkeypatch.setattr("respkv.server.member.replicated.cross_slot.HOUR_MS", 1_000)
    monkeypatch.setattr("respkv.tools.admin.shard.DAY_SECONDS", 24)
    operator = operate(4, replicated=True)
    operator.cluster.advance(25)
    assert ALL_CLEAR in operator.run("shard --dry-run")
    return operator


def restart(operator, node):
    node.kill()
    node.launch()
    operator.cluster.wait_settled()


def reset(_, node):
    node.call("CONFIG", "RESETSTAT")


def remove(operator, node):
    operator.run(f"remove {id_of(node)}")


@pytest.mark.slow
@pytest.mark.parametrize("forget", [restart, reset, remove])
def test_one_node_that_has_lost_its_counts_prevents_the_all_clear(operator, forget):
    node = operator.holders[0]
    node.call("MSET", "a", "1", "b", "2")
    assert "MSET (1)" in operator.run("shard --dry-run")
    forget(operator, node)
    operator.cluster.advance(3)
    report, _ = json.JSONDecoder().raw_decode(operator.run("shard --dry-run --json"))
    assert 2 <= report["watched_seconds"] < 15
    assert f"watched for only {report['watched_seconds']} seconds" in report["warnings"][-1]
    assert ALL_CLEAR not in operator.run("shard --dry-run")
    assert "watched for only" in operator.run("shard --no-wait")


@pytest.mark.slow
def test_a_node_that_is_down_prevents_the_all_clear(operator):
    operator.holders[0].kill()
    operator.cluster.advance(3)
    output = operator.run("shard --dry-run")
    assert "1 node that did not answer" in output
    assert ALL_CLEAR not in output
