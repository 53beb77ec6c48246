"""Judges one run of an idiom, and explains a failure."""

import asyncio
import random
import reprlib
import time
import traceback

from tests.idioms.application import Idiom
from tests.idioms.runner import Interrupted, run_idiom

OUTCOMES = ("passed", "failed", "interrupted")
OUTAGE_PAUSE_SECONDS = 0.5


def describe(error: BaseException) -> str:
    """Return an error, the line that raised it, and that function's plain variables."""
    *_, (frame, _) = traceback.walk_tb(error.__traceback__)
    variables = [
        f"    {name} = {reprlib.repr(value)}\n"
        for name, value in frame.f_locals.items()
        if isinstance(value, int | float | str | list | set | dict | None)
    ]
    return "".join([*traceback.format_exception(error, limit=-1, chain=False)[1:], *variables])


def run_once(
    idiom: Idiom, ports: list[int], is_shared: bool, has_faults: bool, seconds: float
) -> str:
    """Return one of `OUTCOMES`, and print a failure."""
    try:
        asyncio.run(run_idiom(idiom, random.sample(ports, len(ports)), is_shared, seconds))
    except Exception as error:
        if has_faults and isinstance(error, Interrupted):
            time.sleep(OUTAGE_PAUSE_SECONDS)
            return "interrupted"
        connections = "shared" if is_shared else "own"
        print(f"{idiom.name}, {connections} connections:\n{describe(error)}", flush=True)
        return "failed"
    return "passed"
