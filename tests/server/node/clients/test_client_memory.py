"""maxmemory-clients counts whatever a client holds, and evicts the largest clients."""

import pytest

from tests.server.node.admission.test_queue import fall_behind
from tests.server.node.frontend.placements import placed

LARGE = b"x" * 400_000
HOLDERS = {
    "input": lambda client: client.send_bytes(b"*2\r\n$4\r\nECHO\r\n$900000\r\n" + LARGE),
    "backlog": lambda client: client.send_all("BLPOP none 0", ["ECHO", LARGE]),
    "transaction": lambda client: client.pipeline("MULTI", ["SET", "k", LARGE]),
    "watch": lambda client: client.call("WATCH", LARGE),
    "channel": lambda client: client.call("SUBSCRIBE", LARGE),
    "prefix": lambda client: client.call("CLIENT", "TRACKING", "on", "BCAST", "PREFIX", LARGE),
}


def sizes(node):
    lines = node.call("CLIENT", "LIST").decode().splitlines()
    clients = [dict(field.split("=") for field in line.split()) for line in lines]
    return {each["name"]: int(each["tot-mem"]) for each in clients if each["name"]}


def named(node, name):
    client = node.raw_client()
    client.call("CLIENT", "SETNAME", name)
    return client


@pytest.mark.parametrize("kind", HOLDERS)
def test_the_largest_client_is_evicted_unless_it_is_exempt(kind):
    with placed("standalone") as at:
        exempt, large, small = [named(at.node, name) for name in ("exempt", "large", "small")]
        exempt.call("CLIENT", "NO-EVICT", "on")
        for client in exempt, large:
            HOLDERS[kind](client)
        at.cluster.advance(0.01)
        assert 400_000 < sizes(at.node)["large"] < 420_000
        assert 800_000 < int(at.node.info("memory")["mem_clients_normal"]) < 850_000
        small.call("CONFIG", "SET", "maxmemory", "10mb", "maxmemory-clients", "5%")
        assert set(sizes(at.node)) == {"exempt", "small"}
        assert at.node.info("stats")["evicted_clients"] == "1"


@pytest.mark.parametrize("place", ["standalone", "follower"])
def test_requests_count_while_they_wait_for_admission(place):
    with placed(place, "--maxmemory-clients", "700kb") as at:
        first, second = named(at.node, "first"), named(at.node, "second")
        fall_behind(at.cluster, at.node, 0.2)
        first.send("SET", "first", LARGE)
        at.cluster.advance(0.01)
        second.send("SET", "second", LARGE + b"x" * 100_000)
        assert (second.reply(), first.reply()) == ("closed", b"OK")
        assert sizes(at.node)["first"] < 10_000


def test_a_memory_limit_gives_a_default_that_zero_turns_off():
    with placed("standalone") as at:
        for option, value, limit in [
            ("memory-limit", "400mb", 100 << 20),
            ("maxmemory-clients", "0", 0),
            ("maxmemory-clients", "1", 128 << 10),
        ]:
            assert at.node.call("CONFIG", "SET", option, value) == b"OK"
            assert at.node.info("memory")["mem_clients_limit"] == str(limit)


def test_a_reset_brings_the_default_back():
    with placed("leader", "--memory-limit", "400mb") as at:
        assert at.node.call("CONFIG", "SET", "maxmemory-clients", "2mb") == b"OK"
        assert at.node.call("RESPKV.CONFIG", "LOCAL", "maxmemory-clients", "1mb") == b"OK"
        assert at.node.call("RESPKV.CONFIG", "RESET", "maxmemory-clients") == b"OK"
        assert at.node.info("memory")["mem_clients_limit"] == str(100 << 20)


def test_the_input_limits_count_what_valkey_counts():
    with placed("standalone", "--client-query-buffer-limit", "1mb") as at:
        client, older = named(at.node, "client"), named(at.node, "older")
        client.send_bytes(b"*6\r\n$5\r\nRPUSH\r\n$4\r\nlist\r\n")
        for _ in range(4):
            client.send_bytes(b"$400000\r\n%b\r\n" % LARGE)
            at.cluster.advance(0.01)
        assert (client.reply(), client.call("MULTI")) == (4, b"OK")
        assert [client.call("SET", "k", LARGE) for _ in range(3)] == [b"QUEUED"] * 2 + ["closed"]
        at.node.call("CONFIG", "SET", "proto-max-bulk-len", "1mb")
        older.send_bytes(b"*2\r\n$4\r\nECHO\r\n$2000000\r\n")
        assert "invalid bulk length" in str(older.reply())


def test_a_monitor_does_not_time_out():
    with placed("standalone", "--timeout", "1") as at:
        monitor = named(at.node, "monitor")
        monitor.call("MONITOR")
        at.cluster.advance(3)
        assert set(sizes(at.node)) == {"monitor"}


@pytest.mark.parametrize("place", ["follower", "cluster"])
def test_a_pipeline_that_runs_in_parts_keeps_its_order(place):
    with placed(place) as at:
        at.node.call("SET", "{t}large", LARGE)
        replies = at.node.pipeline(*["GET {t}large", "GET {t}large", "INCR {t}n"] * 12)
        assert replies == [each for n in range(1, 13) for each in (LARGE, LARGE, n)]
