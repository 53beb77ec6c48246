"""Runs the generator of retry storms (storm.c) against local servers."""

import subprocess
from collections.abc import Sequence
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

from bench.harness.compiler import compiled_program
from bench.harness.processes import die_with_parent
from respkv.data.wire.run import encode_command

SOURCE = Path(__file__).with_name("storm.c")
# It costs the server so much more than the client, that one client process can overload a server.
SCRIPT = (
    b"local n = 0 for i = 1, 20000 do n = n + i % 7 end return redis.call('INCRBY', KEYS[1], 1)"
)
REQUEST = encode_command([b"EVAL", SCRIPT, b"1", b"storm"])
LOGIN = encode_command([b"AUTH", b"default", b"any"])  # a user without a password accepts any
TIMEOUT_REQUESTS = 200  # by default, a client waits as long as the servers need for so many
CAPACITY_CLIENTS = 20
PATIENT_SECONDS = 1_000
OFFERED_SHARE_MIN = 0.9  # of the intended rate
SECOND_HALF, WHOLE = slice(5, None), slice(None)  # of the tenths of a run


class Clients(NamedTuple):
    """How the clients of a storm behave."""

    logs_in: bool = False
    timeout_seconds: float = 0  # 0: the time of `TIMEOUT_REQUESTS`
    pooled: int = 0  # connections that are open at the start
    connects_each_time: bool = False


class Generator:
    """Offers scripts to the ports in turn."""

    def __init__(self, scratch: Path, ports: Sequence[int], clients: Clients) -> None:
        self._program = compiled_program(SOURCE, scratch)
        self._ports = ports
        self._clients = clients

    def capacity(self, seconds: float) -> float:
        """Return the requests a second that the servers answer to a few patient clients."""
        _, *rates = self._run(self._command(seconds, 0, CAPACITY_CLIENTS, PATIENT_SECONDS, 0))
        return fmean(rates[SECOND_HALF])

    def storm_command(self, capacity: float, timeouts: int) -> list[str]:
        """Return the command line that offers twice the capacity for so many timeouts."""
        timeout = self._clients.timeout_seconds or TIMEOUT_REQUESTS / capacity
        return self._command(timeouts * timeout, 2 * capacity, 0, timeout, self._clients.pooled)

    def timely_share(self, capacity: float, timeouts: int, part: slice = SECOND_HALF) -> float:
        """Run a storm; return the timely replies in a part of it, as a share of the capacity."""
        offered_share, *rates = self._run(self.storm_command(capacity, timeouts))
        if offered_share < OFFERED_SHARE_MIN:
            raise RuntimeError(
                f"the generator offered only {offered_share:.0%} of the storm; use an idle machine"
            )
        return fmean(rates[part]) / capacity

    def _command(self, *numbers: float) -> list[str]:
        clients = self._clients
        words = (*numbers, int(clients.connects_each_time))
        texts = (LOGIN.decode() * clients.logs_in, REQUEST.decode())
        return [self._program, *map(str, words), *texts, *map(str, self._ports)]

    def _run(self, command: list[str]) -> list[float]:
        output = subprocess.check_output(command, preexec_fn=die_with_parent)
        return list(map(float, output.split()))
