"""Overhead of TLS, of SLOWLOG and LATENCY tracking, and of functions.

Each figure compares two short consecutive runs on one server, in alternating order, so that
background load affects both alike.
"""

import math
from dataclasses import dataclass, field

from bench.harness.bench import Bench
from bench.harness.client import Client, fill
from bench.harness.driver import Run, drive, driver_command_line
from bench.harness.processes import Build, Server, running
from bench.harness.script_calls import EVALSHA, FCALL, GET, KEYS, RANDOM, SET, VALUE
from bench.report import Figure
from tests.harness.certificates import Authority
from tests.harness.ports import listening_port

POLICY = "everysec"
RUNS_IN_SECONDS = 8  # each run lasts --seconds divided by this
TRIAL_REQUESTS = 8_000
TLS_LENGTH = 8  # TLS runs are longer and fewer, or the 50 handshakes would dominate
DEFAULT_SETTINGS = "slowlog-log-slower-than 10000 latency-monitor-threshold 0 latency-tracking yes"
RECORDING = "slowlog-log-slower-than 10000 latency-monitor-threshold 10 latency-tracking yes"
# Calls and their durations are still counted, as in Redis: commandstats cannot be disabled.
NOT_RECORDING = "slowlog-log-slower-than -1 latency-monitor-threshold 0 latency-tracking no"


@dataclass
class Side:
    """One side of a comparison."""

    command: list[str]
    options: list[str] = field(default_factory=list)  # for redis-benchmark
    settings: str = DEFAULT_SETTINGS  # for CONFIG SET


@dataclass
class Pair:
    """A comparison: the `Run` attribute `value` of `side`, divided by that of `base`."""

    figure: Figure
    pipeline: int
    value: str
    base: Side
    side: Side
    length: int = 1  # multiplier of the run duration

    def options(self) -> list[str]:
        """Return the redis-benchmark options that both sides share."""
        return ["-c", "50", "-P", str(self.pipeline), *RANDOM]

    def run(self, server: Server, side: Side, requests: int) -> Run:
        """Measure one side."""
        with Client(server.port) as client:
            client.call(b"CONFIG", b"SET", *side.settings.encode().split())
        return drive(server, [*self.options(), *side.options], requests, *side.command)


def production(bench: Bench) -> list[Figure]:
    """Compare TLS with plain TCP, SLOWLOG and LATENCY on with off, and FCALL with EVALSHA."""
    authority, port = Authority(bench.scratch), str(listening_port())
    own = authority.issue("server")
    tls = ("--tls-port", port, "--tls-auth-clients", "no")
    files = ("--tls-cert-file", own.cert, "--tls-key-file", own.key)
    pairs = _pairs(["-p", port, "--tls", "--cacert", authority.cert])
    for build in bench.builds:
        with running(build, bench.scratch, POLICY, *tls, *files) as server:
            fill(server.port, KEYS, VALUE.encode())
            with Client(server.port) as client:
                for call in (GET, SET):
                    client.call(b"SCRIPT", b"LOAD", call.script.encode())
                    client.call(b"FUNCTION", b"LOAD", call.library.encode())
            for pair in pairs:
                _measure(bench, build, server, pair)
    return [pair.figure for pair in pairs]


def _pairs(tls_options: list[str]) -> list[Pair]:
    pairs = []
    for call in (SET, GET):
        alone = call.plain()
        for pipeline in (16, 1):
            label = f"{call.name} at -P {pipeline}"
            figure = Figure(f"rate of {label} by TLS", "× plain")
            pairs.append(
                Pair(figure, pipeline, "rps", Side(alone), Side(alone, tls_options), TLS_LENGTH)
            )
            name = f"CPU of {label} with SLOWLOG and LATENCY"
            figure = Figure(name, "× without")
            sides = Side(alone, settings=NOT_RECORDING), Side(alone, settings=RECORDING)
            pairs.append(Pair(figure, pipeline, "server_cpu_us", *sides))
        name = f"CPU of FCALL of {call.name} at -P 16"
        figure = Figure(name, "× EVALSHA")
        sides = Side(call.scripted(EVALSHA)), Side(call.scripted(FCALL))
        pairs.append(Pair(figure, 16, "server_cpu_us", *sides))
    return pairs


def _measure(bench: Bench, build: Build, server: Server, pair: Pair) -> None:
    figure = pair.figure
    bench.say(f"{figure.name}, {build.name}")
    rate = pair.run(server, pair.base, TRIAL_REQUESTS).rps
    requests = max(TRIAL_REQUESTS, int(rate * pair.length * bench.seconds / RUNS_IN_SECONDS))
    for number in range(math.ceil(bench.rounds / pair.length)):
        order = -1 if number % 2 else 1
        runs = [pair.run(server, side, requests) for side in (pair.base, pair.side)[::order]]
        base, side = runs[::order]
        figure.add(build.name, getattr(side, pair.value) / getattr(base, pair.value))
        figure.add_cpu(build.name, side)
    figure.commands[build.name] = build.command_line(POLICY)
    figure.commands["driver"] = driver_command_line([*pair.options(), *pair.side.command])
