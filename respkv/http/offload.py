"""Where large values become JSON, and JSON becomes values: in a process of their own.

That takes up to seconds, and Python does nothing else in a process meanwhile, so others would wait.
"""

import asyncio
import marshal
from collections.abc import Callable
from typing import Any, Final

from respkv.http.json_process import REFUSED
from respkv.http.problems import Problem, unavailable
from respkv.own_modules import run_module

LARGE_BYTES: Final = 512 << 10  # what has less is done here, in some milliseconds
AT_ONCE: Final = 2  # such processes

_room: Final = asyncio.Semaphore(AT_ONCE)


async def aside(function: Callable[..., bytes], *arguments: Any) -> bytes:
    """Return what a function of `values` makes of plain data, without keeping others waiting.

    Raises:
        Problem: a client has sent what the function refuses, or there is no memory for it.
    """
    try:
        sent = marshal.dumps((function.__name__, arguments))
    except ValueError:  # a reply with an error inside, which is no plain data, is not large
        sent = b""
    if len(sent) >= LARGE_BYTES:
        return await _in_process(sent)
    try:
        return function(*arguments)
    except ValueError as error:
        raise Problem(400, str(error)) from None


async def _in_process(sent: bytes) -> bytes:
    async with _room:
        process = await asyncio.create_subprocess_exec(
            *run_module("respkv.http.json_process"),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        try:
            made, _ = await process.communicate(sent)
        finally:
            if process.returncode is None:  # nobody waits for it any more
                process.kill()
    if process.returncode == REFUSED:
        raise Problem(400, made.decode())
    if process.returncode != 0:
        raise unavailable("There is no memory to read or write JSON of this size")
    return made
