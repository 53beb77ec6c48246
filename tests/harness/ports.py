"""Ports for processes that are stopped and started again, in tests and benchmarks."""

import contextlib
import random
import socket
from collections import deque

LISTENING_PORTS = (12_000, 32_000)  # below those that the system gives to connections
CLAIMS_MAX = 150  # then the process of the oldest one listens, or has long ended
_claims: deque[socket.socket] = deque()
_chance = random.SystemRandom()  # tests seed the usual one, alike in all workers


def listening_port(*room: int, count: int = 1) -> int:
    """Return a free port that neither a connection nor another test takes while its process is down.

    It is the first of `count` in a row, and those that are higher by each `room` are free as well.
    """
    first, end = LISTENING_PORTS
    while True:
        port = _chance.randrange(first, end - max(room, default=0) - count)
        if all(_claim(port + step + offset) for step in range(count) for offset in (0, *room)):
            return port


def _claim(port: int) -> bool:
    """Hold the UDP port of a free TCP port's number, as `respkv.Server` does."""
    while len(_claims) >= CLAIMS_MAX:
        _claims.popleft().close()
    claim = socket.socket(type=socket.SOCK_DGRAM)
    with socket.socket() as probe, contextlib.suppress(OSError):
        probe.bind(("127.0.0.1", port))
        claim.bind(("127.0.0.1", port))
        _claims.append(claim)
        return True
    claim.close()
    return False
