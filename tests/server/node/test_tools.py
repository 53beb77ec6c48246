"""The commands that redis_exporter, Datadog's check and RedisInsight send all succeed."""

from pathlib import Path

import pytest
import redis

from tests.harness.client import InlineClient
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

EXPORTER = """
PING; CLIENT SETNAME redis_exporter; INFO ALL; CONFIG GET *; CLIENT LIST; SLOWLOG LEN; SLOWLOG GET 1;
LATENCY LATEST; LATENCY HISTOGRAM
"""
DATADOG = """
INFO; CONFIG GET maxclients; CLIENT LIST; INFO keyspace; INFO commandstats; SCAN 0 MATCH k*; TYPE k;
LLEN k; SCARD k; ZCARD k; HLEN k; CONFIG GET slowlog-max-len; SLOWLOG GET 128
"""
INSIGHT = """
HELLO; INFO; COMMAND INFO get; MODULE LIST; DBSIZE; CLIENT LIST; CONFIG GET databases;
ACL CAT dangerous; SLOWLOG GET; SCAN 0 COUNT 500; TYPE k; TTL k; MEMORY USAGE k SAMPLES 0; HSCAN k 0;
SSCAN k 0; ZSCAN k 0; MONITOR
"""
CLUSTER_COMMANDS = "CLUSTER INFO; CLUSTER NODES; CLUSTER SHARDS"


def run_all(server: ServerProcess, *lists: str) -> None:
    for commands in (EXPORTER, DATADOG, INSIGHT, *lists):
        with InlineClient(server) as talk:
            for line in commands.split(";"):
                assert not isinstance(talk.until_run(line.strip()), str), line
    with redis.Redis(port=server.port) as client:
        info = client.info("all")
    assert {"role", "total_commands_processed", "latency_percentiles_usec_info"} <= info.keys()
    assert {"calls", "usec", "usec_per_call"} <= info["cmdstat_info"].keys()


def test_a_standalone_server_answers(server: ServerProcess) -> None:
    run_all(server)


@pytest.mark.parametrize("kind", [LocalCluster, LocalReplicated])
def test_a_node_answers(tmp_path: Path, kind: type[LocalCluster]) -> None:
    with kind(tmp_path, "--cluster-replication-factor", "1", count=1) as nodes:
        run_all(nodes.nodes[0], *[CLUSTER_COMMANDS] * (kind is LocalCluster))
