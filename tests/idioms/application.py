"""What an idiom is written with: its keys, its clients, and ways to run them concurrently."""

import asyncio
import itertools
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from tests.idioms.connection import Connection

CLIENTS = 6
PROCESSES = 3  # with shared connections, each has one for all of its clients
POLL_SECONDS = 0.001


class Application:
    """One run of an idiom. New connections go to the ports in turn.

    All keys have one hash tag. In cluster mode, `ports` has only the leader of that slot.
    """

    def __init__(self, ports: Sequence[int], tag: str) -> None:
        self.tag = tag
        self.clients: list[Connection] = []  # may be shared: no WATCH and no blocking commands
        self.connections: list[Connection] = []
        self.keys: set[str] = set()
        self._ports = itertools.cycle(ports)

    async def start(self, is_shared: bool) -> None:
        """Connect the clients."""
        connections = await self.connect_many(PROCESSES if is_shared else CLIENTS)
        self.clients = [connections[number % len(connections)] for number in range(CLIENTS)]

    @property
    def client(self) -> Connection:
        """Any one of the clients, for setting up and for checking."""
        return self.clients[0]

    def key(self, *parts: object) -> str:
        """Return the name of a key or channel of this run. The key is deleted afterwards."""
        name = ":".join([f"{{{self.tag}}}", *map(str, parts)])
        self.keys.add(name)
        return name

    async def connect(self, port: int = 0) -> Connection:
        """Return a connection that no other task uses."""
        connection = await Connection.open(port or next(self._ports))
        self.connections.append(connection)
        await connection.call("HELLO", 3)
        return connection

    async def connect_many(self, count: int = CLIENTS) -> list[Connection]:
        """Return several such connections."""
        return await together(*[self.connect() for _ in range(count)])

    async def subscribe(self, channel: str, count: int = PROCESSES) -> list[Connection]:
        """Return new connections whose subscriptions have been confirmed."""
        subscribers = await self.connect_many(count)
        await together(*[each.call("SUBSCRIBE", channel) for each in subscribers])
        return subscribers

    async def each(self, work: Callable[[Connection], Awaitable[Any]], times: int = 1) -> list[Any]:
        """Have all clients do some work concurrently, each several times; return all results."""
        return await on_each(self.clients, work, times)

    @asynccontextmanager
    async def configured(self, option: str, value: object) -> AsyncIterator[None]:
        """Change an option of the servers for a while. The idiom must declare `configures`."""
        before = (await self.client.call("CONFIG", "GET", option))[option]
        await self.client.call("CONFIG", "SET", option, value)
        try:
            yield
        finally:
            await self.client.call("CONFIG", "SET", option, before)


@dataclass(frozen=True)
class Idiom:
    """A way to use Redis. `run` asserts its invariant, which its docstring states."""

    run: Callable[[Application], Coroutine[Any, Any, None]]
    origin: str  # the library or manual whose pattern it follows
    in_cluster: bool  # False: it relies on something that Redis Cluster does not offer
    configures: bool  # it changes options of the servers
    with_faults: bool  # False: an election or a frozen node may break its invariant

    @property
    def name(self) -> str:
        return f"{self.run.__module__.rpartition('.')[2]}.{self.run.__name__}"


def idiom(
    origin: str, in_cluster: bool = True, configures: bool = False, with_faults: bool = True
) -> Callable[..., Idiom]:
    """Declare an idiom in a module of the catalog."""
    return lambda run: Idiom(run, origin, in_cluster, configures, with_faults)


def unique() -> str:
    """Return a token that no other client has."""
    return uuid.uuid4().hex[:12]


async def together(*work: Coroutine[Any, Any, Any]) -> list[Any]:
    """Run coroutines concurrently, and return their results. A failure cancels the others."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(each) for each in work]
    return [task.result() for task in tasks]


async def on_each(
    clients: Sequence[Connection], work: Callable[[Connection], Awaitable[Any]], times: int = 1
) -> list[Any]:
    """Like `Application.each`, for any connections."""

    async def repeat(client: Connection) -> list[Any]:
        return [await work(client) for _ in range(times)]

    return [result for results in await together(*map(repeat, clients)) for result in results]


@asynccontextmanager
async def meanwhile(
    clients: Sequence[Connection], step: Callable[[Connection], Awaitable[object]]
) -> AsyncIterator[None]:
    """Have each client repeat a step until the block ends. The last steps are completed."""
    is_over = False

    async def repeat(client: Connection) -> None:
        while not is_over:
            await step(client)

    async with asyncio.TaskGroup() as group:
        for client in clients:
            group.create_task(repeat(client))
        yield
        is_over = True


async def poll(attempt: Callable[[], Awaitable[Any]]) -> Any:
    """Repeat an attempt until its result is true, and return that."""
    while not (result := await attempt()):
        await asyncio.sleep(POLL_SECONDS)
    return result


async def block(client: Connection, observer: Connection, *command: object) -> Awaitable[list[Any]]:
    """Send a blocking command, and return its future replies once CLIENT LIST shows it blocked."""
    client_id = await client.call("CLIENT", "ID")
    replies = client.send(command)

    async def is_blocked() -> bool:
        return replies.done() or " flags=b " in await observer.call(
            "CLIENT", "LIST", "ID", client_id
        )

    await poll(is_blocked)
    return replies


class Holders:
    """A context manager around the use of a resource, which at most `limit` clients may share."""

    def __init__(self, limit: int = 1) -> None:
        self._limit = limit
        self._count = 0

    def __enter__(self) -> None:
        self._count += 1
        assert self._count <= self._limit, f"{self._count} holders, with a limit of {self._limit}"

    def __exit__(self, *_: object) -> None:
        self._count -= 1
