"""Corrects the cluster transactions of redis-py before 8.2.

After an error, those versions go on with a new connection, which has no watches. Some also leak the
old connection, or store the error as a redirect, which breaks every later command. Here a
transaction keeps its connection until an error, and that error ends its watches with WatchError.
"""

from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from redis import exceptions

from respkv.client.versions import VERSION

if TYPE_CHECKING:
    _Base = Any  # redis-py's TransactionStrategy
else:
    _Base = object

_FAILURES: Final = (exceptions.RedisError, exceptions.RedisClusterException, OSError)
_WATCH_LOST: Final = "An error occurred while watching keys"


class _Pinned(_Base):  # type: ignore[misc]
    _owner: Any = None  # of `_transaction_connection`
    _transaction_connection: Any
    _has_watches = False  # `_watching` is set before the server has accepted WATCH

    def _get_client_and_connection_for_transaction(self) -> tuple[Any, Any]:
        if not self._transaction_connection:
            self._owner, _ = super()._get_client_and_connection_for_transaction()
        return self._owner, self._transaction_connection

    def _release(self) -> None:
        connection, self._transaction_connection = self._transaction_connection, None
        if connection:
            getattr(self._owner, "connection_pool", self._owner).release(connection)


class Strategy(_Pinned):
    """For the synchronous client."""

    def _immediate_execute_command(self, *args: Any, **options: Any) -> Any:
        reply = super()._immediate_execute_command(*args, **options)
        self._has_watches = self._watching
        return reply

    def _reinitialize_on_error(self, error: Exception, *_: Any) -> None:
        if self._transaction_connection:
            self._transaction_connection.disconnect()
        self._release()
        with suppress(*_FAILURES):
            self._nodes_manager.initialize()
        if self._has_watches:
            self.reset()
            raise exceptions.WatchError(_WATCH_LOST) from error

    def reset(self) -> None:
        """Forget the commands and the watches, and return the connection to its pool."""
        if self._watching and (connection := self._transaction_connection):
            try:
                connection.send_command("UNWATCH")
                connection.read_response()
            except _FAILURES:
                connection.disconnect()
        self._has_watches = False
        self._release()
        super().reset()


class AsyncStrategy(_Pinned):
    """For the asyncio client."""

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Queue a command. redis-py does that in another event loop, which must not reconnect."""
        client = self._pipe.cluster_client
        is_closed = client._initialize
        client._initialize = is_closed and not client.nodes_manager.slots_cache
        try:
            return super().execute_command(*args, **options)
        finally:
            client._initialize = is_closed

    async def _immediate_execute_command(self, *args: Any, **options: Any) -> Any:
        reply = await super()._immediate_execute_command(*args, **options)
        self._has_watches = self._watching
        return reply

    async def _reinitialize_on_error(self, error: Exception, *_: Any) -> None:
        if self._transaction_connection:
            await self._transaction_connection.disconnect(nowait=True)
        self._release()
        with suppress(*_FAILURES):
            await self._pipe.cluster_client.nodes_manager.initialize()
        if self._has_watches:
            await self.reset()
            raise exceptions.WatchError(_WATCH_LOST) from error

    async def reset(self) -> None:
        """Forget the commands and the watches, and return the connection to its node."""
        self._has_watches = False
        await super().reset()
        self._release()


def corrected(pipeline: Any, strategy: type) -> Any:
    """Return a new cluster pipeline, with `strategy` mixed in if it needs that."""
    original = getattr(pipeline, "_execution_strategy", None)
    if VERSION < (8, 2) and hasattr(original, "_watching"):
        pipeline._execution_strategy = _mixed((strategy, type(original)))(pipeline)
    return pipeline


@cache
def _mixed(bases: tuple[type, ...]) -> type:
    return type("TransactionStrategy", bases, {})
