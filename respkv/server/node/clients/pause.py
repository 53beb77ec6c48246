"""A pause holds all commands, or only writes: for CLIENT PAUSE, or for the node's maintenance."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.data.commands.common.blocking import LIST_POPS
from respkv.data.commands.table import Command
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting.drain import Drain
from respkv.server.node.waiting.inbox import Wait
from respkv.server.node.waiting.reasons import MAINTENANCE, Reason
from respkv.server.runtime.loop import Loop, Timer

DRAIN_MS: Final = 10_000  # for CLIENT PAUSE to await the commands in flight,
BROADCAST_DRAIN_MS: Final = 2_000  # and in replicated mode, where a slower peer counts as silent
NOT_PAUSED: Final = (
    b"TRYAGAIN no leader has confirmed the pause, so earlier writes may still be applied"
)


class Pause:
    """A node's pause state. As in Redis, a new pause never shortens or weakens the active one."""

    def __init__(
        self, reason: Reason, loop: Loop, now_ms: Callable[[], int], changed: Callable[[], None]
    ) -> None:
        self.reason = reason
        self._drains = 0  # that `after_drain` awaits; until then, time does not end the pause
        self.active = False
        self.is_local = False  # it began inside MULTI, so the peers know nothing of it
        self._all = False
        self._applies_to: Callable[[Session], bool] | None = None  # None: to all clients
        self._ends_ms = 0
        self._waiting: dict[Session, Wait] = {}
        self._timer: Timer | None = None
        self._now_ms = now_ms
        self._loop = loop
        self._changed = changed

    def __len__(self) -> int:
        return len(self._waiting)

    def begin(self, duration_ms: int, everything: bool) -> None:
        """Pause writes, or with `everything` all commands. The wall clock has no effect on it."""
        ends_ms = self._now_ms() + duration_ms
        self._ends_ms = max(self._ends_ms, ends_ms) if self.active else ends_ms
        self._all = everything or (self.active and self._all)
        self._applies_to = None
        self.active = True
        self._changed()
        self._set_timer()

    def end(self) -> None:
        """End the pause, and the waits of its clients in order of arrival."""
        self.active = self.is_local = self._all = False
        self._changed()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        waiting, self._waiting = self._waiting, {}
        for wait in waiting.values():
            wait.end()

    def after_drain(self, drain: Drain, duration_ms: int, then: Callable[[bool], None]) -> None:
        """Count a new pause's duration from the end of a drain; `then` gets whether that is done."""
        self._drains += 1
        drain.then(partial(self._drained, duration_ms, then))

    def _drained(self, duration_ms: int, then: Callable[[bool], None], is_done: bool) -> None:
        self._drains -= 1
        if self.active:
            self.begin(duration_ms * is_done, self._all)
        then(is_done)

    def limit_to(self, applies_to: Callable[[Session], bool]) -> None:
        """End the pause for all other clients."""
        self._applies_to = applies_to
        for client in list(self._waiting):
            if not applies_to(client):
                self._waiting.pop(client).end()

    def applies(self, client: Session, command: Command, writes: bool) -> bool:
        """Return whether the pause holds a command of this client."""
        if not self.active or not (self._all or writes):
            return False
        if command.name == b"RESPKV.PROBE":  # a paused node must not look dead
            return False
        return self._applies_to is None or self._applies_to(client)

    def hold(self, client: Session) -> Wait:
        """Make a client wait until the pause ends."""
        wait = self._waiting[client] = client.inbox.begin_wait(self.reason)
        wait.clean_up = partial(self._forget, client, wait)
        return wait

    def _forget(self, client: Session, wait: Wait) -> None:
        if self._waiting.get(client) is wait:
            del self._waiting[client]

    def is_waiting(self, client: Session) -> bool:
        """Return whether the pause holds this client."""
        return client in self._waiting

    def remaining(self) -> tuple[int, bool]:
        """Return the remaining milliseconds (0 without a pause), and whether reads wait too."""
        left_ms = max(1, self._ends_ms - self._now_ms()) if self.active else 0
        return left_ms, self._all

    def _set_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        seconds = max(0.0, (self._ends_ms - self._now_ms()) / 1000)
        self._timer = self._loop.call_later(seconds, self._time_up)

    def _time_up(self) -> None:
        if self._drains:
            return
        if self._now_ms() >= self._ends_ms:
            self.end()
        else:  # a timer may fire slightly early
            self._set_timer()


class PopPause(Pause):
    """Holds only blocking list pops; see `node/delivery_hold.py`."""

    def applies(self, client: Session, command: Command, writes: bool) -> bool:
        return command.name in LIST_POPS and super().applies(client, command, writes)


class Pauses:
    """All pauses of a node: those of its maintenance, and that of CLIENT PAUSE."""

    def __init__(self, requested: Pause, loop: Loop, monotonic_ms: Callable[[], int]) -> None:
        self.is_active = False  # any of them
        self.stop = Pause(MAINTENANCE, loop, monotonic_ms, self.update)
        self.sharding = Pause(MAINTENANCE, loop, monotonic_ms, self.update)  # for one commit
        self.transfer = Pause(MAINTENANCE, loop, monotonic_ms, self.update)
        self.pops = PopPause(MAINTENANCE, loop, monotonic_ms, self.update)
        self.all = [self.stop, self.sharding, self.transfer, self.pops, requested]

    def update(self) -> None:
        """Recompute `is_active`."""
        self.is_active = any([pause.active for pause in self.all])
