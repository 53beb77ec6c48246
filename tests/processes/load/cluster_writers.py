"""Cluster clients that never retry a command that may have run, and record their histories.

They use raw connections and follow MOVED themselves: a redirected command has certainly not run, so
it may be sent to the leader. A broken connection leaves the outcomes of its commands unknown. Any
other error means that the command did not run.
"""

import asyncio
import random
import time
from collections import Counter
from dataclasses import dataclass, field
from typing import Any, Final

import hiredis
import redis.asyncio
from redis.asyncio.cluster import ClusterNode
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import (
    BusyLoadingError,
    ClusterDownError,
    RedisClusterException,
    TryAgainError,
)

from tests.harness.async_client import Connection
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.simulation.checkers.linearizability import UNKNOWN, Operation
from tests.simulation.workloads.append_steps import (
    APPEND,
    KEYS_PER_SLOT,
    READ,
    Step,
    Transaction,
    command_of,
    key_of,
    reads_of,
    record_replies,
)

KEYS: Final = 96  # shared by all clients
SLOTS: Final = 8  # hash slots for list-append transactions
STEPS_MAX: Final = 4
KEYS_THAT_EXPIRE: Final = b"expiring:"
DEADLINES_MS: Final = (20, 500, 5_000, 3_600_000)
CALL_SECONDS: Final = 1.0  # a paused node never answers; the outcome is then unknown
REDIRECTIONS_MAX: Final = 8
REDIS_PY_EVERY: Final = 16  # one writer in this many uses redis-py, without retries
WITHOUT_EFFECT: Final = (
    "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "LOADING", "MOVED", "EXECABORT", "MISCONF",
)  # fmt: skip


class Unknown(Exception):
    """The connection broke before the reply."""


class Refused(Exception):
    """An error reply that guarantees that the command did not run."""


@dataclass
class Observations:
    """The histories and counters of all clients."""

    histories: dict[bytes, list[Operation]] = field(default_factory=dict)
    slots: dict[bytes, list[Transaction]] = field(default_factory=dict)
    acknowledged: int = 0  # writes
    unknown: int = 0
    refused: int = 0
    unexpected: list[str] = field(default_factory=list)  # errors that no fault explains
    last_write_at: float = 0.0
    longest_pause: float = 0.0  # between two acknowledged writes of any clients
    in_flight: Counter[int] = field(default_factory=Counter)  # by the port they were sent to

    def write_acknowledged(self) -> None:
        """Count an acknowledged write, and update the longest pause."""
        now = time.monotonic()
        if self.last_write_at:
            self.longest_pause = max(self.longest_pause, now - self.last_write_at)
        self.last_write_at = now
        self.acknowledged += 1


class ClusterClient:
    """A client with one connection to each node that it has contacted."""

    kinds: tuple[str, ...] = (
        "set", "set", "get", "delete", "incr", "transaction", "set expiring", "get expiring",
    )  # fmt: skip

    def __init__(
        self, ports: list[int], rng: random.Random, seen: Observations | None = None
    ) -> None:
        self._in_flight = Observations().in_flight if seen is None else seen.in_flight
        self._ports = ports
        self._rng = rng
        self._connections: dict[int, Connection] = {}
        self._leaders: dict[bytes, int] = {}

    async def call(self, key: bytes, *commands: list[bytes]) -> list[Any]:
        """Run a command or a transaction at the leader of a key, following redirects.

        Raises:
            Unknown: the commands may have run.
            Refused: the commands did not run.
        """
        port = self._leaders.get(key) or self._rng.choice(self._ports)
        for _ in range(REDIRECTIONS_MAX):
            replies = await self._request(port, key, list(commands))
            errors = [str(reply) for reply in replies if isinstance(reply, hiredis.ReplyError)]
            moved = [error for error in errors if error.startswith("MOVED ")]
            if not moved:
                self._leaders[key] = port
                if errors:
                    raise Refused(errors[-1])
                return replies
            port = int(moved[0].rpartition(":")[2])
        raise Refused("CLUSTERDOWN too many redirections")

    async def _request(self, port: int, key: bytes, commands: list[list[bytes]]) -> list[Any]:
        connection = self._connections.get(port)
        if connection is not None and connection.is_closed:
            connection.close()
            connection = None
        if connection is None:
            try:
                connection = await asyncio.wait_for(Connection.open(port), 1)
            except OSError, TimeoutError:
                self._leaders.pop(key, None)
                await asyncio.sleep(0.02)
                raise Refused("CLUSTERDOWN the node is unreachable") from None
            self._connections[port] = connection
        self._in_flight[port] += 1
        try:
            return await asyncio.wait_for(connection.call(*commands), CALL_SECONDS)
        except (OSError, TimeoutError) as error:
            connection.close()
            del self._connections[port]
            self._leaders.pop(key, None)
            raise Unknown from error
        finally:
            self._in_flight[port] -= 1

    async def close(self) -> None:
        """Drop all connections."""
        for connection in self._connections.values():
            connection.close()


class Reader(ClusterClient):
    """A client that only reads."""

    kinds = ("get", "get", "get", "get expiring")


class RedisPyClient:
    """redis-py's cluster client, which follows redirects but retries nothing else."""

    kinds = ("set", "set", "get", "delete", "incr", "set expiring", "get expiring")

    def __init__(self, ports: list[int], rng: random.Random) -> None:
        self._client: Any = redis.asyncio.RedisCluster(
            startup_nodes=[ClusterNode("127.0.0.1", port) for port in ports],
            retry=Retry(NoBackoff(), 0),
            socket_timeout=CALL_SECONDS,
            socket_connect_timeout=CALL_SECONDS,
            reinitialize_steps=1,
        )

    async def call(self, key: bytes, *commands: list[bytes]) -> list[Any]:
        """Run one command.

        Raises:
            Unknown: the command may have run.
            Refused: the command did not run.
        """
        (argv,) = commands
        try:
            return [await self._client.execute_command(argv[0].decode(), *argv[1:])]
        except (BusyLoadingError, ClusterDownError, TryAgainError) as error:
            raise Refused(f"TRYAGAIN {error}") from error
        except redis.ResponseError as error:
            raise Refused(str(error)) from error
        except (redis.RedisError, RedisClusterException, OSError, TimeoutError) as error:
            await asyncio.sleep(0.02)
            raise Unknown from error

    async def close(self) -> None:
        """Drop all connections."""
        await self._client.aclose()


async def work(
    number: int,
    ports: list[int],
    seen: Observations,
    stop: asyncio.Event,
    seed: int,
    is_sharded: bool = True,
) -> None:
    """Run one client until `stop` is set; every value that it writes is unique."""
    rng = random.Random(f"{seed}:{number}")
    client: ClusterClient | RedisPyClient = ClusterClient(ports, rng, seen)
    if is_sharded and number % REDIS_PY_EVERY == REDIS_PY_EVERY - 1:
        client = RedisPyClient(ports, rng)
    serial = 0
    while not stop.is_set():
        serial += 1
        value = b"%d:%d:%d" % (seed, number, serial)
        if isinstance(client, ClusterClient) and rng.random() < 0.2:
            await _appends(client, b"%d:%d" % (seed, rng.randrange(SLOTS)), rng, value, seen)
        else:
            await _operation(client, rng, value, seen)
    await client.close()


async def read_at(
    port: int, pause_seconds: float, seen: Observations, stop: asyncio.Event, rng: random.Random
) -> None:
    """Read at one node of replicated mode, with pauses of up to this length."""
    client = Reader([port], rng, seen)
    while not stop.is_set():
        await _operation(client, rng, b"", seen)
        await asyncio.sleep(rng.random() * pause_seconds)
    await client.close()


async def _operation(
    client: ClusterClient | RedisPyClient, rng: random.Random, value: bytes, seen: Observations
) -> None:
    key_number = rng.randrange(KEYS)
    kind = rng.choice(client.kinds)
    counter, key = b"counter:%d" % (key_number % (KEYS // 4)), b"{key:%d}" % key_number
    expiring = KEYS_THAT_EXPIRE + b"%d" % (key_number % (KEYS // 4))
    parts: list[tuple[bytes, str, Any]]
    if kind == "transaction":
        second = key + b":second"
        commands = [[b"MULTI"], [b"SET", key, value], [b"SET", second, value], [b"EXEC"]]
        parts = [(key, "set", value), (second, "set", value)]
    elif kind == "incr":
        key, commands, parts = counter, [[b"INCR", counter]], [(counter, "incr", 1)]
    elif kind == "set":
        commands, parts = [[b"SET", key, value]], [(key, "set", value)]
    elif kind == "set expiring":
        # Clocks may be wrong by hours, so the key may expire at any time, but must not reappear.
        deadline_ms = rng.choice(DEADLINES_MS)
        commands = [[b"SET", expiring, value, b"PX", b"%d" % deadline_ms]]
        parts = [(expiring, kind, (value, 0, UNKNOWN))]
    elif kind == "delete":
        commands, parts = [[b"DEL", key]], [(key, "delete", None)]
    else:
        key = rng.choice((key, key + b":second", counter))
        if kind == "get expiring":
            kind, key = "get", expiring
        commands, parts = [[b"GET", key]], [(key, "get", None)]
    invoked = time.monotonic_ns()
    try:
        reply = (await client.call(parts[0][0], *commands))[-1]
    except Unknown:
        if kind == "get":
            return
        seen.unknown += 1
        for part_key, name, argument in parts:
            seen.histories.setdefault(part_key, []).append(Operation(name, argument, invoked))
        return
    except Refused as error:
        seen.refused += 1
        if not str(error).startswith(WITHOUT_EFFECT):
            seen.unexpected.append(f"{commands}: {error}")
        return
    completed = time.monotonic_ns()
    for part_key, name, argument in parts:
        result = {"incr": [reply], "get": reply, "delete": reply}.get(name)
        operation = Operation(name, argument, invoked, completed, result)
        seen.histories.setdefault(part_key, []).append(operation)
    if kind != "get":
        seen.write_acknowledged()


async def _appends(
    client: ClusterClient, slot: bytes, rng: random.Random, value: bytes, seen: Observations
) -> None:
    """Append to keys of one slot and read them, in one transaction."""
    steps = []
    for number in range(rng.randint(1, STEPS_MAX)):
        key = key_of(slot, rng.randrange(KEYS_PER_SLOT))
        token = b"%b:%d" % (value, number)
        steps.append(Step(APPEND, key, token) if rng.random() < 0.5 else Step(READ, key))
    transaction = Transaction(steps, time.monotonic_ns())
    seen.slots.setdefault(slot, []).append(transaction)
    writes = any(step.kind == APPEND for step in steps)
    try:
        await _execute(client, transaction)
    except Unknown:
        seen.unknown += writes
    except Refused as error:
        transaction.refused = True
        seen.refused += 1
        if not str(error).startswith(WITHOUT_EFFECT):
            seen.unexpected.append(f"{steps}: {error}")
    else:
        if writes:
            seen.write_acknowledged()


async def _execute(client: ClusterClient, transaction: Transaction) -> None:
    commands = [command_of(step) for step in transaction.steps]
    key = transaction.steps[0].key
    if len(commands) == 1:
        replies = await client.call(key, *commands)
    else:
        replies = (await client.call(key, [b"MULTI"], *commands, [b"EXEC"]))[-1]
    record_replies(transaction, replies, time.monotonic_ns())


async def read_all(ports: list[int], seen: Observations) -> None:
    """Read every key once more, so that any lost write is detected."""
    client = ClusterClient(ports, random.Random(0))
    for key, history in seen.histories.items():
        invoked, replies = await _read_with_retries(client, key, [b"GET", key])
        history.append(Operation("get", None, invoked, time.monotonic_ns(), replies[0]))
    for slot, transactions in seen.slots.items():
        steps = reads_of(slot)
        commands = [[b"MULTI"], *map(command_of, steps), [b"EXEC"]]
        invoked, replies = await _read_with_retries(client, steps[0].key, *commands)
        last = Transaction(steps, invoked)
        record_replies(last, replies[-1], time.monotonic_ns())
        transactions.append(last)
    await client.close()


async def _read_with_retries(
    client: ClusterClient, key: bytes, *reads: list[bytes]
) -> tuple[int, list[Any]]:
    """Retry reads until they succeed; return that attempt's start time and replies."""
    until = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while True:
        invoked = time.monotonic_ns()
        try:
            return invoked, await client.call(key, *reads)
        except Refused, Unknown:
            if time.monotonic() > until:
                raise
