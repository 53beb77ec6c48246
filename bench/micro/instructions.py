"""Counts a standalone server's CPU instructions per request with Valgrind, for two installed builds.

python -m bench.micro.instructions OLD/bin/respkv NEW/bin/respkv

These counts vary much less than rates do on a shared machine, but omit the kernel and cache misses.
The server is stopped while the clients send, so that every turn has the same requests. With several
nodes, timers dominate the counts: use `bench.micro.alternating`.
"""

import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from bench.harness.client import Client
from bench.harness.processes import Build, Server, running
from respkv.wire.run import encode_command

LOADS = ((1, 1, 600), (32, 1, 100), (32, 16, 20))  # clients, pipeline, turns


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


def _turns(server: Server, sent: list[tuple[Client, bytes]], depth: int, count: int) -> None:
    for _ in range(count):
        server.process.send_signal(signal.SIGSTOP)
        for client, requests in sent:
            client.send(requests)
        server.process.send_signal(signal.SIGCONT)
        for client, _ in sent:
            for _ in range(depth):
                client.reply()


def _measure(server: Server) -> Iterator[tuple[str, float]]:
    """Yield the instructions per request of each load."""
    _control(server, "instrumentation", "on")
    for name, values in (("SET", [b"x" * 64]), ("GET", [])):
        for clients, depth, turns in LOADS:
            with ExitStack() as stack:
                sent = []
                for number in range(clients):
                    argvs = [
                        [name.encode(), b"%d:%d" % (number, at), *values] for at in range(depth)
                    ]
                    client = stack.enter_context(Client(server.port))
                    sent.append((client, b"".join(map(encode_command, argvs))))
                _turns(server, sent, depth, turns // 5)
                before = _instructions(server)
                _turns(server, sent, depth, turns)
                count = (_instructions(server) - before) / (clients * depth * turns)
            yield f"{name}, {server.policy}, {clients} clients, pipeline of {depth}", count


def _count_all(program: str) -> dict[str, float]:
    counts: dict[str, float] = {}
    with tempfile.TemporaryDirectory(prefix="respkv-bench-") as scratch:
        for policy in ("everysec", "always"):
            with running(CountedBuild(program, program, False), Path(scratch), policy) as server:
                counts.update(_measure(server))
    return counts


def main() -> None:
    """Print a Markdown table of both builds' counts."""
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    old, new = map(_count_all, sys.argv[1:])
    print("| instructions per request | old | new | ratio |\n|---|--:|--:|--:|")
    for name, count in old.items():
        print(f"| {name} | {count:,.0f} | {new[name]:,.0f} | {new[name] / count:.3f} |")


if __name__ == "__main__":
    main()
