"""The digits of the numbers that a script passes to a command."""

import math
import struct
from random import Random

import pytest

from tests.data.commands.comparison import replies_test
from tests.data.commands.reference import REDIS_8, VALKEY, Ours
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer

NUMBERS = {
    "fractions": "19.99 -19.99 0.1+0.2 1/3 -2/3 1700000000.123 0.5 1e15+0.5",
    "integers": "0 -0 1e15 2^53 2^53+2 -2^53-2 1.8e18 2^62 -2^62",
    "beyond 62 bits": "2^62+1024 -2^62-1024 5e18 2^63-1024 2^63 -2^63 2^64 1e19 123456789012e7",
    "the choice of notation": """
        123456789012e8 1e-6 1e-7 1.5e-6 0.001234567 0.0001234567 1234.1234567 12345.1234567
        12345.123456
        """,
    "extremes": "1e21 1e100 1e-100 1.7976931348623157e308 2.2250738585072014e-308 5e-324 1/0 -1/0",
    "not the shortest digits": "1e23 -1e23 5e22 8.41e21 2^-44",
}
CASES = {
    name: "\n".join(f"EVAL \"return redis.call('ECHO', {each})\" 0" for each in numbers.split())
    for name, numbers in NUMBERS.items()
}
CASES["stored numbers"] = """
    EVAL "return redis.pcall('MSET', KEYS[1], 19.99, KEYS[2], ARGV[1] * 1e9)" 2 price next 1800000000
    GET price
    INCRBY next 1
    EVAL "return redis.call('ZADD', KEYS[1], 12345.1234567, 1e-7)" 1 z
    ZRANGEBYSCORE z 12345.1234567 12345.1234567
    EVAL "return {tostring(1/3), cjson.encode(1/3), redis.sha1hex(1/3), 1.8e18 .. ''}" 0
    """
test_replies_match_valkey = replies_test(CASES, VALKEY)

ECHO_ALL = b"""
local texts = {}
for at, bits in ipairs(ARGV) do texts[at] = redis.call('ECHO', (struct.unpack('<d', bits))) end
return texts
"""
STORE = "redis.call('RPUSH', KEYS[1], 19.99, 1.8e18, 7)"
LIBRARY = f"#!lua name=prices\nredis.register_function('store', function(KEYS) {STORE} end)"
SHARDED = pytest.param(SimulatedCluster, marks=pytest.mark.slow)
SHORT = [b"19.99", b"1800000000000000000", b"7"]


@pytest.mark.reference
@pytest.mark.parametrize("kind", [VALKEY, REDIS_8])
def test_random_doubles_have_the_digits_of_the_reference(kind, request) -> None:
    random, numbers = Random(1), [math.nan, -math.nan]
    for exponent in range(-1074, 1024):
        numbers += [math.ldexp(1, exponent), math.ldexp(random.uniform(-1, 1), exponent)]
        numbers += [round(random.random() * 10 ** random.randrange(22), random.randrange(10))]
    argv = [b"EVAL", ECHO_ALL, b"0", *[struct.pack("<d", each) for each in numbers]]
    expected = request.getfixturevalue(kind).call(argv)
    assert Ours(proves=False).call(argv).split() == expected.split()


def stored_by_script_and_function(cluster: SimulatedCluster) -> list[bytes]:
    is_sharded = type(cluster) is SimulatedCluster
    node = cluster.leader_of(b"k") if is_sharded else cluster.nodes[-1]
    assert node.call("FUNCTION", "LOAD", "REPLACE", LIBRARY) == b"prices"
    node.pipeline("DEL k", ["EVAL", STORE, "1", "k"], "FCALL store 1 k")
    return node.call("LRANGE", "k", "0", "-1")


@pytest.mark.parametrize("kind", [SimulatedServer, SimulatedReplicatedCluster, SHARDED])
def test_a_new_deployment_stores_the_short_digits(kind) -> None:
    with kind() as cluster:
        assert stored_by_script_and_function(cluster) == 2 * SHORT
