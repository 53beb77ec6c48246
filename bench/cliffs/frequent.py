"""Measures what clients send all the time beside data commands, and some work on whole values.

A figure is the CPU time of one operation in a pipeline: at a standalone server, and of all three
nodes of replicated mode if the client is at a follower. The builds take turns after each pipeline.
"""

import contextlib
import json
import resource
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import count, islice
from pathlib import Path

from hiredis import ReplyError

from bench.cliffs.scenario import POLICY, no_checkpoints
from bench.cliffs.searches import SEARCHES
from bench.harness.bench import Bench
from bench.harness.processes import Build, MeasuredProcess, running
from bench.harness.three_nodes import ReplicatedNodes, running_nodes
from bench.report import Figure
from tests.harness.client import Client, Command

STANDALONE, FOLLOWER = PLACES = "standalone", "at a follower"
CLIENTS = 1_000
PIPELINES = 6  # of a row; the second cheapest counts
PIPELINE_SECONDS = 0.01
PIPELINE_CALLS_MIN = 24  # so that the commit and the nodes' timers are a small part
PIPELINE_CALLS_MAX = 200
CONNECTIONS = 8  # that are opened at once
READERS = 10


@dataclass(frozen=True)
class Row:
    """Commands, separated by `;`. In them, `{i}` is the number of the call.

    A command with a `|` is split there, and not at its spaces.
    """

    line: str
    setup: Sequence[Command] = ()
    bystander: str = ""  # what each of `CLIENTS` other clients has sent; `{i}` is its number
    connects: bool = False  # each call has its own connection, and awaits each reply
    login: str = ""  # sent before the calls, and undone after them
    reader: str = (
        ""  # what each of `READERS` other clients sends before each call, which answers it
    )
    title: str = ""

    def name(self, place: str) -> str:
        """Return the name of the row's figure."""
        return f"CPU of {self.title or self.line}, {place}"


def _beside(line: str, clients: str, bystander: str) -> Row:
    return Row(line, bystander=bystander, title=f"{line} with {CLIENTS:,} {clients} clients")


_ITEMS = [{"id": at, "name": f"item{at}", "price": at % 97 + 0.5} for at in range(1_000)]
_DOCUMENT = ["JSON.SET d $ " + json.dumps({"items": _ITEMS}, separators=(",", ":"))]
_BITMAPS = [f"SET day{at} " + "ab"[at] * 100_000 for at in range(2)]
_KEYS = ["MSET " + " ".join([f"user:{at} 1" for at in range(1_000)])]
_PATTERNS = ["ACL SETUSER few on >secret +@all " + " ".join([f"~app{at}:*" for at in range(10)])]
_PLACES = [f"GEOADD places {at % 32 / 100} {at // 32 / 100} m{at}" for at in range(1_000)]
_LIBRARY = "#!lua name=l{0}\nredis.register_function('f{0}', function() end)"
_LIBRARIES = [("FUNCTION", "LOAD", "REPLACE", _LIBRARY.format(at)) for at in range(1_000)]


def _visitors(count: int) -> Row:
    setup = ["PFADD day " + " ".join([f"v{at}" for at in range(count)])]
    return Row("PFADD day v{i}", setup, title=f"PFADD of one element among {count:,}")


ROWS = [
    *map(Row, ("COMMAND", "COMMAND DOCS", "COMMAND INFO get", "INFO", "INFO server")),
    Row("INFO", [f"SETEX k{at} 9000 1" for at in range(1_000)], title="INFO with 1,000 TTLs"),
    _beside("INFO", "idle", "CLIENT SETNAME worker{i}"),
    _beside("INFO", "blocked", "BLPOP jobs{i} 600"),
    _beside("INFO", "subscribed", "SUBSCRIBE news{i}"),
    _beside("INFO", "watching", "WATCH key{i}"),
    _beside("CLIENT LIST", "idle", "CLIENT SETNAME worker{i}"),
    Row("AUTH app secret; GET a", ["ACL SETUSER app on >secret +@all ~*"], connects=True,
        title="connect, AUTH, GET, close"),
    Row("XADD q 1-{i} f v; XREADGROUP GROUP g c COUNT 1 STREAMS q >; XACK q g 1-{i}",
        ["XGROUP CREATE q g 0 MKSTREAM"], title="XADD, XREADGROUP and XACK of one job"),
    Row("BITCOUNT day0", _BITMAPS, title="BITCOUNT of 100 KB"),
    Row("BITOP AND both day0 day1", _BITMAPS, title="BITOP of 100 KB"),
    Row("BF.MADD seen " + " ".join([f"{{i}}-{at}" for at in range(100)]),
        ["BF.RESERVE seen 0.001 200000"], title="BF.MADD of 100 items"),
    Row("JSON.GET d $.items[?(@.id==7)]", _DOCUMENT, title="a JSON filter over 1,000 items"),
    Row("SCAN 0 MATCH user:7* COUNT 100", _KEYS),
    Row("SCAN 0 COUNT 100 TYPE hash", _KEYS),
    Row("WATCH c{i}; GET c{i}; MULTI; SET c{i} 1; EXEC", title="WATCH, GET and a transaction"),
    Row("; ".join([f"GET app{at}:{{i}}" for at in range(10)]), _PATTERNS, login="AUTH few secret",
        title="10 GETs by a user with 10 key patterns"),
    Row("XADD feed {i}-1 f v", reader="XREAD BLOCK 9000 STREAMS feed {i}-0",
        title=f"one entry for {READERS} clients in XREAD BLOCK"),
    *map(_visitors, (1_000, 10_000)),
    Row("GEOSEARCH places FROMLONLAT 0.1 0.1 BYRADIUS 3 km COUNT 10 WITHDIST", _PLACES,
        title="GEOSEARCH for the 10 nearest places"),
    Row("FUNCTION|LOAD|REPLACE|" + _LIBRARY.format(7), _LIBRARIES,  # last, as the libraries stay
        title="FUNCTION LOAD among 1,000 libraries"),
]  # fmt: skip
SEARCH_ROWS = [
    Row(line, setup, title=title) for setup, lines in SEARCHES for title, line in lines.items()
]


class UnknownCommand(Exception):
    """A peer lacks the commands of modules."""


def frequent(bench: Bench, rows: Sequence[Row] = ROWS, place: str = STANDALONE) -> list[Figure]:
    """Measure each row in one of `PLACES`."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    figures = [Figure(row.name(place), "µs") for row in rows]
    for number in range(bench.rounds):
        bench.say(f"frequent operations, {place}, round {number + 1} of {bench.rounds}")
        builds = [
            at for at in bench.builds_of_round(number) if place == STANDALONE or not at.is_redis
        ]
        with contextlib.ExitStack() as stack:
            targets = [stack.enter_context(_target(bench, build, place)) for build in builds]
            for row, figure in zip(rows, figures, strict=True):
                for target, seconds in _measure(row, targets).items():
                    figure.add(target.build.name, seconds * 1e6)
                    figure.commands[target.build.name] = target.command_line
    return figures


@dataclass(eq=False)
class _Target:
    """A client of the node at `port`, and the processes that work for it."""

    build: Build
    command_line: str
    port: int
    processes: Sequence[MeasuredProcess]
    client: Client
    setup: Sequence[Command] = ()  # of the last row; the next one may share its data
    readers: list[Client] = field(default_factory=list)

    def run(self, commands: Sequence[Command]) -> None:
        for reply in self.client.pipeline(*commands):
            _check(reply)

    def cpu_seconds(self, row: Row, numbers: list[int]) -> float:
        """Return the CPU time for each of these calls."""
        calls = [row.line.replace("{i}", str(number)).split("; ") for number in numbers]
        before = self._used_seconds()
        if row.connects:
            for first in range(0, len(calls), CONNECTIONS):
                self._run_on_new_connections(calls[first : first + CONNECTIONS])
        elif row.reader:
            for number, call in zip(numbers, calls, strict=True):
                self._run_for_readers(call, row.reader.replace("{i}", str(number)))
        else:
            lines = [line for call in calls for line in call]
            self.run([line.split("|") if "|" in line else line for line in lines])
        return (self._used_seconds() - before) / len(calls)

    def _run_for_readers(self, call: list[str], read: str) -> None:
        for reader in self.readers:
            reader.send_all(read)
        self.run(["PING"])  # the reads have arrived by then
        self.run(call)
        for reader in self.readers:
            _check(reader.reply())

    def _run_on_new_connections(self, calls: list[list[str]]) -> None:
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(Client(self.port)) for _ in calls]
            for commands in zip(*calls, strict=True):
                for client, command in zip(clients, commands, strict=True):
                    client.send_all(command)
                for client in clients:
                    _check(client.reply())

    def _used_seconds(self) -> float:
        return sum([each.cpu_seconds_when_idle() for each in self.processes])


def _check(reply: object) -> None:
    if isinstance(reply, ReplyError) or reply == "closed":
        is_unknown = str(reply).startswith("ERR unknown command")
        raise (UnknownCommand if is_unknown else RuntimeError)(reply)


@contextlib.contextmanager
def _target(bench: Bench, build: Build, place: str) -> Iterator[_Target]:
    options = no_checkpoints(build)
    if place == STANDALONE:
        with running(build, bench.scratch, POLICY, *options) as server, Client(server.port) as link:
            yield _Target(build, build.command_line(POLICY, *options), server.port, [server], link)
        return
    with tempfile.TemporaryDirectory(dir=bench.scratch) as home:
        nodes = ReplicatedNodes(build, Path(home), *options)
        with running_nodes(nodes), Client(port := nodes.leader_and_followers()[1][0].port) as link:
            yield _Target(build, nodes.command_line(), port, nodes.nodes, link)


def _measure(row: Row, targets: list[_Target]) -> dict[_Target, float]:
    with contextlib.ExitStack() as stack:
        samples: dict[_Target, list[float]] = {}
        for target in targets:
            try:
                if not row.setup or row.setup is not target.setup:
                    target.run(["FLUSHALL SYNC", *row.setup])
                    target.setup = row.setup
            except UnknownCommand:
                continue
            for number in range(CLIENTS if row.bystander else 0):
                bystander = stack.enter_context(Client(target.port))
                bystander.call("PING")  # so that the listen queue does not overflow
                bystander.send_all(row.bystander.replace("{i}", str(number)))
            readers = range(READERS if row.reader else 0)
            target.readers = [stack.enter_context(Client(target.port)) for _ in readers]
            if row.login:
                target.run([row.login])
                stack.callback(target.run, ["RESET"])
            samples[target] = []
        numbers = {target: count(1) for target in samples}
        calls = dict.fromkeys(samples, 1)
        for _ in range(PIPELINES + 1):  # the first one warms up
            for target, own in samples.items():
                own.append(target.cpu_seconds(row, list(islice(numbers[target], calls[target]))))
                fitting = max(int(PIPELINE_SECONDS / own[-1]), PIPELINE_CALLS_MIN)
                calls[target] = min(fitting, PIPELINE_CALLS_MAX)
    return {target: sorted(own[1:])[1] for target, own in samples.items()}
