"""Finds the tests that `tests.tiers.oldest` need not repeat, by watching them in an ordinary run.

A test is independent if it passes, opens no socket, starts no process, and calls no function of
this project that names a package whose version may differ there. Exception classes do not count.
"""

import dis
import inspect
import socket
import subprocess
import sys
from collections.abc import Callable, Generator
from functools import cache, wraps
from importlib.metadata import version
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any

import pytest
from librt.vecs import vec
from packaging.requirements import Requirement

from tests.tiers.oldest import oldest_versions

OWN_PACKAGES = ("respkv", "tests", "bench")
TEST_TOOLS = ("pytest", "_pytest", "hypothesis")  # both runs use the same installation
REPEATED_SECONDS = 0.02  # leaving out a shorter test gains nothing


@cache
def _same_packages() -> set[str]:
    pins = map(Requirement, oldest_versions())
    at_oldest = [pin.name.replace("-", "_") for pin in pins if version(pin.name) in pin.specifier]
    return {*sys.stdlib_module_names, *OWN_PACKAGES, *TEST_TOOLS, *at_oldest}


def _may_differ(module: object) -> bool:
    return isinstance(module, str) and module.partition(".")[0] not in _same_packages()


def _is_foreign(value: object) -> bool:
    if value is vec:  # its `__module__` is "builtins"
        return _may_differ("librt")
    if isinstance(value, ModuleType):
        return _may_differ(value.__name__)
    if inspect.isroutine(value):
        return _may_differ(getattr(value, "__module__", None))
    bases = (value if isinstance(value, type) else type(value)).__mro__
    return BaseException not in bases and any(_may_differ(base.__module__) for base in bases)


@cache
def _foreign_names(module: str) -> set[str]:
    return {name for name, value in vars(sys.modules[module]).items() if _is_foreign(value)}


def _uses(code: CodeType, names: set[str]) -> bool:
    """Return whether code has one of these names, or imports a package that may differ."""
    has_import = dis.opmap["IMPORT_NAME"] in code.co_code[::2]
    steps = dis.get_instructions(code) if has_import else ()
    return (
        not names.isdisjoint(code.co_names)
        or any(step.opname == "IMPORT_NAME" and _may_differ(step.argval) for step in steps)
        or any(isinstance(inner, CodeType) and _uses(inner, names) for inner in code.co_consts)
    )


def _is_own(module: str | None) -> bool:
    return module in sys.modules and module.partition(".")[0] in OWN_PACKAGES


def _is_dependent(value: object) -> bool:
    function = inspect.unwrap(value) if isinstance(value, FunctionType) else None
    return (
        isinstance(function, FunctionType)
        and _is_own(function.__module__)
        and _uses(function.__code__, _foreign_names(function.__module__))
    )


class IndependentList:
    """A plugin that appends the IDs of independent tests to a file."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._uses = 0
        self._seconds = 0.0  # of the current test
        self._modules: set[str] = set()
        self._wrappers: dict[object, Callable[..., Any]] = {}
        self._dependent_fixtures: set[str] = set()
        for kind in (socket.socket, subprocess.Popen):
            kind.__init__ = self._counted(kind.__init__)

    def _counted(self, function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **named: Any) -> Any:
            self._uses += 1
            return function(*arguments, **named)

        async def call_async(*arguments: Any, **named: Any) -> Any:
            return await call(*arguments, **named)

        wrapper = wraps(function)(call_async if inspect.iscoroutinefunction(function) else call)
        self._wrappers[wrapper] = wrapper
        return self._wrappers.setdefault(function, wrapper)

    def _watch(self, owner: ModuleType | type) -> None:
        for name, value in list(vars(owner).items()):
            if isinstance(value, type) and value.__module__ == owner.__name__:
                self._watch(value)
            elif isinstance(value, staticmethod | classmethod) and _is_dependent(value.__func__):
                setattr(owner, name, type(value)(self._counted(value.__func__)))
            elif _is_dependent(value) and not name.startswith("test_"):
                setattr(owner, name, self._counted(value))

    def _watch_new_modules(self) -> None:
        for name in sys.modules.keys() - self._modules:
            self._modules.add(name)
            if _is_own(name) and not name.startswith("tests.tiers"):
                self._uses += 1  # it has run unwatched so far
                self._watch(sys.modules[name])

    def pytest_collection_finish(self) -> None:
        self._watch_new_modules()

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[Any]) -> Generator[None, Any, Any]:
        uses, value = self._uses, (yield)
        if (uses != self._uses and fixturedef.scope != "function") or _is_dependent(
            fixturedef.func
        ):
            self._dependent_fixtures.add(fixturedef.argname)
        return value

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._uses += not report.passed
        self._seconds += report.duration

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Function) -> Generator[None, object, object]:
        uses, self._seconds = self._uses, 0.0
        result = yield
        self._watch_new_modules()
        if not (
            uses != self._uses
            or self._seconds < REPEATED_SECONDS
            or _foreign_names(item.module.__name__)
            or _is_dependent(item.function)
            or self._dependent_fixtures.intersection(item.fixturenames)
        ):
            with self._path.open("a") as file:
                file.write(f"{item.nodeid}\n")
        return result
