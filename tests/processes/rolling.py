"""A rolling restart of a cluster while redis-py's cluster clients write.

python -m tests rolling-restart --rounds 3 [--writers 4] [--partitions 32]

The clients have their default settings. Every acknowledged write is read back: by the next write of
its key, or at the end. A phase's pause is its slowest command, with redirects and retries.
"""

import argparse
import asyncio
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import redis
import redis.asyncio

import respkv
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, TimedOut, wait_until

KEYS: Final = 64  # per writer, spread over the slots


@dataclass
class Phase:
    """One step of the restart, and the latency of the writes during it."""

    name: str
    seconds: float = 0.0
    calls: int = 0
    longest_seconds: float = 0.0


@dataclass
class RollingResult:
    """The phases, errors and writes that the clients recorded."""

    phases: list[Phase] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    acknowledged: dict[bytes, int] = field(
        default_factory=dict
    )  # key -> the last number acknowledged
    tried: dict[bytes, int] = field(default_factory=dict)
    lost: list[str] = field(default_factory=list)

    def record_write(self, phase: Phase, seconds: float) -> None:
        """Count an acknowledged write in the phase in which it began."""
        phase.calls += 1
        phase.longest_seconds = max(phase.longest_seconds, seconds)

    def check(self, key: bytes, value: bytes | None) -> None:
        """Check that a key's value is the last acknowledged one, or that of a later attempt."""
        found, acknowledged = int(value or 0), self.acknowledged.get(key, 0)
        if not acknowledged <= found <= self.tried[key]:
            self.lost.append(f"{key!r} holds {found}, {acknowledged} was acknowledged")

    def show(self) -> int:
        """Print a line for each phase; return 1 if anything failed."""
        print("phase        seconds   writes  longest ms")
        for phase in self.phases:
            print(
                f"{phase.name:11}  {phase.seconds:7.2f}  {phase.calls:7}"
                f"  {phase.longest_seconds * 1000:10.1f}"
            )
        for line in self.errors + self.lost:
            print(line)
        writes = sum(phase.calls for phase in self.phases)
        print(f"{writes} acknowledged, {len(self.lost)} lost, {len(self.errors)} errors")
        return 1 if self.errors or self.lost else 0


class Writers:
    """`count` threads with a synchronous client each, and one with `count` asyncio tasks.

    In replicated mode they use `respkv.connect`, because a plain client knows only one node.
    """

    def __init__(self, local_cluster: LocalCluster, count: int, result: RollingResult) -> None:
        self._port = local_cluster.nodes[0].port
        self._is_sharded = local_cluster.is_sharded
        self._url = "redis://" + ",".join(
            [f"127.0.0.1:{node.port}" for node in local_cluster.nodes]
        )
        self._rolled = result
        self._key_count = 2 * count * KEYS
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(target=self._write, args=(number,)) for number in range(count)
        ]
        self._threads.append(threading.Thread(target=self._write_async, args=(count,)))

    def __enter__(self) -> Writers:
        for thread in self._threads:
            thread.start()
        try:
            self.wait_for_all_keys()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def wait_for_all_keys(self) -> None:
        """Wait until every writer has written each of its keys once more."""
        result = self._rolled
        before = result.acknowledged.copy().items()
        wait_until(
            lambda: len(result.acknowledged.copy().items() - before) == self._key_count,
            lambda: "\n".join(result.errors),
        )

    def _key(self, name: str, serial: int) -> bytes:
        return f"{name}:{serial % KEYS}".encode()

    def _write(self, number: int) -> None:
        if self._is_sharded:
            client = redis.RedisCluster(host="127.0.0.1", port=self._port)
        else:
            client = respkv.connect(self._url)
        serial = 0
        while not self._stop.is_set():
            serial += 1
            key = self._begin_write(f"sync{number}", serial)
            phase, begun = self._rolled.phases[-1], time.monotonic()
            try:
                self._rolled.check(key, client.set(key, serial, get=True))
            except redis.RedisError as error:
                self._rolled.errors.append(f"{phase.name}: {type(error).__name__} {error}")
            else:
                self._acknowledged(key, serial, phase, time.monotonic() - begun)
        client.close()

    def _write_async(self, count: int) -> None:
        asyncio.run(self._tasks(count))

    async def _tasks(self, count: int) -> None:
        if self._is_sharded:
            client = redis.asyncio.RedisCluster(host="127.0.0.1", port=self._port)
        else:
            client = await respkv.connect_async(self._url)
        async with client:
            await asyncio.gather(*[self._task(client, number) for number in range(count)])

    async def _task(self, client: Any, number: int) -> None:
        serial = 0
        while not self._stop.is_set():
            serial += 1
            key = self._begin_write(f"async{number}", serial)
            phase, begun = self._rolled.phases[-1], time.monotonic()
            try:
                self._rolled.check(key, await client.set(key, serial, get=True))
            except redis.RedisError as error:
                self._rolled.errors.append(f"{phase.name}: async {type(error).__name__} {error}")
            else:
                self._acknowledged(key, serial, phase, time.monotonic() - begun)

    def _begin_write(self, name: str, serial: int) -> bytes:
        key = self._key(name, serial)
        self._rolled.tried[key] = serial
        return key

    def _acknowledged(self, key: bytes, serial: int, phase: Phase, seconds: float) -> None:
        self._rolled.acknowledged[key] = serial
        self._rolled.record_write(phase, seconds)


def roll(directory: Path, rounds: int, writers: int, *options: str) -> RollingResult:
    """Restart every node in turn, `rounds` times, and return the clients' records."""
    result = RollingResult([Phase("undisturbed")])
    with LocalCluster(directory, *options, default_timeout=True) as local_cluster:
        shares = shares_of(local_cluster)
        with Writers(local_cluster, writers, result) as load:
            for _ in range(rounds):
                for number, node in enumerate(local_cluster.nodes, 1):
                    during(result, f"stop {number}", lambda node=node: stop(node))
                    load.wait_for_all_keys()  # a retry that meets the next process gets LOADING
                    during(
                        result,
                        f"start {number}",
                        lambda node=node: start(local_cluster, node, shares),
                    )
        read_back(local_cluster, result)
        result.errors += local_cluster.errors_logged()
    return result


def during(result: RollingResult, name: str, act: Callable[[], object]) -> None:
    """Run an action on the cluster, as a new phase that lasts for at least one write."""
    phase = Phase(name)
    result.phases.append(phase)
    begun = time.monotonic()
    act()
    phase.seconds = time.monotonic() - begun
    wait_until(lambda: phase.calls or result.errors, lambda: f"no write succeeds after {name}")


def stop(node: LocalNode) -> None:
    """Stop a node with SIGTERM, and check its exit code."""
    if node.stop() != 0:
        raise RuntimeError(f"node {node.port} did not stop cleanly:\n{node.log_text()}")


def start(local_cluster: LocalCluster, node: LocalNode, shares: dict[int, int]) -> None:
    """Start a node, and wait until leadership is distributed as in `shares` again."""
    node.start()
    if not local_cluster.is_sharded:  # there is no preferred leader
        local_cluster.wait_settled()
        return
    ends = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while shares_of(local_cluster) != shares:
        if time.monotonic() > ends:
            raise TimedOut(f"{shares_of(local_cluster)}, not {shares}:\n{node.log_text()}")
        time.sleep(0.05)


def shares_of(local_cluster: LocalCluster) -> dict[int, int]:
    """Return how many slots each port leads."""
    shares: dict[int, int] = {}
    for first, last, leader in local_cluster.running()[0].led_slots():
        shares[leader] = shares.get(leader, 0) + last - first + 1
    return shares


def leader_of(local_cluster: LocalCluster, key: bytes) -> LocalNode:
    """Return the leader of a key's partition, in either mode."""
    return local_cluster.leader_of(key) if local_cluster.is_sharded else local_cluster.leader()


def read_back(local_cluster: LocalCluster, result: RollingResult) -> None:
    """Check the final value of every key."""
    local_cluster.wait_ready()
    for key in result.acknowledged:
        result.check(key, leader_of(local_cluster, key).call("GET", key))


def main() -> int:
    """Run and print a line for each phase; return 1 if anything failed."""
    parser = argparse.ArgumentParser(description="Rolling restarts under redis-py's clients.")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--writers", type=int, default=4)
    parser.add_argument("--partitions", type=int, default=32)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        result = roll(
            Path(directory),
            arguments.rounds,
            arguments.writers,
            "--cluster-partitions",
            str(arguments.partitions),
        )
    return result.show()
