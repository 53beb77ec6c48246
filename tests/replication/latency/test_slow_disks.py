"""One slow disk slows nobody, and nothing is claimed that is not on a disk yet."""

import pytest

from respkv.replication.replica.log_writer import ADDED_BYTES_MAX
from tests.harness.client import InlineClient
from tests.replication.latency.zones import LIMIT_MS, SCRIPT, Zones

MIXED = (["SET a 1"], ["GET a"], [SCRIPT], ["GET a"])


@pytest.mark.slow
@pytest.mark.parametrize("requests", [MIXED[:2], MIXED], ids=["plain", "with scripts"])
@pytest.mark.parametrize("stalls_at", [0, 1], ids=["leader", "follower"])
def test_no_request_waits_for_a_stalled_disk(stalls_at, requests) -> None:
    with Zones() as zones:
        leader = zones.leader()
        [leader, *zones.followers()][stalls_at].hang_disk(0.9)
        times = zones.open_loop(300, 1, lambda number: requests[number % len(requests)])
        assert max(times) < 4 * LIMIT_MS
        assert zones.leader() is leader


@pytest.mark.slow
def test_the_entries_that_wait_for_a_stalled_leaders_disk_are_bounded() -> None:
    with Zones("--cluster-election-timeout-ms", "5000") as zones:
        leader, value = zones.leader(), bytes(ADDED_BYTES_MAX // 4)
        client = leader.raw_client()
        leader.hang_disk(3)
        resumes_at = leader.machine.disk_hangs_until
        for _ in range(4):
            assert client.call("SET", "a", value) == b"OK"
        assert zones.world.now < resumes_at
        for _ in range(2):
            assert client.call("SET", "a", value) == b"OK"
        assert zones.world.now > resumes_at


@pytest.mark.parametrize("stalls_at", [0, 1], ids=["leader", "follower"])
def test_waitaof_counts_the_local_disk_only_once_it_has_the_write(stalls_at) -> None:
    with Zones() as zones:
        node = [zones.leader(), *zones.followers()][stalls_at]
        client = InlineClient(node)
        node.hang_disk(0.8)
        assert client.pipeline("SET a 1", "WAITAOF 1 0 100") == [b"OK", [0, 0]]
        assert client.pipeline("MULTI", "SET a 2", "WAITAOF 1 0 0", "EXEC")[-1] == [b"OK", [0, 0]]
        assert zones.world.now < node.machine.disk_hangs_until
        assert client("WAITAOF 1 0 0") == [1, 0]
        assert zones.world.now > node.machine.disk_hangs_until
