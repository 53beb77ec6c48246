"""redis-py connection classes that wrap writes, and that move on when their node fails."""

from typing import Any, Final

from redis import exceptions

from respkv.client.request import current_request

Address = tuple[str, int]

_LOST: Final = (exceptions.ConnectionError, exceptions.TimeoutError)
_NO_LEADER: Final = (exceptions.ClusterDownError, exceptions.TryAgainError)
# Refusals that precede the search for a stored reply, so they say nothing of an earlier attempt.
_REFUSALS: Final = (exceptions.OutOfMemoryError, exceptions.NoPermissionError)
_REFUSAL_TEXTS: Final = ("BUSY ", "MISCONF ", "NOREPLICAS ", "Transaction discarded because of: ")


class Rotation:
    """The nodes of a URL, and the one that new connections go to. Empty in cluster mode."""

    def __init__(self, addresses: list[Address]) -> None:
        self._addresses = addresses

    def __len__(self) -> int:
        return len(self._addresses)

    def direct(self, connection: Any) -> None:
        """Point a connection at the current node."""
        if self._addresses:
            connection.host, connection.port = self._addresses[0]

    def leave(self, connection: Any) -> None:
        """Go on to the next node, unless another connection has done so already."""
        addresses = self._addresses
        if addresses and addresses[0] == (connection.host, connection.port):
            self._addresses = [*addresses[1:], addresses[0]]


class _WrappingPacker:
    def __init__(self, packer: Any) -> None:
        self._packer = packer

    def pack(self, *args: Any) -> Any:
        return self._packer.pack(*_wrapped(args))


def _wrapped(args: tuple[Any, ...]) -> tuple[Any, ...]:
    request = current_request.get()
    return args if request is None else request.wrapped(args)


def _note_disconnect() -> None:
    if request := current_request.get():
        request.note_disconnect()


def _needs_new_attempt(error: exceptions.ResponseError) -> bool:
    """Note an error reply; return whether it counts as a lost connection."""
    request, text = current_request.get(), str(error)
    if request is None:
        return False
    if text.startswith("ONCEEXPIRED ") and (horizon := text.split()[-1]).isdecimal():
        request.note_expiry(int(horizon))
    is_refusal = isinstance(error, _REFUSALS) or text.startswith(_REFUSAL_TEXTS)
    return isinstance(error, _NO_LEADER) or (is_refusal and request.is_in_doubt)


def _refused(error: Exception) -> Exception:
    return exceptions.ConnectionError(f"An earlier attempt may have run. The last one got: {error}")


def connection_class(base: Any, nodes: Rotation) -> Any:
    """Extend a synchronous connection class: plain, TLS or the caller's own."""

    class Connection(base):  # type: ignore[misc]
        def __init__(self, **settings: Any) -> None:
            super().__init__(**settings)
            self._command_packer: Any = _WrappingPacker(self._command_packer)

        def _connect(self) -> Any:
            untried = len(nodes)
            while True:
                nodes.direct(self)
                try:
                    return super()._connect()
                except OSError:
                    nodes.leave(self)
                    if (untried := untried - 1) <= 0:
                        raise

        def disconnect(self, *args: Any, **options: Any) -> None:
            _note_disconnect()
            super().disconnect(*args, **options)

        def read_response(self, *args: Any, **options: Any) -> Any:
            try:
                return super().read_response(*args, **options)
            except _LOST:
                nodes.leave(self)
                raise
            except exceptions.ResponseError as error:
                if not _needs_new_attempt(error):
                    raise
                nodes.leave(self)
                self.disconnect()
                raise _refused(error) from error

    return Connection


def async_connection_class(base: Any, nodes: Rotation) -> Any:
    """Extend an asyncio connection class."""

    class Connection(base):  # type: ignore[misc]
        def pack_command(self, *args: Any) -> Any:
            return super().pack_command(*_wrapped(args))

        async def _connect(self) -> Any:
            untried = len(nodes)
            while True:
                nodes.direct(self)
                try:
                    return await super()._connect()
                except OSError:
                    nodes.leave(self)
                    if (untried := untried - 1) <= 0:
                        raise

        async def disconnect(self, *args: Any, **options: Any) -> None:
            _note_disconnect()
            await super().disconnect(*args, **options)

        async def read_response(self, *args: Any, **options: Any) -> Any:
            try:
                return await super().read_response(*args, **options)
            except _LOST:
                nodes.leave(self)
                raise
            except exceptions.ResponseError as error:
                if not _needs_new_attempt(error):
                    raise
                nodes.leave(self)
                await self.disconnect(nowait=True)
                raise _refused(error) from error

    return Connection
