"""Host name resolution in daemon threads.

A name server may not answer for many seconds. Threads of a pool would delay process exit for that
long, and the event loop's own resolver would block other work that needs its threads.
"""

import asyncio
import contextlib
import ipaddress
import socket
import threading
from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import copy_of, drop_frames

CONCURRENT_LOOKUPS_MAX: Final = 4

Resolve = Callable[..., list[Any]]  # has the signature of socket.getaddrinfo; runs in a thread


class NameResolver:
    """Resolves without a cache, as a node may return at another address.

    A lookup outlives a caller that gives up, and the next caller for that host gets its answer. So
    a name that hangs occupies one thread, and a slow name server still gets through.
    """

    def __init__(self, resolve: Resolve = socket.getaddrinfo) -> None:
        self._resolve = resolve
        self._free = asyncio.Semaphore(CONCURRENT_LOOKUPS_MAX)
        self._unread: dict[str, asyncio.Future[list[str] | Exception]] = {}  # by host

    async def addresses(self, host: str, port: int) -> list[str]:
        """Return the IP addresses of a host.

        Raises:
            OSError, UnicodeError: the name cannot be resolved.
        """
        try:
            ipaddress.ip_address(host)
        except ValueError:
            return await self._lookup(host, port)
        return [host]

    async def _lookup(self, host: str, port: int) -> list[str]:
        lookup = self._unread.get(host)
        if lookup is None:
            await self._free.acquire()
            lookup = self._unread[host] = self._start(host, port)
        outcome = await asyncio.shield(lookup)
        self._unread.pop(host, None)
        if isinstance(outcome, Exception):
            raise copy_of(outcome)
        return outcome

    def _start(self, host: str, port: int) -> asyncio.Future[list[str] | Exception]:
        loop = asyncio.get_running_loop()
        lookup: asyncio.Future[list[str] | Exception] = loop.create_future()

        def complete(outcome: list[str] | Exception) -> None:
            self._free.release()
            lookup.set_result(outcome)

        def run() -> None:
            outcome: list[str] | Exception
            try:
                found = self._resolve(host, port, 0, socket.SOCK_STREAM)
                outcome = [str(address[0]) for *_, address in found]
            except Exception as error:
                outcome = drop_frames(error)
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(complete, outcome)

        threading.Thread(target=run, name="resolve", daemon=True).start()
        return lookup
