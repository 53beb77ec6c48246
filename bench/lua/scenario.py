"""The `scripts` scenario: CPU per call, cost on followers, and delay to other clients."""

from bench.harness.bench import Bench
from bench.harness.client import Client, fill
from bench.harness.driver import drive_for, driver_command_line
from bench.harness.processes import Build, running
from bench.lua.calls import EVAL, EVALSHA, GET, KEYS, RANDOM, SET, VALUE
from bench.lua.followers import followers
from bench.lua.long_read import long_read
from bench.lua.readers import gets_during_writes
from bench.report import Figure

POLICY = "everysec"
PIPELINES = (1, 16)


def scripts(bench: Bench) -> list[Figure]:
    """Run all script benchmarks."""
    return [*call_cpu(bench), *followers(bench), *long_read(bench), *gets_during_writes(bench)]


def call_cpu(bench: Bench) -> list[Figure]:
    """Measure the CPU time of a one-command script, over all processes of a server."""
    plans = []
    for call in (GET, SET):
        for form in (EVAL, EVALSHA):
            for pipeline in PIPELINES:
                name = f"CPU of {form} of {call.name} at -P {pipeline}, {POLICY}"
                options = ["-c", "50", "-P", str(pipeline), *RANDOM]
                plans.append((Figure(name, "µs"), options, call.scripted(form)))

    def measure(build: Build) -> None:
        with running(build, bench.scratch, POLICY) as server:
            fill(server.port, KEYS, VALUE.encode())
            with Client(server.port) as client:
                for call in (GET, SET):
                    client.call(b"SCRIPT", b"LOAD", call.script.encode())
            for figure, options, command in plans:
                run = drive_for(server, options, bench.seconds, *command)
                figure.add_run(build.name, run, "server_cpu_us")
                figure.commands[build.name] = build.command_line(POLICY)
                figure.commands["driver"] = driver_command_line([*options, *command])

    bench.run_rounds("scripts", measure)
    return [figure for figure, *_ in plans]
