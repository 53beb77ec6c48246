"""CLIENT PAUSE: holds all commands, or only writes, until a deadline or CLIENT UNPAUSE."""

from collections.abc import Callable

from respkv.commands.table import Command
from respkv.node.clients.session import Session
from respkv.node.runtime.loop import Loop, Timer


class Pause:
    """A node's pause state. As in Redis, a new pause never shortens or weakens the active one."""

    def __init__(
        self,
        loop: Loop,
        now_ms: Callable[[], int],
        changed: Callable[[], None],
        grace_ms: Callable[[], int] | None = None,
    ) -> None:
        """With `grace_ms`, a closed client that has been held so long loses its commands."""
        self._grace_ms = grace_ms
        self.active = False
        self._all = False
        self._applies_to: Callable[[Session], bool] | None = None  # None: to all clients
        self._ends_ms = 0
        self._waiting: dict[Session, int] = {}  # since when
        self._timer: Timer | None = None
        self._now_ms = now_ms
        self._loop = loop
        self._changed = changed

    def __len__(self) -> int:
        return len(self._waiting)

    def begin(self, ends_ms: int, everything: bool) -> None:
        """Pause writes, or with `everything` all commands, until `now_ms` reaches `ends_ms`."""
        self._ends_ms = max(self._ends_ms, ends_ms) if self.active else ends_ms
        self._all = everything or (self.active and self._all)
        self._applies_to = None
        self.active = True
        self._changed()
        self._set_timer()

    def end(self) -> None:
        """End the pause, and resume the held clients in order of arrival."""
        self.active = self._all = False
        self._changed()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self.drop_closed()
        waiting, self._waiting = self._waiting, {}
        for client in waiting:
            client.resume()

    def drop_closed(self) -> None:
        """Discard the held commands of clients that have closed, as Redis does."""
        if self._grace_ms is not None:
            for client, since_ms in list(self._waiting.items()):
                if self._now_ms() - since_ms >= self._grace_ms() and client.poll_closed():
                    client.close_now()

    def limit_to(self, applies_to: Callable[[Session], bool]) -> None:
        """End the pause for all other clients."""
        self._applies_to = applies_to
        for client in list(self._waiting):
            if not applies_to(client):
                self.forget(client)
                client.resume()

    def forget(self, client: Session) -> None:
        """Remove a disconnected client."""
        self._waiting.pop(client, None)

    def hold_if_paused(self, client: Session, command: Command, writes: bool) -> bool:
        """Hold the client if the pause applies to its command, and return whether it does."""
        if not self.active or not (self._all or writes):
            return False
        if command.name == b"RESPKV.PROBE":  # a paused node must not look dead
            return False
        if self._applies_to is not None and not self._applies_to(client):
            return False
        client.last_command = command.display_name
        self._waiting[client] = self._now_ms()
        return True

    def holds(self, client: Session) -> bool:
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
        if self._now_ms() >= self._ends_ms:
            self.end()
        else:  # the clock was set back
            self._set_timer()
