"""The CPU time of a unit, and the fixed cost of a turn."""

import contextlib
import dataclasses
import statistics
from collections import defaultdict
from collections.abc import Iterable

from bench.applications.scenarios import STANDALONE, WORKLOAD_NAMES
from bench.cpu.deployment import Cost, Deployment, deployed
from bench.cpu.script_workloads import SCRIPT_WORKLOADS
from bench.cpu.traffic import Traffic, traffic_of
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import BASELINE, PURE, REDIS, Figure

CONTROL = "control"
ALWAYS_WRITES = "rate limiter"  # each of its turns makes one log entry
LEFT_OUT = "# CPU in bursts leaves out checkpoints, compaction, AOF rewrites and periodic fsyncs"


def interquartile_mean(values: Iterable[float]) -> float:
    """Return the mean of the middle half of the values."""
    ordered = sorted(values)
    quarter = len(ordered) // 4
    return statistics.fmean(ordered[quarter : len(ordered) - quarter])


def fixed_cost_us(one: list[Cost], other: list[Cost]) -> float | None:
    """Return the CPU time of a turn, from bursts of the same work in different numbers of turns.

    The result is None unless the numbers differ by half, because noise would dominate it.
    """
    turns, other_turns = (interquartile_mean(cost.turns for cost in each) for each in (one, other))
    if max(turns, other_turns) <= 1.5 * min(turns, other_turns):
        return None
    pairs = zip(one, other, strict=True)
    return interquartile_mean(first.cpu_us - second.cpu_us for first, second in pairs) / (
        turns - other_turns
    )


class _Figures:
    """Collects the figures of a scenario, grouped by kind."""

    def __init__(self, bench: Bench) -> None:
        self._settings = bench.appendfsync + (", TLS" if bench.tls else "")
        self._kinds: dict[str, dict[str, Figure]] = defaultdict(dict)

    def add(self, kind: str, label: str, unit: str, build: Build, value: float | None) -> None:
        new = Figure(f"{kind}: {label}, {self._settings}", unit)
        figure = self._kinds[kind].setdefault(label, new)
        figure.commands["method"] = LEFT_OUT
        if value is not None:
            figure.add(build.name, value)

    def as_list(self) -> list[Figure]:
        return [figure for kind in self._kinds.values() for figure in kind.values()]


def _with_control(builds: list[Build]) -> list[Build]:
    """Put first the build that the others are compared with, and append a copy of it."""
    ordered = sorted(
        builds, key=lambda each: (each.is_redis, each.name == PURE, each.name != BASELINE)
    )
    return ordered + [Build(CONTROL, first.program, first.is_redis) for first in ordered[:1]]


def _bursts(
    bench: Bench, deployments: list[Deployment], traffic: Traffic
) -> dict[tuple[Build, int], list[Cost]]:
    """Return the costs by build and number of clients. All builds receive the same units."""
    costs = defaultdict(list)
    with contextlib.ExitStack() as stack:
        steps = traffic.warm_up(bench.bursts)
        for deployment in deployments:
            stack.enter_context(deployment.serving(traffic))
            deployment.send(steps)
        for _ in range(bench.bursts):
            for clients in bench.rng.sample(bench.clients, len(bench.clients)):
                steps = traffic.steps(clients, traffic.burst_units)
                for deployment in bench.rng.sample(deployments, len(deployments)):
                    costs[deployment.build, clients].append(deployment.burst(steps))
    return costs


def _add_costs(figures: _Figures, label: str, by_build: dict[Build, list[Cost]]) -> None:
    """Compare each burst with the first build's, so that a drift of the machine's speed cancels."""
    base = next(iter(by_build))
    base_us = interquartile_mean(cost.cpu_us for cost in by_build[base])
    for build, costs in by_build.items():
        pairs = zip(costs, by_build[base], strict=True)
        ratio = interquartile_mean(own.cpu_us / other.cpu_us for own, other in pairs)
        figures.add("CPU per unit", label, "µs", build, base_us * ratio)
        if build.is_redis == base.is_redis:
            figures.add(f"CPU relative to {base.name}", label, "%", build, 100 * ratio)
        if turns := interquartile_mean(cost.turns for cost in costs):
            figures.add("units per turn (respkv: per entry)", label, "", build, 1 / turns)


def unit_cpu(bench: Bench) -> list[Figure]:
    """Measure the CPU time per unit of each workload, and derive the fixed cost of a turn."""
    figures = _Figures(bench)
    builds = _with_control([build for build in bench.builds if build.name != REDIS])
    few, many = min(bench.clients), max(bench.clients)
    for number in range(bench.rounds if builds else 0):
        bench.say(f"CPU, {STANDALONE.name}, round {number + 1} of {bench.rounds}")
        with deployed(bench, builds) as deployments:
            for name in bench.workloads or WORKLOAD_NAMES:
                try:
                    costs = _bursts(bench, deployments, traffic_of(name, many))
                except RuntimeError as error:
                    raise SystemExit(f"{name}, {STANDALONE.name}: {error}") from error
                for clients in bench.clients:
                    by_build = {build: costs[build, clients] for build in builds}
                    label = dataclasses.replace(STANDALONE, connections=clients).label(name)
                    _add_costs(figures, label, by_build)
                if name == ALWAYS_WRITES and few < many:
                    for build in builds:
                        cost = fixed_cost_us(costs[build, few], costs[build, many])
                        figures.add(
                            "fixed CPU of a turn that writes", STANDALONE.name, "µs", build, cost
                        )
    return figures.as_list()


def script_cpu(bench: Bench) -> list[Figure]:
    """Measure the CPU time per unit of the workloads that use Lua's libraries."""
    return unit_cpu(dataclasses.replace(bench, workloads=[each.name for each in SCRIPT_WORKLOADS]))
