"""redis-py connection classes that wrap writes, and that move on when their node fails.

Each client has a class of its own, which holds its state. Libraries copy a pool by its connection
class and settings, so that is how the state reaches the copy.
"""

import copyreg
from abc import ABCMeta
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from redis import exceptions
from redis.asyncio.connection import AbstractConnection as AsyncBase

from respkv.client.commands import PIPELINE, PIPELINE_BYTES_MAX
from respkv.client.errors import (
    NO_LEADER,
    SCRIPT_MARK,
    ExpiredError,
    as_result,
    hides_outcome,
    needs_cluster_client,
    unknown_outcome,
)
from respkv.client.request import Request, Retries, current_request

if TYPE_CHECKING:
    _Base = Any  # one of redis-py's connection classes
else:
    _Base = object

Address = tuple[str, int]

_LOST: Final = (exceptions.ConnectionError, exceptions.TimeoutError)


class Rotation:
    """The nodes of a URL, and the one that new connections go to. Empty in cluster mode."""

    def __init__(self, addresses: list[Address]) -> None:
        self._addresses = addresses

    def __len__(self) -> int:
        return len(self._addresses)

    def direct(self, connection: Any) -> None:
        """Point a connection at the current node, unless it was made for another server."""
        if self._addresses and (connection.host, connection.port) in self._addresses:
            connection.host, connection.port = self._addresses[0]

    def leave(self, connection: Any) -> None:
        """Go on to the next node, unless another connection has done so already."""
        addresses = self._addresses
        if addresses and addresses[0] == (connection.host, connection.port):
            self._addresses = [*addresses[1:], addresses[0]]


def _parse_error(parse: Callable[[str], Any], line: str) -> Any:
    """The parser cannot say where in a reply an error stands, so each begins as a result."""
    request = current_request()
    return parse(line) if request is None else as_result(line, parse, request.retries.is_cluster)


class _Common(_Base):  # type: ignore[misc]
    """What the two kinds of connection share."""

    retries: Retries
    nodes: Rotation
    _has_watched = False  # on the current socket
    _request: Request | None = None  # the last one that has used it

    def set_parser(self, parser_class: Any) -> None:
        super().set_parser(parser_class)
        self._parser.parse_error = partial(_parse_error, parser_class.parse_error)

    def pack_command(self, *args: Any) -> Any:
        return super().pack_command(*self._wrapped(args))

    def _wrapped(self, args: tuple[Any, ...]) -> tuple[Any, ...]:
        self._has_watched |= args[0] == "WATCH"
        if args[0] == PIPELINE:
            args = args[0], b"".join(super().pack_commands(args[1]))
        request = self._request = current_request()
        return args if request is None else request.wrapped(args, self._has_watched)

    def _note_disconnect(self) -> None:
        self._has_watched = False
        # Not the current request: the garbage collector closes other connections at any time.
        if request := self._request:
            request.note_disconnect()

    def _classified(self, error: Exception) -> Any:
        """Return the exception for a reply that is an error as a whole."""
        request, line = current_request(), getattr(error, "line", "")
        if request is None or not line or line.endswith(SCRIPT_MARK):
            return error
        if line.startswith("ONCEEXPIRED ") and request.note_expiry(line.split()[-1]):
            return ExpiredError(line)
        is_sharded = not request.retries.is_cluster and needs_cluster_client(line)
        if line.startswith(NO_LEADER) or (
            request.is_in_doubt and (is_sharded or hides_outcome(line))
        ):
            refusal = unknown_outcome(line)
        elif is_sharded or line.startswith("READONLY "):
            return error
        else:
            try:
                refusal = type(self._parser).parse_error(line)
            except ValueError:  # no server's redirect
                return error
        if isinstance(refusal, (*_LOST, exceptions.AskError)) and not request.note_refusal():
            return error
        return refusal


class _Connection(_Common):
    def send_command(self, *args: Any, **options: Any) -> None:
        super().send_command(*self._wrapped(args), **options)

    def pack_commands(self, commands: Any) -> Any:
        chunks = super().pack_commands([self._wrapped(args) for args in commands])
        # redis-py sends each chunk by itself, and each would wake the server.
        return [b"".join(chunks)] if sum(map(len, chunks)) <= PIPELINE_BYTES_MAX else chunks

    def _connect(self) -> Any:
        untried = len(self.nodes)
        while True:
            self.nodes.direct(self)
            try:
                return super()._connect()
            except OSError:
                self.nodes.leave(self)
                if (untried := untried - 1) <= 0:
                    raise

    def disconnect(self, *args: Any, **options: Any) -> None:
        self._note_disconnect()
        super().disconnect(*args, **options)

    def read_response(self, *args: Any, **options: Any) -> Any:
        try:
            return super().read_response(*args, **options)
        except _LOST:
            self.nodes.leave(self)
            raise
        except exceptions.ResponseError as error:
            if isinstance(error := self._classified(error), _LOST):
                self.nodes.leave(self)
                self.disconnect()
            raise error from None


class _AsyncConnection(_Common):
    async def _connect(self) -> Any:
        untried = len(self.nodes)
        while True:
            self.nodes.direct(self)
            try:
                return await super()._connect()
            except OSError:
                self.nodes.leave(self)
                if (untried := untried - 1) <= 0:
                    raise

    async def disconnect(self, *args: Any, **options: Any) -> None:
        self._note_disconnect()
        await super().disconnect(*args, **options)

    async def read_response(self, *args: Any, **options: Any) -> Any:
        try:
            return await super().read_response(*args, **options)
        except _LOST:
            self.nodes.leave(self)
            raise
        except exceptions.ResponseError as error:
            if isinstance(error := self._classified(error), _LOST):
                self.nodes.leave(self)
                await self.disconnect(nowait=True)
            raise error from None


class _ConnectionClass(ABCMeta):
    """The type of the classes that `connection_class` makes, so that pickle can make them again."""


def connection_class(base: Any, retries: Retries, nodes: Rotation) -> Any:
    """Extend a connection class: synchronous or asyncio; plain, TLS or the caller's own."""
    ours = _AsyncConnection if issubclass(base, AsyncBase) else _Connection
    bases = (base,) if issubclass(base, ours) else (ours, base)
    members = {"retries": retries, "nodes": nodes, "__module__": __name__}
    return _ConnectionClass(base.__name__, bases, members)


def retries_of(pool: Any) -> Retries | None:
    """Return None if a pool's connections do not wrap writes, so that a retry is not safe."""
    kind: Any = getattr(pool, "connection_class", None)
    return kind.retries if isinstance(kind, type) and issubclass(kind, _Common) else None


def _pickled(kind: Any) -> Any:
    return connection_class, (kind.__bases__[-1], kind.retries, kind.nodes)


copyreg.pickle(_ConnectionClass, _pickled)
