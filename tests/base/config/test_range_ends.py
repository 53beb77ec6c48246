"""Every numeric option works at both ends of its range."""

import re
import socket

import pytest

from respkv.base.config.options import OPTIONS
from respkv.base.config.parsers import UINT64_MAX
from tests.harness.client import InlineClient
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until

# Other tests cover ports, and the numbers of processes and partitions, whose ends are the machine's.
UNTRIED = re.compile(r".*port|processes|cluster-partitions|unixsocketperm")


def ends_of(option):
    """Return the lowest and the highest value, as a refusal names them; none if it is no number."""
    if option.is_inert or option.many or UNTRIED.fullmatch(option.name):
        return None
    for beyond in ("-9223372036854775808", "0", "9223372036854775807", f"{UINT64_MAX}"):
        try:
            option.parse(beyond)
        except ValueError as error:
            if found := re.search(r"between (-?\d+) and (\d+)", str(error)):
                return found.groups()
    try:
        return ("0", str(UINT64_MAX)) if option.parse("1kb") == 1024 else None
    except ValueError:
        return None


ENDS = {name: ends for name, option in OPTIONS.items() if (ends := ends_of(option))}
both_ends = pytest.mark.parametrize("end", [0, 1], ids=["lowest", "highest"])


def arguments(end, names=ENDS):
    return [word for name in names for word in (f"--{name}", ENDS[name][end])]


def use(call):
    """Write and read some kinds of data through `call`, which takes a command line."""
    assert call("SET {k}string value EX 1000") == b"OK"
    assert call("HSET {k}hash field value") in (0, 1)
    assert call("ZADD {k}scores 1 member") in (0, 1)
    assert call("EVAL return(redis.call(ARGV[1],KEYS[1])) 1 {k}string GET") == b"value"
    assert call("OBJECT ENCODING {k}scores") in (b"listpack", b"skiplist")
    assert b"redis_version" in call("INFO everything")
    assert isinstance(call("SLOWLOG GET"), list)
    assert call("SAVE") == b"OK"


def test_the_ends_are_found():
    assert {"log-bytes-max", "snapshot-log-bytes", "timeout", "cluster-hold-ms"} <= set(ENDS)


@pytest.mark.system
@both_ends
@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lfu"])
def test_a_server_works_with_all_options_at_one_end(end, policy, tmp_path):
    server = ServerProcess(tmp_path / "data", *arguments(end), "--maxmemory-policy", policy)
    for has_data in (0, 1):
        with server:
            wait_until(lambda: is_served(server))
            with InlineClient(server) as client:
                assert client("EXISTS {k}hash") == has_data
                use(client)


def is_served(server):
    """With `maxclients 1`, the server must first notice that the last client has left."""
    with socket.create_connection(("127.0.0.1", server.port)) as connection:
        connection.sendall(b"QUIT\r\n")
        return connection.makefile("rb").read() == b"+OK\r\n"


@pytest.mark.slow
@both_ends
@pytest.mark.parametrize("mode", [SimulatedServer, SimulatedReplicatedCluster, SimulatedCluster])
def test_nodes_work_and_recover_with_all_options_at_one_end(mode, end):
    # The harness needs several clients, and the replicas that a failover needs.
    names = ENDS.keys() - {"maxclients", "cluster-replication-factor"}
    names -= {"cluster-election-timeout-ms"} if end else set()
    with mode(*arguments(end, sorted(names))) as cluster:
        for _ in range(2):
            node = cluster.leader_of(b"k") if mode is SimulatedCluster else cluster.leader()
            with node.raw_client() as client:
                use(lambda line: client.call(*line.split()))
            node.kill()
            cluster.start(node)


@both_ends
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-ttl"])
def test_eviction_works_with_its_options_at_one_end(policy, end):
    options = arguments(end, ["maxmemory-samples", "lfu-log-factor", "lfu-decay-time"])
    with SimulatedServer("--maxmemory-policy", policy, *options) as cluster:
        node = cluster.leader()
        limit = int(node.info("memory")["used_memory"]) + 20_000
        assert node.call("CONFIG", "SET", "maxmemory", f"{limit}") == b"OK"
        for number in range(100):
            assert node.call("SET", f"key:{number}", bytes(1000), "EX", "1000") == b"OK"
        assert 0 < node.call("DBSIZE") < 30
