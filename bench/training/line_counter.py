"""Counts the lines that each function executes. Servers import a copy as `sitecustomize`."""

import atexit
import inspect
import json
import os
import sys
from collections.abc import Iterable
from importlib import import_module
from pathlib import Path
from types import FrameType
from typing import Any


class _Function:
    def __init__(self, frame: FrameType, runs_max: int) -> None:
        self.code = frame.f_code  # keeps its id unique
        self.module = frame.f_globals.get("__name__", "")
        self.length = max(1, len({line for *_, line in self.code.co_lines()}))
        self.lines = 0
        self.lines_max = runs_max * self.length

    def trace(self, *_: object) -> Any:
        self.lines += 1
        return self.trace


class LineCounter:
    """A trace function. It stops tracing a function after `runs_max` runs, to save time."""

    def __init__(self, modules: Iterable[str], runs_max: int) -> None:
        self._modules = set(modules)
        self._runs_max = runs_max
        self._functions: dict[int, _Function] = {}

    def trace(self, frame: FrameType, _event: str, _argument: object) -> Any:
        """The argument of `sys.settrace`."""
        function = self._functions.get(id(frame.f_code))
        if function is None:
            runs_max = self._runs_max if frame.f_globals.get("__name__") in self._modules else 0
            function = self._functions[id(frame.f_code)] = _Function(frame, runs_max)
        return function.trace if function.lines < function.lines_max else None

    def runs(self) -> dict[str, float]:
        """Return each function's executed lines divided by its length, which weighs loops too."""
        runs: dict[str, float] = {}
        for function in list(self._functions.values()):
            name = function.code.co_qualname
            while name.endswith(">"):  # a comprehension is compiled into its function
                name = name.rpartition(".")[0]
            if name and function.lines and function.code.co_flags & inspect.CO_OPTIMIZED:
                name = f"{function.module.removeprefix('respkv.')} {name}"
                runs[name] = max(runs.get(name, 0), function.lines / function.length)
        return runs


if __name__ == "sitecustomize":
    _folder = Path(__file__).parent
    _counter = LineCounter(*json.loads((_folder / "settings").read_text()))
    _output = _folder / f"{os.getpid()}.json"
    atexit.register(lambda: _output.write_text(json.dumps(_counter.runs())))
    # Some functions have a second algorithm for compiled code; that is the one to count.
    vars(import_module("respkv.base.buffers"))["COMPILED"] = True
    sys.settrace(_counter.trace)
