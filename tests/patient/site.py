"""What a patient program runs on: one node, and keys of its own in one slot."""

import hashlib
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import hiredis
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from respkv.data.wire.run import encode_command
from tests.harness.client import Client

Command = Sequence[bytes | str | int]

TIMEOUT_SECONDS = 300  # only a server that hangs exceeds it
PAGE = 100  # keys that the comparison reads at a time
WORK = (
    "local sum = 0 for at = 1, tonumber(ARGV[1]) do sum = sum + at % 7 end "
    "return redis.call('INCR', KEYS[1])"
)


def encode(commands: Iterable[Command]) -> bytes:
    """Return commands in RESP."""
    return b"".join(
        encode_command([word if isinstance(word, bytes) else str(word).encode() for word in each])
        for each in commands
    )


def check(replies: list[Any]) -> list[Any]:
    """Return replies that contain no error, not even within that of EXEC."""
    for position, reply in enumerate(replies):
        assert reply != "closed", f"disconnected after {position} replies"
        assert not isinstance(reply, hiredis.ReplyError), f"reply {position} is {reply}"
        if isinstance(reply, list):
            check(reply)
    return replies


def exchange(client: Client, *commands: Command) -> list[Any]:
    """Write all commands before reading any reply, as redis-py does."""
    client.send_bytes(encode(commands))
    return check(client.replies(len(commands)))


def digest(value: object) -> str:
    """Return a short stand-in for replies or data."""
    return hashlib.sha1(repr(value).encode()).hexdigest()


class Disruption:
    """What happens to the servers at the points that a program chooses; here, nothing."""

    def run(self) -> None:
        """Cause a failover or restart the other nodes, and return when all nodes are back."""

    def restart_own_node(self) -> None:
        """In a rolling restart, restart the program's node, before `run`."""


class Site:
    """One run of a program. It remembers the program's keys, to compare and delete them."""

    def __init__(self, port: int, tag: str, steps_per_second: float) -> None:
        """`steps_per_second` is the speed of `WORK`; with 0, scripts take no time."""
        self.disruption = Disruption()
        self._port = port
        self._tag = tag
        self._steps_per_second = steps_per_second
        self._keys: set[str] = set()

    def key(self, name: object) -> str:
        """Return the key with this name."""
        key = f"{{{self._tag}}}:{name}"
        self._keys.add(key)
        return key

    def connect(self) -> Client:
        """Return a new connection."""
        return Client(self._port, TIMEOUT_SECONDS)

    def redis_py(self) -> redis.Redis:
        """Return a client of redis-py that does not retry."""
        retry = Retry(NoBackoff(), 0)
        return redis.Redis("127.0.0.1", self._port, socket_timeout=TIMEOUT_SECONDS, retry=retry)

    def pipeline(self, *commands: Command) -> list[Any]:
        """Run `exchange` on a new connection."""
        with self.connect() as client:
            return exchange(client, *commands)

    def disrupted_pipeline(self, commands: list[Command], after_seconds: float) -> list[Any]:
        """Read while writing the commands, and begin the disruption meanwhile."""
        with self.connect() as client, ThreadPoolExecutor(2) as pool:
            sending = pool.submit(client.send_bytes, encode(commands))
            reading = pool.submit(client.replies, len(commands))
            time.sleep(after_seconds)
            self.disruption.run()
            replies = check(reading.result())
            sending.result()
        return replies

    def work(self, name: str, seconds: float) -> Command:
        """Return a script call that computes for about so long, and then increments a key."""
        return ["EVAL", WORK, 1, self.key(name), self.steps(seconds)]

    def steps(self, seconds: float) -> int:
        """Return how many steps of the loop in `WORK` take about so long."""
        return int(seconds * self._steps_per_second)

    def data(self) -> dict[str, str]:
        """Return the size and the digest of each existing key's value."""
        data = {}
        with self.connect() as client:
            for keys in self._pages():
                types = exchange(client, *[["TYPE", key] for key in keys])
                found = dict(zip(keys, types, strict=True))
                strings = [key for key in keys if found[key] == b"string"]
                replies = exchange(client, *[["GET", key] for key in strings])
                values = dict(zip(strings, replies, strict=True))
                for key, kind in found.items():
                    if kind != b"none":
                        value = values[key] if key in values else _elements(client, key, kind)
                        data[key] = f"{kind.decode()} of {len(value)}, {digest(value)}"
        return data

    def clear(self) -> None:
        """Delete the keys."""
        self.pipeline(*[["DEL", *keys] for keys in self._pages()])

    def _pages(self) -> list[list[str]]:
        keys = sorted(self._keys)
        return [keys[at : at + PAGE] for at in range(0, len(keys), PAGE)]


def _elements(client: Client, key: str, kind: bytes) -> list[Any]:
    if kind == b"list":
        return list(exchange(client, ["LRANGE", key, 0, -1])[0])
    if kind == b"zset":
        return list(exchange(client, ["ZRANGE", key, 0, -1, "WITHSCORES"])[0])
    [fields] = exchange(client, ["HGETALL", key])
    return sorted(zip(fields[::2], fields[1::2], strict=True))
