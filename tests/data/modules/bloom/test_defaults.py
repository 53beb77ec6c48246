"""The `bf-*` options, and the rules of Redis 8 for a new filter."""

import pytest

from respkv.base.config import Config, ConfigError
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer

OPTIONS = "bf-error-rate 0.001 bf-initial-size 500 bf-expansion-factor 4"
EXPLICIT = "BF.INSERT model ERROR 0.001 CAPACITY 500 EXPANSION 4 ITEMS a"
WAYS = [
    ["BF.ADD f a"],
    ["BF.MADD f a"],
    ["BF.INSERT f ITEMS a"],
    ["BF.RESERVE f 0.001 500", "BF.ADD f a"],
    ["MULTI", "BF.ADD f a", "EXEC"],
    [["EVAL", "return redis.call('BF.ADD', KEYS[1], 'a')", "1", "f"]],
]


def test_the_options_supply_what_a_call_omits():
    with SimulatedReplicatedCluster() as group:
        client = InlineClient(group.followers()[0])
        assert client(f"CONFIG SET {OPTIONS}") == b"OK"
        _, model = client.pipeline(EXPLICIT, "DUMP model")
        ticket = int(client("TIME")[0]) * 10**6
        for calls in [*WAYS, [f"RESPKV.ONCE me {ticket} BF.ADD f a"]]:
            client.pipeline("DEL f", *calls)
            assert [node.call("DUMP", "f") for node in group.nodes] == [model] * 3, calls
        assert client.pipeline("BF.ADD f a", "BF.ADD f b", "BF.MADD f b c") == [0, 1, [0, 1]]
        assert client.pipeline("BF.INSERT g CAPACITY 7 ITEMS a", "BF.INFO g CAPACITY")[1] == [7]


def test_a_filter_does_not_change_with_the_configuration():
    with SimulatedServer() as server:
        node = server.nodes[0]
        _, _, payload = node.pipeline(f"CONFIG SET {OPTIONS}", "BF.ADD f a", "DUMP f")
        node.kill()
        node.launch()
        server.advance(2)
        assert node.call("CONFIG", "GET", "bf-initial-size") == [b"bf-initial-size", b"100"]
        assert node.call("DUMP", "f") == payload


def test_an_expansion_of_zero_does_not_scale(server):
    with InlineClient(server) as client:
        client.pipeline("BF.RESERVE f 0.001 1 EXPANSION 0", "BF.ADD f a")
        client.pipeline("CONFIG SET bf-expansion-factor 0 bf-initial-size 1", "BF.ADD g a")
        for key in "f", "g":
            assert "non scaling filter is full" in str(client(f"BF.ADD {key} b"))


def test_an_error_rate_is_at_most_a_quarter(server):
    with InlineClient(server) as client:
        client.pipeline("BF.RESERVE f 0.9 100", "BF.RESERVE g 0.25 100")
        assert client("DUMP f") == client("DUMP g")


def test_the_arguments_of_the_module_are_options():
    config = Config()
    words = "loadmodule /x/redisbloom.so initial_size 9 CF_MAX_EXPANSIONS 5 ERROR_RATE 1e-4"
    config.read(words.split(), "line 1")
    assert (config["bf-initial-size"], config["bf-error-rate"]) == (9, 0.0001)
    for arguments in "ERROR_RATE 2", "ERROR_RATE", "EROR_RATE 0.1":
        with pytest.raises(ConfigError, match="line 2"):
            config.read(["loadmodule", "redisbloom.so", *arguments.split()], "line 2")
