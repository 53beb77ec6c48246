"""MEMORY: fixed replies match redis-server's, and the estimates are consistent."""

import pytest

import respkv.server.daemon.commands  # noqa: F401 - declares MEMORY
from tests.data.commands.comparison import parse, replies_test
from tests.data.commands.prose import without_prose
from tests.data.commands.reference import Reference, Served, split

CASES = {
    "replies without a number": """
        MEMORY
        MEMORY NOSUCH
        MEMORY USAGE
        MEMORY USAGE none
        MEMORY USAGE none SAMPLES 5
        MEMORY USAGE none SAMPLES 0 SAMPLES 1
        MEMORY USAGE none SAMPLES
        MEMORY USAGE none SAMPLES x
        MEMORY USAGE none SAMPLES -1
        MEMORY USAGE none NOSUCH 1
        SET k v
        MEMORY USAGE k SAMPLES x
        """,
}
NODE_CASES = ["MEMORY HELP", "MEMORY DOCTOR x", "MEMORY PURGE", "MEMORY STATS x"]


test_replies_are_those_of_redis = replies_test(CASES)


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("line", NODE_CASES)
def test_node_level_replies_match_redis(
    line: str, resp: int, reference: Reference, served: Served
) -> None:
    ours, theirs = (without_prose(server.call(split(line), resp)) for server in (served, reference))
    assert ours == theirs


@pytest.mark.parametrize("resp", [2, 3])
def test_the_doctor_replies_with_the_type_that_redis_uses(
    resp: int, reference: Reference, served: Served
) -> None:
    argv = split("MEMORY DOCTOR")
    assert served.call(argv, resp)[:1] == reference.call(argv, resp)[:1]


def test_the_doctor_reports_the_limit(served: Served) -> None:
    assert b"Limit: none." in served.call(split("MEMORY DOCTOR"))
    served.call(split("CONFIG SET maxmemory 1gb"))
    try:
        report = served.call(split("MEMORY DOCTOR"))
    finally:
        served.call(split("CONFIG SET maxmemory 0"))
    assert b"maxmemory is 1073741824 bytes of data, with policy noeviction." in report


FILLED = {
    "string": "SET k {}",
    "hash": "HSET k field {}",
    "list": "RPUSH k {}",
    "set": "SADD k {}",
    "zset": "ZADD k 1 {}",
    "stream": "XADD k * field {}",
}


@pytest.mark.parametrize("name", FILLED)
def test_usage_counts_what_a_value_holds(name: str, served: Served) -> None:
    sizes = []
    for text in ("x" * 100, "x" * 5_100):
        served.call([b"DEL", b"k"])
        served.call(split(FILLED[name].format(text)))
        sizes.append(int(served.call([b"MEMORY", b"USAGE", b"k"])[1:]))
    assert sizes[0] > 0
    assert 4_900 < sizes[1] - sizes[0] < 5_200


def test_usage_includes_the_deadline(served: Served) -> None:
    served.call([b"SET", b"k", b"v"])
    without = int(served.call([b"MEMORY", b"USAGE", b"k"])[1:])
    served.call([b"EXPIRE", b"k", b"1000"])
    assert int(served.call([b"MEMORY", b"USAGE", b"k"])[1:]) > without


def test_statistics_have_redis_names(reference: Reference, served: Served) -> None:
    for server in (reference, served):
        server.call([b"MSET", *[b"%d" % number for number in range(100)]])
    ours, theirs = (parse(server.call([b"MEMORY", b"STATS"], 3)) for server in (served, reference))
    assert isinstance(ours, tuple)
    assert isinstance(theirs, tuple)
    redis_result = {repr(name): value for name, value in theirs[1]}
    for name, value in ours[1]:
        assert repr(name) in redis_result
        assert type(value) is type(redis_result[repr(name)])
        if name == b"$keys.count":
            assert value == redis_result[repr(name)] == b":50"


@pytest.mark.parametrize("kind", [*FILLED, "STRING", "Hash", "nosuch", "none", ""])
def test_scan_finds_the_keys_of_a_type(kind: str, reference: Reference, served: Served) -> None:
    for server in (reference, served):
        for name, line in FILLED.items():
            server.call(split(line.replace(" k ", f" {name} ").format("x")))
    argv = [b"SCAN", b"0", b"COUNT", b"100", b"TYPE", kind.encode()]
    assert served.call(argv) in reference.replies(argv)
