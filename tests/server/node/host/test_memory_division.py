"""`memory-limit`, and how simulated nodes divide a limit between the cache and the index."""

import pytest
import redis

from respkv.base.config import Config, ConfigError, read_config
from respkv.data.budget.resident import HostMemory
from respkv.server.node.host.memory_limit import MemoryLimit
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer

MIB = 1 << 20
CAUSE = "the index has filled the memory limit"
LIMITED = "--memory-limit", "128mb", "--cache-memory", "1gb"
SCALE = 1024
USABLE_BYTES = 54 * MIB // SCALE


def scale_down(cluster):
    """Restart the nodes with so little memory that a few thousand keys fill it."""
    for node in cluster.nodes:
        node.kill()
        node.machine.memory_scale = SCALE
    cluster.start(*cluster.nodes)


def storage(node, field):
    return int(node.info("storage")[field])


def fill(cluster, client):
    """Add keys until that is refused, and return their number."""
    for count in range(0, 10_000, 50):
        try:
            client.mset({f"{{a}}{at}": 1 for at in range(count, count + 50)})
        except redis.OutOfMemoryError:
            return count
        cluster.advance(0.1)
    pytest.fail("no key was refused")


@pytest.mark.slow
def test_the_cache_shrinks_before_new_keys_are_refused_and_grows_back():
    with SimulatedServer(*LIMITED) as server:
        scale_down(server)
        node = server.nodes[0]
        client = node.redis()
        count = fill(server, client)
        assert storage(node, "index_bytes") > USABLE_BYTES * 0.9
        assert storage(node, "cache_bytes") < USABLE_BYTES * 0.1
        node.kill()
        server.start(node)
        client = node.redis()
        assert client.dbsize() == count
        with client.pipeline(transaction=False) as pipeline:
            pipeline.set("{a}1", 5).set("new", 1).get("{a}1")
            replies = pipeline.execute(raise_on_error=False)
        assert (replies[0], CAUSE in str(replies[1]), replies[2]) == (True, True, b"5")
        with pytest.raises(redis.ResponseError, match=CAUSE):
            client.eval("return redis.call('SET', 'new', 1)", 0)
        with pytest.raises(redis.ResponseError, match=CAUSE):
            client.pipeline().set("new", 1).execute()
        assert client.delete(*[f"{{a}}{at}" for at in range(count)]) == count
        server.advance(0.2)
        assert client.set("new", 1)
        assert storage(node, "cache_limit_bytes") > USABLE_BYTES * 0.3


@pytest.mark.slow
def test_large_values_do_not_count_against_a_cache_that_is_empty():
    with SimulatedServer("--memory-limit", "128mb", "--cache-memory", "45mb") as server:
        client = server.nodes[0].redis()
        for number in range(4):
            client.set(f"report:{number}", bytes(5_000_000))
        server.advance(1)
        assert client.set("session", "small")


@pytest.mark.parametrize("limit", ["1gb", "0"])
def test_a_higher_limit_ends_the_refusal(limit):
    with SimulatedServer(*LIMITED) as server:
        scale_down(server)
        client = server.nodes[0].redis()
        fill(server, client)
        client.config_set("memory-limit", limit)
        server.advance(0.2)
        assert client.set("new", 1)


@pytest.mark.parametrize(
    ("machine", "limit", "sharing", "cache"),
    [
        (0, 0, (), 128),
        (512, 0, (), 128),
        (4096, 0, (), 512),
        (24_000, 0, (), 1024),
        (24_000, 0, ("processes", "4"), 256),
        (24_000, 0, ("servers-per-host", "3"), 341),
        (2048, 0, ("servers-per-host", "3"), 128),
        (24_000, 4096, (), 1175),
        (4096, 100_000, (), 1175),
        (24_000, 4096, ("processes", "4"), 279),
        (24_000, 4096, ("servers-per-host", "3"), 391),
        (24_000, 256, ("servers-per-host", "3"), 55),
    ],
)
def test_the_default_cache_fits_the_machine(machine, limit, sharing, cache):
    with SimulatedServer() as server:
        node = server.nodes[0]
        node.kill()
        node.machine.memory_bytes = machine * MIB
        server.start(node)
        node.machine.config.given.remove("cache-memory")  # the simulator always sets it
        if sharing:
            node.machine.config.set(*sharing, "the test")
        node.redis().config_set("memory-limit", limit * MIB)
        assert storage(node, "cache_limit_bytes") == cache * MIB


@pytest.mark.parametrize(
    ("inherited", "stated", "cache"), [(22_000, 0, 1024), (256, 0, 55), (22_000, 4096, 1175)]
)
def test_a_limit_that_all_pods_share_does_not_raise_the_default_cache(inherited, stated, cache):
    with SimulatedServer() as server:
        node = server.nodes[0]
        config = Config()
        config.set("memory-limit", str(stated * MIB), "the test")
        host = HostMemory(
            lambda: inherited * MIB, machine_bytes=24_000 * MIB, has_own_limit=lambda: False
        )
        MemoryLimit(config, host, node.machine.node.runtime)
        assert config["cache-memory"] == cache * MIB


def test_the_lower_limit_applies_and_the_default_cache_follows_it():
    with SimulatedServer() as server:
        node = server.nodes[0]
        client = node.redis()
        node.machine.config.given.remove("cache-memory")  # the simulator always sets it
        cases = (128, 0, 128, 18), (128, 256, 128, 18), (512, 256, 256, 55), (0, 0, 0, 128)
        for group, stated, limit, cache in cases:
            node.machine.group_memory_limit = group * MIB
            client.config_set("memory-limit", stated * MIB)
            server.advance(1.1)
            memory = client.info("memory")
            assert (memory["mem_cgroup_limit"], memory["mem_limit"]) == (group * MIB, limit * MIB)
            assert storage(node, "cache_limit_bytes") == cache * MIB
        client.config_set("cache-memory", "128mb")
        client.config_set("memory-limit", "256mb")
        assert storage(node, "cache_limit_bytes") == 128 * MIB


@pytest.mark.slow
def test_a_follower_beyond_its_limit_applies_what_the_leader_accepts():
    with SimulatedReplicatedCluster("--cache-memory", "1gb") as cluster:
        scale_down(cluster)
        follower, leader = cluster.followers()[0], cluster.leader()
        follower.redis().config_set("memory-limit", "81mb")
        assert leader.redis().config_get("memory-limit") == {"memory-limit": "0"}
        for start in range(0, 2_000, 500):
            leader.redis().mset(dict.fromkeys(range(start, start + 500), 1))
            cluster.advance(0.2)
        assert storage(follower, "index_bytes") > storage(follower, "index_limit_bytes")
        assert storage(follower, "cache_bytes") < 1_000
        assert follower.redis().dbsize() == 2_000


@pytest.mark.slow
def test_a_leader_in_cluster_mode_refuses_and_still_deletes():
    with SimulatedCluster(*LIMITED, "--cluster-partitions", "1") as cluster:
        scale_down(cluster)
        client = cluster.leader_of(b"{a}").redis()
        assert fill(cluster, client) > 500
        assert client.get("{a}0") == b"1"
        assert client.delete("{a}0") == 1


@pytest.mark.parametrize("text", ["1", "80mb", str((1 << 50) + 1)])
def test_a_limit_out_of_range_is_refused_with_the_range(text):
    with pytest.raises(ConfigError, match=f"must be 0, or between {81 * MIB} and"):
        read_config(None, [["memory-limit", text]])


def test_lua_takes_its_memory_from_the_cache_and_refuses_no_write():
    with SimulatedServer() as server:
        node, config, lua_bytes = server.nodes[0].machine.node, Config(), [0]
        config.set("cache-memory", "256mb", "the test")
        host = HostMemory(lambda: 256 * MIB, lua_bytes=lambda: lua_bytes[0])
        limit, sizes = MemoryLimit(config, host, node.runtime), []
        limit.replicas = node.replicas
        for lua_bytes[0] in (0, 40 * MIB, 400 * MIB):
            limit.fit(node.memory)
            sizes.append(limit.cache_bytes_max)
        assert sizes[0] - 40 * MIB == sizes[1] > sizes[2] > 0
        assert server.nodes[0].call("SET", "key", "value") == b"OK"
