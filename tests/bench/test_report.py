"""The reports of `python -m bench`."""

import json

import respkv
from bench.report import (
    BASELINE,
    COMPILED,
    REDIS,
    VALKEY,
    Figure,
    as_json,
    baseline_table,
    failures,
    table,
)


def figure(unit: str, **medians: float) -> Figure:
    result = Figure("what", unit)
    names = {"redis": REDIS, "valkey": VALKEY, "compiled": COMPILED}
    for name, median in medians.items():
        result.add(names[name], median)
    return result


def test_the_fastest_peer_comes_first_and_is_the_reference() -> None:
    rate = figure("requests/s", redis=100, valkey=200, compiled=150)
    wait = figure("ms", redis=20, valkey=10, compiled=15)
    heads, _, rates, waits = table([rate, wait])
    assert heads.split(" | ")[2:] == [VALKEY, REDIS, COMPILED, "of the fastest peer |"]
    assert rates.endswith("| 200.0 | 100.0 | 150.0 | 0.75 |")
    assert waits.endswith("| 10.0 | 20.0 | 15.0 | 1.50 |")


def test_ratios_to_a_baseline_are_taken_within_each_round() -> None:
    rate = Figure("what", "requests/s")
    assert baseline_table([rate]) == []
    rate.rounds = {BASELINE: [100, 50, 200], COMPILED: [90, 55, 200]}
    assert baseline_table([rate])[2] == "| what | requests/s | 1.000 | 0.90 to 1.10 |"


def test_only_failures_of_respkv_fail_a_run() -> None:
    refused = Figure("refused", "writes", counts_failures=True)
    refused.rounds = {REDIS: [5], COMPILED: [0]}
    assert failures([refused, figure("ms", redis=1, compiled=100)]) == []
    refused.rounds[COMPILED] = [2]
    assert failures([refused]) == ["refused, respkv compiled: 2"]


def test_stored_results_name_the_version() -> None:
    about = json.loads(as_json([], {"commit": "abc"}))["about"]
    assert about == {"version": respkv.__version__, "commit": "abc"}
