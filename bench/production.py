"""What TLS, the records of slow commands, and functions cost.

Each figure compares two short runs on one server, right after each other and in changing order: a
busy machine moves both alike.
"""

import math
from dataclasses import dataclass, field

from bench.harness.bench import Bench
from bench.harness.client import Client, fill
from bench.harness.driver import Run, drive, shown
from bench.harness.processes import Build, Server, running
from bench.lua.calls import EVALSHA, FCALL, GET, KEYS, RANDOM, SET, VALUE
from bench.report import Asked, Figure, of_both
from tests.harness.certificates import Authority
from tests.harness.ports import listening_port

POLICY = "everysec"
RUNS_IN_SECONDS = 8  # so many runs share the time of one measurement of other scenarios
TRIAL_REQUESTS = 8_000
TLS_LENGTH = 8  # its runs are longer and fewer, or 50 handshakes would be much of each
TLS_SHARES = {16: 0.8, 1: 0.55}  # by pipeline
USUAL = "slowlog-log-slower-than 10000 latency-monitor-threshold 0 latency-tracking yes"
RECORDING = "slowlog-log-slower-than 10000 latency-monitor-threshold 10 latency-tracking yes"
# Calls and their time are counted all the same, as in Redis: commandstats has no switch.
NOT_RECORDING = "slowlog-log-slower-than -1 latency-monitor-threshold 0 latency-tracking no"


@dataclass
class Side:
    """One of two things that are compared."""

    command: list[str]
    options: list[str] = field(default_factory=list)  # of the driver
    settings: str = USUAL  # of the server


@dataclass
class Pair:
    """Its figure is a `value` of the runs: that of `side` divided by that of `base`."""

    figure: Figure
    pipeline: int
    value: str
    base: Side
    side: Side
    length: int = 1  # of its runs, beside those of others

    def options(self) -> list[str]:
        """Return the driver's options for both."""
        return ["-c", "50", "-P", str(self.pipeline), *RANDOM]

    def run(self, server: Server, side: Side, requests: int) -> Run:
        """Measure one of them."""
        with Client(server.port) as client:
            client.call(b"CONFIG", b"SET", *side.settings.encode().split())
        return drive(server, [*self.options(), *side.options], requests, *side.command)


def production(bench: Bench) -> list[Figure]:
    """TLS beside plain connections, SLOWLOG and LATENCY on and off, FCALL beside EVALSHA."""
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


def _pairs(by_tls: list[str]) -> list[Pair]:
    pairs = []
    for call in (SET, GET):
        alone = call.alone()
        for pipeline, share in TLS_SHARES.items():
            what = f"{call.name} at -P {pipeline}"
            figure = Figure(f"rate of {what} by TLS", "× plain", of_both(Asked("≥", share)))
            pairs.append(
                Pair(figure, pipeline, "rps", Side(alone), Side(alone, by_tls), TLS_LENGTH)
            )
            name = f"CPU of {what} with SLOWLOG and LATENCY"
            figure = Figure(name, "× without", of_both(Asked("≤", 1.02)))
            sides = Side(alone, settings=NOT_RECORDING), Side(alone, settings=RECORDING)
            pairs.append(Pair(figure, pipeline, "server_cpu_us", *sides))
        name = f"CPU of FCALL of {call.name} at -P 16"
        figure = Figure(name, "× EVALSHA", of_both(Asked("≤", 1)))
        sides = Side(call.by(EVALSHA)), Side(call.by(FCALL))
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
    figure.commands[build.name] = build.shown(POLICY)
    figure.commands["driver"] = shown([*pair.options(), *pair.side.command])
