"""Cluster clients that alternate SET and GET, each on the keys of one hash tag.

    python -m bench.harness.mixed PORT,PORT,... TAG,TAG,...

The clients run in a separate process, so that the scenario does not delay them. Each line on
standard input closes a measurement window. The response is a line of JSON: the number of calls in
the window, their p99 latency in ms, and the errors.
"""

import asyncio
import gc
import json
import sys
import time

import uvloop

from bench.harness.writers import GIVE_UP_SECONDS, RETRY_SECONDS, Connection
from respkv.wire.run import encode_command

KEYS = 1000
VALUE = b"x" * 64


class MixedClient:
    """A client that follows MOVED and retries failed commands until GIVE_UP_SECONDS."""

    def __init__(self, number: int, ports: list[int], tag: str) -> None:
        self.spent: list[float] = []
        self.errors: list[str] = []
        self._ports = ports
        self._port = ports[number % len(ports)]
        self._tag = tag
        self._connections: dict[int, Connection] = {}

    async def run(self) -> None:
        """Write a key and read it back, in a loop."""
        serial = 0
        while True:
            serial += 1
            key = f"{{{self._tag}}}:{serial % KEYS}".encode()
            for argv in ([b"SET", key, VALUE], [b"GET", key]):
                began = time.monotonic()
                await self._call(encode_command(argv), began)
                self.spent.append(time.monotonic() - began)

    async def _call(self, command: bytes, began: float) -> None:
        while True:
            try:
                reply = await (await self._connection()).call(command)
            except OSError as error:
                reply = f"-{type(error).__name__}".encode()
                self._connections.pop(self._port, None)
                self._port = self._ports[(len(self.spent) + len(self.errors)) % len(self._ports)]
            if not reply.startswith(b"-"):
                return
            if reply.startswith(b"-MOVED"):
                self._port = int(reply.rpartition(b":")[2])
                continue
            if time.monotonic() - began > GIVE_UP_SECONDS:
                self.errors.append(reply.decode(errors="replace").strip())
                return
            await asyncio.sleep(RETRY_SECONDS)

    async def _connection(self) -> Connection:
        port = self._port
        found = self._connections.get(port)
        if found is None or not found.is_open:
            loop = asyncio.get_running_loop()
            _, found = await loop.create_connection(lambda: Connection(port), "127.0.0.1", port)
            self._connections[port] = found
        return found


async def _main(ports: list[int], tags: list[str]) -> None:
    clients = [MixedClient(number, ports, tag) for number, tag in enumerate(tags)]
    tasks = [asyncio.create_task(client.run()) for client in clients]
    gc.freeze()
    gc.disable()
    loop = asyncio.get_running_loop()
    while await loop.run_in_executor(None, sys.stdin.readline):
        spent = sorted([seconds for client in clients for seconds in client.spent])
        errors = [error for client in clients for error in client.errors]
        p99_ms = spent[len(spent) * 99 // 100] * 1000 if spent else 0.0
        print(json.dumps([len(spent), p99_ms, errors]), flush=True)
        for client in clients:
            client.spent, client.errors = [], []
    for task in tasks:
        task.cancel()


if __name__ == "__main__":
    uvloop.run(_main([int(port) for port in sys.argv[1].split(",")], sys.argv[2].split(",")))
