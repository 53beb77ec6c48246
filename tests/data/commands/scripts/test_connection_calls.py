"""A script's calls that concern its connection."""

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedServer

CALL = "return redis.pcall(unpack(ARGV))"


@pytest.mark.parametrize("is_cluster", [False, True])
@pytest.mark.parametrize(
    "call",
    [
        ["EVAL", "redis.call('SET', KEYS[1], 1) redis.call('GET', KEYS[1])", "1", "k"],
        ["EVAL_RO", "redis.call('GET', KEYS[1]) redis.call('TTL', KEYS[1])", "1", "k"],
        ["EVAL", "redis.call('PING') redis.call('TIME')", "0"],
    ],
)
def test_the_calls_count_as_commands_of_the_client(call, is_cluster):
    with SimulatedCluster() if is_cluster else SimulatedServer() as nodes:
        client = (nodes.leader_of(b"k") if is_cluster else nodes.leader()).raw_client()
        client.call(*call)
        assert b"tot-cmds=3" in client.call("CLIENT", "INFO").split()


@pytest.mark.parametrize("name", ["READONLY", "READWRITE", "ASKING"])
def test_the_commands_of_cluster_clients_do_nothing(name):
    with SimulatedCluster() as cluster:
        client = cluster.leader_of(b"k").raw_client()
        assert client.call("EVAL", CALL, "1", "k", name) == b"OK"
        assert b"flags=N" in client.call("CLIENT", "INFO").split()
    with SimulatedServer() as server:
        (reply,) = server.leader().raw_client().pipeline(["EVAL", CALL, "0", name])
        assert str(reply) == "ERR This instance has cluster support disabled"


def test_wait_checks_its_timeout():
    with SimulatedServer() as server:
        calls = [["EVAL", CALL, "0", "WAIT", "0", str(each)] for each in (1, (1 << 63) - 1)]
        replies = server.leader().raw_client().pipeline(*calls)
        assert list(map(str, replies)) == ["0", "ERR timeout is out of range"]
