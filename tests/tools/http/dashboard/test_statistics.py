"""The arithmetic behind the charts and the clock offsets."""

import pytest

from respkv.data.keyspace.command_stats import CommandStats
from respkv.server.node.stats.activity import activity_fields
from respkv.tools.admin.survey import Survey
from respkv.tools.http.overview.activity import Activity
from respkv.tools.http.overview.clock_offsets import ClockOffsets
from respkv.tools.http.overview.collector import NodeInfo
from respkv.tools.http.overview.history import History


def writes(histogram: str) -> Activity:
    return Activity.from_info({"write_wait_histogram_usec": histogram}, {})


def overview(time: float, state: str = "ok"):
    return {"time": time, "state": state, "nodes": [], "partitions": []}


def test_percentiles_cover_only_the_writes_since_the_previous_poll():
    stats = CommandStats(clock=lambda: 0.0)
    stats.counts_durations = True
    stats.record_wait(stats.waits.write, 10_000, -0.0001)
    before = Activity.from_info(activity_fields(stats, []), {})
    stats.record_wait(stats.waits.write, 98, -0.002)
    stats.record_wait(stats.waits.write, 2, -3.0)
    recent = Activity.from_info(activity_fields(stats, []), {}).since(before)
    assert 2 <= recent.write_percentile_ms(50) <= 2 * 1.125
    assert 3000 <= recent.write_percentile_ms(99) <= 3000 * 1.125
    assert before.since(before).write_percentile_ms(50) is None


def test_reads_that_did_not_wait_count_too():
    fields = {"read_execution_histogram_usec": "10=100", "read_wait_histogram_usec": "5000=2"}
    reads = Activity.from_info(fields, {})
    assert (reads.read_percentile_ms(50), reads.read_percentile_ms(99)) == (0.01, 5.01)


def test_an_hour_keeps_a_short_outage_and_the_slow_writes_of_one_node():
    history = History()
    for time in range(5, 3605, 5):
        activity = {"a": writes("1000=100"), "b": writes("80000=9" if time == 20 else "")}
        history.add(overview(time, "down" if time == 20 else "ok"), activity, 5)
    points = history.points(3600, 0)
    assert len(points) == 240
    found = [(each["was_down"], each["write_p50_ms"], each["write_p99_ms"]) for each in points[:3]]
    assert found == [(False, 1, 1), (True, 1, 80), (False, 1, 1)]


def test_a_rate_is_unknown_while_no_node_answers():
    history = History()
    history.add(overview(1), {"a": Activity()}, 1)
    history.add(overview(2, "down"), {}, 1)
    assert [point["writes_per_second"] for point in history.points(60, 0)] == [0, None]


@pytest.mark.parametrize(("unreachable", "leads"), [("", True), ("2/4", True), ("2/3", False)])
def test_a_leader_without_a_quorum_of_voters_does_not_count(unreachable, leads):
    node = NodeInfo(
        f"unreachable_nodes:{unreachable}\r\nvoter_sets:1/2/3,1/4/5\r\n"
        "partition0:role=leader,leader=1,lag=2:0/3:0/4:9"  # node 4 is a learner
    )
    survey = Survey({"a": "host:1"}, {"a": node.fields})
    assert survey.leads("a", node.partitions[0]) == leads


@pytest.mark.parametrize(("reading", "offset_ms"), [((-0.001, 0.6), 0), ((29.999, 30.001), 30_000)])
def test_a_slow_reply_is_no_clock_offset_but_a_clock_that_was_set_is(reading, offset_ms):
    clocks, exact = ClockOffsets(), dict.fromkeys("abc", (-0.001, 0.001))
    clocks.update(exact)
    assert clocks.update(exact | {"c": reading}) == {"a": (0, 2), "b": (0, 2), "c": (offset_ms, 2)}


def test_the_wait_for_admission_is_the_mean_of_those_that_waited():
    history, node = History(), {"id": "a", "up": True, "memory_bytes": 1}
    for time, fields in enumerate([{}, {"admissions_waited": "4", "admission_wait_seconds": "1"}]):
        history.add(
            overview(time + 1) | {"nodes": [node]}, {"a": Activity.from_info(fields, {})}, 1
        )
    assert [each["nodes"]["a"]["admission_ms"] for each in history.points(60, 0)] == [None, 250]
