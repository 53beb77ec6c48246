"""Builds the calls of the blocking workload, and records what clients observe of them."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, cast

from respkv.base.errors import CommandError
from respkv.data.wire.reply import NULL_ARRAY
from respkv.testing.simulation.world import MILLISECOND, World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.checkers.observed import UNKNOWN, Observed
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.keys import Call

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

DISCONNECTS = 100  # per mille: clients that disconnect before or after their call blocks
LONG_WAITS = 100  # per mille: timeouts that may exceed the client's own
# A timeout starts at the call's entry and runs in log time. Log time may be a tenth faster than a
# machine's clock, which may be 6 % off. These are the resulting bounds, relative to the request.
TIMEOUT_PER_MILLE = (800, 1250)


def timeout_ms(world: World) -> int:
    """Return a random timeout for a blocking call."""
    if world.happens(LONG_WAITS):
        return world.between(400, 1500)
    return world.between(20, 400)


def call_of(
    world: World,
    observed: Observed,
    key: bytes,
    db: int,
    commands: list[list[bytes]],
    on_reply: Callable[[list[object]], None],
    waits_ms: int = 0,
) -> Call:
    """Return a call that sends one command or a transaction, and records it in `observed`.

    `on_reply` receives the replies. With `waits_ms`, this is the one blocking call of its burst.
    """

    observed.waits = waits_ms > 0

    def on_block(is_blocked: bool) -> None:
        if not is_blocked:
            observed.blocked_at = UNKNOWN
            if world.now <= observed.expired:  # it is logged again, however long that takes
                observed.expired = UNKNOWN
            return
        observed.blocked_at = world.now
        shortest, longest = [waits_ms * share * MILLISECOND // 1000 for share in TIMEOUT_PER_MILLE]
        observed.first_blocked_at = observed.first_blocked_at or world.now
        observed.expired = world.now + longest
        times_out = observed.invoked + shortest
        if any([not unblock.answered for unblock in observed.connection.unblocks]):
            times_out = world.now
        observed.times_out = min(observed.times_out or times_out, times_out)  # or unblocked earlier

    def submit(connection: SimulatedConnection) -> None:
        # The call cannot take effect before it arrives, and may from now on.
        connection.sent += 1
        observed.invoked = world.now
        observed.refused = False
        observed.connection, observed.number = connection, connection.sent
        observed.node = connection.node.id
        connection.awaited = observed if waits_ms else None
        if waits_ms:
            connection.on_block = on_block
            if world.happens(DISCONNECTS):
                longest = (3, waits_ms)[world.rng.below(2)]
                give_up = partial(
                    cast("SimulatedClient", connection.client).give_up, connection, observed
                )
                world.after(world.between(0, longest * MILLISECOND), give_up)
        if len(commands) == 1:
            connection.command(db, *commands[0])
        else:
            connection.transaction(db, commands)

    def done(_: SimulatedClient, operation: Operation) -> None:
        replies = operation.result
        observed.answered = world.now
        observed.found_nothing = replies is None
        if replies is NULL_ARRAY and len(commands) > 1:
            observed.refused = True  # a transaction that did not run
            return
        observed.completed = operation.completed
        on_reply(replies if len(commands) > 1 else [replies])

    def refused(error: CommandError) -> None:
        observed.refused = True
        observed.answered = world.now
        observed.error = error.text

    call = Call("wait" if waits_ms else "no wait", key, None, submit, done)
    call.refused = refused
    return call
