"""Connection pools at which callers wait in line, for up to `retry_seconds`.

redis-py's blocking pools let a caller that has just released a connection take it again, so busy
callers would starve those that wait.
"""

# mypy: allow-untyped-calls

import asyncio
import queue
import threading
from typing import Any

import redis
import redis.asyncio

from respkv.client.connections import retries_of
from respkv.client.errors import PoolTimeoutError
from respkv.client.real_time import real_seconds


def _seconds_of(pool: Any) -> float:
    retries = retries_of(pool)
    return 0.0 if retries is None else min(max(retries.seconds, 0.0), threading.TIMEOUT_MAX)


def _timeout(count: int, seconds: float) -> PoolTimeoutError:
    return PoolTimeoutError(
        f"All {count} connections stayed in use for {seconds:g} s. "
        "Each blocking call and each subscriber keeps one; pass a higher max_connections."
    )


class ConnectionPool(redis.ConnectionPool):
    """For threads. A caller needs a permit, and there is one for each connection."""

    def reset(self) -> None:
        """Start anew, as in a forked child."""
        self._line = threading.Lock()  # held by the caller that gets the next permit
        self._issued = 0
        # Its `put` is reentrant, and the garbage collector releases connections at any time.
        self._returned: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._lent: set[Any] = set()
        super().reset()

    def _take_permit(self) -> None:
        seconds, began = _seconds_of(self), real_seconds()
        if not self._line.acquire(timeout=seconds):
            raise _timeout(self.max_connections, seconds)
        try:
            if self._returned.empty() and self._issued < self.max_connections:
                self._issued += 1
            else:
                self._returned.get(timeout=max(seconds - (real_seconds() - began), 0))
        except queue.Empty:
            raise _timeout(self.max_connections, seconds) from None
        finally:
            self._line.release()

    def get_connection(self, *args: Any, **options: Any) -> Any:
        """Wait for a connection."""
        self._checkpid()
        self._take_permit()
        try:
            connection = super().get_connection(*args, **options)
        except BaseException:
            self._returned.put(None)
            raise
        self._lent.add(connection)
        return connection

    def release(self, connection: Any) -> None:
        """Pass a connection on to the next caller."""
        was_lent = connection in self._lent
        self._lent.discard(connection)
        returned = self._returned  # a fork replaces it
        try:
            super().release(connection)
        finally:
            if was_lent:
                returned.put(None)


class Permits(asyncio.Semaphore):
    """For tasks: one permit for each connection."""

    def __init__(self, count: int, seconds: float) -> None:
        super().__init__(count)
        self._count, self._seconds = count, seconds

    async def acquire(self) -> Any:
        """Wait for a permit, or raise `PoolTimeoutError`."""
        if not self.locked():
            return await super().acquire()
        try:
            async with asyncio.timeout(self._seconds):
                return await super().acquire()
        except TimeoutError:
            raise _timeout(self._count, self._seconds) from None


class AsyncConnectionPool(redis.asyncio.ConnectionPool):
    """For tasks."""

    def __init__(self, *args: Any, **settings: Any) -> None:
        super().__init__(*args, **settings)
        self.reset()

    def reset(self) -> None:
        """Forget all connections."""
        super().reset()
        self._permits = Permits(self.max_connections, _seconds_of(self))
        self._lent: set[Any] = set()

    async def get_connection(self, *args: Any, **options: Any) -> Any:
        """Wait for a connection."""
        permits = self._permits
        await permits.acquire()
        try:
            connection = await super().get_connection(*args, **options)
        except BaseException:
            permits.release()
            raise
        self._lent.add(connection)
        return connection

    async def release(self, connection: Any) -> None:
        """Pass a connection on to the next caller."""
        was_lent = connection in self._lent
        self._lent.discard(connection)
        try:
            await super().release(connection)
        finally:
            if was_lent:
                self._permits.release()
