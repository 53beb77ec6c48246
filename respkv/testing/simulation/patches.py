"""Patches `time`, `random`, `uuid` and `os.urandom` to follow a simulated world, per thread."""

import os
import random
import sys
import threading
import time
import uuid
from collections.abc import Callable, Container, Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import Any, Final

from respkv.testing.simulation.host import WALL_AT_START_MS
from respkv.testing.simulation.world import SECOND, World

_thread: Final = threading.local()  # `calls`: the fake for each patched function


def _calls_in(world: World) -> dict[str, Callable[..., Any]]:
    rng = random.Random(f"bytes of {world.seed}")

    def wall_ns() -> int:
        return (WALL_AT_START_MS * 1000 + world.now) * 1000

    def clock_gettime(clock: int) -> float:
        return wall_ns() / 1e9 if clock == time.CLOCK_REALTIME else world.now / SECOND

    return {
        "time": lambda: wall_ns() / 1e9,
        "time_ns": wall_ns,
        **dict.fromkeys(("monotonic", "perf_counter"), lambda: world.now / SECOND),
        **({"clock_gettime": clock_gettime} if hasattr(time, "clock_gettime") else {}),
        **dict.fromkeys(("monotonic_ns", "perf_counter_ns"), lambda: world.now * 1000),
        "sleep": lambda seconds: world.run_until(world.now + max(1, round(seconds * SECOND))),
        "urandom": rng.randbytes,  # used by uuid4 and `secrets`
        "uuid1": lambda *_, **__: uuid.UUID(bytes=rng.randbytes(16), version=1),
    }


class PatchedFunction:
    """Calls the fake in a simulating thread, and the real function in any other.

    A class rather than a function, so that, like a builtin, it is never bound as a method.
    """

    def __init__(self, name: str) -> None:
        self.__name__ = name
        self.real = getattr({"urandom": os, "uuid1": uuid}.get(name, time), name)

    def __call__(self, *arguments: Any, **named: Any) -> Any:
        calls = getattr(_thread, "calls", None)
        return (calls[self.__name__] if calls else self.real)(*arguments, **named)


@contextmanager
def installed(packages: Container[str] | None = None) -> Iterator[None]:
    """Patch every module-level reference to the functions, as made by `from time import time`.

    `packages` limits the patching to modules under these top-level names.
    """
    patched = {id(each.real): each for each in map(PatchedFunction, _calls_in(World(0)))}
    places = [
        (vars(module), name, value)
        for path, module in list(sys.modules.items())
        if type(module) is ModuleType and (packages is None or path.partition(".")[0] in packages)
        for name, value in list(vars(module).items())
        if id(value) in patched
    ]
    try:
        for names, name, real in places:
            names[name] = patched[id(real)]
        yield
    finally:
        for names, name, real in places:
            names[name] = real


@contextmanager
def following(world: World) -> Iterator[None]:
    """Make the patched functions and `random` follow this world and its seed."""
    state = random.getstate()
    random.seed(world.seed)
    _thread.calls = _calls_in(world)
    try:
        yield
    finally:
        _thread.calls = None
        random.setstate(state)
