"""The real `Host`: an event loop's clock, TCP and TLS."""

import asyncio
import os
import socket
import ssl
import time
from contextlib import suppress
from typing import Any, Final, cast

from respkv.proxy.host import Address, Receiver, Transport
from respkv.server.network.tls.client import failure_of
from respkv.tools.remote.reloading_tls import ReplaceableContext

CONNECT_SECONDS: Final = 3.0
RETRANSMISSIONS_MAX: Final = 2  # of one segment: after 0.2 s and 0.6 s on a local network
_RETRANSMISSIONS_AT: Final = 2  # in Linux's struct tcp_info
# A link that only awaits a reply sends nothing else that could get lost.
_KEEPALIVE: Final = {"TCP_KEEPIDLE": 1, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 2}


class ResumingContext(ReplaceableContext):
    """Resumes the TLS session of an earlier connection to one node, which is mostly its probe's."""

    def __init__(self, context: ReplaceableContext) -> None:
        super().__init__(context)
        self._source = context
        self._latest: ssl.SSLObject | None = None
        self._session: ssl.SSLSession | None = None

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Begin a connection."""
        context, latest = self._source.current(), self._latest
        if latest is None or latest.context is not context:  # the files have changed
            self._session = None
        elif latest.version() and latest.session is not None and latest.session.has_ticket:
            self._session = latest.session
        self._latest = context.wrap_bio(*arguments, **{**options, "session": self._session})
        return self._latest


class SocketHost:
    """Connects through the running event loop."""

    def __init__(self, tls: ReplaceableContext | None) -> None:
        self._loop = asyncio.get_running_loop()
        self._tls = tls
        self._contexts: dict[Address, ResumingContext] = {}
        self._connecting: set[asyncio.Task[None]] = set()

    def now(self) -> float:
        """Return monotonic seconds."""
        return time.monotonic()

    def unix_us(self) -> int:
        """Return the Unix time in microseconds."""
        return time.time_ns() // 1000

    def random_bytes(self, count: int) -> bytes:
        """Return bytes from the operating system."""
        return os.urandom(count)

    def connect(self, address: Address, receiver: Receiver) -> None:
        """Begin to connect."""
        task = self._loop.create_task(self._connect(address, receiver))
        self._connecting.add(task)
        task.add_done_callback(self._connecting.discard)

    def is_dropping(self, transport: Transport) -> bool:
        """Ask the kernel. Unlike a timeout, this tells a lost packet from a node that is busy."""
        connected = cast(socket.socket, transport.get_extra_info("socket"))
        with suppress(OSError, AttributeError):  # it is closed, or this is not Linux
            info = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)
            return info[_RETRANSMISSIONS_AT] >= RETRANSMISSIONS_MAX
        return False

    async def _connect(self, address: Address, receiver: Receiver) -> None:
        if self._tls is not None and address not in self._contexts:
            self._contexts[address] = ResumingContext(self._tls)
        protocol = cast(asyncio.Protocol, receiver)
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                transport, _ = await self._loop.create_connection(
                    lambda: protocol, *address, ssl=self._contexts.get(address)
                )
        except ssl.SSLError as error:
            receiver.connection_lost(OSError(failure_of(error)))
        except (OSError, UnicodeError) as error:
            receiver.connection_lost(OSError(f"no connection ({str(error) or 'timeout'})"))
        else:
            if not transport.is_closing():
                _keep_alive(transport.get_extra_info("socket"))


def _keep_alive(connected: socket.socket) -> None:
    with suppress(OSError):  # it is closed already
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEPALIVE.items():
            if hasattr(socket, name):
                connected.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
