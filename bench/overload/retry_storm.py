"""Offers scripts to local servers as a connection pool does, with timeouts and one retry."""

import itertools
import math
import selectors
import socket
import time
from collections import OrderedDict
from collections.abc import Sequence
from contextlib import closing

from respkv.system import system
from respkv.wire.run import encode_command
from tests.harness.client import Client

# It costs the server so much more than the client, that one client process can overload a server.
SCRIPT = (
    b"local n = 0 for i = 1, 20000 do n = n + i % 7 end return redis.call('INCRBY', KEYS[1], 1)"
)
REQUEST = encode_command([b"EVAL", SCRIPT, b"1", b"storm"])
LOGIN = encode_command([b"AUTH", b"default", b"any"])  # a user without a password accepts any
TIMEOUT_REQUESTS = 200  # by default, a client waits as long as the servers need for so many
CAPACITY_CLIENTS = 20
POLL_SECONDS = 0.003
OPEN_FILES = 32_768  # a timeout of 1 s keeps four times the capacity connected


class _Pool:
    """A request takes an idle connection or opens one, which counts against its timeout."""

    def __init__(self, ports: Sequence[int], timeout_seconds: float, logs_in: bool = False) -> None:
        self.busy: OrderedDict[socket.socket, tuple[float, bool]] = OrderedDict()
        self._ports = itertools.cycle(ports)
        self._timeout_seconds = timeout_seconds
        self._first_request = LOGIN if logs_in else REQUEST
        self._idle: list[socket.socket] = []
        self._selector = selectors.DefaultSelector()

    def warm(self, connections: int) -> None:
        for port in itertools.islice(self._ports, connections):
            client = Client(port)
            self._idle.append(client.socket)
            client.call("PING")
            client.socket.setblocking(False)

    def begin(self, may_retry: bool = True) -> None:
        if self._idle:
            link, request = self._idle.pop(), REQUEST
        else:
            link, request = socket.socket(), self._first_request
            link.setblocking(False)
            link.connect_ex(("127.0.0.1", next(self._ports)))
        self._selector.register(link, selectors.EVENT_WRITE, request)
        self.busy[link] = time.monotonic() + self._timeout_seconds, may_retry

    def poll(self) -> int:
        """Send, receive and retry; return the number of timely replies."""
        while self.busy and next(iter(self.busy.values()))[0] < time.monotonic():
            expired, (_, may_retry) = self.busy.popitem(last=False)
            self._selector.unregister(expired)
            expired.close()
            if may_retry:
                self.begin(may_retry=False)
        replies = 0
        for key, events in self._selector.select(POLL_SECONDS):
            link = key.fileobj
            assert isinstance(link, socket.socket)
            try:
                if events & selectors.EVENT_WRITE:
                    link.sendall(key.data)
                    self._selector.modify(link, selectors.EVENT_READ)
                    continue
                if (reply := link.recv(1_000)) == b"+OK\r\n":
                    link.sendall(REQUEST)
                    continue
            except (ConnectionResetError, BrokenPipeError):  # as from a server at `maxclients`
                reply = b""
            self._selector.unregister(link)
            del self.busy[link]
            if reply:
                self._idle.append(link)
            else:
                link.close()
            replies += reply.startswith(b":")
        return replies

    def close(self) -> None:
        self._selector.close()
        for link in [*self._idle, *self.busy]:
            link.close()


def _timely_rate(pool: _Pool, seconds: float, rate: float = 0, clients: int = 0) -> float:
    """Send at a rate, or from so many clients; return the replies a second in the second half."""
    began, offered, timely = time.monotonic(), 0, 0
    while (elapsed := time.monotonic() - began) < seconds:
        while offered < rate * elapsed or len(pool.busy) < clients:
            offered += 1
            pool.begin()
        timely += pool.poll() * (elapsed >= seconds / 2)
    return timely / (seconds / 2)


def measure_capacity(ports: Sequence[int], seconds: float) -> float:
    """Return the requests a second that the servers answer to a few patient clients."""
    with closing(_Pool(ports, math.inf)) as pool:
        return _timely_rate(pool, seconds, clients=CAPACITY_CLIENTS)


def timely_share(
    ports: Sequence[int],
    capacity: float,
    timeouts: int,
    pooled: int = 0,
    logs_in: bool = False,
    timeout_seconds: float = 0,
) -> float:
    """Offer twice the capacity for so many timeouts; return the timely replies as a share of it."""
    system.allow_files(OPEN_FILES)
    timeout_seconds = timeout_seconds or TIMEOUT_REQUESTS / capacity
    with closing(_Pool(ports, timeout_seconds, logs_in)) as pool:
        pool.warm(pooled)
        return _timely_rate(pool, timeouts * timeout_seconds, rate=2 * capacity) / capacity
