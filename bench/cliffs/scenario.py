"""Measures the cases: the server's CPU time for one call, sent alone and answered in full.

The time includes parsing, logging and encoding the reply.
"""

import contextlib
import os
import socket
import time
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

from hiredis import Reader, ReplyError

from bench.cliffs.case import Argv, Case, expand
from bench.cliffs.commands import COMMANDS, fixture_commands, fixtures_of
from bench.cliffs.libraries import LIBRARIES
from bench.harness.bench import Bench
from bench.harness.client import FILL_COMMANDS, REPLY_TIMEOUT_SECONDS
from bench.harness.processes import Build, Server, running
from bench.report import BASELINE, Figure
from respkv.data.wire.run import encode_command

CASES = [*COMMANDS, *LIBRARIES]
POLICY = "no"
# A case is repeated until it has this many samples, or until it has used this much of the server's
# CPU time, its preparation included.
SAMPLES_MAX = 9
CASE_SECONDS = 0.05
RESOLUTION_US = 20  # each sample includes waking the server
# respkv frees large values at its next tick. Waiting for it keeps that work out of the first sample,
# which is the only one of a slow case.
LAZY_ABOVE = 10_000
TICK_SECONDS = 0.11
# A write without effect. A server may free the arguments of one write only at the next.
_WRITE = encode_command([b"DEL", b"absent"])


class PeerLacksCommand(Exception):
    """Redis and Valkey each lack some commands and options of the other, and so can a baseline."""


def cliffs(bench: Bench, cases: Sequence[Case] = CASES) -> list[Figure]:
    """Measure each case at each of its sizes."""
    plans: dict[int, list[tuple[Case, Figure]]] = {}
    for case in cases:
        for size in case.sizes:
            figure = Figure(case_name(case, size), "µs", resolution=RESOLUTION_US)
            plans.setdefault(size, []).append((case, figure))

    with contextlib.ExitStack() as stack:
        links = {
            build: stack.enter_context(connected(build, bench, *no_checkpoints(build)))
            for build in bench.builds
        }
        for number in range(bench.rounds):
            bench.say(f"cliffs, round {number + 1} of {bench.rounds}")
            for size, planned in plans.items():
                sessions = {build: Session(*links[build], size) for build in links}
                # The builds take turns in each case, so that a drift of the machine's speed cancels.
                for case, figure in planned:
                    for build in bench.builds_of_round(number):
                        with contextlib.suppress(PeerLacksCommand):
                            figure.add(build.name, sessions[build].cpu_us(case))
                        figure.commands[build.name] = build.command_line(
                            POLICY, *no_checkpoints(build)
                        )
    return [figure for planned in plans.values() for _, figure in planned]


def case_name(case: Case, size: int) -> str:
    """Return the name of a case's figure."""
    return f"CPU of {case.name}, n = {size:,}"


def no_checkpoints(build: Build) -> tuple[str, str]:
    """Return the option that keeps a server from writing snapshots."""
    if build.is_redis:
        return "--auto-aof-rewrite-percentage", "0"
    return "--snapshot-log-bytes", "64gb"


@contextlib.contextmanager
def connected(build: Build, bench: Bench, *options: str) -> Iterator[tuple[Server, socket.socket]]:
    """Run a server, and connect to it. All share one core, as virtual cores differ in speed."""
    with (
        running(build, bench.scratch, POLICY, *options) as server,
        socket.create_connection(("127.0.0.1", server.port), REPLY_TIMEOUT_SECONDS) as link,
    ):
        server.pin(min(os.sched_getaffinity(0)))
        yield server, link


class Session:
    """Runs cases of one size on a server, which it empties first."""

    def __init__(self, server: Server, link: socket.socket, size: int) -> None:
        self.server = server
        self._link = link
        self._size = size
        self._reader = Reader()
        self._created: set[str] = set()
        self._run([[b"FLUSHALL", b"SYNC"]])

    def cpu_us(self, case: Case) -> float:
        """Return the least CPU time of the case's call: other work only ever adds to a sample."""
        for name in fixtures_of(case):
            if name not in self._created:
                self._created.add(name)
                self._run(fixture_commands(name, self._size))
        before = [self._request(line) for line in case.before]
        request = self._request(case.line)
        samples: list[float] = []
        began = ended = self.server.cpu_seconds_when_idle()
        while len(samples) < SAMPLES_MAX and ended - began < CASE_SECONDS:
            self._exchange(before)
            if not samples and self._size > LAZY_ABOVE and not self.server.build.is_redis:
                time.sleep(TICK_SECONDS)
            if before:
                self._exchange([_WRITE])
            samples.append(self.cpu_seconds([request]))
            ended = self.server.cpu_seconds_when_idle()
        return min(samples) * 1e6

    def cpu_seconds(self, requests: list[bytes]) -> float:
        """Return the server's CPU time for a pipeline."""
        started = self.server.cpu_seconds_when_idle()
        self._exchange(requests)
        return self.server.cpu_seconds_when_idle() - started

    def _request(self, line: str) -> bytes:
        """Encode a line; a last word `{dump:key}` stands for the server's own DUMP of that key."""
        argv = expand(line, self._size)
        if argv[-1].startswith(b"{dump:"):
            [argv[-1]] = self._exchange([encode_command([b"DUMP", argv[-1][6:-1]])])
        return encode_command(argv)

    def _run(self, commands: Iterable[Argv]) -> None:
        requests = map(encode_command, commands)
        while pipeline := list(islice(requests, FILL_COMMANDS)):
            self._exchange(pipeline)

    def _exchange(self, requests: list[bytes]) -> list[Any]:
        """Send requests and return their replies.

        Raises:
            PeerLacksCommand: the server is a peer or the baseline, and lacks a command or an option.
            RuntimeError: a reply is another error, or the server has closed the connection.
        """
        self._link.sendall(b"".join(requests))
        build, replies = self.server.build, []
        for request in requests:
            while (reply := self._reader.gets()) is False:
                data = self._link.recv(1 << 18)
                if not data:
                    raise RuntimeError(
                        f"{build.name}: no reply to {request[:80]!r}:\n{self.server.log_end()}"
                    )
                self._reader.feed(data)
            if isinstance(reply, ReplyError):
                is_unknown = str(reply).startswith(("ERR unknown command", "ERR syntax error"))
                # In a pipeline, the remaining replies would stay unread.
                if is_unknown and (build.is_redis or build.name == BASELINE) and len(requests) == 1:
                    raise PeerLacksCommand
                raise RuntimeError(f"{build.name}: {request[:80]!r} failed: {reply}")
            replies.append(reply)
        return replies
