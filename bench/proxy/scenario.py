"""The scenario `proxy`: each row on three new replicated nodes, with the proxy of their build."""

import signal
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from bench.harness.bench import Bench
from bench.harness.loads import Load
from bench.harness.processes import Build
from bench.overload.retry_storm import Clients
from bench.proxy import costs, pauses
from bench.proxy.costs import KEYS, SCRIPT_SHA, Value
from bench.proxy.site import Site, new_site
from bench.report import Figure

CLIENTS, PIPELINE, WINDOW, CROWD = 50, 16, 100, 2_000
FAULTS = {"kill": signal.SIGKILL, "stop": signal.SIGTERM, "freeze": signal.SIGSTOP}
ROLES = {"follower": False, "leader": True}
WRITES = {"set": ("SET", ""), "script": ("a script", f"-s {SCRIPT_SHA}")}
MIXES = {
    "set": ("SET", ""),
    "pages": ("90 % GETs of 20 kB", "-g 90"),
    "publish": ("10 % PUBLISH", "-p 10"),
}


class Row(NamedTuple):
    """A load or a fault, which yields some figures."""

    label: str
    measure: Callable[[Site], Iterable[Value]]
    has_tls: bool = False  # to the nodes


def _rows() -> Iterable[tuple[str, Row]]:
    for suffix, has_tls in ("", False), ("-tls", True):
        for mode in "get", "set":
            measure = partial(costs.proxy_cpu, Load(mode, CLIENTS, 1, KEYS))
            yield f"cpu-{mode}{suffix}", Row(f"{CLIENTS} clients, {mode.upper()}", measure, has_tls)
        yield f"connect{suffix}", Row("a connection for each SET", costs.connection_rate, has_tls)
    for suffix, pipeline in ("", 1), ("-pipeline", PIPELINE):
        for name, (what, options) in WRITES.items():
            measure = partial(costs.leader_cpu, Load("set", CLIENTS, pipeline, KEYS, options))
            yield f"leader-{name}{suffix}", Row(f"{what} at -P {pipeline}", measure)
    for name, (what, options) in MIXES.items():
        measure = partial(costs.rate, Load("set", 1, WINDOW, KEYS, f"-w {options}"))
        yield f"window-{name}", Row(f"{WINDOW} in flight, {what}", measure)
    yield "memory", Row("idle proxy", costs.idle_memory)
    for role, at_leader in ROLES.items():
        for name, fault in FAULTS.items():
            measure = partial(pauses.pause, fault, at_leader)
            yield f"{name}-{role}", Row(f"{name} of the {role}", measure)
        measure = partial(pauses.last_answer, Load("set", CROWD, 1, KEYS), at_leader)
        yield f"crowd-{role}", Row(f"{CROWD:,} clients, kill of the {role}", measure, True)
    measure = partial(costs.goodput, Clients(logs_in=True), 20)
    yield "storm", Row("retry storm with short timeouts", measure, True)
    measure = partial(costs.goodput, Clients(logs_in=True, timeout_seconds=1), 6)
    yield "slow-storm", Row("retry storm with timeouts of 1 s", measure, True)


ROWS = dict(_rows())


def proxy(bench: Bench) -> list[Figure]:
    """Measure the selected rows with each build of respkv."""
    bench = replace(bench, builds=bench.respkv_builds())
    return [figure for name in bench.rows_among(ROWS) for figure in _figures(bench, ROWS[name])]


def _figures(bench: Bench, row: Row) -> list[Figure]:
    label = row.label + ", TLS" * row.has_tls
    figures: dict[str, Figure] = {}

    def measure(build: Build) -> None:
        with new_site(bench, build, row.has_tls) as site:
            for name, unit, value, run in row.measure(site):
                figure = figures.setdefault(name, Figure(f"{label}: {name}", unit))
                figure.add(build.name, value)
                figure.commands |= site.commands
                if run:
                    figure.add_cpu(build.name, run)

    bench.run_rounds(label, measure)
    return list(figures.values())
