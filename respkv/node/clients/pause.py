"""CLIENT PAUSE: commands, or only those that write, wait until a time or CLIENT UNPAUSE."""

from collections.abc import Callable

from respkv.commands.table import Command
from respkv.node.clients.session import Session
from respkv.node.runtime.loop import Loop, Timer


class Pause:
    """A new pause never shortens or weakens the one in force, as in Redis."""

    def __init__(self, loop: Loop, now_ms: Callable[[], int], changed: Callable[[], None]) -> None:
        self.active = False
        self._all = False
        self._ends_ms = 0
        self._waiting: dict[int, Session] = {}
        self._timer: Timer | None = None
        self._now_ms = now_ms
        self._loop = loop
        self._changed = changed

    def __len__(self) -> int:
        return len(self._waiting)

    def begin(self, ends_ms: int, everything: bool) -> None:
        """Pause until `ends_ms` (Unix milliseconds)."""
        self._ends_ms = max(self._ends_ms, ends_ms) if self.active else ends_ms
        self._all = everything or (self.active and self._all)
        self.active = True
        self._changed()
        self._set_timer()

    def end(self) -> None:
        """Let all that waits run, in the order it came."""
        self.active = self._all = False
        self._changed()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        waiting, self._waiting = self._waiting, {}
        for client in waiting.values():
            client.go_on()

    def forget(self, client: Session) -> None:
        """The client has left."""
        self._waiting.pop(client.id, None)

    def keeps(self, client: Session, command: Command, writes: bool) -> bool:
        """Return whether the command must wait; then the pause's end makes the client go on."""
        if not self.active or not (self._all or writes):
            return False
        client.last_command = command.display_name
        self._waiting[client.id] = client
        return True

    def holds(self, client: Session) -> bool:
        """Return whether the client waits for the end of the pause."""
        return client.id in self._waiting

    def left(self) -> tuple[int, bool]:
        """Return how many milliseconds are left (0: there is no pause), and if all waits."""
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
