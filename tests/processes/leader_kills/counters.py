"""Counts with `respkv.connect`, and at the same time with plain redis-py and its retries."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

import respkv
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated

THREADS = 8  # of each kind
CALLS = 25  # by each thread in a burst, so 500 kills make 100,000
ONCE, PLAIN = "{kills}:once", "{kills}:plain"


def _increment(client: Any, key: str) -> int:
    while True:
        try:
            return int(client.incr(key))
        except redis.BusyLoadingError, redis.exceptions.TryAgainError:  # left to the caller
            if key == ONCE:
                raise
            time.sleep(0.1)


class Counters:
    """Each thread begins a burst at its own node, so that some are connected to the leader."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._ports = [node.port for node in cluster.nodes]
        self._is_replicated = isinstance(cluster, LocalReplicated)
        self._pool = ThreadPoolExecutor(2 * THREADS)
        self._clients = {
            (key, thread): self._client(key, thread)
            for thread in range(THREADS)
            for key in (ONCE, PLAIN)
        }
        self._replies: dict[str, list[int]] = {ONCE: [], PLAIN: []}

    def _client(self, key: str, thread: int) -> Any:
        first = thread % len(self._ports)
        ports = self._ports[first:] + self._ports[:first]
        if key == ONCE:
            url = "redis://" + ",".join(f"127.0.0.1:{port}" for port in ports)
            return respkv.connect(
                url + "/15" * self._is_replicated, cluster=not self._is_replicated
            )
        retry = Retry(ConstantBackoff(0.1), 600)  # the default could give up before the restart
        if self._is_replicated:
            errors: Any = [redis.ConnectionError, redis.exceptions.ClusterDownError]
            return redis.Redis("127.0.0.1", ports[0], 15, retry=retry, retry_on_error=errors)
        return redis.RedisCluster("127.0.0.1", ports[0], retry=retry)

    def burst(self, under_way: Callable[[], None]) -> None:
        def count(key: str, thread: int) -> None:
            if key == ONCE and self._is_replicated:  # it would stay away from the killed node
                self._clients[key, thread].close()
                self._clients[key, thread] = self._client(key, thread)
            for call in range(CALLS):
                self._replies[key].append(_increment(self._clients[key, thread], key))
                if key == ONCE and call == CALLS // 5:
                    under_way()

        for done in [self._pool.submit(count, *each) for each in self._clients]:
            done.result()

    def verify(self) -> str:
        calls = len(self._replies[ONCE])
        once, plain = map(int, self._clients[ONCE, 0].mget(ONCE, PLAIN))
        report = (
            f"{calls:,} INCRs counted {once:,} with respkv.connect, and {plain:,} with redis-py"
        )
        assert once == calls <= plain, report
        assert sorted(self._replies[ONCE]) == list(range(1, calls + 1)), "a reply came twice"
        return report

    def close(self) -> None:
        self._pool.shutdown()
        for client in self._clients.values():
            client.close()
