"""How calls that may wait, and what they wait for, are sent; and what users see of them."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from respkv.errors import CommandError
from respkv.simulation.world import MILLISECOND, World
from respkv.wire.reply import NULL_ARRAY
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.checkers.observed import UNKNOWN, Observed
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.keys import Call

if TYPE_CHECKING:
    from tests.simulation.workloads.users import User

IMPATIENT = 100  # per mille: clients that close, before or after their call is parked
LONG_WAITS = 100  # per mille: users may leave before they end
# A timeout runs from the call's entry on, in log time, which may be a tenth faster than a machine's
# clock, which may be 6 % off. So it lasts at least and at most this share of what was asked.
TIMEOUT_PER_MILLE = (800, 1250)


def timeout_ms(world: World) -> int:
    """Return how long a call is to wait."""
    if world.happens(LONG_WAITS):
        return world.between(400, 1500)
    return world.between(20, 400)


def call_of(
    world: World,
    observed: Observed,
    key: bytes,
    db: int,
    commands: list[list[bytes]],
    take: Callable[[list[object]], None],
    waits_ms: int = 0,
) -> Call:
    """Return how it is sent, alone or as a transaction; `observed` learns of its fate.

    `take` is given the replies. With `waits_ms`, it is the one call of its burst that may wait.
    """

    observed.waits = waits_ms > 0

    def parked(is_parked: bool) -> None:
        if not is_parked:
            observed.parked = UNKNOWN
            return
        observed.parked = world.now
        shortest, longest = [waits_ms * share * MILLISECOND // 1000 for share in TIMEOUT_PER_MILLE]
        observed.first_parked = observed.first_parked or world.now
        observed.expired = world.now + longest
        times_out = observed.invoked + shortest
        if any([not unblock.answered for unblock in observed.connection.unblocks]):
            times_out = world.now
        observed.times_out = min(observed.times_out or times_out, times_out)  # or unblocked before

    def submit(connection: SimulatedConnection) -> None:
        # Nothing of it can happen before it arrives, and it may happen from here on.
        connection.sent += 1
        observed.invoked = world.now
        observed.refused = False
        observed.connection, observed.number = connection, connection.sent
        observed.node = connection.node.id
        connection.awaited = observed if waits_ms else None
        if waits_ms:
            connection.on_park = parked
            if world.happens(IMPATIENT):
                longest = (3, waits_ms)[world.chance.below(2)]
                give_up = partial(connection.user.give_up, connection, observed)
                world.after(world.between(0, longest * MILLISECOND), give_up)
        if len(commands) == 1:
            connection.command(db, *commands[0])
        else:
            connection.transaction(db, commands)

    def done(_: "User", operation: Operation) -> None:
        replies = operation.result
        observed.answered = world.now
        observed.found_nothing = replies is None
        if replies is NULL_ARRAY and len(commands) > 1:
            observed.refused = True  # a transaction that did not run
            return
        observed.completed = operation.completed
        take(replies if len(commands) > 1 else [replies])

    def refused(error: CommandError) -> None:
        observed.refused = True
        observed.answered = world.now
        observed.error = error.text

    call = Call("wait" if waits_ms else "no wait", key, None, submit, done)
    call.refused = refused
    return call
