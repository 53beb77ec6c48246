"""Keys that share a modification counter, and a transaction that tells whether it ran."""

from itertools import count

from respkv.data.keyspace.counters import counter_of
from tests.harness.client import InlineClient

SHORT_RING = 8
KEY = "{k}"
TWIN = next(f"{KEY}{n}" for n in count() if counter_of(0, b"{k}%d" % n) == counter_of(0, b"{k}"))
WRITE = f"INCR {KEY}n"
READ = f"EXISTS {KEY}n"
SCRIPT = f"EVAL \"return redis.call('INCR', KEYS[1])\" 1 {KEY}n"


def runs(client: InlineClient, body: str = WRITE) -> bool:
    """Send a transaction, and return whether it ran."""
    began, queued, reply = client.pipeline("MULTI", body, "EXEC")
    assert (began, queued) == (b"OK", b"QUEUED")
    assert reply is None or isinstance(reply[0], int), reply
    return reply is not None


def write_often(client: InlineClient, key: str) -> None:
    """Change a key more often than a short ring can record."""
    assert all(isinstance(each, int) for each in client.pipeline(*[f"INCR {key}"] * 3 * SHORT_RING))
