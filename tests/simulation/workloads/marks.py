"""Keys that one script writes and nobody changes: once anybody has seen one, it stays.

They may be seen by whoever wrote, read (on followers too), listed keys, or heard a message of the script.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from respkv.commands.table import lookup
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Keyspace
from respkv.simulation.violation import Violation
from respkv.simulation.world import World
from respkv.wire.run import Argv
from tests.simulation.checkers.linearizability import UNKNOWN, Operation
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads import script_sources as texts
from tests.simulation.workloads.keys import Call
from tests.simulation.workloads.script_steps import rounds

if TYPE_CHECKING:
    from tests.simulation.workloads.users import User

SLOTS = 6
SHOWN_MAX = 1000


@dataclass(slots=True)
class Mark:
    """`seen` is since when somebody knows that it is there; `refused`: it never will be."""

    key: bytes
    text: bytes = b""
    seen: int = UNKNOWN
    refused: bool = False


class Marks:
    """All of a run."""

    def __init__(self, world: World, databases: int) -> None:
        self._world = world
        self._in_cluster = databases == 1
        self._marks: dict[bytes, Mark] = {}

    def call(self, user: "User") -> Call:
        """Return a call that writes one, or looks for some."""
        dice = self._world.chance.below(100)
        if dice < 40 or not self._marks:
            return self._writing(user)
        if dice < 60:
            return self._listing()
        marks = list(self._marks.values())[-20:]
        return self._reading(marks[self._world.chance.below(len(marks))], dice < 80)

    def heard(self, key: bytes) -> None:
        """A script's message has left a node."""
        self._world.count("messages of scripts")
        self._see(key, "published")

    def _see(self, key: bytes, how: str, text: bytes = b"") -> None:
        mark = self._marks[key]
        if mark.refused or (text and mark.text not in (b"", text)):
            raise Violation(f"{how}: {key!r} with {text!r}, and {mark} is known")
        mark.text = mark.text or text
        mark.seen = min(mark.seen, self._world.now)

    # --- calls -------------------------------------------------------------------------------

    def _writing(self, user: "User") -> Call:
        slots = [b"{k%d}" % number for number in range(SLOTS)]
        slots = [slot for slot in slots if user.expects_here(slot)] or slots
        key = b"%bmark%d" % (slots[self._world.chance.below(len(slots))], len(self._marks))
        mark = self._marks[key] = Mark(key)
        argv = texts.eval_of(texts.MARK, [key], rounds(self._world))

        def refused(_: CommandError) -> None:
            if mark.seen != UNKNOWN:
                raise Violation(f"{mark} was seen, and its script refused")
            mark.refused = True

        call = self._call(key, argv, lambda done: self._see(key, "written", done.result))
        call.refused = refused
        return call

    def _reading(self, mark: Mark, anywhere: bool) -> Call:
        """A follower may not know yet what others have seen; it never knows more."""
        anywhere = anywhere and self._in_cluster

        def take(operation: Operation) -> None:
            if operation.result is not None:
                self._see(mark.key, "read", operation.result)
                self._world.count("marks read")
            elif mark.seen < operation.invoked and not anywhere:
                raise Violation(f"{mark} is not there any more")

        return self._call(mark.key, [b"GET", mark.key], take, anywhere)

    def _listing(self) -> Call:
        argv = [b"KEYS", b"{k*"]
        if self._world.happens(500):
            argv = [b"SCAN", b"0", b"MATCH", b"{k*", b"COUNT", b"%d" % SHOWN_MAX]

        def take(operation: Operation) -> None:
            reply = operation.result
            for key in reply if argv[0] == b"KEYS" else reply[1]:
                self._see(key, "listed")
                self._world.count("marks listed")

        return self._call(b"", argv, take)

    def _call(
        self, key: bytes, argv: Argv, take: Callable[[Operation], None], anywhere: bool = False
    ) -> Call:
        def submit(connection: SimulatedConnection) -> None:
            if anywhere:
                connection.read_anywhere([argv])
            else:
                connection.command(0, *argv)

        return Call("mark", key, None, submit, lambda _, operation: take(operation))

    # --- the end -----------------------------------------------------------------------------

    def check(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Compare what was seen with what is there.

        Raises:
            Violation: somebody saw what was lost later.
        """
        get = lookup(b"GET")
        assert get is not None
        for mark in self._marks.values():
            self._world.count("marks checked")
            keyspace = keyspace_of(mark.key)
            keyspace.select(0)
            text = get.handler(keyspace, [b"GET", mark.key])
            if (text is None and mark.seen != UNKNOWN) or (text is not None and mark.refused):
                raise Violation(f"{text!r} is what is left of {mark}")
            if mark.text not in (b"", text):
                raise Violation(f"{text!r} has become of {mark}")
