"""The CPU time of a unit, and the fixed costs of a turn and of a log entry."""

import contextlib
import dataclasses
import statistics
from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import partial

from bench.applications.scenarios import CLUSTER, REPLICATED, STANDALONE, WORKLOAD_NAMES, Mode
from bench.cpu.deployment import Cost, Deployment, deployed
from bench.cpu.traffic import Step, Traffic, encoded, traffic_of
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.harness.three_nodes import RespkvNodes, even_tags
from bench.report import BASELINE, PURE, REDIS, Figure
from respkv.keyspace.slots import slot_of

CONTROL = "control"
ALWAYS_WRITES = "rate limiter"  # each of its turns makes one log entry
LEFT_OUT = "# CPU in bursts leaves out checkpoints, compaction, AOF rewrites and periodic fsyncs"
ENTRY_PARTITIONS = 32  # a power of two, which every release accepts
ENTRY_SETS = 8  # a node leads at least as many partitions
ENTRY_STEPS = 10  # in a burst
MANY_PARTITIONS = dataclasses.replace(
    CLUSTER,
    respkv=lambda build, home: RespkvNodes(
        build, home, "--cluster-partitions", str(ENTRY_PARTITIONS)
    ),
)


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


def unit_cpu(mode: Mode, bench: Bench) -> list[Figure]:
    """Measure the CPU time per unit of each workload, and derive the fixed cost of a turn."""
    figures = _Figures(bench)
    builds = _with_control([build for build in bench.builds if build.name != REDIS])
    few, many = min(bench.clients), max(bench.clients)
    for number in range(bench.rounds if builds else 0):
        bench.say(f"CPU, {mode.name}, round {number + 1} of {bench.rounds}")
        with deployed(bench, mode, builds) as deployments:
            for name in bench.workloads or WORKLOAD_NAMES:
                try:
                    costs = _bursts(bench, deployments, traffic_of(name, many, mode is CLUSTER))
                except RuntimeError as error:
                    raise SystemExit(f"{name}, {mode.name}: {error}") from error
                for clients in bench.clients:
                    by_build = {build: costs[build, clients] for build in builds}
                    label = dataclasses.replace(mode, connections=clients).label(name)
                    _add_costs(figures, label, by_build)
                if name == ALWAYS_WRITES and mode is STANDALONE and few < many:
                    for build in builds:
                        cost = fixed_cost_us(costs[build, few], costs[build, many])
                        figures.add("fixed CPU of a turn that writes", mode.name, "µs", build, cost)
    return figures.as_list()


def _sets(tags: list[bytes]) -> Step:
    unit = [[b"SET", b"{%b}%d" % (tag, number), b"x" * 64] for number, tag in enumerate(tags)]
    return [encoded(0, slot_of(tags[0]), unit)]


def _entry_steps(deployment: Deployment) -> list[Step]:
    """Return pipelines for one node: one SET, several in one partition, and one in each."""
    leaders = deployment.leaders
    tags = [tag.encode() for tag in even_tags(ENTRY_PARTITIONS)]
    led = [tag for tag in tags if leaders[slot_of(tag)] == leaders[0]][:ENTRY_SETS]
    return [_sets(led[:1]), _sets(led[:1] * len(led)), _sets(led)]


def entry_cpu(bench: Bench) -> list[Figure]:
    """Measure the CPU time of a log entry, summed over its three replicas."""
    figures = _Figures(bench)
    builds = _with_control(bench.respkv_builds())
    for mode in [REPLICATED, MANY_PARTITIONS] * bench.rounds:
        bench.say(f"CPU of an entry, {mode.name}")
        with deployed(bench, mode, builds) as deployments, contextlib.ExitStack() as stack:
            loads: list[tuple[Deployment, Step, list[Cost]]] = []
            for deployment in deployments:
                stack.enter_context(deployment.serving(Traffic([], [], [])))
                steps = _entry_steps(deployment)[: 1 if mode is REPLICATED else None]
                loads += [(deployment, step, []) for step in steps]
            for _ in range(bench.bursts):
                for deployment, step, costs in bench.rng.sample(loads, len(loads)):
                    costs.append(deployment.burst([step] * ENTRY_STEPS))
        for build in builds:
            alone, *pipelines = [costs for each, _, costs in loads if each.build is build]
            cpu_us = interquartile_mean(cost.cpu_us for cost in alone)
            figures.add(
                "CPU of an entry with one SET and its turns", mode.name, "µs", build, cpu_us
            )
            if pipelines:
                further = fixed_cost_us(*pipelines)
                figures.add("CPU of a further entry in a turn", mode.name, "µs", build, further)
    return figures.as_list()


CPU: dict[str, Callable[[Bench], list[Figure]]] = {
    "cpu": partial(unit_cpu, STANDALONE),
    "cpu-replicated": partial(unit_cpu, REPLICATED),
    "cpu-cluster": partial(unit_cpu, CLUSTER),
    "cpu-entry": entry_cpu,
}
