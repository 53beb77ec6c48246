"""The same commands as in redis-server count as a key access, for LRU and OBJECT IDLETIME."""

from collections.abc import Iterator

import pytest

from tests.data.commands.reference import Reference
from tests.harness.client import BytesClient
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

Pair = tuple[BytesClient, BytesClient]
COMMANDS_BY_SETUP = {
    "SET k 10": (
        "GET k", "STRLEN k", "TYPE k", "EXISTS k", "TTL k", "EXPIRETIME k", "OBJECT ENCODING k",
        "OBJECT REFCOUNT k", "DUMP k", "SCAN 0", "SCAN 0 TYPE string", "KEYS *", "MEMORY USAGE k",
        "TOUCH k", "GETRANGE k 0 1", "BITCOUNT k", "GETBIT k 0", "RANDOMKEY", "SORT other BY k",
        "SORT other BY k* GET k*", "COPY k to REPLACE", "LCS k k", "MGET k", "PERSIST k",
        "EXPIRE k 1000", "EXPIRE k 10 XX", "GETEX k", "RENAME k k", "RENAMENX k other", "WATCH k",
        "SET k 5 XX", "SET k 1 NX", "SETNX k 4", "MSETNX k 1 q 2", "BITOP NOT to k", "HGET k f",
    ),
    "RPUSH k 3 1 2": ("LLEN k", "LRANGE k 0 -1", "LPOS k 1", "SORT k", "LMOVE k k LEFT LEFT"),
    "HSET k f 1": ("HGET k f", "HLEN k", "HSCAN k 0", "HSETNX k f 2", "HDEL k none"),
    "SADD k 1 2": ("SCARD k", "SISMEMBER k 1", "SSCAN k 0", "SMOVE k other none", "SADD k 1"),
    "ZADD k 1 a": ("ZCARD k", "ZRANGESTORE to k 0 -1", "ZADD k 1 a", "ZSCAN k 0", "GEOPOS k a"),
    "XADD k 1-1 f v": ("XLEN k", "XINFO STREAM k", "XREAD STREAMS k 0", "XPENDING k g"),
}  # fmt: skip


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory, redis_programs: None) -> Iterator[Pair]:
    """Connections to redis-server and respkv."""
    directory = tmp_path_factory.mktemp("pair")
    policy = ("--maxmemory-policy", "allkeys-lru")
    reference = Reference(directory, *policy)
    ours_at = directory / "ours.sock"
    with ServerProcess(directory / "data", "--unixsocket", str(ours_at), *policy):
        theirs, ours = BytesClient(directory / "redis.sock"), BytesClient(ours_at)
        yield theirs, ours
        theirs.close()
        ours.close()
    reference.close()


def resets_idle_time(connection: BytesClient, made_by: str, command: str) -> bool:
    """Return whether `command` resets the idle time of a key that was idle for 5,000 s."""
    for words in ("FLUSHALL", "RPUSH other a", made_by):
        connection.call(words.encode().split())
    payload = connection.call([b"DUMP", b"k"]).partition(b"\r\n")[2][:-2]
    idle = [b"RESTORE", b"k", b"0", payload, b"REPLACE", b"IDLETIME", b"5000"]
    assert connection.call(idle) == b"+OK\r\n"
    connection.call(command.encode().split())
    return int(connection.call([b"OBJECT", b"IDLETIME", b"k"])[1:]) < 4_000


@pytest.mark.parametrize(
    ("made_by", "command"),
    [(made_by, call) for made_by in COMMANDS_BY_SETUP for call in COMMANDS_BY_SETUP[made_by]],
)
def test_a_command_counts_as_an_access_as_in_redis(pair: Pair, made_by: str, command: str) -> None:
    theirs, ours = pair
    assert resets_idle_time(ours, made_by, command) == resets_idle_time(theirs, made_by, command)
