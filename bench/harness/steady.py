"""A fixed-rate write load, which does not increase when the server replies faster."""

import itertools
import time
from collections.abc import Iterator

from bench.harness.client import Client
from respkv.wire.run import encode_command


def steady_bursts(
    port: int, command: list[str], size: int, interval_seconds: float
) -> Iterator[None]:
    """Send a pipeline of `size` commands at each interval; yield after its last reply.

    Raises:
        RuntimeError: a reply is an error.
    """
    data = encode_command([word.encode() for word in command]) * size
    with Client(port) as client:
        started = time.perf_counter()
        for burst in itertools.count():
            time.sleep(max(0.0, started + burst * interval_seconds - time.perf_counter()))
            client.send_bytes(data)
            for _ in range(size):
                client.reply()
            yield
