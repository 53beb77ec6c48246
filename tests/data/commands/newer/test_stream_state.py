"""Released entries, active times and idempotency records: over time, in payloads, in a cluster."""

from typing import Any

import hiredis
import pytest

from respkv.data.keyspace.rdb.payload import seal
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_8_6, VALKEY_9
from respkv.data.keyspace.snapshots.state import dump_state, load_state
from respkv.data.keyspace.type_table.table import dump_value, neutral_of
from tests.data.commands.reference import REDIS_8, VALKEY, Ours, Reference, split
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster

GROUP = """XADD s 1 a 1; XADD s 2 a 2; XADD s 3 a 3; XGROUP CREATE s g 0
    XREADGROUP GROUP g c STREAMS s >; XGROUP CREATECONSUMER s g never"""
IDEMPOTENT = "XADD s IDMPAUTO p * a 1 longer value a 1"
NEWEST = f"XNACK s g FAIL IDS 2 3 1; XCFGSET s IDMP-DURATION 9000; {IDEMPOTENT}"
FULL = "XINFO STREAM s FULL"


def run(server: Ours | Reference, lines: str, *more: bytes) -> Any:
    """Run commands that are separated by semicolons or newlines, and return the last reply."""
    reader = hiredis.Reader()
    for line in lines.replace(";", "\n").splitlines():
        reader.feed(server.call([*split(line), *more], 3))
        reply = reader.gets()
        assert not isinstance(reply, Exception), line
    return reply


def migrate(source: Ours | Reference, target: Ours | Reference) -> None:
    run(target, "RESTORE s 0", run(source, "DUMP s"), b"REPLACE")


def claimed(server: Ours | Reference, min_idle_ms: int) -> list[bytes]:
    reply = run(server, f"XREADGROUP GROUP g d CLAIM {min_idle_ms} STREAMS s >") or {b"s": []}
    return [entry_id for entry_id, _, _, deliveries in reply[b"s"] if deliveries]


def test_claim_reports_idle_times_and_only_success_makes_a_consumer_active(handlers: Ours) -> None:
    handlers.set_log_time(1_000)
    run(handlers, GROUP)
    handlers.set_log_time(1_250)
    assert claimed(handlers, 251) == []
    reply = run(handlers, "XREADGROUP GROUP g d COUNT 1 CLAIM 250 STREAMS s >")
    assert reply == {b"s": [[b"1-0", [b"a", b"1"], 250, 1]]}
    handlers.set_log_time(1_300)
    consumers = run(handlers, "XREADGROUP GROUP g c STREAMS s >; XINFO CONSUMERS s g")
    assert [(one[b"idle"], one[b"inactive"]) for one in consumers] == [
        (0, 300),
        (50, 50),
        (300, -1),
    ]


def test_the_order_of_claims_survives_a_snapshot(handlers: Ours) -> None:
    handlers.set_log_time(1_000)
    run(handlers, f"{GROUP}; XCLAIM s g c 0 2 1")
    handlers.keyspace = load_state(list(dump_state(handlers.keyspace)))
    assert claimed(handlers, 0) == [b"3-0", b"2-0", b"1-0"]
    handlers.check_replicas()


def test_a_deleted_entry_that_is_added_again_can_be_claimed(handlers: Ours) -> None:
    run(handlers, f"{GROUP}; XTRIM s MAXLEN 0")
    assert claimed(handlers, 0) == []
    run(handlers, "XSETID s 2")
    assert claimed(handlers, 0) == []
    run(handlers, "XADD s 3 a 3")
    assert claimed(handlers, 0) == [b"3-0"]


def test_idempotency_records_expire_and_do_not_accumulate(handlers: Ours) -> None:
    for now_ms, entry_id in ((1_000, b"1000-0"), (100_999, b"1000-0"), (101_000, b"101000-0")):
        handlers.set_log_time(now_ms)
        assert run(handlers, IDEMPOTENT) == entry_id
    for number in range(3, 100):
        handlers.set_log_time(number * 100_000)
        run(handlers, f"XADD s IDMPAUTO {number} MAXLEN 0 * a 1")
    assert len(run(handlers, "DUMP s")) < 100
    handlers.set_log_time(10_000_000)
    assert run(handlers, "XINFO STREAM s")[b"iids-tracked"] == 0
    handlers.check_replicas()


def test_replayed_calls_take_the_forms_of_a_replication_stream(handlers: Ours) -> None:
    handlers.set_log_time(1)
    run(handlers, "XADD s REPLAYED IDMP p i 1-1 a 1; XADD s REPLAYED IDMP p i 2-1 a 1")
    run(handlers, "XADD s REPLAYED IDMP p i * a 1; XADD s REPLAYED IDMP p forgotten * a 1")
    handlers.set_log_time(100_001)  # a record dates from its entry
    assert run(handlers, "XADD s IDMP p i * a 1") == b"2-1"
    assert run(handlers, "XTRIM s REPLAYED MAXLEN = 0 LIMIT 1") == 2


@pytest.mark.parametrize("lines", [GROUP, f"{GROUP}; {IDEMPOTENT}", f"{GROUP}; {NEWEST}"], ids=len)
def test_dump_and_snapshots_lose_no_state(lines: str, handlers: Ours) -> None:
    target = Ours()
    expected = run(handlers, f"{lines}; {FULL}")
    migrate(handlers, target)
    target.keyspace = load_state(list(dump_state(target.keyspace)))
    assert run(target, FULL) == expected


def test_older_semantics_ignore_the_active_times_of_a_payload(handlers: Ours) -> None:
    older = Ours()
    older.semantics = 4
    run(handlers, GROUP)
    migrate(handlers, older)
    assert older.keyspace.lookup(b"s").dump_code() == 5


@pytest.mark.slow
def test_a_damaged_payload_is_refused_or_gives_a_working_stream(handlers: Ours) -> None:
    body = run(handlers, f"{GROUP}; {NEWEST}; DUMP s")[:-10]
    target = Ours(proves=False)
    for at in range(len(body)):
        for byte in (b"", b"\0", b"\x81" + b"\xff" * 8):
            payload = seal(body[:at] + byte + body[at + 1 :], 14)
            target.call([b"RESTORE", b"s", b"0", payload, b"REPLACE"])
            target.call([b"COPY", b"s", b"t", b"REPLACE"])
            target.call([b"DUMP", b"t"])


def test_payloads_of_redis_8_keep_their_state_both_ways(handlers: Ours, redis_8: Reference) -> None:
    entry_id = run(redis_8, f"{GROUP}; {NEWEST}")
    expected = run(redis_8, FULL)
    migrate(redis_8, handlers)
    migrate(handlers, redis_8)
    for server in (handlers, redis_8):
        assert run(server, FULL) == expected
        assert run(server, IDEMPOTENT) == entry_id
        assert claimed(server, 900_000) == [b"3-0", b"1-0"]


def test_payloads_of_valkey_keep_active_times(handlers: Ours, valkey: Reference) -> None:
    run(valkey, GROUP)
    migrate(valkey, handlers)
    assert run(handlers, FULL) == run(valkey, FULL)


@pytest.mark.reference
@pytest.mark.parametrize(
    ("kind", "version"), [(VALKEY, REDIS_7_0), (VALKEY, VALKEY_9), (REDIS_8, REDIS_8_6)]
)
def test_older_formats_keep_released_entries_pending(kind, version, handlers, request) -> None:
    server = request.getfixturevalue(kind)
    run(handlers, GROUP)
    migrate(handlers, server)  # with the trailer
    run(handlers, NEWEST)
    body = dump_value(neutral_of(handlers.keyspace.lookup(b"s")), version)
    run(server, "RESTORE s 0", seal(body, version), b"REPLACE")
    assert run(server, "XAUTOCLAIM s g d 900000 0 JUSTID")[1] == [b"1-0", b"3-0"]


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.recent_redis_py
def test_methods_of_redis_py(protocol: int) -> None:
    with SimulatedCluster() as cluster:
        client = cluster.running()[0].redis_cluster(protocol=protocol)
        client.xgroup_create("s", "g", 0, mkstream=True)
        assert client.xcfgset("s", idmp_duration=200, idmp_maxsize=5)
        first = client.xadd("s", {"a": 1}, idmp=("p", b"i"))
        assert client.xadd("s", {"a": 1}, idmp=("p", b"i")) == first
        second = client.xadd("s", {"a": 2}, idmpauto="p", maxlen=0, ref_policy="ACKED")
        assert client.xinfo_stream("s")["iids-duplicates"] == 1
        assert client.xread({"s": "+"}) == client.xread({"s": first})
        client.xreadgroup("g", "c", {"s": ">"})
        assert client.xnack("s", "g", "FAIL", first) == 1
        assert client.xreadgroup("g", "d", {"s": ">"}, claim_min_idle_time=900_000)
        assert [each["pending"] for each in client.xinfo_consumers("s", "g")] == [1, 1]
        assert client.xdelex("s", second, ref_policy="ACKED") == [2]
        assert client.xackdel("s", "g", first, ref_policy="ACKED") == [1]
        assert client.xtrim("s", 0, ref_policy="DELREF") == 1


def test_blocked_claims_are_served_by_xnack_and_by_time_across_a_failover() -> None:
    with SimulatedReplicatedCluster() as cluster:
        follower = cluster.followers()[0]
        add = "XADD s IDMP p i * a 1"
        entry_id, *_ = follower.pipeline(
            add, "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >"
        )
        with follower.raw_client() as plain, follower.raw_client() as claims:
            plain.send_all("XREADGROUP GROUP g plain BLOCK 0 STREAMS s >")
            claims.send_all("XREADGROUP GROUP g d BLOCK 0 CLAIM 900000 STREAMS s >")
            cluster.advance(0.5)
            assert follower.blocked_clients() == 2
            follower.call("XNACK", "s", "g", "FAIL", "IDS", "1", entry_id)
            assert claims.reply()[0][1][0][0] == entry_id
            claims.send_all("XREADGROUP GROUP g e BLOCK 0 CLAIM 8000 STREAMS s >")
            cluster.advance(0.5)
            cluster.leader().kill()
            [[_, [[found, _, idle_ms, deliveries]]]] = claims.reply()
            assert (found, deliveries) == (entry_id, 2)
            assert 8_000 <= idle_ms < 8_200
            assert follower.blocked_clients() == 1
        assert follower.pipeline(add, "XLEN s") == [entry_id, 1]
