"""In a retry storm, lets the new connections of writers wait as bare sockets.

Every timeout brings a new connection, and most of those will time out too. Setting them all up
would leave no time for commands. They cannot wait in the listen queue, where probes would wait
with them, and where a close is not noticed.
"""

import asyncio
import re
import select
import socket
from collections import OrderedDict
from collections.abc import Callable
from typing import Any, Final

from respkv.commands.table import READONLY, SCRIPT, WRITE, lookup
from respkv.network.acceptor import set_up_accepted
from respkv.node.admission.queue import GIVING_UP_MS, POLL_SECONDS, AdmissionQueue
from respkv.node.clients.stalls import Stalls
from respkv.system import system

SOCKETS_MAX: Final = 8_192
QUEUED_MIN: Final = 16  # with fewer clients in the admission queue, more connections are set up
OLDEST_ONE_IN: Final = 8  # of the polls, while the oldest is likely to give up next
WAIT_MS_MAX: Final = 3_000  # on a node with peers, where a longer wait would make the write late
LOGINS: Final = (b"AUTH", b"CLIENT", b"HELLO", b"SELECT")  # what libraries send first
LOGINS_PER_POLL: Final = 2
_COMMAND_NAME: Final = re.compile(rb"(?:\*\d+\r\n\$\d+\r\n)?([\w.]+)\s")


class _Socket:
    def __init__(self, connected: socket.socket, address: object, since_ms: int) -> None:
        self.connected = connected
        self.address = address
        self.since_ms = since_ms
        self.input_ms = 0  # when input last arrived; 0: none has
        self.has_waited = False  # it has stayed open for a while since then


class NewConnections:
    """Applies the rules of `AdmissionQueue` to sockets that have no `Connection` yet."""

    def __init__(
        self,
        queue: AdmissionQueue,
        stalls: Stalls,
        now_ms: Callable[[], int],
        factory: Callable[[int], Any],
        has_peers: Callable[[], bool],
    ) -> None:
        """`factory` makes the protocol of a connection whose input has waited so long."""
        self._queue = queue
        self._stalls = stalls
        self._now_ms = now_ms
        self._factory = factory
        self._has_peers = has_peers
        self._sockets: OrderedDict[int, _Socket] = OrderedDict()  # by descriptor
        self._epoll: select.epoll | None = None  # while there are any
        self._polled_ms = self._advances = self._logins = 0
        self._timeout_ms = 0  # of the last client that gave up
        self._tasks: set[asyncio.Task[None]] = set()

    def takes(self, connected: socket.socket, address: object) -> bool:
        """Return whether an accepted socket waits here. That needs Linux."""
        is_behind = self._queue.is_active or self._queue.is_newest_first
        if not (is_behind and hasattr(select, "epoll")):
            return False
        fd = connected.fileno()
        has_closed = system.poll_socket(fd)[1]
        if not (has_closed or self._queue.is_newest_first):
            return False
        try:
            epoll = self._epoll or self._begin()
            epoll.register(fd, select.EPOLLIN | select.EPOLLRDHUP | select.EPOLLET)
        except OSError:
            return False
        self._sockets[fd] = _Socket(connected, address, self._stalls.accepted_since_ms())
        if has_closed:  # later writes may be read in this very turn
            self._keep_place(self._set_up(epoll, fd))
        elif len(self._sockets) > SOCKETS_MAX:
            self._set_up(epoll, next(iter(self._sockets)))
        return True

    def close(self) -> None:
        """Close the waiting sockets, because the node stops. None of their commands has run."""
        while self._sockets:
            self._sockets.popitem()[1].connected.close()

    def _begin(self) -> "select.epoll":
        loop, epoll = asyncio.get_running_loop(), select.epoll()
        self._epoll = epoll
        loop.add_reader(epoll.fileno(), self._poll, epoll)
        loop.call_later(POLL_SECONDS, self._advance, epoll)
        return epoll

    def _advance(self, epoll: "select.epoll") -> None:
        """Set up the oldest socket, so that none starves, and the newest if there is room."""
        self._poll(epoll)
        sockets, loop = self._sockets, asyncio.get_running_loop()
        if not sockets:
            loop.remove_reader(epoll.fileno())
            epoll.close()
            self._epoll = None
            return
        loop.call_later(POLL_SECONDS, self._advance, epoll)
        self._advances, self._logins = self._advances + 1, 0
        fd, oldest = next(iter(sockets.items()))
        is_patient = self._polled_ms - oldest.input_ms > 2 * self._timeout_ms
        if is_patient or self._advances % OLDEST_ONE_IN == 0:
            self._set_up_open(epoll, fd)
        while sockets and self._has_peers():
            fd, oldest = next(iter(sockets.items()))
            if self._polled_ms - oldest.since_ms < WAIT_MS_MAX:
                break
            self._set_up_open(epoll, fd)
        queued = len(self._queue) if self._queue.is_newest_first else 0
        for _ in range(min(QUEUED_MIN - queued - len(self._tasks), len(sockets))):
            self._set_up_open(epoll, next(reversed(sockets)))

    def _poll(self, epoll: "select.epoll") -> None:
        open_at_ms, self._polled_ms = self._polled_ms, self._now_ms()
        for fd, events in epoll.poll(0, len(self._sockets) + 1):
            waiting = self._sockets[fd]
            if events == select.EPOLLIN:
                if not waiting.input_ms and not self._must_wait(waiting.connected):
                    self._set_up(epoll, fd)
                waiting.input_ms = self._polled_ms
            elif waiting.input_ms and open_at_ms - waiting.input_ms >= GIVING_UP_MS:
                epoll.unregister(fd)  # a child process may share the socket
                self._sockets.pop(fd).connected.close()
                self._timeout_ms = self._polled_ms - waiting.input_ms
                self._queue.note_abandoned()
            else:
                self._keep_place(self._set_up(epoll, fd))

    def _keep_place(self, task: "asyncio.Task[None]") -> None:
        self._queue.keep_place(lambda: not task.done())

    def _set_up_open(self, epoll: "select.epoll", fd: int) -> None:
        waiting = self._sockets[fd]
        waiting.has_waited = 0 < waiting.input_ms <= self._polled_ms - GIVING_UP_MS
        self._set_up(epoll, fd)

    def _set_up(self, epoll: "select.epoll", fd: int) -> "asyncio.Task[None]":
        epoll.unregister(fd)
        task = asyncio.create_task(self._connect(self._sockets.pop(fd)))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _connect(self, waiting: _Socket) -> None:
        def protocol() -> Any:
            session = self._factory(self._now_ms() - waiting.since_ms)
            session.has_waited_for_setup = waiting.has_waited
            return session

        await set_up_accepted(waiting.connected, waiting.address, protocol)
        await asyncio.sleep(0)  # until its input has been read

    def _must_wait(self, connected: socket.socket) -> bool:
        """Decide by the first command. A login may be a writer's, so only a few go ahead."""
        try:
            match = _COMMAND_NAME.match(connected.recv(64, socket.MSG_PEEK))
        except OSError:
            return False
        command = lookup(match[1]) if match else None
        if command is None:
            return False
        if command.name in LOGINS:
            self._logins += 1
            return self._logins > LOGINS_PER_POLL
        return command.flags & (WRITE | SCRIPT) != 0 and not command.flags & READONLY
