"""Offloads the JSON encoding and decoding of large values to worker processes.

Converting a large value takes up to seconds and holds the GIL, which would stall other requests.
"""

import asyncio
import marshal
from collections.abc import Callable
from typing import Any, Final

from respkv.http.json_process import EXIT_BAD_INPUT
from respkv.http.problems import Problem, unavailable
from respkv.own_modules import run_module

LARGE_BYTES: Final = 512 << 10  # smaller inputs are converted inline, in a few milliseconds
WORKERS_MAX: Final = 2

_worker_slots: Final = asyncio.Semaphore(WORKERS_MAX)


async def offload(function: Callable[..., bytes], *arguments: Any) -> bytes:
    """Run a function of `json_values`, in a worker process if its arguments are large.

    Raises:
        Problem: the function rejected the client's input (400), or the worker died (503).
    """
    try:
        payload = marshal.dumps((function.__name__, arguments))
    except ValueError:  # a reply with a nested error cannot be marshalled; run it inline
        payload = b""
    if len(payload) >= LARGE_BYTES:
        return await _in_process(payload)
    try:
        return function(*arguments)
    except ValueError as error:
        raise Problem(400, str(error)) from None


async def _in_process(payload: bytes) -> bytes:
    async with _worker_slots:
        process = await asyncio.create_subprocess_exec(
            *run_module("respkv.http.json_process"),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        try:
            output, _ = await process.communicate(payload)
        finally:
            if process.returncode is None:  # the request was cancelled
                process.kill()
    if process.returncode == EXIT_BAD_INPUT:
        raise Problem(400, output.decode())
    if process.returncode != 0:
        raise unavailable("Not enough memory to convert JSON of this size")
    return output
