"""Conditional commands: a restricted user's data commands that do not wait for an ACL confirmation.

Such a command runs only if its partition has no newer ACL than the one that allowed it. So its own
commit or read round confirms the ACL. That check (`replica/principal.py`) and `is_checked_by_replica`
provide the safety. `ConditionalCommands` only keeps the condition from failing on a healthy node.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.clock import Clock
from respkv.data.commands.common.blocking import is_blocking
from respkv.data.commands.table import (
    BLOCKING,
    CONNECTION,
    MAY_STORE,
    MOVABLE_KEYS,
    SCRIPT,
    TABLE,
    WRITE,
    Argv,
    Command,
)
from respkv.data.scripts.cache import is_evalsha, is_function
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting.drain import Drain
from respkv.server.runtime.loop import Loop

PAUSE_SECONDS_MAX: Final = 15.0  # the node that changes the ACL may fail before it ends the pause
# A node that was suspended or cut off may have missed a change, so it first gets time to catch up.
TICK_GAP_MS_MAX: Final = 400
CATCH_UP_TICKS: Final = 5
DRAIN_MS: Final = 1_000  # well within the timeout of the RPC that waits for them


class ConditionalCommands:
    """Decides when this node submits conditional commands."""

    def __init__(
        self, clients: dict[int, Session], loop: Loop, clock: Clock, drain: Callable[[int], Drain]
    ) -> None:
        self._drain = drain
        self._clock = clock
        self._ticked_ms = 0
        self._available_ticks = 0  # in a row
        self._changes: set[bytes] = set()  # the ids of the ACL changes under way
        self._clients = clients
        self._loop = loop

    def tick(self, is_available: bool) -> None:
        """Note whether all nodes support conditional commands, and a leader is in contact."""
        is_steady = is_available and self._has_ticked_lately()
        self._available_ticks = self._available_ticks + 1 if is_steady else 0
        self._ticked_ms = self._clock.fast_monotonic_ms()

    def _has_ticked_lately(self) -> bool:
        return self._clock.fast_monotonic_ms() - self._ticked_ms <= TICK_GAP_MS_MAX

    def are_allowed(self) -> bool:
        """Return whether a conditional command is likely to run."""
        return (
            self._available_ticks >= CATCH_UP_TICKS
            and len(self._changes) == 0
            and self._has_ticked_lately()
        )

    def pause(self, change: bytes, then: Callable[[], None]) -> None:
        """Allow none during an ACL change; call `then` once those in flight are answered."""
        self._changes.add(change)
        self._loop.call_later(PAUSE_SECONDS_MAX, partial(self.resume, change))
        if any([each.principal.is_conditional for each in self._clients.values()]):
            # After a timeout, the replicas refuse the commands that the change overtakes.
            self._drain(DRAIN_MS).then(lambda _: then())
        else:
            then()

    def resume(self, change: bytes) -> None:
        """End the pause for one change."""
        self._changes.discard(change)


def is_checked_by_replica(client: Session, command: Command, argvs: list[Argv]) -> bool:
    """Return whether a run has no effect until a current replica has checked its principal."""
    flags = command.flags
    if client.reads_followers and flags & (WRITE | MAY_STORE) != WRITE:
        return False  # it may be a stale read
    if may_outlast_pause(client, command, argvs):
        return False
    if flags & CONNECTION:
        if command.name == b"EXEC":
            return _has_data_commands_only(client)
        return command.name in (b"MULTI", b"WATCH")
    if flags & SCRIPT:  # EVAL would cache its source; a script without keys may run on this node
        is_stored = is_evalsha(command) or is_function(command)
        return is_stored and all(argv[2] != b"0" for argv in argvs)
    return command.keys[0] != 0 or flags & MOVABLE_KEYS != 0


def may_outlast_pause(client: Session, command: Command, argvs: list[Argv]) -> bool:
    """Return whether a run may stay in flight for longer than an ACL change waits for it."""
    if command.flags & CONNECTION:  # each WATCH of a pipeline delays the rest by a round trip
        return command.name == b"WATCH" and not client.is_answered
    return command.flags & BLOCKING != 0 and any(is_blocking(command, argv) for argv in argvs)


def _has_data_commands_only(client: Session) -> bool:
    """In cluster mode, a transaction reaches a replica only if it has a key."""
    transaction = client.transaction
    if transaction is None or not transaction.commands:
        return False
    first = TABLE.get(transaction.commands[0][1][0])
    has_key = first is not None and first.keys[0] != 0
    return has_key and not any(is_local for _, _, is_local in transaction.commands)
