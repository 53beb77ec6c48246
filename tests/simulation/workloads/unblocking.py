"""The CLIENT UNBLOCK workload: clients unblock each other, with TIMEOUT or ERROR.

A blocked call is answered once: either it is served, or it is unblocked and consumes nothing. The
checkers of each data type verify that no element is lost in that race.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from respkv.data.commands.common.blocking import UNBLOCKED
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.checkers.observed import Observed
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.keys import Call

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient


@dataclass(slots=True, eq=False)
class Unblock(Observed):
    """CLIENT UNBLOCK of the `target` connection; `ended` means that its client was blocked."""

    target: Any = field(default=None, kw_only=True)
    reason: bytes = field(kw_only=True)
    ended: bool = field(default=False, kw_only=True)


def problem(calls: Iterable[Observed], unblocks: list[Unblock]) -> str:
    """Return a description of a blocked call that ended wrongly, or an empty string."""
    calls_of: dict[int, list[Observed]] = {}
    for call in calls:
        calls_of.setdefault(id(call.connection), []).append(call)
    for unblock in unblocks:
        if unblock.ended and not any(
            [_may_end(unblock, call) for call in calls_of.get(id(unblock.target), ())]
        ):
            return f"{unblock} unblocked a client that did not wait"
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
            if not call.blocked_at:
                return f"{call} found nothing, and did not wait for it"
            if call.completed < call.times_out:
                return f"{call} found nothing before its time was up, and nobody unblocked it"
    return ""


def _may_end(unblock: Unblock, call: Observed) -> bool:
    """Return whether the call may have been blocked when CLIENT UNBLOCK ran."""
    return (
        0 < call.first_blocked_at <= unblock.completed and not 0 < call.answered < unblock.invoked
    )


class UnblockWorkload:
    """All CLIENT UNBLOCK calls of a run."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._unblocks: list[Unblock] = []

    def call(self, client: SimulatedClient) -> tuple[Call, Observed] | None:
        """Return a CLIENT UNBLOCK for a blocking call at this client's node, and that call."""
        assert client.connection is not None
        waiting = [
            other.connection
            for other in client.cluster.clients
            if other.connection is not None
            and other.connection.node is client.connection.node
            and other.connection.awaited is not None
            and not other.connection.awaited.answered
        ]
        if not waiting:
            return None
        chosen = waiting[self._world.rng.below(len(waiting))]
        reason = (b"TIMEOUT", b"ERROR")[self._world.rng.below(2)]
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

        def done(_: SimulatedClient, operation: Operation) -> None:
            unblock.completed = unblock.answered = operation.completed
            if operation.result not in (0, 1):
                raise Violation(f"CLIENT UNBLOCK was answered {operation.result!r}")
            unblock.ended = operation.result == 1

        return Call("unblock", b"", None, submit, done), awaited

    def check(self, calls: list[Observed]) -> None:
        """Check the CLIENT UNBLOCK calls against the outcomes of all other calls.

        Raises:
            Violation: a blocked call ended without a cause.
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
                count("blocked calls unblocked", is_first)
