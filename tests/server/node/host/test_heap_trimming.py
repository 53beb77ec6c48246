"""A server's memory shrinks again after a backlog has drained."""

import multiprocessing
import platform

import pytest
import redis

from respkv.base.system import system
from respkv.server.node.host.heap import HIGH_SECONDS, HeapTrimmer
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


def ticks_until_returned(bursts_bytes):
    """Allocate and free each burst, and count the ticks until half of it has left the process."""
    trimmer, kept, counts = HeapTrimmer(), [], []
    for burst_bytes in bursts_bytes:
        jobs = [b"x" * JOB_BYTES for _ in range(burst_bytes // JOB_BYTES)]
        kept.append(jobs.pop())  # keeps the end of the heap in use
        wanted, ticks = system.resident_bytes() - burst_bytes // 2, 0
        del jobs
        while system.resident_bytes() > wanted and ticks < 100:
            trimmer.tick(0)
            ticks += 1
        counts.append(ticks)
    return counts


def test_small_bursts_after_a_backlog_are_returned_sooner_than_the_backlog():
    with multiprocessing.get_context("spawn").Pool(1) as fresh_process:
        backlog, *bursts = fresh_process.apply(
            ticks_until_returned, [[CACHE_BYTES] + [4 << 20] * 9]
        )
    assert min(bursts) < backlog == HIGH_SECONDS
