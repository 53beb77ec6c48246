"""Blocked consumers see no errors during a rolling restart, with each of three client libraries."""

import contextlib
import queue
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.harness.local_cluster import LocalCluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.node_client.scripts import HERE

pytestmark = pytest.mark.ecosystem

Lines = queue.Queue[str]


@contextlib.contextmanager
def node_consumers(client: str, ports: str, keys: list[str], lines: Lines) -> Iterator[None]:
    """Run a Node.js script that blocks on all keys, and forward its output to `lines`."""
    command = ["node", str(HERE / "consumers.mjs"), client, ports, *keys]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as run:

        def read() -> None:
            for line in run.stdout or ():
                lines.put(line.strip())

        reader = threading.Thread(target=read)
        reader.start()
        try:
            yield
        finally:
            run.kill()
            reader.join()


def consume(port: int, key: str, lines: Lines) -> None:
    """Pop items with redis-py until the item `end` arrives."""
    with redis.RedisCluster(host="127.0.0.1", port=port, decode_responses=True) as client:
        item = ""
        while item != "end":
            try:
                _, item = client.blpop([key], 0)
            except redis.RedisError as error:
                lines.put(f"{key}: {error!r}")
                return
            lines.put(f"{key} {item}")


def test_blocked_consumers_see_no_error_during_a_rolling_restart(tmp_path: Path) -> None:
    lines: Lines = queue.Queue()
    with (
        LocalCluster(tmp_path, "--cluster-partitions", "8") as local_cluster,
        contextlib.ExitStack() as consumers,
    ):
        port = local_cluster.nodes[0].port
        ports = ",".join(str(node.port) for node in local_cluster.nodes)
        keys = {
            client: [
                local_cluster.key_led_by(node, client).decode() for node in local_cluster.nodes
            ]
            for client in ("ioredis", "node-redis", "redis-py")
        }
        for client in ("ioredis", "node-redis"):
            consumers.enter_context(node_consumers(client, ports, keys[client], lines))
        threads = [
            threading.Thread(target=consume, args=(port, key, lines)) for key in keys["redis-py"]
        ]
        for thread in threads:
            thread.start()

        def deliver_to_all(item: str) -> None:
            expected = {f"{key} {item}" for each in keys.values() for key in each}
            for line in sorted(expected):
                assert isinstance(
                    local_cluster.at_leader("RPUSH", line.split()[0].encode(), item), int
                )
            received = {lines.get(timeout=WAIT_TIMEOUT_SECONDS) for _ in expected}
            assert received == expected

        def are_all_blocked() -> bool:
            blocked = sum(node.blocked_clients() for node in local_cluster.nodes)
            return blocked >= sum(map(len, keys.values()))

        deliver_to_all("first")
        for number, node in enumerate(local_cluster.nodes):
            wait_until(lambda: are_all_blocked() or not lines.empty())
            assert node.stop() == 0
            local_cluster.wait_ready()
            deliver_to_all(f"without-{number}")
            local_cluster.start(node)
            deliver_to_all(f"with-{number}")
        deliver_to_all("end")
        for thread in threads:
            thread.join()
        assert local_cluster.errors_logged() == []
