"""The Redis client of the HTTP server: slot routing and safe retries on top of redis-py.

A write that may have reached a node is never resent, because it could be applied twice. A command
that was certainly not sent is retried until its slot has a leader or `RETRY_SECONDS` have passed.
"""

import asyncio
import re
import ssl
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final

from redis.asyncio import BlockingConnectionPool, Redis
from redis.asyncio.connection import Connection
from redis.asyncio.retry import Retry
from redis.backoff import ConstantBackoff
from redis.exceptions import (
    AuthenticationError,
    BusyLoadingError,
    ClusterDownError,
    ConnectionError,  # noqa: A004
    MovedError,
    RedisError,
    ResponseError,
    TimeoutError,  # noqa: A004
    TryAgainError,
)

import respkv.scripts.commands  # noqa: F401  registers EVAL and FCALL, for key extraction
from respkv.cluster.info_parser import parse_cluster_nodes
from respkv.cluster.view import first_slot
from respkv.commands.table import keys_of, resolve
from respkv.errors import CommandError
from respkv.http.credentials import Credentials
from respkv.http.problems import Problem, unavailable, unknown_outcome
from respkv.keyspace.slots import SLOTS, slot_of

Address = tuple[str, int]

CLIENT_NAME: Final = "respkv-http"  # shown in CLIENT LIST
CONNECTIONS_MAX: Final = 128  # per node
REPLY_TIMEOUT_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 5.0  # total, while a slot has no leader or no node is reachable
PAUSE_SECONDS: Final = 0.05
CONNECT_SECONDS: Final = 2.0
REACHABLE_CHECK_SECONDS: Final = 1.0  # interval between checks for unreachable nodes
REACHABLE_TIMEOUT_SECONDS: Final = 0.5
_FROM_THE_START: Final = 1 << 40  # a scan position beyond the end of any partition
_PARTITION: Final = re.compile(rb"^partition([0-9]+):", re.MULTILINE)


# Raised by `Nodes.ask_node` if the node is unreachable or replies with an error.
NODE_ERRORS: Final = (RedisError, OSError)


class OutcomeUnknown(Exception):
    """The connection was lost, or timed out, after a command was sent."""


class OutcomeAwareConnection(Connection):
    """Raises `OutcomeUnknown` if a command may have been sent, ConnectionError if it was not."""

    _is_connecting = False

    def __init__(
        self, *, credentials: Credentials, tls: "ssl.SSLContext | None" = None, **options: Any
    ) -> None:
        super().__init__(**options)
        self._credentials = credentials
        self._tls = tls

    def _connection_arguments(self) -> dict[str, Any]:
        """Use the shared TLS context; redis-py would reload certificates for each connection."""
        return {"host": self.host, "port": self.port, "ssl": self._tls}

    async def connect(self) -> None:
        """Connect and perform the handshake."""
        self.password = self._credentials.login or None
        self._is_connecting = True
        try:
            await super().connect()  # type: ignore[no-untyped-call]
        finally:
            self._is_connecting = False

    async def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """Send a command."""
        if self._is_connecting:
            await super().send_packed_command(command, check_health)
            return
        if not self.is_connected:
            await self.connect()
        try:
            await super().send_packed_command(command, check_health=False)
        except (ConnectionError, TimeoutError) as error:
            raise OutcomeUnknown(str(error)) from error

    async def read_response(self, *arguments: Any, **options: Any) -> Any:
        """Wait for the reply."""
        try:
            return await super().read_response(*arguments, **options)
        except (AuthenticationError, BusyLoadingError):
            raise
        except (ConnectionError, TimeoutError) as error:
            if self._is_connecting:
                raise
            raise OutcomeUnknown(str(error)) from error


class Nodes:
    """A client for one node or for its whole cluster.

    In cluster mode it caches the leader of each slot. Any node redirects to the current leader, so
    the slots of an unreachable node can be pointed at any other node and MOVED repairs the map.
    """

    def __init__(
        self, host: str, port: int, credentials: Credentials, tls: "ssl.SSLContext | None" = None
    ) -> None:
        self.host = host
        self.port = port
        self.credentials = credentials
        self.tls = tls  # None: plain TCP
        self.is_cluster = False
        self._clients: dict[Address, Redis] = {}
        self._leaders: list[Address] = []  # by slot; empty unless in cluster mode
        self._default_node: Address = (host, port)  # receives commands without keys
        self._partitions = 0
        self._is_open = False
        self._check_due = 0.0  # by the monotonic clock; see `_avoid_unreachable`
        self._opening = asyncio.Lock()

    async def call(self, *argv: bytes | str | int) -> Any:
        """Run a command on the leader of its keys, and return the reply.

        Replies are raw RESP2: bytes, integers, None and lists of them.

        Raises:
            Problem: the command could not be run (503), or its outcome is unknown (504).
            ResponseError: the node replied with an error.
        """
        words = _words(argv)
        return await self._with_retries(
            lambda client: client.execute_command(*words), self._slot_of(words)
        )

    async def read(self, *argv: bytes | str | int) -> Any:
        """Run a read-only command like `call`, but also retry it after a lost connection."""
        words = _words(argv)
        return await self._with_retries(
            lambda client: client.execute_command(*words), self._slot_of(words), is_read=True
        )

    async def read_atomically(self, *commands: tuple[bytes | str | int, ...]) -> list[Any]:
        """Run read-only commands in one transaction, so that they see the same state."""
        return await self.transaction([_words(argv) for argv in commands], is_read=True)

    async def transaction(self, commands: list[list[bytes]], is_read: bool = False) -> list[Any]:
        """Run commands in MULTI/EXEC, and return their replies, including error replies.

        Raises:
            Problem, ResponseError: as `call`; after a ResponseError no command was run.
        """
        slots = [slot for argv in commands if (slot := self._slot_of(argv)) is not None]

        async def send(client: Any) -> Any:
            pipeline = client.pipeline(transaction=True)
            for argv in commands:
                pipeline.execute_command(*argv)
            return await pipeline.execute(raise_on_error=False)

        replies: list[Any] = await self._with_retries(send, slots[0] if slots else None, is_read)
        return replies

    async def scan(
        self, partition: int, position: int, *options: bytes | str | int
    ) -> tuple[int, list[bytes]]:
        """Scan one partition; return the next position (0 at the end) and the keys found.

        `position` is 0 for the first call. Any replica of the partition can serve the scan; see
        `FanOut` for the cursor format.
        """
        partitions = await self.partitions()
        # A non-zero position keeps the node from skipping ahead to another partition.
        cursor = (position or _FROM_THE_START) * partitions + partition
        words = _words(("SCAN", cursor, *options))
        slot = first_slot(partition, partitions)
        next_cursor, keys = await self._with_retries(
            lambda client: client.execute_command(*words), slot, is_read=True
        )
        return int(next_cursor) // partitions, keys

    async def partitions(self) -> int:
        """Return the number of partitions, which is fixed and therefore cached."""
        if not self._partitions:
            infos = await self.call_all("INFO", "partitions")
            numbers = [int(number) for info in infos for number in _PARTITION.findall(info)]
            self._partitions = max(numbers, default=0) + 1
        return self._partitions

    async def is_cluster_mode(self) -> bool:
        """Return whether the nodes run in cluster mode."""
        await self.partitions()
        return self.is_cluster

    async def call_all(self, *argv: bytes | str | int) -> list[Any]:
        """Run a command on every node that leads a slot, sequentially."""
        words = _words(argv)
        await self._open()
        slots = {address: slot for slot, address in enumerate(self._leaders)}
        return [
            await self._with_retries(lambda client: client.execute_command(*words), slot)
            for slot in slots.values() or [None]
        ]

    async def ask_node(self, host: str, port: int, *argv: bytes | str | int) -> Any:
        """Run a command, such as INFO, on one specific node, without retries.

        Raises:
            ConnectionError, TimeoutError, ResponseError: the node is unreachable or refuses.
        """
        client: Any = self._client((host, port))
        try:
            return await client.execute_command(*_words(argv))
        except OutcomeUnknown as error:
            raise ConnectionError(str(error)) from error

    async def try_node(self, seconds: float, host: str, port: int, *argv: bytes | str | int) -> Any:
        """Return the reply of `ask_node`, or None on an error or after `seconds`."""
        try:
            async with asyncio.timeout(seconds):
                return await self.ask_node(host, port, *argv)
        except NODE_ERRORS:
            return None

    async def close(self) -> None:
        """Close all connections."""
        clients = list(self._clients.values())
        self._clients.clear()
        for client in clients:
            await client.aclose()

    async def _with_retries(
        self, send: Callable[[Any], Awaitable[Any]], slot: int | None, is_read: bool = False
    ) -> Any:
        deadline = time.monotonic() + RETRY_SECONDS
        while True:
            address = self._default_node
            try:
                if not self._is_open:
                    await self._open()
                if self._leaders and time.monotonic() >= self._check_due:
                    await self._avoid_unreachable()
                    address = self._default_node
                if slot is not None and self._leaders:
                    address = self._leaders[slot]
                return await send(self._client(address))
            except OutcomeUnknown:
                self._avoid(address)
                if not is_read:
                    raise unknown_outcome() from None
                reason = "The connection to the node was lost"
            except AuthenticationError:
                raise Problem(
                    503, "The node rejected the password that `respkv http` uses"
                ) from None
            except MovedError as error:
                slot = error.slot_id
                self._leaders[slot] = (error.host or address[0], error.port)
                reason = "The leader of this key keeps changing"
                if time.monotonic() < deadline:
                    continue
            except (ClusterDownError, TryAgainError):
                reason = "The key's partition has no leader"
            except BusyLoadingError as error:
                reason = loading_reason(error)
            except (ConnectionError, TimeoutError, OSError):
                self._avoid(address)
                reason = "No node is reachable"
            except ResponseError:
                raise
            except RedisError as error:
                reason = str(error)
            if time.monotonic() > deadline:
                raise unavailable(reason)
            await asyncio.sleep(PAUSE_SECONDS)

    def _slot_of(self, argv: list[bytes]) -> int | None:
        """Return the slot of the first key; None without keys or outside cluster mode."""
        if self._is_open and not self.is_cluster:
            return None
        try:
            keys = keys_of(resolve(argv), argv)
        except CommandError:  # let the node report the error
            return None
        return slot_of(keys[0]) if keys else None

    def _client(self, address: Address) -> Redis:
        client = self._clients.get(address)
        if client is None:
            pool = BlockingConnectionPool(
                connection_class=OutcomeAwareConnection,
                max_connections=CONNECTIONS_MAX,
                client_name=CLIENT_NAME,
                timeout=RETRY_SECONDS,
                host=address[0],
                port=address[1],
                credentials=self.credentials,
                tls=self.tls,
                socket_timeout=REPLY_TIMEOUT_SECONDS,
                socket_connect_timeout=CONNECT_SECONDS,
                retry=Retry(ConstantBackoff(0), 0),
                protocol=2,
            )
            client = self._clients[address] = Redis.from_pool(pool)
            client.response_callbacks.clear()
        return client

    async def _avoid_unreachable(self) -> None:
        """Stop sending requests to nodes that the cluster reports as unreachable.

        A frozen node accepts connections, so a request to it would wait for `REPLY_TIMEOUT_SECONDS`.
        """
        self._check_due = time.monotonic() + REACHABLE_CHECK_SECONDS
        asked = self._default_node
        listed = await self.try_node(REACHABLE_TIMEOUT_SECONDS, *asked, "RESPKV.CLUSTER", "NODES")
        if listed is None:
            return
        nodes = parse_cluster_nodes(listed.decode())
        down = {(node["host"] or asked[0], node["port"]) for node in nodes if not node["up"]}
        if not down.isdisjoint(self._leaders):  # `asked` redirects to the new leaders
            self._leaders = [asked if each in down else each for each in self._leaders]

    def _avoid(self, address: Address) -> None:
        """Route a failed node's requests to another node, which will redirect them."""
        known = [*dict.fromkeys([(self.host, self.port), *self._leaders])]
        others = [each for each in known if each != address]
        if not others:
            return
        other = others[0] if address not in known else known[known.index(address) - 1]
        if self._default_node == address:
            self._default_node = other
        self._leaders = [other if each == address else each for each in self._leaders]

    async def _open(self) -> None:
        """Detect cluster mode and load the slot map, once."""
        async with self._opening:
            if self._is_open:
                return
            client: Any = self._client((self.host, self.port))
            try:
                info = await client.execute_command(b"INFO", b"cluster")
                if b"cluster_enabled:1" in info:
                    leaders: list[Address] = [(self.host, self.port)] * SLOTS
                    for first, last, leader, *_ in await client.execute_command(
                        b"CLUSTER", b"SLOTS"
                    ):
                        address = (leader[0].decode() or self.host, leader[1])
                        leaders[first : last + 1] = [address] * (last + 1 - first)
                    self._leaders = leaders
                    self.is_cluster = True
            except OutcomeUnknown as error:  # the caller's command has not been sent yet
                raise ConnectionError(str(error)) from error
            self._is_open = True


def _words(argv: tuple[bytes | str | int, ...]) -> list[bytes]:
    return [word if isinstance(word, bytes) else str(word).encode() for word in argv]


def loading_reason(error: BusyLoadingError) -> str:
    """Return why a node replies with LOADING: it reads its data, or waits for other nodes."""
    _, waits, what = str(error).partition("this node waits ")
    return f"The node waits {what}" if waits else "The node is still loading its data"
