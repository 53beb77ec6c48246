"""Marks: keys that a script writes once. A mark that any client has seen must never be lost.

A mark is seen through the script's reply, a read (also on a follower), KEYS or SCAN, or the message
that the script publishes.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from respkv.base.errors import CommandError
from respkv.data.commands.table import lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.run import Argv
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.simulation.checkers.linearizability import UNKNOWN, Operation
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads import script_sources as sources
from tests.simulation.workloads.keys import Call
from tests.simulation.workloads.script_steps import rounds

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

SLOTS = 6
SHOWN_MAX = 1000


@dataclass(slots=True)
class Mark:
    """A write-once key, first observed at `seen`; a `refused` one must not exist."""

    key: bytes
    value: bytes = b""
    seen: int = UNKNOWN
    refused: bool = False


class Marks:
    """All marks of a run."""

    def __init__(self, world: World, databases: int) -> None:
        self._world = world
        self._in_cluster = databases == 1
        self._marks: dict[bytes, Mark] = {}

    def call(self, client: SimulatedClient) -> Call:
        """Return a call that writes a mark, reads one, or lists them."""
        roll = self._world.rng.below(100)
        if roll < 40 or not self._marks:
            return self._writing(client)
        if roll < 60:
            return self._listing()
        marks = list(self._marks.values())[-20:]
        return self._reading(marks[self._world.rng.below(len(marks))], roll < 80)

    def published(self, key: bytes) -> None:
        """Record that a node has published a script's message about its mark."""
        self._world.count("script messages published")
        self._see(key, "published")

    def _see(self, key: bytes, how: str, value: bytes = b"") -> None:
        mark = self._marks[key]
        if mark.refused or (value and mark.value not in (b"", value)):
            raise Violation(f"{how}: {key!r} with {value!r}, and {mark} is known")
        mark.value = mark.value or value
        mark.seen = min(mark.seen, self._world.now)

    # --- calls ---------------------------------------------------------------------------------

    def _writing(self, client: SimulatedClient) -> Call:
        slots = [b"{k%d}" % number for number in range(SLOTS)]
        slots = [slot for slot in slots if client.expects_here(slot)] or slots
        key = b"%bmark%d" % (slots[self._world.rng.below(len(slots))], len(self._marks))
        mark = self._marks[key] = Mark(key)
        argv = sources.eval_of(sources.MARK, [key], rounds(self._world))

        def refused(_: CommandError) -> None:
            if mark.seen != UNKNOWN:
                raise Violation(f"{mark} was seen, and its script refused")
            mark.refused = True

        call = self._call(key, argv, lambda done: self._see(key, "written", done.result))
        call.refused = refused
        return call

    def _reading(self, mark: Mark, anywhere: bool) -> Call:
        """Return a read of a mark; a follower may be stale, but never shows uncommitted data."""
        anywhere = anywhere and self._in_cluster

        def on_reply(operation: Operation) -> None:
            if operation.result is not None:
                self._see(mark.key, "read", operation.result)
                self._world.count("marks read")
            elif mark.seen < operation.invoked and not anywhere:
                raise Violation(f"{mark} has disappeared")

        return self._call(mark.key, [b"GET", mark.key], on_reply, anywhere)

    def _listing(self) -> Call:
        argv = [b"KEYS", b"{k*"]
        if self._world.happens(500):
            argv = [b"SCAN", b"0", b"MATCH", b"{k*", b"COUNT", b"%d" % SHOWN_MAX]

        def on_reply(operation: Operation) -> None:
            reply = operation.result
            for key in reply if argv[0] == b"KEYS" else reply[1]:
                self._see(key, "listed")
                self._world.count("marks listed")

        return self._call(b"", argv, on_reply)

    def _call(
        self, key: bytes, argv: Argv, on_reply: Callable[[Operation], None], anywhere: bool = False
    ) -> Call:
        def submit(connection: SimulatedConnection) -> None:
            if anywhere:
                connection.read_anywhere([argv])
            else:
                connection.command(0, *argv)

        return Call("mark", key, None, submit, lambda _, operation: on_reply(operation))

    # --- final checks --------------------------------------------------------------------------

    def check(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Compare the observed marks with the final keyspace.

        Raises:
            Violation: a client saw a mark that was lost or changed later.
        """
        get = lookup(b"GET")
        assert get is not None
        for mark in self._marks.values():
            self._world.count("marks checked")
            keyspace = keyspace_of(mark.key)
            keyspace.select(0)
            value = get.handler(keyspace, [b"GET", mark.key])
            if (value is None and mark.seen != UNKNOWN) or (value is not None and mark.refused):
                raise Violation(f"{value!r} is the final value of {mark}")
            if mark.value not in (b"", value):
                raise Violation(f"{mark} has changed to {value!r}")
