"""redis-py connection classes that wrap writes, and that move on when their node fails.

Each client has a class of its own, which holds its state. Libraries copy a pool by its connection
class and settings, so that is how the state reaches the copy.
"""

import copyreg
from abc import ABCMeta
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from redis import exceptions
from redis.asyncio.connection import AbstractConnection as AsyncBase

from respkv.client.blocking import ASK_FOR_STOP_NOTICE, STOP_NOTICE, BlockingCall
from respkv.client.commands import PIPELINE, PIPELINE_BYTES_MAX
from respkv.client.errors import (
    NO_LEADER,
    SCRIPT_MARK,
    ExpiredError,
    InDoubtError,
    as_result,
    hides_outcome,
    needs_cluster_client,
    unknown_outcome,
)
from respkv.client.real_time import real_seconds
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
    _has_asked_for_notice = False  # likewise
    _is_awaiting = False  # until the reply to the last of the `_awaited` commands is read
    _request: Request | None = None  # the last one that has used it

    def __init__(self, *args: Any, **settings: Any) -> None:
        # Only for requests with blocking calls: an item for each command, None for the others.
        self._packed: list[BlockingCall | None] = []
        self._awaited: deque[BlockingCall | None] = deque()
        super().__init__(*args, **settings)

    def set_parser(self, parser_class: Any) -> None:
        super().set_parser(parser_class)
        self._parser.parse_error = partial(_parse_error, parser_class.parse_error)

    def pack_command(self, *args: Any) -> Any:
        pack, commands = super().pack_command, self._commands(args)
        if len(commands) == 1:
            return pack(*commands[0])
        return [chunk for command in commands for chunk in pack(*command)]

    def _commands(self, args: tuple[Any, ...]) -> Sequence[tuple[Any, ...]]:
        """Return what to send for a command."""
        self._has_watched |= args[0] == "WATCH"
        if args[0] == PIPELINE:
            args = args[0], b"".join(super().pack_commands(args[1]))
        request = current_request()
        if request is not self._request:
            self._request = request
            self._packed.clear()  # an argument could not be encoded
        if request is None:
            return (args,)
        wrapped = request.wrapped(args, self._has_watched)
        if not request.blocking_calls:
            return (wrapped,)
        call = request.blocking_call(args[0])
        self._packed.append(call)
        return (wrapped,) if call is None else call.commands()

    def _take_packed(self) -> list[BlockingCall | None]:
        """Return the commands that are about to be sent, if one of them may block."""
        packed, self._packed = self._packed, []
        if self.retries.restrains_redis_py and any(c and not c.is_repeatable for c in packed):
            raise InDoubtError(
                "The connection was lost during a blocking call. It was not sent again, "
                "because it may have taken an element, or would skip entries."
            )
        return packed if any(packed) else []

    def _note_sent(self, packed: list[BlockingCall | None]) -> None:
        self._is_awaiting, self._awaited = True, deque(packed)
        for call in filter(None, packed):
            call.note_sent()

    @contextmanager
    def _reading(self, call: BlockingCall | None, is_probe: bool = False) -> Iterator[None]:
        """Surround the reading of a reply, and record which calls an error proves to have failed."""
        try:
            yield
        except exceptions.ResponseError as error:
            line = getattr(error, "line", "")
            if line == STOP_NOTICE:
                for each in filter(None, [call, *self._awaited]):
                    each.note_refusal(line)
                self._awaited.clear()
            elif call is not None and is_probe:
                call.note_failed_probe(line)
                return
            elif call is not None and call.is_answered:
                return  # the error is that of its placeholder
            elif call is not None:
                call.note_refusal(line)
            raise
        finally:
            self._is_awaiting &= is_probe or bool(self._awaited)

    @property
    def _is_bystander(self) -> bool:
        """Whether a close would only leave a blocking call in doubt.

        Old cluster clients close all connections after an error on one, even those to other nodes.
        """
        return self._is_awaiting and current_request() not in (None, self._request)

    @contextmanager
    def _waiting_for(self, call: BlockingCall) -> Iterator[None]:
        """Surround a call's wait. A default socket timeout begins when the reply is due."""
        call.note_waiting()
        began, usual, left = real_seconds(), self.socket_timeout, call.seconds_left()
        is_extended = not self.retries.has_own_timeout
        if is_extended:
            self._set_timeout(None if left is None or usual is None else left + usual)
        is_working = True
        try:
            yield
        except exceptions.RedisError as error:
            is_silent = isinstance(error, exceptions.TimeoutError)
            is_working = not (is_silent or getattr(error, "line", "").startswith(NO_LEADER))
            raise
        finally:
            if self._request and is_working:
                self._request.note_blocked(real_seconds() - began)
            if is_extended:
                self._set_timeout(usual)

    def _set_timeout(self, seconds: float | None) -> None:
        self.socket_timeout = seconds

    def _note_disconnect(self) -> None:
        self._has_watched = self._has_asked_for_notice = self._is_awaiting = False
        self._awaited.clear()
        # Not the current request: the garbage collector closes other connections at any time.
        if request := self._request:
            request.note_disconnect()

    def _classified(self, error: Exception) -> Any:
        """Return the exception for a reply that is an error as a whole."""
        request, line = current_request(), getattr(error, "line", "")
        if (line or str(error)) == STOP_NOTICE:
            return exceptions.ConnectionError(STOP_NOTICE)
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
        commands = self._commands(args)
        if len(commands) == 1:
            super().send_command(*commands[0], **options)
        else:
            self.send_packed_command(super().pack_commands(commands))

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        if self._packed and (packed := self._take_packed()):
            if check_health:
                self.check_health()
            while not self._has_asked_for_notice:  # a disconnect resets it
                self.send_command(*ASK_FOR_STOP_NOTICE)
                self._has_asked_for_notice = True
                with suppress(exceptions.ResponseError):  # the user may lack the permission
                    self.read_response()
            self._note_sent(packed)
            check_health = False
        super().send_packed_command(command, check_health)

    def pack_commands(self, commands: Any) -> Any:
        chunks = super().pack_commands([each for args in commands for each in self._commands(args)])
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
        if not self._is_bystander:
            self._note_disconnect()
            super().disconnect(*args, **options)

    def _set_timeout(self, seconds: float | None) -> None:
        if self._sock is not None:
            self._sock.settimeout(seconds)

    def _next_reply(self, *args: Any, **options: Any) -> Any:
        """Read the reply to the first of the `_awaited` commands."""
        if (call := self._awaited.popleft()) is None:
            with self._reading(None):
                return super().read_response(*args, **options)
        for position in call.probed_positions():
            with self._reading(call, is_probe=True):
                call.set_end(position, super().read_response(disable_decoding=True))
        with self._waiting_for(call), self._reading(call):
            call.note_reply(super().read_response(*args, **options))
        return call.reply

    def read_response(self, *args: Any, **options: Any) -> Any:
        try:
            if self._awaited:
                return self._next_reply(*args, **options)
            return super().read_response(*args, **options)
        except _LOST:
            self.nodes.leave(self)
            raise
        except exceptions.ResponseError as error:
            if isinstance(error := self._classified(error), _LOST):
                while any(self._awaited):  # closing now would leave these calls in doubt
                    with suppress(exceptions.RedisError):
                        self._next_reply()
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
        if not self._is_bystander:
            self._note_disconnect()
            await super().disconnect(*args, **options)

    async def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        if self._packed and (packed := self._take_packed()):
            if check_health:
                await self.check_health()
            while not self._has_asked_for_notice:  # a disconnect resets it
                await self.send_command(*ASK_FOR_STOP_NOTICE)
                self._has_asked_for_notice = True
                with suppress(exceptions.ResponseError):  # the user may lack the permission
                    await self.read_response()
            self._note_sent(packed)
            check_health = False
        await super().send_packed_command(command, check_health)

    async def _next_reply(self, *args: Any, **options: Any) -> Any:
        """Read the reply to the first of the `_awaited` commands."""
        if (call := self._awaited.popleft()) is None:
            with self._reading(None):
                return await super().read_response(*args, **options)
        for position in call.probed_positions():
            with self._reading(call, is_probe=True):
                call.set_end(position, await super().read_response(disable_decoding=True))
        with self._waiting_for(call), self._reading(call):
            call.note_reply(await super().read_response(*args, **options))
        return call.reply

    async def read_response(self, *args: Any, **options: Any) -> Any:
        try:
            if self._awaited:
                return await self._next_reply(*args, **options)
            return await super().read_response(*args, **options)
        except _LOST:
            self.nodes.leave(self)
            raise
        except exceptions.ResponseError as error:
            if isinstance(error := self._classified(error), _LOST):
                while any(self._awaited):  # closing now would leave these calls in doubt
                    with suppress(exceptions.RedisError):
                        await self._next_reply()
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
