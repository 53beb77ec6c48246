"""The scenario `tls`: the rate over TLS, relative to that over TCP on the same server."""

from bench.harness.bench import Bench
from bench.harness.driver import drive, driver_command_line
from bench.harness.processes import running
from bench.report import Figure
from tests.harness.certificates import Authority
from tests.harness.ports import listening_port

POLICY = "everysec"
LOAD = ["-c", "50", "-d", "64", "-r", "10000", "-t", "set"]
TRIAL_REQUESTS = 20_000


def tls(bench: Bench) -> list[Figure]:
    """Compare two consecutive runs in each round, in alternating order."""
    figure = Figure("rate of SET at -P 1 by TLS", "× plain")
    figure.commands["driver"] = driver_command_line(LOAD)
    authority, port = Authority(bench.scratch), str(listening_port())
    own = authority.issue("server")
    options = ["--tls-port", port, "--tls-auth-clients", "no"]
    options += ["--tls-cert-file", own.cert, "--tls-key-file", own.key]
    loads = {"TCP": LOAD, "TLS": [*LOAD, "-p", port, "--tls", "--cacert", authority.cert]}
    for build in bench.builds:
        figure.commands[build.name] = build.command_line(POLICY)
        with running(build, bench.scratch, POLICY, *options) as server:
            requests = max(
                TRIAL_REQUESTS, int(drive(server, LOAD, TRIAL_REQUESTS).rps * bench.seconds)
            )
            for number in range(bench.rounds):
                order = sorted(loads, reverse=bool(number % 2))
                runs = {name: drive(server, loads[name], requests) for name in order}
                figure.add(build.name, runs["TLS"].rps / runs["TCP"].rps)
                figure.add_cpu(build.name, runs["TLS"])
    return [figure]
