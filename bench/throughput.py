"""The scenario `throughput`: redis-benchmark on a standalone server."""

from itertools import product

from bench.harness.bench import Bench
from bench.harness.driver import drive, driver_command_line
from bench.harness.processes import Build, running
from bench.report import Figure

POLICY = "always"
REQUESTS_BY_PIPELINE = {1: 200_000, 16: 1_000_000}


def throughput(bench: Bench) -> list[Figure]:
    """Measure SET and GET, with and without a pipeline."""
    figures = {
        (pipeline, test): Figure(f"{test.upper()} -P {pipeline}, {POLICY}", "requests/s")
        for pipeline, test in product(REQUESTS_BY_PIPELINE, ("set", "get"))
    }

    def measure(build: Build) -> None:
        with running(build, bench.scratch, POLICY) as server:
            for (pipeline, test), figure in figures.items():
                options = ["-c", "50", "-d", "64", "-r", "100000", "-t", test, "-P", str(pipeline)]
                requests = REQUESTS_BY_PIPELINE[pipeline]
                figure.add_run(build.name, drive(server, options, requests), "rps")
                figure.commands[build.name] = build.command_line(POLICY)
                figure.commands["driver"] = f"{driver_command_line(options)} -n {requests}"

    bench.run_rounds("throughput", measure)
    return list(figures.values())
