"""A write that works through a backlog keeps the watchdog from ending the process."""

from tests.storage.pair import Pair

ENTRIES = 2_100


def test_long_deliveries_report_their_progress() -> None:
    pair, reports = Pair(0, 1 << 30), []
    pair.run("XGROUP CREATE k g 0 MKSTREAM")
    pair.run("; ".join(f"XADD k {number}-1 f {'v' * 50}" for number in range(ENTRIES)))
    pair.stored.keyspace.node.on_progress = lambda: reports.append(True)
    for call, is_long in (
        ("XREADGROUP GROUP g a COUNT 10 STREAMS k >", False),
        ("XREADGROUP GROUP g a STREAMS k >", True),
        ("XREADGROUP GROUP g a STREAMS k 0", True),
        (f"XAUTOCLAIM k g b 0 0 COUNT {ENTRIES} JUSTID", True),
    ):
        reports.clear()
        pair.run(call)
        assert len(reports) >= 2 if is_long else not reports, call
