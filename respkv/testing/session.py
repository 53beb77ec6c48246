"""The servers and clusters of one pytest process: started when a test first asks, then lent out."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from typing import Any, Final

import pytest

from respkv.embedded.cluster import Cluster
from respkv.embedded.group import Error
from respkv.embedded.server import Server
from respkv.embedded.service import Service

KINDS: Final = ("server", "replicated", "cluster")


class Session:
    """Raises pytest.UsageError for a wrong setting."""

    def __init__(self, settings: dict[str, str], options: list[str]) -> None:
        self._kind = settings["kind"]
        if self._kind not in KINDS:
            raise pytest.UsageError(f"respkv kind {self._kind!r}: choose one of {', '.join(KINDS)}")
        for name in ("nodes", "log_lines"):
            if not settings[name].isdecimal():
                raise pytest.UsageError(f"respkv {name} {settings[name]!r}: give a whole number")
        self._nodes, self._log_lines = int(settings["nodes"]), int(settings["log_lines"])
        self._options: dict[str, Any] = {}
        for line in options:
            name, equals, value = line.partition("=")
            if not equals:
                raise pytest.UsageError("write each option for respkv as NAME=VALUE")
            self._options[name.strip().replace("-", "_")] = value.strip()
        if "dir" in self._options:
            raise pytest.UsageError("respkv option dir: fixtures have temporary data; set TMPDIR")
        self._shared: dict[str, Service] = {}
        self._in_use: list[Service] = []

    def _new(self, kind: str, nodes: int = 0, **own: Any) -> Service:
        options = {**self._options, **own}
        if "dir" not in options:  # kill -9 loses nothing, and a power loss would end the test too
            options.setdefault("appendfsync", "no")
        if kind == "server":
            return Server(**options).start()
        nodes = nodes or self._nodes
        if not options.setdefault("one_server", kind == "replicated"):
            # The fewest with which each node leads: they are soon emptied, and soon led again.
            options.setdefault("cluster_partitions", 1 << nodes.bit_length())
        return Cluster(nodes, **options).start()

    def _as_new(self, kind: str) -> Service:
        service = self._shared.get(kind)
        if service is not None and service.is_started:  # a test may have stopped it
            service.reset()
        else:
            service = self._shared[kind] = self._new(kind)
        return service

    def kind_for(self, fixtures: Sequence[str]) -> str:
        """Return what the clients of a test with these fixtures speak to."""
        named = [kind for kind in KINDS if f"respkv_{kind}" in fixtures]
        return named[0] if len(named) == 1 else self._kind

    def url_for_all(self) -> str:
        """Return the address of what any test may use without asking for it."""
        try:
            self._in_use.append(self._as_new(self._kind))
        except Error as error:
            raise pytest.UsageError(str(error)) from None
        return self._in_use[-1].url

    def lend(self, kind: str) -> Iterator[Service]:
        """Be the fixture of a kind."""
        service = self._as_new(kind)
        self._in_use.append(service)
        yield service
        self._in_use.remove(service)
        if service in self._in_use and service.is_started:  # the next test may not ask for it
            service.heal()

    def factory(self, kind: str) -> Iterator[Callable[..., Service]]:
        """Be the fixture that makes more of a kind."""

        def make(*nodes: int, **options: Any) -> Service:
            service = self._new(kind, *nodes, **options)
            self._in_use.append(service)
            made.callback(self._in_use.remove, service)
            made.callback(service.stop)
            return service

        with ExitStack() as made:
            yield make

    def logs(self) -> list[tuple[str, str]]:
        """Return the sections for the report of the test that runs."""
        shown = [
            each for each in dict.fromkeys(self._in_use) if each.is_started and self._log_lines
        ]
        return [("Captured respkv log", service.log(self._log_lines)) for service in shown]

    def close(self) -> None:
        """Stop all."""
        for service in self._shared.values():
            service.stop()
