"""Host names are resolved in background threads that never delay exit."""

import asyncio
import socket
import subprocess
import sys
from typing import Any

import pytest

from respkv.server.network.resolver import CONCURRENT_LOOKUPS_MAX, NameResolver
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, until


def answer(*addresses: str) -> list[Any]:
    return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (each, 1)) for each in addresses]


async def test_all_addresses_of_a_name_are_returned_and_literals_are_not_resolved() -> None:
    asked: list[str] = []

    def resolve(host: str, *_: object) -> list[Any]:
        asked.append(host)
        return answer("10.0.0.1", "10.0.0.2")

    names = NameResolver(resolve)
    assert await names.addresses("two.example", 1) == ["10.0.0.1", "10.0.0.2"]
    assert await names.addresses("::1", 1) == ["::1"]
    assert asked == ["two.example"]


async def test_unknown_name_raises_in_the_caller() -> None:
    def resolve(*_: object) -> list[Any]:
        raise socket.gaierror(socket.EAI_NONAME, "not known")

    with pytest.raises(OSError, match="not known"):
        await NameResolver(resolve).addresses("nowhere.example", 1)


async def test_concurrent_lookups_are_bounded_including_cancelled_ones() -> None:
    asked: list[str] = []
    open_ = asyncio.Event()
    loop = asyncio.get_running_loop()

    def resolve(host: str, *_: object) -> list[Any]:
        asked.append(host)
        asyncio.run_coroutine_threadsafe(open_.wait(), loop).result(WAIT_TIMEOUT_SECONDS)
        return answer("10.0.0.1")

    names = NameResolver(resolve)
    slow = [
        asyncio.create_task(names.addresses(f"{number}.example", 1))
        for number in range(CONCURRENT_LOOKUPS_MAX)
    ]
    await until(lambda: len(asked) == CONCURRENT_LOOKUPS_MAX)
    for task in slow:
        task.cancel()
    last = asyncio.create_task(names.addresses("last.example", 1))
    await asyncio.gather(*slow, return_exceptions=True)
    assert "last.example" not in asked  # the threads of the cancelled lookups are still running
    open_.set()
    assert await last == ["10.0.0.1"]


PROGRAM = """
import asyncio, threading
from respkv.server.network.resolver import NameResolver

async def main():
    asked = threading.Event()
    def resolve(*_):
        asked.set()
        threading.Event().wait()
    task = asyncio.create_task(NameResolver(resolve).addresses("slow.example", 1))
    await asyncio.to_thread(asked.wait)
    task.cancel()

asyncio.run(main())
"""


def test_hung_name_server_does_not_prevent_exit() -> None:
    run = [sys.executable, "-c", PROGRAM]
    ended = subprocess.run(run, capture_output=True, timeout=WAIT_TIMEOUT_SECONDS, check=True)
    assert ended.stderr == b""
