"""The way to the data: redis-py's asyncio client, which tells what was sent from what was not.

A command that may have reached a node is never sent again: a write would be done twice. One that met
no connection is, until its slot has a leader or the time is up.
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

import respkv.scripts.commands  # noqa: F401  EVAL and the like: they have keys as well
from respkv.cluster.info_parser import nodes_told
from respkv.cluster.view import first_slot
from respkv.commands.table import keys_of, resolve
from respkv.errors import CommandError
from respkv.http.problems import Problem, unavailable, unknown_outcome
from respkv.keyspace.slots import SLOTS, slot_of

Address = tuple[str, int]

CLIENT_NAME: Final = "respkv-http"  # of its connections in CLIENT LIST
CONNECTIONS_MAX: Final = 128  # to each node
ANSWER_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 5.0  # while nobody leads a slot, or no node is reached
PAUSE_SECONDS: Final = 0.05
CONNECT_SECONDS: Final = 2.0
REACHABLE_CHECK_SECONDS: Final = 1.0  # between two questions for the unreachable nodes
REACHABLE_ANSWER_SECONDS: Final = 0.5
_FROM_THE_START: Final = 1 << 40  # more positions than a partition has
_PARTITION: Final = re.compile(rb"^partition([0-9]+):", re.MULTILINE)


# What `Nodes.ask_node` raises for a node that does not answer, or refuses.
NOT_REACHED: Final = (RedisError, OSError)


class OutcomeUnknown(Exception):
    """The connection broke, or nobody answered in time, after a command was sent."""


class TellingConnection(Connection):
    """Raises `OutcomeUnknown` where something may have been done, ConnectionError where nothing was."""

    _is_connecting = False

    def __init__(self, *, tls: "ssl.SSLContext | None" = None, **options: Any) -> None:
        super().__init__(**options)
        self._tls = tls

    def _connection_arguments(self) -> dict[str, Any]:
        """Return what the connection is opened with; redis-py would read files for each."""
        return {"host": self.host, "port": self.port, "ssl": self._tls}

    async def connect(self) -> None:
        """Connect and greet the node."""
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
    """A node, or the cluster that it belongs to.

    Of a cluster it keeps who leads each slot. Whoever does not lead says who does, so a node that is
    not reached is replaced by any other one, and the map corrects itself.
    """

    def __init__(
        self, host: str, port: int, password: str, tls: "ssl.SSLContext | None" = None
    ) -> None:
        self.host = host
        self.port = port
        self.password = password
        self.tls = tls  # None: the nodes are reached without
        self.is_cluster = False
        self._clients: dict[Address, Redis] = {}
        self._leaders: list[Address] = []  # by slot; nothing without a cluster
        self._asked_first: Address = (host, port)  # what has no key
        self._partitions = 0
        self._is_open = False
        self._check_due = 0.0  # by the monotonic clock; see `_avoid_unreachable`
        self._opening = asyncio.Lock()

    async def call(self, *argv: bytes | str | int) -> Any:
        """Run a command wherever its keys are, and return the reply.

        Replies are as they come in RESP2: bytes, integers, None and lists of them.

        Raises:
            Problem: it could not be done, or nobody knows whether it was.
            ResponseError: the node refused it.
        """
        words = _words(argv)
        return await self._until_done(
            lambda client: client.execute_command(*words), self._slot_of(words)
        )

    async def read(self, *argv: bytes | str | int) -> Any:
        """Do the same with a command that changes nothing: it may be sent again, and is."""
        words = _words(argv)
        return await self._until_done(
            lambda client: client.execute_command(*words), self._slot_of(words), is_read=True
        )

    async def read_together(self, *commands: tuple[bytes | str | int, ...]) -> list[Any]:
        """Return the replies to commands that change nothing, all of the same moment."""
        return await self.transaction([_words(argv) for argv in commands], is_read=True)

    async def transaction(self, commands: list[list[bytes]], is_read: bool = False) -> list[Any]:
        """Run commands as MULTI and EXEC do, and return their replies, errors among them.

        Raises:
            Problem, ResponseError: as `call`; nothing was done if the node refused it.
        """
        slots = [slot for argv in commands if (slot := self._slot_of(argv)) is not None]

        async def send(client: Any) -> Any:
            pipeline = client.pipeline(transaction=True)
            for argv in commands:
                pipeline.execute_command(*argv)
            return await pipeline.execute(raise_on_error=False)

        replies: list[Any] = await self._until_done(send, slots[0] if slots else None, is_read)
        return replies

    async def scan(
        self, partition: int, position: int, *options: bytes | str | int
    ) -> tuple[int, list[bytes]]:
        """Return the position to go on from in a partition (0: it is done), and keys.

        `position` is 0 at the start. Any node that has a copy of the partition tells of it; see
        `Gathering` for its cursors.
        """
        partitions = await self.partitions()
        # With a position the node asked does not go on to a partition that it tells of instead.
        cursor = (position or _FROM_THE_START) * partitions + partition
        words = _words(("SCAN", cursor, *options))
        slot = first_slot(partition, partitions)
        then, keys = await self._until_done(
            lambda client: client.execute_command(*words), slot, is_read=True
        )
        return int(then) // partitions, keys

    async def partitions(self) -> int:
        """Return how many partitions there are; that never changes."""
        if not self._partitions:
            told = await self.call_all("INFO", "partitions")
            numbers = [int(number) for text in told for number in _PARTITION.findall(text)]
            self._partitions = max(numbers, default=0) + 1
        return self._partitions

    async def has_many(self) -> bool:
        """Return whether this is a cluster."""
        await self.partitions()
        return self.is_cluster

    async def call_all(self, *argv: bytes | str | int) -> list[Any]:
        """Run a command on each node that leads something, one after another."""
        words = _words(argv)
        await self._open()
        slots = {address: slot for slot, address in enumerate(self._leaders)}
        return [
            await self._until_done(lambda client: client.execute_command(*words), slot)
            for slot in slots.values() or [None]
        ]

    async def ask_node(self, host: str, port: int, *argv: bytes | str | int) -> Any:
        """Run a command on one node of the cluster, such as INFO.

        Raises:
            ConnectionError, TimeoutError, ResponseError: it is not reached, or refuses.
        """
        client: Any = self._client((host, port))
        try:
            return await client.execute_command(*_words(argv))
        except OutcomeUnknown as error:
            raise ConnectionError(str(error)) from error

    async def ask_in_time(
        self, seconds: float, host: str, port: int, *argv: bytes | str | int
    ) -> Any:
        """Return what `ask_node` does, or None when the node refuses or takes longer."""
        try:
            async with asyncio.timeout(seconds):
                return await self.ask_node(host, port, *argv)
        except NOT_REACHED:
            return None

    async def close(self) -> None:
        """Close all connections."""
        clients = list(self._clients.values())
        self._clients.clear()
        for client in clients:
            await client.aclose()

    async def _until_done(
        self, send: Callable[[Any], Awaitable[Any]], slot: int | None, is_read: bool = False
    ) -> Any:
        ends = time.monotonic() + RETRY_SECONDS
        while True:
            address = self._asked_first
            try:
                if not self._is_open:
                    await self._open()
                if self._leaders and time.monotonic() >= self._check_due:
                    await self._avoid_unreachable()
                    address = self._asked_first
                if slot is not None and self._leaders:
                    address = self._leaders[slot]
                return await send(self._client(address))
            except OutcomeUnknown:
                self._avoid(address)
                if not is_read:
                    raise unknown_outcome() from None
                reason = "The connection with the node broke"
            except AuthenticationError:
                raise Problem(503, "The node does not take the password of this process") from None
            except MovedError as error:
                slot = error.slot_id
                self._leaders[slot] = (error.host or address[0], error.port)
                reason = "The leader of this key keeps changing"
                if time.monotonic() < ends:
                    continue
            except (ClusterDownError, TryAgainError):
                reason = "No node leads this key now"
            except BusyLoadingError:
                reason = "The node is still loading its data"
            except (ConnectionError, TimeoutError, OSError):
                self._avoid(address)
                reason = "No node is reached"
            except ResponseError:
                raise
            except RedisError as error:
                reason = str(error)
            if time.monotonic() > ends:
                raise unavailable(reason)
            await asyncio.sleep(PAUSE_SECONDS)

    def _slot_of(self, argv: list[bytes]) -> int | None:
        """Return the slot of a command's first key; None without one, and where slots mean nothing."""
        if self._is_open and not self.is_cluster:
            return None
        try:
            keys = keys_of(resolve(argv), argv)
        except CommandError:  # the node will say it
            return None
        return slot_of(keys[0]) if keys else None

    def _client(self, address: Address) -> Redis:
        client = self._clients.get(address)
        if client is None:
            pool = BlockingConnectionPool(
                connection_class=TellingConnection,
                max_connections=CONNECTIONS_MAX,
                client_name=CLIENT_NAME,
                timeout=RETRY_SECONDS,
                host=address[0],
                port=address[1],
                password=self.password or None,
                tls=self.tls,
                socket_timeout=ANSWER_SECONDS,
                socket_connect_timeout=CONNECT_SECONDS,
                retry=Retry(ConstantBackoff(0), 0),
                protocol=2,
            )
            client = self._clients[address] = Redis.from_pool(pool)
            client.response_callbacks.clear()
        return client

    async def _avoid_unreachable(self) -> None:
        """Stop sending requests to nodes that the cluster reports as unreachable.

        A frozen node accepts connections, so a request to it would wait for `ANSWER_SECONDS`.
        """
        self._check_due = time.monotonic() + REACHABLE_CHECK_SECONDS
        asked = self._asked_first
        listed = await self.ask_in_time(REACHABLE_ANSWER_SECONDS, *asked, "RESPKV.CLUSTER", "NODES")
        if listed is None:
            return
        nodes = nodes_told(listed.decode())
        down = {(node["host"] or asked[0], node["port"]) for node in nodes if not node["up"]}
        if not down.isdisjoint(self._leaders):  # `asked` redirects to the new leaders
            self._leaders = [asked if each in down else each for each in self._leaders]

    def _avoid(self, address: Address) -> None:
        """Ask another node instead of this one; that one says who leads."""
        known = [*dict.fromkeys([(self.host, self.port), *self._leaders])]
        others = [each for each in known if each != address]
        if not others:
            return
        other = others[0] if address not in known else known[known.index(address) - 1]
        if self._asked_first == address:
            self._asked_first = other
        self._leaders = [other if each == address else each for each in self._leaders]

    async def _open(self) -> None:
        """Learn whether there is a cluster, and who leads its slots."""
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
            except OutcomeUnknown as error:  # nothing of the request was sent yet
                raise ConnectionError(str(error)) from error
            self._is_open = True


def _words(argv: tuple[bytes | str | int, ...]) -> list[bytes]:
    return [word if isinstance(word, bytes) else str(word).encode() for word in argv]
