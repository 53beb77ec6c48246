"""Counts a standalone server's CPU instructions per request with Valgrind, for two installed builds.

python -m bench.micro.instructions OLD/bin/respkv NEW/bin/respkv [--applications]

These counts vary much less than rates do on a shared machine, but omit the kernel and cache misses.
The server is stopped while the clients send, so that every turn has the same requests. With several
nodes, timers dominate the counts: use `bench.micro.alternating`. On an overloaded machine, timers
and the slow log add up to a quarter.
"""

import argparse
import re
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random

from bench.applications.workloads import WORKLOADS, Unit, Workload
from bench.harness.client import Client
from bench.harness.processes import Build, Server, running
from respkv.wire.run import encode_command

LOADS = ((1, 1, 600), (32, 1, 100), (32, 16, 20))  # clients, pipeline, turns
APPLICATION_CLIENTS = 10
APPLICATION_TURNS = 150
WARM_UP_UNITS = 30_000  # so that most sessions exist, and are packed


class CountedBuild(Build):
    """A build that runs under Callgrind, which counts nothing until it is switched on."""

    def command(self, port: str, directory: str, policy: str, *more: str) -> list[str]:
        """Return the command line."""
        valgrind = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no"]
        return [*valgrind, *super().command(port, directory, policy, *more)]


def _control(server: Server, *request: str) -> str:
    """Send a request to the server's Callgrind, and return the reply."""
    command = ["vgdb", f"--pid={server.process.pid}", *request]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def _instructions(server: Server) -> int:
    status = _control(server, "status", "internal")
    return sum(map(int, re.findall(r"^events-\d+: (\d+)", status, re.MULTILINE)))


def _send(client: Client, unit: Unit) -> None:
    client.send_bytes(b"".join(map(encode_command, unit)))


def _turns(server: Server, clients: list[Client], turns: list[list[Unit]]) -> None:
    for units in turns:
        server.process.send_signal(signal.SIGSTOP)
        for client, unit in zip(clients, units, strict=True):
            _send(client, unit)
        server.process.send_signal(signal.SIGCONT)
        for client, unit in zip(clients, units, strict=True):
            for _ in unit:
                client.reply()


def _per_unit(server: Server, turns: list[list[Unit]], setup: Unit) -> float:
    """Return the instructions per unit. Each turn has one unit for each client."""
    warm_up = len(turns) // 6
    with ExitStack() as stack:
        clients = [stack.enter_context(Client(server.port)) for _ in turns[0]]
        _turns(server, clients, [[setup] * len(clients)])
        _control(server, "instrumentation", "on")
        _turns(server, clients, turns[:warm_up])
        before = _instructions(server)
        _turns(server, clients, turns[warm_up:])
        count = _instructions(server) - before
    return count / len(clients) / (len(turns) - warm_up)


def _strings(server: Server) -> Iterator[tuple[str, float]]:
    """Yield the instructions per request of each load."""
    for name, values in (("SET", [b"x" * 64]), ("GET", [])):
        for clients, depth, turns in LOADS:
            units = [
                [[name.encode(), b"%d:%d" % (number, at), *values] for at in range(depth)]
                for number in range(clients)
            ]
            count = _per_unit(server, [units] * turns, []) / depth
            yield f"{name}, {server.policy}, {clients} clients, pipeline of {depth}", count


def _application(workload: Workload, server: Server) -> Iterator[tuple[str, float]]:
    """Yield the instructions per unit of a synthetic workload, which needs a new server."""
    rng = Random(0)
    units = [workload.unit(rng, number) for number in range(WARM_UP_UNITS)]
    commands = [*workload.server_setup, *(argv for unit in units for argv in unit)]
    with Client(server.port) as client:
        _turns(server, [client], [[commands[at : at + 300]] for at in range(0, len(commands), 300)])
    turns = [
        [workload.unit(rng, WARM_UP_UNITS + number) for _ in range(APPLICATION_CLIENTS)]
        for number in range(APPLICATION_TURNS)
    ]
    yield workload.name, _per_unit(server, turns, workload.client_setup)


def _count_all(program: str, applications: bool) -> dict[str, float]:
    counts: dict[str, float] = {}
    runs: list[tuple[str, Callable[[Server], Iterator[tuple[str, float]]]]]
    if applications:
        runs = [("everysec", partial(_application, workload)) for workload in WORKLOADS]
    else:
        runs = [("everysec", _strings), ("always", _strings)]
    with tempfile.TemporaryDirectory(prefix="respkv-bench-") as scratch:
        for policy, measure in runs:
            with running(CountedBuild(program, program, False), Path(scratch), policy) as server:
                counts.update(measure(server))
    return counts


def main() -> None:
    """Print a Markdown table of both builds' counts."""
    parser = argparse.ArgumentParser(prog="python -m bench.micro.instructions")
    parser.add_argument("programs", nargs=2, metavar="RESPKV", help="the old and the new build")
    parser.add_argument(
        "--applications", action="store_true", help="count units of the application workloads"
    )
    arguments = parser.parse_args()
    old, new = [_count_all(program, arguments.applications) for program in arguments.programs]
    print("| instructions per request | old | new | ratio |\n|---|--:|--:|--:|")
    for name, count in old.items():
        print(f"| {name} | {count:,.0f} | {new[name]:,.0f} | {new[name] / count:.3f} |")


if __name__ == "__main__":
    main()
