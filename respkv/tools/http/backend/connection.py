"""Connections to the nodes, and a pool of them for each login.

They use hiredis directly. redis-py turns some error replies into connection errors and strips the
codes of others, so its caller cannot tell whether a command has run.
"""

import asyncio
import socket
import ssl
import time
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from typing import Any, Final, NamedTuple, cast

import hiredis
from redis.exceptions import ResponseError

from respkv.replication.cluster.client_ids import HTTP_CLIENT_NAME
from respkv.server.network.dialing import dialing
from respkv.tools.http.backend.caller import current_caller, serves_remote
from respkv.tools.http.problems import Unauthorized, refused
from respkv.tools.remote.client import pack_command
from respkv.tools.remote.linearizable import READWRITE, is_harmless
from respkv.tools.remote.slot_map import Address

Word = bytes | str | int
_Kind = tuple[Address, bool, int, bool]  # the arguments of `Pool.connect`

CONNECTIONS_MAX: Final = 128  # per login and node
CONNECT_SECONDS: Final = 2.0
REPLY_TIMEOUT_SECONDS: Final = 10.0
STEP_WORDS: Final = 20_000  # encoded before other requests get a turn
IDLE_SECONDS: Final = 30.0  # between two rounds of closing spare connections


class Login(NamedTuple):
    """The name and password of an ACL user."""

    user: bytes
    password: bytes


DEFAULT_USER: Final = b"default"
ANONYMOUS: Final = Login(DEFAULT_USER, b"")


class OutcomeUnknown(ConnectionError):
    """The connection was lost, or timed out, after a command was sent."""


class Connection(asyncio.Protocol):
    """A RESP2 connection. An error reply is a `ResponseError`, or a `str` inside an array."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport
        self._reader = hiredis.Reader(replyError=cast(Any, str))
        self._replies: list[Any] = []
        self._arrival: asyncio.Future[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Keep the transport."""
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        """Parse replies. While nobody waits for them, leave further ones in the node's buffer."""
        self._reader.feed(data)
        try:
            while (reply := self._reader.gets()) is not False:
                self._replies.append(as_reply(reply))
        except hiredis.ProtocolError:
            self.close()
        if self._arrival is None:
            self._transport.pause_reading()
        self._wake()

    def connection_lost(self, exc: Exception | None) -> None:
        """End the wait for replies."""
        self._wake()

    def _wake(self) -> None:
        if self._arrival is not None and not self._arrival.done():
            self._arrival.set_result(None)

    @property
    def is_open(self) -> bool:
        """Whether the connection is usable, as far as this side knows."""
        return not self._transport.is_closing()

    def close(self) -> None:
        """Close the connection, and discard what has not been sent."""
        self._transport.abort()

    async def send(self, commands: Iterable[Sequence[Word]]) -> None:
        """Send commands.

        Raises:
            ConnectionError: nothing was sent.
        """
        data = await _packed(commands)
        if not self.is_open:
            raise ConnectionError("the node has closed the connection")
        self._transport.write(data)

    async def receive(self, count: int = 1) -> list[Any]:
        """Wait for at least `count` replies, and return all that have arrived.

        Raises:
            OutcomeUnknown: the connection was lost, or silent for `REPLY_TIMEOUT_SECONDS`.
        """
        loop = asyncio.get_running_loop()
        while len(self._replies) < count:
            if not self.is_open:
                raise OutcomeUnknown("the connection to the node was lost")
            self._arrival = loop.create_future()
            self._transport.resume_reading()
            timer = loop.call_later(REPLY_TIMEOUT_SECONDS, self.close)
            try:
                await self._arrival
            finally:
                self._arrival = None
                timer.cancel()
        replies, self._replies = self._replies, []
        return replies

    async def call(self, *argv: Word) -> Any:
        """Send one command, and return its reply, which may be an error."""
        await self.send([argv])
        return (await self.receive())[0]


async def _packed(commands: Iterable[Sequence[Word]]) -> bytes:
    parts, words = [], 0
    for argv in commands:
        parts.append(b"*%d\r\n" % len(argv))
        for first in range(0, len(argv), STEP_WORDS):
            step = argv[first : first + STEP_WORDS]
            parts.append(pack_command(step).partition(b"\n")[2])
            words += len(step)
            if words >= STEP_WORDS:
                words = 0
                await asyncio.sleep(0)
    return b"".join(parts)


def as_reply(parsed: Any) -> Any:
    """Convert the parser's form of an error reply to a `ResponseError`."""
    return ResponseError(parsed) if isinstance(parsed, str) else parsed


def checked(reply: Any) -> Any:
    """Return a reply, or raise it if it is an error."""
    if isinstance(reply, Exception):
        raise reply
    return reply


class Pool:
    """The connections of one login. Without a login, they are kept even if the node wants one."""

    def __init__(
        self,
        login: Login | None,
        tls: ssl.SSLContext | None,
        name: str = HTTP_CLIENT_NAME,
        is_observer: bool = False,
    ) -> None:
        """The reads of an observer do not count as a use of their keys."""
        self.login = login
        self._name = name
        self._is_observer = is_observer
        self._tls = tls
        self._open: set[Connection] = set()
        # By node, by whether their reads are linearizable despite `replica-reads`, by database, and
        # by whether they serve other hosts
        self._idle: defaultdict[_Kind, list[Connection]] = defaultdict(list)
        self._capacity: defaultdict[Address, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(CONNECTIONS_MAX)
        )
        self._trimming: asyncio.TimerHandle | None = None
        self.is_closed = False

    @property
    def is_connected(self) -> bool:
        """Whether a connection is open, which shows that its node still accepts the login."""
        return any(connection.is_open for connection in self._open)

    async def connect(
        self, address: Address, is_linearizable: bool = False, db: int = 0, is_remote: bool = False
    ) -> Connection:
        """Open a connection outside the pool, which the caller must close.

        Raises:
            Problem: the node rejects the login (`Unauthorized`), or the database.
            OSError: the node is unreachable. This is never an `OutcomeUnknown`.
        """
        async with asyncio.timeout(CONNECT_SECONDS):
            _, connection = await asyncio.get_running_loop().create_connection(
                Connection,
                sock=await _dial(address),
                ssl=self._tls,
                server_hostname=address[0] if self._tls else None,
            )
        try:
            await self._log_in(connection)
            if is_remote:
                await connection.call("CLIENT", "CAPA", "remote")
            if self._is_observer:
                await connection.call("CLIENT", "NO-TOUCH", "ON")  # the user may lack permission
            if db and isinstance(reply := await connection.call("SELECT", db), ResponseError):
                raise refused(reply)
            if is_linearizable:
                await _read_linearizably(connection)
        except OutcomeUnknown as error:
            connection.close()
            raise ConnectionError(str(error)) from None
        except BaseException:
            connection.close()
            raise
        return connection

    async def _log_in(self, connection: Connection) -> None:
        login = self.login
        if login is None:  # for probes, which must not wait behind a paused HELLO
            return
        auth = () if login == ANONYMOUS else ("AUTH", *login)
        if self._tls is not None and not auth:
            await connection.call("RESET")  # or callers would get the user of our certificate
        # HELLO needs no permission, unlike CLIENT SETNAME.
        reply = await connection.call("HELLO", 2, *auth, "SETNAME", self._name)
        if isinstance(reply, ResponseError):
            if not str(reply).startswith(("WRONGPASS", "NOAUTH")):
                raise ConnectionError(str(reply))
            raise Unauthorized()

    async def exchange(
        self,
        address: Address,
        commands: Sequence[Sequence[Word]],
        is_atomic: bool = False,
        is_linearizable: bool = False,
        write_began: float | None = None,
        db: int = 0,
    ) -> list[Any]:
        """Send commands once, and return their replies; if `is_atomic`, only that of the last, EXEC.

        `write_began` is the time of the first attempt of a write that must not run late.

        Raises:
            OutcomeUnknown: the commands may have run.
            Problem, OSError: nothing was sent.
        """
        caller, began = current_caller.get(), time.monotonic()
        capacity = self._capacity[address]
        if capacity.locked():
            await asyncio.wait_for(capacity.acquire(), REPLY_TIMEOUT_SECONDS)
        else:
            await capacity.acquire()
        kind = address, is_linearizable, db, serves_remote.get()
        connection = None
        try:
            connection = self._take_idle(kind) or await self.connect(*kind)
            self._open.add(connection)
            guard: AbstractContextManager[None] = nullcontext()
            if caller is not None and write_began is not None:
                guard = caller.writing(write_began, connection.close)
            if is_atomic:
                replies = [await _transaction(connection, commands, guard)]
            else:
                with guard:
                    await connection.send(commands)
                    replies = await connection.receive(len(commands))
        except BaseException:
            if connection is not None:
                self._discard(connection)
            raise
        finally:
            capacity.release()
            if caller is not None and write_began is None:
                caller.note_wait(began)
        self._put_back(kind, connection)
        return replies

    async def call(self, address: Address, *argv: Word, db: int = 0) -> Any:
        """Run one command like `exchange`, and raise an error reply as a `ResponseError`."""
        return checked((await self.exchange(address, [argv], db=db))[0])

    def close(self) -> None:
        """Close the idle connections now, and the others once their commands are answered."""
        self.is_closed = True
        self._trim(0)

    def _take_idle(self, kind: _Kind) -> Connection | None:
        idle = self._idle.get(kind)
        while idle:
            connection = idle.pop()
            if connection.is_open:
                return connection
            self._open.discard(connection)
        return None

    def _put_back(self, kind: _Kind, connection: Connection) -> None:
        self._idle[kind].append(connection)
        if self.is_closed:
            self._trim(0)
        elif self._trimming is None:
            self._trimming = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._trim, 1)

    def _trim(self, kept: int) -> None:
        self._trimming = None
        for (_, _, db, _), idle in self._idle.items():
            while len(idle) > (0 if db else kept):  # a server can have thousands of databases
                self._discard(idle.pop(0))

    def _discard(self, connection: Connection) -> None:
        connection.close()
        self._open.discard(connection)


async def _dial(address: Address) -> socket.socket:
    found = await asyncio.get_running_loop().getaddrinfo(*address, type=socket.SOCK_STREAM)
    with closing(dialing(found, CONNECT_SECONDS)) as steps:
        try:
            while True:
                await asyncio.sleep(next(steps))
        except StopIteration as end:
            return cast(socket.socket, end.value)


async def _read_linearizably(connection: Connection) -> None:
    reply = await connection.call(READWRITE)
    if isinstance(reply, ResponseError) and not is_harmless(reply):
        raise ConnectionError(str(reply))


async def _transaction(
    connection: Connection, commands: Sequence[Sequence[Word]], guard: AbstractContextManager[None]
) -> Any:
    """Return the reply to EXEC, or the first error that kept the transaction from running."""
    try:  # on its own: behind a refused MULTI, the commands would run one by one
        begun = await connection.call("MULTI")
    except OutcomeUnknown as error:
        raise ConnectionError(str(error)) from None
    if isinstance(begun, ResponseError):
        return begun
    with guard:
        await connection.send(commands)
        replies = await connection.receive(len(commands))
    if isinstance(replies[-1], ResponseError):
        return next(reply for reply in replies if isinstance(reply, ResponseError))
    return replies[-1]
