"""What two writers wait while their partition splits, on three nodes."""

import time
from functools import partial

import redis

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.three_nodes import RespkvNodes, cluster_directory, running_nodes
from bench.report import Figure
from bench.storage.loads import MIX, in_order, send
from bench.storage.meters import MB, PROBE_SECONDS, Figures, peak_of

KEYS = 1_000_000
KEY_OF_EACH_HALF = ("b", "a")
SETTLE_SECONDS = 3  # covers the checkpoints after the split, and the child's change of leader


class _OnePartition(RespkvNodes):
    def is_ready(self) -> bool:
        try:
            with redis.RedisCluster("127.0.0.1", self.nodes[0].port) as client:
                return not client.exists("a")
        except (redis.RedisError, redis.exceptions.RedisClusterException):
            return False


def split(bench: Bench) -> list[Figure]:
    """Measure one split of each size, with the longest wait of a cluster client's INCR."""
    found = []
    for keys in bench.keys or [KEYS]:
        figures = Figures(f"split of {keys:,} keys")
        for build in bench.respkv_builds():
            with cluster_directory(bench.scratch) as home:
                nodes = _OnePartition(
                    build, home, "--cluster-partitions", "1", *build.small_cache()
                )
                with running_nodes(nodes):
                    for name, (value, unit) in _measure(nodes, keys).items():
                        figure = figures.add(build, name, value, unit)
                        figure.commands[build.name] = nodes.command_line()
        found += figures.all()
    return found


def _measure(nodes: RespkvNodes, keys: int) -> dict[str, tuple[float, str]]:
    time.sleep(SETTLE_SECONDS)
    with redis.RedisCluster("127.0.0.1", nodes.nodes[0].port) as client:
        port = client.get_node_from_key("a").port
        send(port, in_order(MIX, keys))
        time.sleep(SETTLE_SECONDS)
        lower, upper = [partial(_wait_ms, client, key) for key in KEY_OF_EACH_HALF]
        with (
            peak_of(lower, PROBE_SECONDS) as staying,
            peak_of(upper, PROBE_SECONDS) as moving,
            peak_of(lambda: max(node.resident_bytes(["Anon"]) for node in nodes.nodes)) as memory,
            Client(port) as admin,
        ):
            began = time.perf_counter()
            admin.call(b"RESPKV.MEMBERS", b"PARTITIONS", b"2")
            while b"cluster_partitions:1\r" in admin.call(b"RESPKV.PROBE"):
                time.sleep(0.25)
            seconds = time.perf_counter() - began
            time.sleep(SETTLE_SECONDS)
        if client.dbsize(target_nodes=client.PRIMARIES) != keys + len(KEY_OF_EACH_HALF):
            raise RuntimeError("the split has lost keys")
    return {
        "duration": (seconds, "s"),
        "longest write to the parent": (staying.value, "ms"),
        "longest write to the child": (moving.value, "ms"),
        "peak anonymous memory of a node": (memory.value / MB, "MB"),
    }


def _wait_ms(client: redis.RedisCluster, key: str) -> float:
    began = time.perf_counter()
    client.incr(key)
    return (time.perf_counter() - began) * 1e3
