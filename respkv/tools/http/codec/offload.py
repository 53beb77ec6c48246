"""Offloads the JSON encoding and decoding of large values to worker processes.

Converting a large value takes up to seconds and holds the GIL, which would stall other requests.
"""

import asyncio
import marshal
from collections.abc import Callable
from typing import Any, Final, cast

from respkv.base.own_modules import run_module
from respkv.tools.http.codec.worker import EXIT_BAD_INPUT
from respkv.tools.http.problems import Problem

LARGE_BYTES: Final = 512 << 10  # smaller inputs are converted inline, in a few milliseconds
WORKERS_MAX: Final = 2


_worker_slots: Final = asyncio.Semaphore(WORKERS_MAX)


async def offload[Result](function: Callable[..., Result], *arguments: Any) -> Result:
    """Run a function of this package, in a worker process if its arguments are large.

    Raises:
        Problem: the function rejected the client's input (400), or the worker died (507).
    """
    try:
        payload = marshal.dumps((function.__module__, function.__name__, arguments))
    except ValueError:  # nested too deeply, which the function will report
        payload = b""
    if len(payload) >= LARGE_BYTES:
        return cast(Result, await _in_process(payload))
    try:
        return function(*arguments)
    except ValueError as error:
        raise Problem(400, str(error)) from None


async def _in_process(payload: bytes) -> Any:
    async with _worker_slots:
        process = await asyncio.create_subprocess_exec(
            *run_module("respkv.tools.http.codec.worker"),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        try:
            output, _ = await process.communicate(payload)
        finally:
            if process.returncode is None:  # the request was cancelled
                process.kill()
    if process.returncode == EXIT_BAD_INPUT:
        raise Problem(400, marshal.loads(output))
    if process.returncode != 0:
        raise Problem(
            507, "Not enough memory to convert JSON of this size. Writes may have been applied"
        )
    return marshal.loads(output)
