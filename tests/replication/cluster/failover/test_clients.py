"""Redis Cluster clients and tools follow leadership transfers and survive a killed leader."""

import asyncio
import contextlib
import subprocess
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import coredis
import pytest
import redis
import redis.asyncio

from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

KEYS = [f"key:{number}" for number in range(60)]  # each node leads some

Client = Any  # cluster clients have methods that differ in type only


def move_leaders(local_cluster: LocalCluster) -> None:
    """Transfer leadership, so that the clients' slot maps are stale."""
    for node in local_cluster.nodes[1:]:
        wait_until(lambda node=node: node.call("CLUSTER", "FAILOVER") == b"OK")
    local_cluster.wait_ready()


@contextlib.contextmanager
def killed(local_cluster: LocalCluster) -> Iterator[LocalNode]:
    """Kill a leader for the duration of the block, then restart it."""
    node = next(node for node in local_cluster.nodes if node.port in local_cluster.leaders())
    node.kill()
    try:
        yield node
    finally:
        local_cluster.start(node)


async def write_with_retries(write: Callable[[str, str], Awaitable[object]], value: str) -> None:
    """Write all keys, retrying each until its slot has a leader."""
    until = time.monotonic() + WAIT_TIMEOUT_SECONDS
    for key in KEYS:
        while True:
            try:
                await write(key, value)
                break
            except Exception as error:
                assert time.monotonic() < until, error


async def check_failover(
    local_cluster: LocalCluster,
    write: Callable[[str, str], Awaitable[object]],
    read: Callable[[str], Awaitable[bytes]],
    pipeline: Callable[[str], Awaitable[list[bytes]]],
) -> None:
    """Write and read all keys before and after leadership moves, and with one node down."""
    for key in KEYS:
        await write(key, "before")
    await asyncio.to_thread(move_leaders, local_cluster)
    for key in KEYS:
        await write(key, "redirected")
        assert await read(key) == b"redirected"
    assert await pipeline("in one piece") == [b"in one piece"] * len(KEYS)
    with killed(local_cluster):
        await write_with_retries(write, "after")
        assert [await read(key) for key in KEYS] == [b"after"] * len(KEYS)
        assert await pipeline("in one piece") == [b"in one piece"] * len(KEYS)


@pytest.mark.system
async def test_redis_py(local_cluster: LocalCluster) -> None:
    client: Client = redis.RedisCluster("127.0.0.1", local_cluster.nodes[0].port)

    def pipeline(value: str) -> list[bytes]:
        pipe = client.pipeline()
        for key in KEYS:
            pipe.set(key, value).get(key)
        return list(pipe.execute()[1::2])

    await check_failover(
        local_cluster,
        lambda key, value: asyncio.to_thread(client.set, key, value),
        lambda key: asyncio.to_thread(client.get, key),
        lambda value: asyncio.to_thread(pipeline, value),
    )
    client.close()


@pytest.mark.system
async def test_redis_py_asyncio(local_cluster: LocalCluster) -> None:
    async with redis.asyncio.RedisCluster("127.0.0.1", local_cluster.nodes[0].port) as client:

        async def pipeline(value: str) -> list[bytes]:
            pipe = client.pipeline()
            for key in KEYS:
                pipe.set(key, value).get(key)
            return list((await pipe.execute())[1::2])

        await check_failover(local_cluster, client.set, client.get, pipeline)


@pytest.mark.system
async def test_coredis(local_cluster: LocalCluster) -> None:
    async with coredis.RedisCluster("127.0.0.1", local_cluster.nodes[0].port) as client:
        assert await client.mset({"{tag}a": "1", "{tag}b": "2"})
        assert await client.mget(["{tag}a", "{tag}b"]) == (b"1", b"2")

        async def pipeline(value: str) -> list[bytes]:
            async with client.pipeline() as pipe:
                replies = []
                for key in KEYS:
                    pipe.set(key, value)
                    replies.append(pipe.get(key))
            return [await reply for reply in replies]

        await check_failover(local_cluster, client.set, client.get, pipeline)


# --- programs that come with Redis -----------------------------------------------------------------


def run(*words: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [str(word) for word in words], capture_output=True, text=True, timeout=60, check=False
    )


@pytest.mark.reference
async def test_redis_cli(local_cluster: LocalCluster) -> None:
    port = local_cluster.nodes[0].port

    async def ask(*words: str) -> str:
        return (await asyncio.to_thread(run, "redis-cli", "-c", "-p", port, *words)).stdout

    keys = KEYS[:12]
    for key in keys:
        assert await ask("SET", key, "before") == "OK\n"
    await asyncio.to_thread(move_leaders, local_cluster)
    for key in keys:
        assert await ask("GET", key) == "before\n"
    with killed(local_cluster) as node:
        port = next(other.port for other in local_cluster.nodes if other is not node)
        until = time.monotonic() + WAIT_TIMEOUT_SECONDS
        for key in keys:
            while await ask("SET", key, "after") != "OK\n":
                assert time.monotonic() < until
            assert await ask("GET", key) == "after\n"


@pytest.mark.reference
def test_redis_cli_checks_a_cluster_whose_leader_was_killed(local_cluster: LocalCluster) -> None:
    with killed(local_cluster) as node:
        local_cluster.wait_ready()
        port = next(other.port for other in local_cluster.nodes if other is not node)
        for subcommand in ("check", "info"):
            done = run("redis-cli", "--cluster", subcommand, f"127.0.0.1:{port}")
            assert "in 2 masters" in done.stdout, done
        called = run("redis-cli", "--cluster", "call", f"127.0.0.1:{port}", "PING")
        assert called.stdout.count("PONG") == 2
    healthy = "[OK] All nodes agree about slots configuration.", "[OK] All 16384 slots covered."
    done = run("redis-cli", "--cluster", "check", f"127.0.0.1:{port}")
    assert all(line in done.stdout for line in healthy), done


@pytest.mark.reference
def test_redis_benchmark_follows_leaders_that_move(tmp_path: Path) -> None:
    """Use a new cluster: redis-benchmark ignores a node that leads nothing at startup."""
    options = ("-n", 10_000_000, "-c", 12, "-P", 4, "-r", 1000, "-q", "-t", "set")
    with LocalCluster(tmp_path) as local_cluster, (tmp_path / "output").open("wb") as output:
        words = ["redis-benchmark", "--cluster", "-p", local_cluster.nodes[0].port, *options]
        benchmark = subprocess.Popen(
            [str(word) for word in words], stdout=output, stderr=subprocess.STDOUT
        )
        try:
            wait_until_all_are_written(local_cluster, benchmark)
            move_leaders(local_cluster)
            read_output = (tmp_path / "output").read_text
            wait_until(lambda: "slots configuration changed" in read_output(), read_output)
            for node in local_cluster.nodes:
                wait_until(lambda at=node: at.call("FLUSHALL") == b"OK")  # leaders still move
            wait_until_all_are_written(local_cluster, benchmark)
        finally:
            benchmark.kill()
            benchmark.wait()


def wait_until_all_are_written(
    local_cluster: LocalCluster, benchmark: subprocess.Popen[bytes]
) -> None:
    """Wait until every leader holds keys."""
    wait_until(
        lambda: (
            benchmark.poll() is not None
            or all(
                node.call("DBSIZE")
                for node in local_cluster.nodes
                if node.port in local_cluster.leaders()
            )
        )
    )
    assert benchmark.poll() is None


@pytest.mark.reference
def test_redis_benchmark_runs_without_a_killed_leader(local_cluster: LocalCluster) -> None:
    """The benchmark starts after the kill: a running one would exit, as it does with Redis."""
    with killed(local_cluster) as node:
        local_cluster.wait_ready()
        port = next(other.port for other in local_cluster.nodes if other is not node)
        options = ("-n", 2000, "-q", "-t", "set,get", "-P", 4)
        done = run("redis-benchmark", "--cluster", "-p", port, *options)
        assert done.returncode == 0, done
        assert done.stdout.count("requests per second") == 2, done
