"""Values that reads have unpacked are packed again, and cost neither keys nor writes."""

import pytest
import redis

from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

KEYS = 3_000


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_reads_do_not_push_data_that_fits_over_maxmemory(tmp_path, policy):
    with ServerProcess(tmp_path / "data") as server, redis.Redis(port=server.port) as client:

        def unpack_all():
            pipeline = client.pipeline(transaction=False)
            for key in range(KEYS):
                pipeline.zrange(key, 0, 0)
            pipeline.execute()

        def used():
            return client.info("memory")["used_memory"]

        pipeline = client.pipeline(transaction=False)
        for key in range(KEYS):
            pipeline.zadd(key, {member: member for member in range(20)})
        pipeline.execute()
        limit = used() * 3 // 2
        unpack_all()
        assert used() > 2 * limit
        client.config_set("maxmemory-policy", policy, "maxmemory", limit)
        for _ in range(20):
            assert client.set("written", 1)
        unpack_all()
        wait_until(lambda: used() < limit)
        assert client.dbsize() == KEYS + 1
