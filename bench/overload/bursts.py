"""Harmless crowds of new connections, which the defences against storms must not delay."""

import asyncio
import itertools
import time
from collections.abc import Sequence
from typing import NamedTuple

from bench.overload.retry_storm import REQUEST
from respkv.data.wire.run import encode_command

SET = encode_command([b"SET", b"burst", b"1"])
SLOW_REQUEST = encode_command([b"EVAL", b"for i = 1, 1e6 do end return 1", b"1", b"slow"])
SLOW_HEAD_START_SECONDS = 0.5


class Burst(NamedTuple):
    """What each client of a burst does. Every reply must be one line."""

    request: bytes
    requests: int = 1  # on each connection
    connections: int = 1  # one after the other; the last stays open
    slow_writers: int = 0  # other clients, which keep the servers busy meanwhile


POOL = Burst(SET, requests=3, slow_writers=16)
SCRIPTS = Burst(REQUEST)
UNPOOLED = Burst(REQUEST, requests=2, connections=10)


async def burst_seconds(burst: Burst, ports: Sequence[int], clients: int) -> float:
    """Start so many clients at once, and return when the last of them is done."""
    next_ports, links = itertools.cycle(ports), list[asyncio.StreamWriter]()

    async def use_connection(request: bytes, count: int) -> asyncio.StreamWriter:
        reader, writer = await asyncio.open_connection("127.0.0.1", next(next_ports))
        links.append(writer)
        for _ in range(count):
            writer.write(request)
            if (reply := await reader.readline())[:1] not in (b"+", b":"):
                raise RuntimeError(f"a client of the burst got {reply!r}")
        return writer

    async def client() -> None:
        for _ in range(burst.connections - 1):
            (await use_connection(burst.request, burst.requests)).close()
        await use_connection(burst.request, burst.requests)

    try:
        async with asyncio.TaskGroup() as group:
            slow = [
                group.create_task(use_connection(SLOW_REQUEST, 1 << 30))
                for _ in range(burst.slow_writers)
            ]
            await asyncio.sleep(SLOW_HEAD_START_SECONDS if slow else 0)
            began = time.monotonic()
            await asyncio.gather(*[client() for _ in range(clients)])
            seconds = time.monotonic() - began
            for task in slow:
                task.cancel()
        return seconds
    finally:
        for link in links:
            link.close()
