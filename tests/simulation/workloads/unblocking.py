"""CLIENT UNBLOCK: some users end the waits of others, as if their time were up or with an error.

Whoever waits is answered once: with what it waited for, or as it was unblocked, and then it took
nothing. That no element is lost between the two is for the checkers of what was waited for.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from respkv.commands.common.blocking import UNBLOCKED
from respkv.simulation.violation import Violation
from respkv.simulation.world import World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.checkers.observed import Observed
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.keys import Call

if TYPE_CHECKING:
    from tests.simulation.workloads.users import User


@dataclass(slots=True, eq=False)
class Unblock(Observed):
    """CLIENT UNBLOCK of a connection's client; `ended` says that the client did wait."""

    target: Any = field(default=None, kw_only=True)
    reason: bytes = field(kw_only=True)
    ended: bool = field(default=False, kw_only=True)


def problem(calls: Iterable[Observed], unblocks: list[Unblock]) -> str:
    """Return what is wrong with how waits ended, or nothing."""
    calls_of: dict[int, list[Observed]] = {}
    for call in calls:
        calls_of.setdefault(id(call.connection), []).append(call)
    for unblock in unblocks:
        if unblock.ended and not any(
            [_may_end(unblock, call) for call in calls_of.get(id(unblock.target), ())]
        ):
            return f"{unblock} ended a wait, and its client did not wait"
    with_error = {
        id(call)
        for unblock in unblocks
        if unblock.reason == b"ERROR"
        for call in calls_of.get(id(unblock.target), ())
        if call.answered >= unblock.invoked
    }
    for call in calls:
        if call.error == UNBLOCKED and id(call) not in with_error:
            return f"nobody has unblocked {call}"
        if call.waits and call.known and call.found_nothing:
            if not call.parked:
                return f"{call} found nothing, and did not wait for it"
            if call.completed < call.times_out:
                return f"{call} found nothing before its time was up, and nobody unblocked it"
    return ""


def _may_end(unblock: Unblock, call: Observed) -> bool:
    """Return whether the call waited when it was done: it may have been held up behind others."""
    return 0 < call.first_parked <= unblock.completed and not 0 < call.answered < unblock.invoked


class Unblocking:
    """All that users have unblocked in a run."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._unblocks: list[Unblock] = []

    def call(self, user: "User") -> tuple[Call, Observed] | None:
        """Return what ends the wait of somebody at the node that a user talks to, and that wait."""
        assert user.connection is not None
        waiting = [
            other.connection
            for other in user.cluster.users
            if other.connection is not None
            and other.connection.node is user.connection.node
            and other.connection.awaited is not None
            and not other.connection.awaited.answered
        ]
        if not waiting:
            return None
        chosen = waiting[self._world.chance.below(len(waiting))]
        reason = (b"TIMEOUT", b"ERROR")[self._world.chance.below(2)]
        awaited = chosen.awaited
        assert awaited is not None
        unblock = Unblock(reason=reason)
        self._unblocks.append(unblock)

        def submit(connection: SimulatedConnection) -> None:
            unblock.invoked = self._world.now
            unblock.refused = False
            client_id = chosen.client_id
            if client_id:
                unblock.target = chosen
                if reason == b"TIMEOUT":
                    chosen.unblocks.append(unblock)
                    target = chosen.awaited
                    if target is not None:
                        target.times_out = min(target.times_out or unblock.invoked, unblock.invoked)
            connection.awaited = None
            connection.command(0, b"CLIENT", b"UNBLOCK", b"%d" % client_id, reason)

        def done(_: "User", operation: Operation) -> None:
            unblock.completed = unblock.answered = operation.completed
            if operation.result not in (0, 1):
                raise Violation(f"CLIENT UNBLOCK was answered {operation.result!r}")
            unblock.ended = operation.result == 1

        return Call("unblock", b"", None, submit, done), awaited

    def check(self, calls: list[Observed]) -> None:
        """Compare what was unblocked with how all calls ended.

        Raises:
            Violation: somebody was answered what nobody had caused.
        """
        found = problem(calls, self._unblocks)
        if found:
            raise Violation(found)
        count = self._world.count
        ended_early = [call for call in calls if call.error == UNBLOCKED or call.found_nothing]
        for unblock in self._unblocks:
            if unblock.ended:
                is_first = any(
                    [
                        call.connection is unblock.target and _may_end(unblock, call)
                        for call in ended_early
                    ]
                )
                count("waits ended by others" if is_first else "waits served before their end")
