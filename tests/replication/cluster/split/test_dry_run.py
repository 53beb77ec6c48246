"""`cluster shard` names the requests that would break, and gives no all-clear before a day."""

import hashlib
import json

import pytest

from respkv.data.keyspace.cross_slot import KINDS_MAX
from tests.harness.simulated import SimulatedReplicatedCluster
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


UNDECLARED = "return redis.call('GET', 'undeclared')"
SHA = hashlib.sha1(UNDECLARED.encode()).hexdigest()
LIBRARY = "#!lua name=shop\nredis.register_function('move', function() return 1 end)"


def requests_at(node, *before):
    return json.loads(node.pipeline(*before, "RESPKV.MEMBERS SHARD CHECK")[-1])["requests"]


@pytest.mark.parametrize("is_leader", [True, False])
def test_each_kind_of_request_has_its_user_client_script_and_keys(is_leader):
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.leader() if is_leader else cluster.followers()[0]
        node.pipeline("ACL SETUSER shop on >pw ~* +@all", ["FUNCTION", "LOAD", LIBRARY])
        node.pipeline("CLIENT SETNAME innocent", ["EVAL", UNDECLARED, "1", "undeclared"])
        node.pipeline(["EVAL", "return redis.call('KEYS', '{a}*')", "1", "a"])
        node.pipeline("CLIENT SETNAME cron", ["EVAL_RO", UNDECLARED, "0"], "SENTINEL MASTERS")
        node.pipeline(
            *("AUTH shop pw", "CLIENT SETNAME web", "MSET {t}a 1 {t}b 2 c 3", "MGET d e"),
            *("MULTI", "INCR f", "INCR g", "EXEC", "FCALL move 2 h i"),
            *[["EVAL", UNDECLARED, "1", "declared"]] * 2,
        )
        found = {}
        for each in requests_at(cluster.followers()[1]):
            (example,) = each["examples"]
            name, host = example["client"].split(" at ")
            assert host
            found[each["command"], each["script"], each["user"]] = (
                each["count"],
                name,
                example["keys"],
            )
        assert found == {
            ("eval", SHA, "default"): (1, "cron", ["undeclared"]),
            ("sentinel", "", "default"): (1, "cron", []),
            ("mset", "", "shop"): (1, "web", ["{t}a", "c"]),
            ("mget", "", "shop"): (1, "web", ["d", "e"]),
            ("multi", "", "shop"): (1, "web", ["f", "g"]),
            ("fcall", "move", "shop"): (1, "web", ["h", "i"]),
            ("eval", SHA, "shop"): (2, "web", ["declared", "undeclared"]),
        }


def test_the_report_hides_the_keys_that_its_reader_may_not_read():
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.leader()
        node.pipeline("ACL SETUSER ops on >pw ~a* +@all", ["MGET", b"a\xff", "b"])
        (only,) = requests_at(node, "AUTH ops pw")
        assert only["examples"][0]["keys"] == ["a\\xff", "(redacted)"]


@pytest.mark.slow
def test_generated_scripts_cannot_grow_the_report_without_bound():
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.leader()
        node.pipeline(*[["EVAL", f"return {at}", "2", "a", "b"] for at in range(2 * KINDS_MAX)])
        requests = requests_at(node)
        assert len(requests) <= KINDS_MAX
        assert (requests[0]["script"], requests[0]["count"]) == ("", KINDS_MAX)


@pytest.mark.slow
def test_the_command_prints_the_requests(operator):
    operator.holders[0].pipeline("CLIENT SETNAME web", ["EVAL", UNDECLARED, "1", "declared"])
    output = operator.run("shard --dry-run")
    assert f"  EVAL of script {SHA} by user 'default' (1)\n    client web at " in output
    assert ", with 'declared' and 'undeclared'\n" in output
