"""A server's memory shrinks again after a backlog has drained."""

import platform

import pytest
import redis

from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc"),
]

CACHE_BYTES, JOB_BYTES = 64 << 20, 10_000


@pytest.mark.parametrize("purges", [False, True])
def test_the_memory_of_a_drained_backlog_is_returned(purges, tmp_path):
    with (
        ServerProcess(tmp_path / "data", "--cache-memory", str(CACHE_BYTES)) as server,
        redis.Redis(port=server.port) as client,
    ):

        def growth():
            return client.info("memory")["used_memory_rss"] - before

        before, batches = client.info("memory")["used_memory_rss"], CACHE_BYTES // JOB_BYTES // 100
        for batch in range(batches):
            client.rpush("jobs", *[b"x" * JOB_BYTES] * 100)
            client.set(f"kept:{batch}", b"x" * 1_000)  # keeps the end of the heap in use
        client.save()
        assert growth() > CACHE_BYTES * 3 // 4
        for _ in range(batches):
            client.lpop("jobs", 100)
        if purges:
            assert client.memory_purge()
            assert growth() < CACHE_BYTES // 2
        wait_until(lambda: growth() < CACHE_BYTES // 2, lambda: f"it keeps {growth():,} bytes")


def test_the_memory_of_a_replayed_log_is_returned(tmp_path):
    with ServerProcess(tmp_path / "data") as server, redis.Redis(port=server.port) as client:

        def growth():
            return client.info("memory")["used_memory_rss"] - before

        before, log_bytes = client.info("memory")["used_memory_rss"], 48 << 20
        for batch in range(log_bytes // JOB_BYTES // 100):
            client.rpush("jobs", *[b"x" * JOB_BYTES] * 100)
            client.set(f"kept:{batch}", b"x" * 1_000)
        client.delete("jobs")
        server.kill()
        server.start()
        wait_until(lambda: growth() < log_bytes // 4, lambda: f"it keeps {growth():,} bytes")
