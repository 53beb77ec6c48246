"""Accepts connections from a listening socket, and reserves file descriptors for the WAL.

The event loop's own server accepts all pending connections at once. Connections that are about to
be refused would then exhaust the process's file descriptors, just when the WAL needs its next
segment.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from typing import Any, Final

from respkv.system import system

RESERVED_FILES: Final = 12  # with only this many descriptors free, accept one connection per pause
ACCEPTED_PER_TURN: Final = 512
PAUSE_SECONDS: Final = 0.01

# Gets an accepted socket and its remote address, and returns whether it has taken the socket over.
Diverter = Callable[[socket.socket, Any], bool]


class SocketAcceptor:
    """Accepts connections until `close`, which also closes the socket."""

    def __init__(
        self,
        listener: socket.socket,
        factory: Callable[[], asyncio.BaseProtocol],
        diverts: Diverter | None = None,
    ) -> None:
        self._diverts = diverts
        self._listener = listener
        self._factory = factory
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._setup_tasks: set[asyncio.Task[None]] = set()
        listener.setblocking(False)
        self._resume()

    def close(self) -> None:
        """Stop accepting; established connections stay open."""
        if self._timer is not None:
            self._timer.cancel()
        self._loop.remove_reader(self._listener)
        self._listener.close()

    def _resume(self) -> None:
        self._loop.add_reader(self._listener, self._accept)

    def _pause(self) -> None:
        self._loop.remove_reader(self._listener)
        self._timer = self._loop.call_later(PAUSE_SECONDS, self._resume)

    def _accept(self) -> None:
        files_max = system.files_max() - RESERVED_FILES
        for _ in range(ACCEPTED_PER_TURN):
            try:
                connected, address = self._listener.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError:  # the process or the system is out of file descriptors
                self._pause()
                return
            connected.setblocking(False)
            if self._diverts is None or not self._diverts(connected, address):
                task = self._loop.create_task(set_up_accepted(connected, address, self._factory))
                self._setup_tasks.add(task)
                task.add_done_callback(self._setup_tasks.discard)
            # A new descriptor gets the lowest free number, so it shows how many are in use.
            if system.sockets_are_files and connected.fileno() >= files_max:
                self._pause()
                return


async def set_up_accepted(
    connected: socket.socket, address: object, factory: Callable[[], asyncio.BaseProtocol]
) -> None:
    """Give an accepted socket its transport and protocol."""

    def protocol() -> asyncio.BaseProtocol:
        made = factory()
        if hasattr(made, "accepted_from"):  # after a reset, the socket no longer tells
            made.accepted_from = address
        return made

    with contextlib.suppress(OSError):  # the client has already disconnected
        await asyncio.get_running_loop().connect_accepted_socket(protocol, connected)
