"""Who waits for work in a cluster hears nothing of a rolling restart, through any of three clients."""

import contextlib
import queue
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.harness.local_cluster import Trio
from tests.harness.wait import PATIENCE_SECONDS
from tests.node_client.test_node_client import HERE

pytestmark = pytest.mark.ecosystem

Lines = queue.Queue[str]


@contextlib.contextmanager
def node_consumers(client: str, port: int, keys: list[str], lines: Lines) -> Iterator[None]:
    """Have a script of node wait for the items of all keys."""
    command = ["node", str(HERE / "consumers.mjs"), client, str(port), *keys]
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
    """Wait with redis-py until the item `end` comes."""
    with redis.RedisCluster(host="127.0.0.1", port=port, decode_responses=True) as client:
        item = ""
        while item != "end":
            try:
                _, item = client.blpop([key], 0)
            except redis.RedisError as error:
                lines.put(f"{key}: {error!r}")
                return
            lines.put(f"{key} {item}")


def test_a_rolling_restart_shows_no_error_to_who_waits(tmp_path: Path) -> None:
    lines: Lines = queue.Queue()
    with Trio(tmp_path, "--cluster-partitions", "8") as trio, contextlib.ExitStack() as consumers:
        port = trio.nodes[0].port
        keys = {
            client: [trio.key_led_by(node, client).decode() for node in trio.nodes]
            for client in ("ioredis", "node-redis", "redis-py")
        }
        for client in ("ioredis", "node-redis"):
            consumers.enter_context(node_consumers(client, port, keys[client], lines))
        threads = [
            threading.Thread(target=consume, args=(port, key, lines)) for key in keys["redis-py"]
        ]
        for thread in threads:
            thread.start()

        def everybody_gets(item: str) -> None:
            expected = {f"{key} {item}" for each in keys.values() for key in each}
            for line in sorted(expected):
                assert isinstance(trio.at_leader("RPUSH", line.split()[0].encode(), item), int)
            heard = {lines.get(timeout=PATIENCE_SECONDS) for _ in expected}
            assert heard == expected

        everybody_gets("first")
        for number, node in enumerate(trio.nodes):
            assert node.stop() == 0
            trio.wait_ready()
            everybody_gets(f"without-{number}")
            trio.start(node)
            everybody_gets(f"with-{number}")
        everybody_gets("end")
        for thread in threads:
            thread.join()
        assert trio.faults_logged() == []
