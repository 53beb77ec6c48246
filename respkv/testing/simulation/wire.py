"""A simulated TCP connection between an asyncio protocol and a node: ordered, with latency."""

import asyncio
import errno
from collections import deque
from collections.abc import Callable
from typing import Any

import respkv.server.daemon.commands  # noqa: F401 - registers the commands
from respkv.server.frontend.connection import Connection
from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.machine import Machine
from respkv.testing.simulation.world import MILLISECOND, World

Call = Callable[[], object]


class End(asyncio.Transport):
    """One end of a connection. Data written before `close` is still delivered."""

    other: End

    def __init__(
        self, world: World, protocol: Any, run: Callable[[Call], object], ports: tuple[int, int]
    ) -> None:
        """`run` schedules a call in the process of `protocol`; `ports` are local and remote."""
        super().__init__({"sockname": ("127.0.0.1", ports[0]), "peername": ("127.0.0.1", ports[1])})
        self._world = world
        self._protocol = protocol
        self._run = run
        self._is_closed = False
        self._reads = True
        self._arrived: deque[bytes] = deque()  # an empty item is EOF
        self._unacknowledged_bytes = 0
        self._is_broken = False  # the other end was closed when data arrived
        self._arrival = 0  # arrival time of the latest write

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send bytes to the other end."""
        if data and not self._is_closed:
            self._send(bytes(data))

    def write_eof(self) -> None:
        """Send EOF to the other end, and go on reading."""
        self._send(b"")

    def close(self) -> None:
        """Stop reading, and send EOF to the other end."""
        if not self._is_closed:
            self._send(b"")
            self.lose(None)

    abort = close

    def lose(self, error: Exception | None) -> None:
        """Close this end, discarding data in flight to it."""
        if not self._is_closed:
            self._is_closed = True
            self._run(lambda: self._protocol.connection_lost(error))

    def is_closing(self) -> bool:
        """Return whether this end is closed."""
        return self._is_closed

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return an address, or a result for `network.socket_state`."""
        if name == "unacknowledged_bytes":
            return self._unacknowledged_bytes
        if name == "is_broken":
            return self._is_broken
        if name == "socket_state":
            return bool(self._arrived), self._is_closed or b"" in self._arrived
        return super().get_extra_info(name, default)

    def pause_reading(self) -> None:
        """Buffer incoming data instead of delivering it."""
        self._reads = False

    def resume_reading(self) -> None:
        """Deliver buffered data and resume reading."""
        self._reads = True
        self._run(self._read)

    def get_write_buffer_size(self) -> int:
        """Return 0: the simulated network has no backpressure."""
        return 0

    def _send(self, data: bytes) -> None:
        world = self._world
        self._unacknowledged_bytes += len(data)
        self._arrival = max(self._arrival, world.now + world.between(100, MILLISECOND))
        world.after(self._arrival - world.now, lambda: self.other._arrive(data))

    def _arrive(self, data: bytes) -> None:
        if self._is_closed:
            self.other._is_broken = True
        else:
            self.other._unacknowledged_bytes -= len(data)
        self._arrived.append(data)
        self._run(self._read)

    def _read(self) -> None:
        while self._arrived and self._reads and not self._is_closed:
            if data := self._arrived.popleft():
                self._protocol.data_received(data)
            elif not self._protocol.eof_received():
                self.close()


class Wire:
    """A client connection with both its ends; `near` is the client's."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, protocol: Any, port: int, machine: Machine
    ) -> None:
        self.machine = machine
        incarnation = machine.incarnation

        def run_there(call: Call) -> None:
            if machine.incarnation == incarnation:
                machine.later(0, call)

        session, far_port = Connection(machine.node), PORT_BASE + machine.id
        self.near = End(machine.world, protocol, loop.call_soon, (port, far_port))
        self._far = End(machine.world, session, run_there, (far_port, port))
        self.near.other, self._far.other = self._far, self.near
        run_there(lambda: session.connection_made(self._far))
        protocol.connection_made(self.near)

    def reset(self) -> None:
        """Reset the connection at both ends."""
        for end in (self.near, self._far):
            end.lose(ConnectionResetError(errno.ECONNRESET, "Connection reset by peer"))
