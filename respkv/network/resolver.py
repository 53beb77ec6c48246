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

CONCURRENT_LOOKUPS_MAX: Final = 4

Resolve = Callable[..., list[Any]]  # has the signature of socket.getaddrinfo; runs in a thread


class NameResolver:
    """Resolves without a cache, as a node may return at another address."""

    def __init__(self, resolve: Resolve = socket.getaddrinfo) -> None:
        self._resolve = resolve
        self._free = asyncio.Semaphore(CONCURRENT_LOOKUPS_MAX)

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
        await self._free.acquire()
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[list[str]] = loop.create_future()

        def complete(addresses: list[str], error: Exception | None) -> None:
            self._free.release()
            if answer.done():  # the caller was cancelled
                return
            if error is None:
                answer.set_result(addresses)
            else:
                answer.set_exception(error)

        def run() -> None:
            addresses: list[str] = []
            failure: Exception | None = None
            try:
                found = self._resolve(host, port, 0, socket.SOCK_STREAM)
                addresses = [str(address[0]) for *_, address in found]
            except Exception as error:
                failure = error
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(complete, addresses, failure)

        threading.Thread(target=run, name="resolve", daemon=True).start()
        return await answer
