"""Accepts connections from a listening socket, and leaves file descriptors for the log.

An event loop's own server accepts all waiting connections at once. Connections that are about to be
refused would then use up the process's file descriptors, just when the log needs its next segment.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from typing import Final

from respkv.system import system

KEPT_FILES: Final = 12  # with only these left, connections are accepted one by one
ACCEPTED_PER_TURN: Final = 512
PAUSE_SECONDS: Final = 0.01


class Accepting:
    """Accepts connections until `close`, which also closes the socket."""

    def __init__(
        self, listener: socket.socket, factory: Callable[[], asyncio.BaseProtocol]
    ) -> None:
        self._listener = listener
        self._factory = factory
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._beginning: set[asyncio.Task[None]] = set()
        listener.setblocking(False)
        self._go_on()

    def close(self) -> None:
        """Accept no more connections; those accepted stay open."""
        if self._timer is not None:
            self._timer.cancel()
        self._loop.remove_reader(self._listener)
        self._listener.close()

    def _go_on(self) -> None:
        self._loop.add_reader(self._listener, self._accept)

    def _pause(self) -> None:
        self._loop.remove_reader(self._listener)
        self._timer = self._loop.call_later(PAUSE_SECONDS, self._go_on)

    def _accept(self) -> None:
        files_max = system.files_max() - KEPT_FILES
        for _ in range(ACCEPTED_PER_TURN):
            try:
                connected, _ = self._listener.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError:  # no file is left, here or on the whole machine
                self._pause()
                return
            connected.setblocking(False)
            task = self._loop.create_task(self._begin(connected))
            self._beginning.add(task)
            task.add_done_callback(self._beginning.discard)
            # A new file has the lowest number that is free.
            if system.sockets_are_files and connected.fileno() >= files_max:
                self._pause()
                return

    async def _begin(self, connected: socket.socket) -> None:
        with contextlib.suppress(OSError):  # the client has gone already
            await self._loop.connect_accepted_socket(self._factory, connected)
