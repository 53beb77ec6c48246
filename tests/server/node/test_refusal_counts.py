"""Health checks count the server's refusals, and not the errors whose text a client chooses."""

from itertools import count

import pytest

from respkv.replication.cluster.info_parser import parse_info_value
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer

OOM = "OOM command not allowed when used memory > 'maxmemory'."
TEXTS = (OOM, "MISCONF mine", "BUSY this seat is taken", "READONLY mine")
BODIES = (
    "return redis.error_reply(ARGV[1])",
    "error({err = ARGV[1]})",
    "redis.call('INCR', KEYS[1]) return {err = ARGV[1]}",
)
LIBRARY = "#!lua name=own\nredis.register_function('own', function(_, a) return {err = a[1]} end)"


def counts(node, field="respkv_refusals"):
    fields = dict(
        line.split(":", 1)
        for line in node.call("INFO", "everything").decode().splitlines()
        if ":" in line
    )
    return {name: int(value) for name, value in parse_info_value(fields[field]).items()}


@pytest.mark.parametrize("mode", [SimulatedServer, SimulatedReplicatedCluster])
def test_an_error_that_a_client_chooses_is_no_refusal(mode):
    with mode("--enable-debug-command", "yes") as cluster:
        cluster.leader().call("FUNCTION", "LOAD", LIBRARY)
        tickets = map(str, count(1))
        for node in cluster.nodes:
            for text in TEXTS:
                scripts = [["EVAL", body, "1", "key", text] for body in BODIES]
                for call in [*scripts, ["FCALL", "own", "0", text]]:
                    once = ["RESPKV.ONCE", "client!mark", next(tickets), *call]
                    node.pipeline(call, once, once, "MULTI", call, "EXEC")
                node.pipeline(["EVAL_RO", BODIES[0], "0", text], ["DEBUG", "ERROR", text])
                assert counts(node, f"errorstat_{text.split()[0]}") == {"count": 18}
            assert set(counts(node).values()) == {0}


def test_a_scripts_own_error_is_no_refusal_in_cluster_mode():
    with SimulatedCluster() as cluster:
        for node in cluster.nodes:
            for keys in ["0"], ["1", "key"]:
                node.pipeline(["EVAL", BODIES[0], *keys, OOM])
        assert sum(counts(node, "errorstat_OOM")["count"] for node in cluster.nodes) == 4
        assert [counts(node)["OOM"] for node in cluster.nodes] == [0, 0, 0]


@pytest.mark.parametrize("mode", [SimulatedServer, SimulatedReplicatedCluster])
def test_a_refusal_that_a_script_passes_on_counts(mode):
    with mode() as cluster:
        cluster.leader().pipeline(["SET", "large", bytes(3_000_000)], "CONFIG SET maxmemory 1mb")
        cluster.advance(2)
        for node in cluster.nodes:
            node.pipeline(["EVAL", "return redis.call('SET', 'a', 1)", "0"])
            node.pipeline(["EVAL", "return redis.pcall('SET', 'a', 1)", "0"])
            node.pipeline(["EVAL", BODIES[0], "0", OOM])
            node.pipeline("SET a 1")
            assert counts(node)["OOM"] == 3
