"""The real `Host`: an event loop's clock, TCP and TLS."""

import asyncio
import os
import socket
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final, cast

from respkv.base.system import system
from respkv.proxy.host import Address, Receiver, Transport
from respkv.server.network.tls.transport import TlsTransport
from respkv.tools.remote.reloading_tls import ReplaceableContext

CONNECT_SECONDS: Final = 3.0
RETRANSMISSIONS_MAX: Final = 2  # of one segment: after 0.2 s and 0.6 s on a local network
_RETRANSMISSIONS_AT: Final = 2  # in Linux's struct tcp_info
# A link that only awaits a reply sends nothing else that could get lost.
_KEEPALIVE: Final = {"TCP_KEEPIDLE": 1, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 2}


class ResumingContext(ReplaceableContext):
    """Resumes the TLS session of an earlier connection to one node, which is mostly its probe's."""

    def __init__(self, context: ReplaceableContext, host: str) -> None:
        super().__init__(context)
        self._host = host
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
        options.update(server_hostname=self._host, session=self._session)
        self._latest = context.wrap_bio(*arguments, **options)
        return self._latest


class SocketHost:
    """Connects through the running event loop."""

    def __init__(self, tls: ReplaceableContext | None) -> None:
        self._loop = asyncio.get_running_loop()
        self._tls = tls
        self._contexts: dict[Address, ResumingContext] = {}
        self._connecting: set[asyncio.Task[asyncio.Transport | None]] = set()

    now = staticmethod(time.monotonic)

    def unix_us(self) -> int:
        """Return the Unix time in microseconds."""
        return time.time_ns() // 1000

    def random_bytes(self, count: int) -> bytes:
        """Return bytes from the operating system."""
        return os.urandom(count)

    def connect(self, address: Address, receiver: Receiver) -> Callable[[], object]:
        """Begin to connect."""
        task = self._loop.create_task(self._connect(address, receiver))
        self._connecting.add(task)
        task.add_done_callback(self._connecting.discard)
        return partial(_cancel, task)

    def has_waited(self, transport: Transport) -> bool:
        """Ask the kernel, since a busy proxy reads a client's last bytes together with its end."""
        connected = cast(socket.socket | None, transport.get_extra_info("socket"))
        return connected is None or system.waited_before_close(connected) is not False

    def is_dropping(self, transport: Transport) -> bool:
        """Ask the kernel. Unlike a timeout, this tells a lost packet from a node that is busy."""
        connected = cast(socket.socket, transport.get_extra_info("socket"))
        with suppress(OSError, AttributeError):  # it is closed, or this is not Linux
            info = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)
            return info[_RETRANSMISSIONS_AT] >= RETRANSMISSIONS_MAX
        return False

    async def _connect(self, address: Address, receiver: Receiver) -> asyncio.Transport | None:
        try:
            protocol = cast(asyncio.Protocol, self._secured(address, receiver))
            async with asyncio.timeout(CONNECT_SECONDS):
                transport, _ = await self._loop.create_connection(lambda: protocol, *address)
        except (OSError, ValueError) as error:
            receiver.connection_lost(OSError(f"no connection ({str(error) or 'timeout'})"))
            return None
        if not transport.is_closing():
            _keep_alive(transport.get_extra_info("socket"))
        return transport

    def _secured(self, address: Address, receiver: Receiver) -> Receiver:
        """Add any TLS. It must not be the event loop's, since links write to their sockets."""
        if self._tls is None:
            return receiver
        if address not in self._contexts:
            self._contexts[address] = ResumingContext(self._tls, address[0])

        def failed(host: str, error: OSError) -> None:
            receiver.connection_lost(error)

        return TlsTransport(receiver, self._contexts[address], failed, False, CONNECT_SECONDS)


def _cancel(task: asyncio.Task[asyncio.Transport | None]) -> None:
    if not task.cancel() and not task.cancelled() and (transport := task.result()):
        transport.abort()  # amid its TLS handshake


def _keep_alive(connected: socket.socket) -> None:
    with suppress(OSError):  # it is closed already
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEPALIVE.items():
            if hasattr(socket, name):
                connected.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
