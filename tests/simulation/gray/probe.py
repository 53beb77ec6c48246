"""A scenario's client connection: waiting for a reply runs the simulated world."""

from collections import deque
from collections.abc import Callable
from typing import Any

import hiredis

from respkv.data.wire.run import encode_command
from respkv.testing.simulation.machine import Machine
from respkv.testing.simulation.wire import Wire
from respkv.testing.simulation.world import MILLISECOND

CLOSED = "closed"  # in place of a reply: the connection has ended
NO_REPLY = "no reply"  # in place of a reply: none came in time
REPLY_TIMEOUT_MS = 5000


class Probe:
    """A connection to one node. An error reply is a `hiredis.ReplyError`."""

    def __init__(self, node: Machine) -> None:
        self.node = node
        self.is_closed = False
        self._reader = hiredis.Reader()
        self._replies: deque[Any] = deque()
        self.wire = Wire(self, self, 1, node)  # type: ignore[arg-type]

    def send(self, *commands: str) -> None:
        """Send commands in one write; each is split at its spaces."""
        self.wire.near.write(b"".join(encode_command(each.encode().split()) for each in commands))

    def send_argv(self, *argv: bytes) -> None:
        """Send one command."""
        self.wire.near.write(encode_command(list(argv)))

    def reply(self, timeout_ms: int = REPLY_TIMEOUT_MS) -> Any:
        """Return the next reply or push, CLOSED or NO_REPLY."""
        world = self.node.world
        deadline = world.now + timeout_ms * MILLISECOND
        while not (self._replies or self.is_closed) and world.now < deadline:
            world.run_until(min(deadline, world.next_time()))
        if self._replies:
            return self._replies.popleft()
        return CLOSED if self.is_closed else NO_REPLY

    def call(self, command: str, timeout_ms: int = REPLY_TIMEOUT_MS) -> Any:
        """Send a command, and return its reply."""
        self.send(command)
        return self.reply(timeout_ms)

    def close(self) -> None:
        """Close the connection."""
        self.wire.near.close()

    # --- the event loop and the protocol that `Wire` expects -----------------------------------

    def call_soon(self, call: Callable[[], object]) -> None:
        """Run the call at once."""
        call()

    def connection_made(self, _: object) -> None:
        """Do nothing: `wire` has the transport."""

    def data_received(self, data: bytes) -> None:
        """Parse replies."""
        self._reader.feed(data)
        while (reply := self._reader.gets()) is not False:
            self._replies.append(reply)

    def eof_received(self) -> bool:
        """Have the transport close this end too."""
        return False

    def connection_lost(self, _: Exception | None) -> None:
        """Record the end of the connection."""
        self.is_closed = True
