"""Allocates ports for processes that are stopped and restarted, in tests and benchmarks."""

import contextlib
import random
import socket
from collections import deque

LISTENING_PORTS = (12_000, 32_000)  # below the ephemeral port range
CLAIMS_MAX = 150  # by then the oldest claim's process is listening, or has exited
_claims: deque[socket.socket] = deque()
_rng = random.SystemRandom()  # tests seed the global generator identically in all workers


def listening_port(*offsets: int, count: int = 1) -> int:
    """Return a free port that no connection or other test will take while its process is down.

    It is the first of `count` consecutive free ports. The ports at each of `offsets` are free too.
    """
    first, end = LISTENING_PORTS
    while True:
        port = _rng.randrange(first, end - max(offsets, default=0) - count)
        if all(_claim(port + step + offset) for step in range(count) for offset in (0, *offsets)):
            return port


def _claim(port: int) -> bool:
    """Reserve a free TCP port by binding the UDP port of that number, as `respkv.Server` does."""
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
