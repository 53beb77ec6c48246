"""The reports of `python -m bench`."""

import json

import respkv
from bench.report import (
    BASELINE,
    COMPILED,
    ETCD,
    FASTEST,
    REDIS,
    VALKEY,
    Figure,
    Goal,
    as_json,
    baseline_table,
    missed_goals,
    table,
)


def figure(unit: str, goal: Goal, **medians: float) -> Figure:
    result = Figure("what", unit, {COMPILED: [goal]})
    names = {"redis": REDIS, "valkey": VALKEY, "etcd": ETCD, "compiled": COMPILED}
    for name, median in medians.items():
        result.add(names[name], median)
    return result


def test_the_fastest_peer_comes_first_and_is_the_reference() -> None:
    rate = figure("requests/s", Goal("≥", 1, FASTEST), redis=100, valkey=200, compiled=150)
    wait = figure("ms", Goal("≤", 2, FASTEST), redis=20, valkey=10, compiled=15)
    heads, _, rates, waits = table([rate, wait])
    assert heads.split(" | ")[2:] == [VALKEY, REDIS, COMPILED, "of the fastest peer |"]
    assert rates.endswith("| 200.0 | 100.0 | 150.0 | 0.75 |")
    assert waits.endswith("| 10.0 | 20.0 | 15.0 | 1.50 |")
    assert missed_goals([rate, wait]) == ["what, respkv compiled: ≥ 1 × the fastest peer NO"]


def test_ratios_to_a_baseline_are_taken_within_each_round() -> None:
    rate = Figure("what", "requests/s")
    assert baseline_table([rate]) == []
    rate.rounds = {BASELINE: [100, 50, 200], COMPILED: [90, 55, 200]}
    assert baseline_table([rate])[2] == "| what | requests/s | 1.000 | 0.90 to 1.10 |"


def test_a_target_relative_to_one_peer_uses_that_peer() -> None:
    rate = figure("requests/s", Goal("≥", 3, ETCD), redis=500, etcd=100, compiled=301)
    assert rate.verdict(COMPILED) == "≥ 3 × etcd yes"


def test_a_target_is_not_met_if_its_peer_was_not_measured() -> None:
    rate = Figure("rate", "requests/s", {COMPILED: [Goal("≥", 3, ETCD)]})
    rate.add(COMPILED, 1)
    assert rate.verdict(COMPILED) == "≥ 3 × etcd not compared"


def test_stored_results_name_the_version() -> None:
    about = json.loads(as_json([], {"commit": "abc"}))["about"]
    assert about == {"version": respkv.__version__, "commit": "abc"}
