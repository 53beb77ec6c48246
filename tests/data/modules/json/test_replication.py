"""JSON writes have the same effect on every replica, however they are sent."""

import pytest

from tests.data.modules.json.test_commands import CASES, DOCUMENT, call_of, expected_text
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster


@pytest.mark.slow
@pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])
def test_every_write_survives_its_leader(kind):
    with kind() as cluster:
        is_sharded = kind is SimulatedCluster
        leader = cluster.leader_of(b"doc") if is_sharded else cluster.leader()
        client = InlineClient(leader if is_sharded else cluster.followers()[0])
        expected, ticket = {}, int(client("TIME")[0]) * 10**6
        for line, reply, *changes in [case for case in CASES if len(case) > 2]:
            call, ticket = call_of(line), ticket + 1
            for commands in (
                [call],
                ["MULTI", call, "EXEC"],
                [["EVAL", "return redis.call(unpack(ARGV))", "1", "doc", *call]],
                [["RESPKV.ONCE", "me", str(ticket), *call]] * 2,
            ):
                key = f"{{doc}}{len(expected)}"
                replies = client.pipeline(["JSON.SET", "doc", "$", DOCUMENT], *commands)
                assert replies[-1] == ([reply] if "EXEC" in commands else reply), commands
                assert client(f"RENAME doc {key}") == b"OK"
                expected[key] = expected_text(changes)
        leader.kill()
        cluster.advance(3)
        successor = cluster.leader_of(b"doc") if is_sharded else cluster.leader()
        assert successor.call("JSON.MGET", *expected, ".") == list(expected.values())


def test_only_changes_send_notifications():
    with SimulatedReplicatedCluster("--notify-keyspace-events", "Kd") as cluster:
        listener, client = map(InlineClient, cluster.followers())
        listener("SUBSCRIBE __keyspace@0__:a")
        client.pipeline("JSON.SET a $ [1]", "JSON.DEL a $..b", "JSON.NUMINCRBY a $[:] 1")
        client("json.forget a")
        events = [message[2] for message in listener.replies(3)]
        assert events == [b"json.set", b"json.numincrby", b"json.del"]


def test_categories_decide_who_may_use_documents():
    with SimulatedReplicatedCluster() as cluster:
        admin = InlineClient(cluster.leader())
        for rules, allowed in {
            "+@json": [True, True, False],
            "+@json -@write": [False, True, False],
            "+@read": [False, True, False],
            "+@all -@json": [False, False, False],
        }.items():
            assert admin(f"ACL SETUSER ann reset on >pw ~a {rules}") == b"OK"
            client = InlineClient(cluster.followers()[0], "ann pw")
            replies = client.pipeline("JSON.SET a $ 1", "JSON.GET a", "JSON.MGET a b $")
            assert ["NOPERM" not in str(reply) for reply in replies] == allowed, rules
