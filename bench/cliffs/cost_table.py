"""Measures the families: the server's CPU time for one call of a row, in pipelines.

All builds get the same calls, and take turns after each pipeline, so that a drift of the machine's
speed cancels. Records are in the page cache.
"""

import contextlib
import time
from collections.abc import Iterator, Sequence
from itertools import count, islice
from random import Random

from bench.cliffs.families import FAMILIES, JOB, VALUE, Family, place
from bench.cliffs.scenario import POLICY, TICK_SECONDS, Session, connected, no_checkpoints
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import Figure
from respkv.data.wire.run import encode_command

PIPELINES = 4  # of a row; the second cheapest counts
PIPELINE_SECONDS = 0.01
PIPELINE_CALLS_MAX = 100
FILL_BYTES = 20_000  # in one pipeline
SLOW_SECONDS = 0.25  # a call that takes longer is not repeated
SETTLED_SECONDS = 0.002  # a cheaper call leaves little to the background
IDLE_SECONDS = 0.005  # of CPU time in a tick; the timers of an idle server take 1 to 4 ms
SETTLING_TICKS_MAX = 50
WRITTEN, MEMORY = TOTALS = "(written so far)", "(memory)"  # they depend on all rows
TOTAL_RESOLUTION_MB = 2
ONCE_RESOLUTION_US = 1_000  # a single sample, which includes a part of the server's timers
_LUA = "EVAL return(redis.call(unpack(ARGV))) 1 k "

Costs = list[float]  # one for each build


def cost_table(bench: Bench, families: Sequence[Family] = FAMILIES) -> list[Figure]:
    """Measure each row at each size of its family."""
    figures: dict[str, Figure] = {}
    for number in range(bench.rounds):
        builds = bench.builds_of_round(number)
        for family in families:
            bench.say(f"cost table, {family.name}, round {number + 1} of {bench.rounds}")
            with contextlib.ExitStack() as stack:
                links = [
                    stack.enter_context(connected(each, bench, *_options(each, family)))
                    for each in builds
                ]
                for size in family.sizes:
                    sessions = [Session(*link, size) for link in links]
                    for row, unit, costs in _measure(family, size, sessions):
                        name = row_name(family, row, size)
                        figure = figures.setdefault(
                            name, Figure(name, unit, resolution=_resolution(row))
                        )
                        for build, cost in zip(builds, costs, strict=True):
                            figure.add(build.name, cost * 1e6 if unit == "µs" else cost)
                            figure.commands[build.name] = build.command_line(
                                POLICY, *_options(build, family)
                            )
    return list(figures.values())


def row_name(family: Family, row: str, size: int) -> str:
    """Return the name of a row's figure."""
    return f"{family.name}: {row}, n = {size:,}"


def _resolution(row: str) -> float:
    if row in TOTALS:
        return TOTAL_RESOLUTION_MB
    return ONCE_RESOLUTION_US if row.startswith("once ") else 0


def _options(build: Build, family: Family) -> list[str]:
    cache = ["--cache-memory", family.cache] if family.cache and not build.is_redis else []
    return [*no_checkpoints(build), *cache]


def _measure(
    family: Family, size: int, sessions: list[Session]
) -> Iterator[tuple[str, str, Costs]]:
    if "Lua " in family.text:  # otherwise starting Lua would shorten the first row's pipelines
        _send(sessions, ["EVAL return(1) 0"])
    _settle(sessions)
    filled = _total([_send(sessions, lines) for lines in _fill_pipelines(family, size)], size)
    yield "(fill, divided by n)", "µs", filled
    _save(sessions)
    unused = count(size)
    for row in family.rows():
        calls = _calls(row, size, unused)
        if family.calls:
            _mean_cost(sessions, calls, family.calls)  # warms the cache
            yield row, "µs", _mean_cost(sessions, calls, family.calls)
        else:
            yield row, "µs", _usual_cost(sessions, calls, row.startswith("once "))
    if family.calls:
        _save(sessions)
        yield WRITTEN, "MB", [each.server.device_written_bytes() / 1e6 for each in sessions]
    yield MEMORY, "MB", [each.server.resident_bytes(["Anon"]) / 1e6 for each in sessions]


def _fill_pipelines(family: Family, size: int) -> Iterator[list[str]]:
    for fill in family.fills:
        lines = iter(fill(size))
        for first in lines:
            yield [first, *islice(lines, min(FILL_BYTES // len(first), 2 * PIPELINE_CALLS_MAX))]


def _calls(row: str, size: int, unused: Iterator[int]) -> Iterator[str]:
    template, rng, half = row.removeprefix("once ").replace("Lua ", _LUA), Random(row), size // 2
    for up, new in enumerate(unused):
        at = rng.randrange(1, size - 9)
        yield template.format(
            n=size, half=half, at=at, end=at + 9, other=rng.randrange(size), new=new, up=up,
            down=half - 1 - up, key=at // 1_000, field=at % 1_000, place=place(rng, size),
            value=VALUE, job=JOB,
        )  # fmt: skip


def _mean_cost(sessions: list[Session], calls: Iterator[str], number: int) -> Costs:
    pipelines = [
        list(islice(calls, PIPELINE_CALLS_MAX)) for _ in range(number // PIPELINE_CALLS_MAX)
    ]
    return _total([_send(sessions, lines) for lines in pipelines], number)


def _usual_cost(sessions: list[Session], calls: Iterator[str], is_once: bool) -> Costs:
    """A single call counts with the work that it leaves to the background."""
    first = [next(calls)]
    if is_once:  # one at a time, or a build's background work would pass during the next one's call
        return [sum(_send([each], first) + _settle([each])) for each in sessions]
    costs = _send(sessions, first)
    if max(costs) > SLOW_SECONDS:
        return _total([costs, _settle(sessions)], 1)
    samples = []
    for _ in range(PIPELINES):
        number = min(int(PIPELINE_SECONDS / max(costs)) + 1, PIPELINE_CALLS_MAX)
        costs = _total([_send(sessions, list(islice(calls, number)))], number)
        samples.append(costs)
    if max(costs) > SETTLED_SECONDS:
        _settle(sessions)
    return [sorted(each)[1] for each in zip(*samples, strict=True)]


def _total(parts: list[Costs], divisor: int) -> Costs:
    return [sum(each) / divisor for each in zip(*parts, strict=True)]


def _send(sessions: list[Session], lines: list[str]) -> Costs:
    requests = [encode_command(each.split()) for each in ";".join(lines).encode().split(b";")]
    return [session.cpu_seconds(requests) for session in sessions]


def _save(sessions: list[Session]) -> None:
    for session in sessions:
        session.server.snapshot()
    _settle(sessions)


def _settle(sessions: list[Session]) -> Costs:
    """Wait for background work, such as freeing a value; return its CPU time above idleness."""
    ticks: list[Costs] = []
    while not ticks or (any(ticks[-1]) and len(ticks) < SETTLING_TICKS_MAX):
        before = {each.server: each.server.cpu_seconds() for each in sessions}
        time.sleep(TICK_SECONDS)
        used = [server.cpu_seconds() - seconds for server, seconds in before.items()]
        ticks.append([max(seconds - IDLE_SECONDS, 0) for seconds in used])
    return _total(ticks, 1)
