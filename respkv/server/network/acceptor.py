"""Accepts connections from a listening socket, and reserves file descriptors for the WAL.

The event loop's own server accepts all pending connections at once. Connections that are about to
be refused would then exhaust the process's file descriptors, just when the WAL needs its next
segment.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.base.system import system
from respkv.server.network.backlog_probe import BACKLOGGED, listen_beside
from respkv.server.network.descriptors import DescriptorBudget

RESERVED_FILES: Final = 12  # with only this many descriptors free, accept one connection per pause
ACCEPTED_PER_TURN: Final = 512
PAUSE_SECONDS: Final = 0.01


class AcceptQuota:
    """So many connections may each listener accept, until the next group begins."""

    def __init__(self, size: int, total: int = 1 << 30) -> None:
        self.size = size
        self.total = total  # including those that take no place


class AcceptLimit:
    """Decides how fast connections are accepted. This one only bounds the length of a turn."""

    is_serving = False  # the server has loaded its data

    def __init__(self) -> None:
        self.listeners: set[socket.socket] = set()  # that share this limit

    def current_group(self) -> AcceptQuota:
        """Return the group of this turn."""
        return AcceptQuota(ACCEPTED_PER_TURN)

    def takes_place(self, connected: socket.socket) -> bool:
        """Return whether a connection that has just been accepted counts towards its group."""
        return True

    def queue_length(self) -> int | None:
        """Return the length of the listen queue, or None for the configured one."""
        return None


class SocketAcceptor:
    """Accepts connections until `close`, which also closes the socket."""

    def __init__(
        self,
        listener: socket.socket,
        factory: Callable[[], asyncio.BaseProtocol],
        backlog: int,
        limit: AcceptLimit | None = None,
        budget: DescriptorBudget | None = None,
    ) -> None:
        self._backlog = self._queue_length = backlog
        self._group, self._room, self._total_room = AcceptQuota(0), 0, 0
        self._budget = budget
        self._limit = limit or AcceptLimit()
        self._limit.listeners.add(listener)
        self._listener = listener
        self._factory = factory
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._setup_tasks: set[asyncio.Task[Any]] = set()
        listener.setblocking(False)
        self._loop.add_reader(listener, self._accept)
        self._is_limited = False  # new connections have to wait, or are turned away
        self._companion = listen_beside(listener) if limit else None
        if self._companion is not None:
            self._loop.add_reader(self._companion, self._answer_probe, self._companion)

    def close(self) -> None:
        """Stop accepting; established connections stay open."""
        if self._timer is not None:
            self._timer.cancel()
        self._loop.remove_reader(self._listener)
        self._limit.listeners.discard(self._listener)
        self._listener.close()
        if self._companion is not None:
            self._loop.remove_reader(self._companion)
            self._companion.close()

    def _answer_probe(self, companion: socket.socket) -> None:
        with contextlib.suppress(OSError), companion.accept()[0] as probe:
            if self._is_limited and self._limit.is_serving:
                probe.send(BACKLOGGED)

    def _resume(self) -> None:
        self._loop.add_reader(self._listener, self._accept)
        self._accept()  # also if nobody waits, so that the listen queue grows again

    def _pause(self) -> None:
        self._loop.remove_reader(self._listener)
        self._timer = self._loop.call_later(PAUSE_SECONDS, self._resume)

    def _accept(self) -> None:
        if (group := self._limit.current_group()) is not self._group:
            self._group, self._room, self._total_room = group, group.size, group.total
        is_full = not self._room
        lacks_files = not is_full and self._accept_waiting()
        short = self._limit.queue_length()
        length = self._backlog if short is None else min(short, self._backlog)
        if length != self._queue_length:
            self._queue_length = length
            self._listener.listen(length)
        self._is_limited = short is not None or (
            is_full and system.poll_socket(self._listener.fileno())[0]
        )
        if self._is_limited or lacks_files:
            self._pause()

    def _accept_waiting(self) -> bool:
        """Accept as many as the group has room for; return whether descriptors are running out."""
        files_max = system.files_max() - RESERVED_FILES
        budget, accepted, lacks_files = self._budget, 0, False
        fitting = 0 if budget is None else budget.room(ACCEPTED_PER_TURN)
        while self._room and accepted < ACCEPTED_PER_TURN and not lacks_files:
            try:
                connected, address = self._listener.accept()
            except OSError as error:
                return not isinstance(error, (BlockingIOError, ConnectionAbortedError))
            accepted += 1
            self._total_room -= 1
            self._room = min(self._room - self._limit.takes_place(connected), self._total_room)
            if budget is not None:
                if accepted > fitting:
                    budget.refuse(connected)
                    continue
                budget.add(connected)
            self._set_up(connected, address)
            # A new descriptor gets the lowest free number, so it shows how many are in use.
            lacks_files = system.sockets_are_files and connected.fileno() >= files_max
        return lacks_files

    def _set_up(self, connected: socket.socket, address: object) -> None:
        """Give an accepted socket its transport, which makes it non-blocking, and its protocol."""
        protocol = partial(_protocol, self._factory, address)
        setup = self._loop.connect_accepted_socket(protocol, connected)
        task = asyncio.Task(setup, loop=self._loop, eager_start=True)
        self._setup_tasks.add(task)
        task.add_done_callback(self._end_setup)

    def _end_setup(self, task: asyncio.Task[Any]) -> None:
        self._setup_tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if error is not None and not isinstance(error, OSError):  # as of a client that has left
            raise error


def _protocol(factory: Callable[[], asyncio.BaseProtocol], address: object) -> asyncio.BaseProtocol:
    made = factory()
    if hasattr(made, "accepted_from"):  # after a reset, the socket no longer tells
        made.accepted_from = address
    return made
