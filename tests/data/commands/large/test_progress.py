"""A write that works through a backlog keeps the watchdog from ending the process."""

import pytest

from tests.data.storage.pair import Pair

ENTRIES = 2_100


@pytest.mark.slow
def test_long_deliveries_report_their_progress() -> None:
    pair, reports = Pair(0, 1 << 30), []
    pair.run("XGROUP CREATE k g 0 MKSTREAM")
    pair.run("; ".join(f"XADD k {number}-1 f {'v' * 50}" for number in range(ENTRIES)))
    pair.stored.budget.progress.report = lambda: reports.append(True)
    for call, is_long in (
        ("XREADGROUP GROUP g a COUNT 10 STREAMS k >", False),
        ("XREADGROUP GROUP g a STREAMS k >", True),
        ("XREADGROUP GROUP g a STREAMS k 0", True),
        (f"XAUTOCLAIM k g b 0 0 COUNT {ENTRIES} JUSTID", True),
    ):
        reports.clear()
        pair.run(call)
        assert len(reports) >= 2 if is_long else not reports, call


NUMBERS = " ".join(map(str, range(3_000)))
ZADD = "ZADD k " + " ".join(f"{number} {number}" for number in range(3_000))
PENDING = "; ".join(
    [*["XADD k * f v"] * 400, "XGROUP CREATE k g 0", "XREADGROUP GROUP g a STREAMS k >"]
)
LONG_WRITES = {
    "ZPOPMIN k 1400": ZADD,
    "ZPOPMAX k 1700": ZADD,
    "ZREMRANGEBYSCORE k 100 1500": ZADD,
    "SPOP k 1400": f"SADD k {NUMBERS}",
    "LREM k 0 none": f"RPUSH k {NUMBERS} {NUMBERS}",
    "LINSERT k BEFORE none v": f"RPUSH k {NUMBERS} {NUMBERS}",
    "LTRIM k 0 9": f"RPUSH k {NUMBERS} {NUMBERS}",
    "XGROUP DELCONSUMER k g a": PENDING,
    "XTRIM k MAXLEN 0 DELREF": PENDING,
}


@pytest.mark.slow
@pytest.mark.parametrize("call", LONG_WRITES)
def test_long_writes_to_paged_values_report_their_progress(call: str) -> None:
    pair, reports = Pair(0, 1 << 30, (64, 64)), []
    pair.run(f"{LONG_WRITES[call]}")
    pair.stored.keyspace.used_bytes()
    pair.run("SET other v")
    assert pair.stored.keyspace.peek(b"k").is_paged()
    pair.stored.budget.limit_bytes = 0
    pair.stored.keyspace.trim_cache()
    pair.stored.budget.progress.report = lambda: reports.append(True)
    pair.run(call)
    assert reports
