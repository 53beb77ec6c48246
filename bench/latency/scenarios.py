"""The scenario `latency`: writes from three zones, at fixed rates and in a closed loop."""

from bench.applications.driver import replay
from bench.applications.units import prepare_streams
from bench.harness.bench import Bench
from bench.harness.client import percentile
from bench.harness.processes import Build
from bench.latency.loads import KEYS, Mix, deployed, script, write
from bench.report import Figure
from bench.storage.meters import Figures

CLIENTS = 32
SHARES = {"median": 0.5, "p99": 0.99}


def latency(bench: Bench) -> list[Figure]:
    """Measure SETs in an open loop at each rate, and scripts in a closed loop."""
    mix = Mix(bench.scratch / "sets.units", [write])
    loops = {rate: Figures(f"{rate:,} SETs/s") for rate in bench.rates}
    units = prepare_streams([script], bench.scratch / "closed.units", CLIENTS, KEYS)
    closed = Figure(f"scripts of {CLIENTS} clients", "requests/s")

    def measure(build: Build) -> None:
        with deployed(bench, build) as nodes:
            for rate, figures in loops.items():
                found = mix.send(bench, nodes, rate)
                for name, share in SHARES.items():
                    figures.add(build, name, percentile(found.of(0), share), "ms")
                run = found.run
                figures.add(build, "all served", run.rps, "requests/s").add_cpu(build.name, run)
                figures.add(build, "CPU of all nodes", run.rps * run.server_cpu_us / 1e6, "cores")
            closed.add_run(build.name, replay(nodes, units, bench.seconds).run, "rps")
            closed.commands[build.name] = nodes.command_line()
            closed.commands[f"clients of {build.name}"] = nodes.describe_clients()

    bench.run_rounds("latency", measure)
    return [*(figure for figures in loops.values() for figure in figures.all()), closed]
