"""The units of a workload, encoded and grouped into steps. A *step* has one unit for each client."""

import itertools
from collections.abc import Iterator
from random import Random
from typing import NamedTuple

from bench.applications.recording.cycle import PREFIX, Recording
from bench.applications.recording.recorder import PROGRAMS, recording_of
from bench.applications.units import client_tag
from bench.applications.workloads import WORKLOADS, Unit, Workload
from bench.cpu.script_workloads import SCRIPT_WORKLOADS
from respkv.data.wire.run import encode_command

WARM_UP_CLIENTS = 20


def _repeated(line: str, length: int) -> Workload:
    """Return the pipelines of redis-benchmark. In the line, `%d` stands for a key's number."""
    return Workload(
        f"{line.split()[0]} -P {length}",
        lambda rng, _: [(line % rng.randrange(100)).encode().split() for _ in range(length)],
        server_setup=[[b"SET", b"key:%d" % number, b"1"] for number in range(100)],
    )


PIPELINES = [
    _repeated(line, length)
    for line in ("GET key:%d", "SET key:%d xxx", "INCR key:%d")
    for length in (1, 16)
]


class Request(NamedTuple):
    """An encoded unit."""

    client: int
    data: bytes
    replies: int


Step = list[Request]


def encoded(client: int, unit: Unit) -> Request:
    """Encode a unit."""
    return Request(client, b"".join(map(encode_command, unit)), len(unit))


class Traffic:
    """An endless workload. Every server must receive all of its steps, in order."""

    burst_units = 240

    def __init__(self, server_setup: Unit, client_setup: Unit, server_cleanup: Unit) -> None:
        self.server_setup = server_setup
        self.client_setup = client_setup
        self.server_cleanup = server_cleanup

    def warm_up(self, bursts: int) -> list[Step]:
        """Return the steps that precede a run of `bursts` bursts."""
        return self.steps(WARM_UP_CLIENTS, bursts * self.burst_units)

    def steps(self, clients: int, units: int) -> list[Step]:
        """Return the next steps: at least two, with about `units` units in total."""
        return [list(map(self._next, range(clients))) for _ in range(max(2, units // clients))]

    def _next(self, client: int) -> Request:
        raise NotImplementedError


class Synthetic(Traffic):
    """Generates each unit anew, because a repeated write may change nothing."""

    def __init__(self, workload: Workload) -> None:
        super().__init__(workload.server_setup, workload.client_setup, workload.server_cleanup)
        self._unit = workload.unit
        self._rng = Random(0)
        self._count = itertools.count()

    def _next(self, client: int) -> Request:
        # The sequence of units is the same for any number of clients.
        unit = self._unit(self._rng, next(self._count) // WARM_UP_CLIENTS)
        return encoded(client, unit)


class Scripted(Synthetic):
    """A workload whose units are slow or large, and whose data does not grow."""

    burst_units = 40

    def warm_up(self, bursts: int) -> list[Step]:
        return self.steps(WARM_UP_CLIENTS, 5 * self.burst_units)


class Recorded(Traffic):
    """Each client repeats a recording with keys of its own."""

    burst_units = 120

    def __init__(self, recording: Recording, clients: int) -> None:
        super().__init__(recording.server_setup, recording.client_setup, [])
        self._requests = [encoded(0, unit) for unit in recording.units]
        self._cycles = [itertools.cycle(self._copy(client)) for client in range(clients)]

    def warm_up(self, bursts: int) -> list[Step]:
        """Spread the clients over the recording, so that all bursts have a similar mix."""
        clients, length = len(self._cycles), len(self._requests)
        return [
            list(map(self._next, range(position * clients // length, clients)))
            for position in range(length)
        ]

    def _copy(self, client: int) -> Iterator[Request]:
        tag = client_tag(client)
        for each in self._requests:
            yield each._replace(client=client, data=each.data.replace(PREFIX, tag))

    def _next(self, client: int) -> Request:
        return next(self._cycles[client])


def traffic_of(name: str, clients: int) -> Traffic:
    """Return an application workload for at most `clients` clients."""
    if name in PROGRAMS:
        return Recorded(recording_of(name), clients)
    [workload] = [each for each in (*WORKLOADS, *PIPELINES, *SCRIPT_WORKLOADS) if each.name == name]
    return Scripted(workload) if workload in SCRIPT_WORKLOADS else Synthetic(workload)
