"""Since 0.5.0 an archive has a JSON file with what its release answered, mostly as digests.

This module repeats those reads. The digests are stored, so neither the reads nor the form in which
their replies are hashed may change.
"""

import hashlib
import json
import struct
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import Any, Final

from hiredis import ReplyError

from tests.harness.client import Client

PAGED: Final = 16_400  # a collection of this many elements is paged
WIDE: Final = [b"%03d" % number + b"w" * 1_500 for number in range(200)]  # elements of `paged:*`
PIPELINE_MAX: Final = 200
WITH_FIELD_DEADLINES: Final = (b"fields:", b"many:", b"paged:", b"redis:")
READS: Final[dict[bytes, tuple[Any, ...]]] = {
    b"string": ("GET",),
    b"list": ("LRANGE", 0, -1),
    b"set": ("SMEMBERS",),
    b"hash": ("HGETALL",),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    b"stream": ("XRANGE", "-", "+"),
    b"ReJSON-RL": ("JSON.GET",),
    b"MBbloom--": ("BF.MEXISTS", "", "late", "early 7", "late 7", *range(2000)),
}
SEARCHES: Final = (
    ("items", "run @hue:{red}"),
    ("items", "the"),
    ("items", "@hue:{RED}"),
    ("items", "ismissing(@hue)"),
    ("items", "@price:[10 (25]", "SORTBY", "price", "DESC"),
    ("items", "@place:[13 52 30 km]"),
    ("items", "*=>[KNN 3 @v $v]", "PARAMS", 2, "v", struct.pack("<3f", 30.2, 1, 0)),
    ("documents", "running @tag:{green}"),
    ("documents", "run"),
    ("documents", "@n:[1000 +inf]"),
    ("documents", "*=>[KNN 2 @v $v]", "PARAMS", 2, "v", struct.pack("<2f", 1, 7.2)),
    ("made late", "@name:{n7|n150}"),
)
# FT.ALTER has added `price` before a checkpoint, and `color` after it.
IN_ALTERED_INDEX: Final = (
    ("FT.SEARCH", "altered", "@price:[10 20] @color:{red}", "NOCONTENT", "SORTBY", "price"),
    (
        *("FT.AGGREGATE", "altered", "@price:[0 60]", "LOAD", 1, "@title", "GROUPBY", 1, "@title"),
        *("REDUCE", "SUM", 1, "@price", "AS", "sum", "SORTBY", 2, "@sum", "ASC"),
    ),
)
# The file of this index lacks the last changes, which these searches find.
IN_SAVED_INDEX: Final = tuple(
    ("FT.SEARCH", "saved", query, "NOCONTENT", "SORTBY", "n")
    for query in ("@n:[-inf 5]", "@n:[4997 +inf]")
)

Answers = Iterator[tuple[str, Any]]  # each under its name in the JSON file


class Reader(ExitStack):
    """Reads one database, and follows MOVED. It raises any other error reply."""

    def __init__(self, port: int, db: int = 0) -> None:
        super().__init__()
        self._port = port
        self._db = db
        self._clients: dict[int, Client] = {}

    def __call__(self, *words: Any) -> Any:
        return self.pipeline([words])[0]

    def pipeline(self, commands: Sequence[Sequence[Any]]) -> list[Any]:
        """Return the replies to commands, whose words may also be integers."""
        encoded = [[str(w) if isinstance(w, int) else w for w in words] for words in commands]
        replies: list[Any] = [None] * len(commands)
        waiting = defaultdict(list, {self._port: list(range(len(commands)))})
        while waiting:
            port, numbers = waiting.popitem()
            for start in range(0, len(numbers), PIPELINE_MAX):
                sent = numbers[start : start + PIPELINE_MAX]
                found = self._client(port).pipeline(*[encoded[number] for number in sent])
                for number, reply in zip(sent, found, strict=True):
                    if not isinstance(reply, ReplyError):
                        replies[number] = reply
                    elif str(reply).startswith("MOVED "):
                        waiting[int(str(reply).rpartition(":")[2])].append(number)
                    else:
                        raise RuntimeError(f"{encoded[number][:2]}: {reply}")
        return replies

    def _client(self, port: int) -> Client:
        if port not in self._clients:
            self._clients[port] = self.enter_context(Client(port))
            assert self._clients[port].call("SELECT", str(self._db)) == b"OK"
        return self._clients[port]


def check(
    recorded: dict[str, Any], port: int, keys: dict[int, list[bytes]], is_restored: bool
) -> None:
    """Assert that the server, which has these keys by database, answers as the release did."""
    found = _key_digests(port, keys)
    found["families"] = len(found)
    with Reader(port) as read:
        found["lookups"] = _digest(_paged_lookups(read))
        if "indexes" in recorded:
            found.update(_searches(read))
        if not is_restored:
            found.update(_feed(read))
    expected = recorded | recorded["in place"]
    wrong = {name: value for name, value in found.items() if value != expected.get(name)}
    assert not wrong, {name: (value, expected.get(name)) for name, value in wrong.items()}


def _key_digests(port: int, keys: dict[int, list[bytes]]) -> dict[str, Any]:
    """Return a digest for each family of keys: those of a database with the same prefix."""
    families: dict[str, Any] = defaultdict(hashlib.sha256)
    for db, names in keys.items():
        with Reader(port, db) as read:
            for key, content in _contents(read, sorted(set(names))):
                family = f"keys {db} {key.decode().partition(':')[0]}"
                families[family].update(repr((key, content)).encode())
    return {name: digest.hexdigest()[:12] for name, digest in families.items()}


def _contents(read: Reader, keys: list[bytes]) -> Iterator[tuple[bytes, Any]]:
    """Yield each key with its type, the year of its deadline, and all that it holds."""
    kinds = read.pipeline([("TYPE", key) for key in keys])
    deadlines = read.pipeline([("EXPIRETIME", key) for key in keys])
    reads = [(READS[kind][0], key, *READS[kind][1:]) for key, kind in zip(keys, kinds, strict=True)]
    for key, kind, deadline, value in zip(
        keys, kinds, deadlines, read.pipeline(reads), strict=True
    ):
        yield key, (kind, _year(deadline), _comparable(read, key, kind, value))


def _comparable(read: Reader, key: bytes, kind: bytes, value: Any) -> Any:
    if kind == b"set":
        return sorted(value)
    if kind == b"hash":
        fields = sorted(_pairs(value).items())
        if not key.startswith(WITH_FIELD_DEADLINES):
            return fields
        deadlines = read("HEXPIRETIME", key, "FIELDS", len(fields), *dict(fields))
        return [*fields, *map(_year, deadlines)]
    if kind == b"zset":
        return [(member, float(score)) for member, score in _pairs(value).items()]
    if kind == b"ReJSON-RL":
        return json.dumps(json.loads(value))
    if kind == b"MBbloom--":
        return [*value, *read("BF.INFO", key)]
    return [*value, *_stream_state(read, key)] if kind == b"stream" else value


def _stream_state(read: Reader, key: bytes) -> Iterator[Any]:
    stream = _pairs(read("XINFO", "STREAM", key))
    yield from map(stream.get, (b"last-generated-id", b"max-deleted-entry-id", b"entries-added"))
    for group in map(_pairs, read("XINFO", "GROUPS", key)):
        yield from map(group.get, (b"name", b"consumers", b"last-delivered-id", b"entries-read"))
        for entry, consumer, _, count in read("XPENDING", key, group[b"name"], "-", "+", 10**6):
            yield entry, consumer, count


def _paged_lookups(read: Reader) -> list[Any]:
    """Read by name, rank and consumer, which uses other records than a listing does."""
    sample = range(0, PAGED, 5)
    scores = read("ZMSCORE", "paged:zset", "least", "", *WIDE)
    scores += read("ZMSCORE", "many:zset", *sample)
    lookups = [
        ("HMGET", "paged:{hash}", *range(200)),
        ("HMGET", "many:hash", *sample),
        ("SMISMEMBER", "paged:set", *WIDE, *range(30)),
        ("SMISMEMBER", "many:set", *sample),
        *[("ZRANK", "paged:zset", member) for member in WIDE[::9]],
        ("ZCOUNT", "paged:zset", -1, "(3"),
        *[("LINDEX", "paged:list", index) for index in range(-PAGED, PAGED, 999)],
        ("XREVRANGE", "paged:stream", 5010, 4990),
        ("XLEN", "paged:stream"),
        ("LLEN", "paged:list"),
        ("HLEN", "paged:{hash}"),
        ("SCARD", "paged:set"),
        ("ZCARD", "paged:zset"),
    ]
    pending = list(_pending_by_consumer(read, b"paged:stream"))
    return [[score and float(score) for score in scores], pending, *read.pipeline(lookups)]


def _pending_by_consumer(read: Reader, key: bytes) -> Iterator[Any]:
    for group in _names(read("XINFO", "GROUPS", key)):
        for consumer in _names(read("XINFO", "CONSUMERS", key, group)):
            pending = read("XPENDING", key, group, "-", "+", 10**6, consumer)
            yield group, consumer, [(entry, count) for entry, _, _, count in pending]


def _searches(read: Reader) -> Answers:
    names = sorted(name.decode() for name in read("FT._LIST"))
    yield "indexes", names
    found = read.pipeline([("FT.SEARCH", *each, "NOCONTENT", "DIALECT", 2) for each in SEARCHES])
    yield "found", [[count, *map(bytes.decode, keys)] for count, *keys in found]
    yield "indexed", [int(_pairs(read("FT.INFO", name))[b"num_docs"]) for name in names]
    yield "altered", repr(read.pipeline(IN_ALTERED_INDEX + IN_SAVED_INDEX * ("saved" in names)))


def _feed(read: Reader) -> Answers:
    streams = read("RESPKV.FEED", "STREAMS")
    yield "feeds", [name.decode() for name in streams]
    events = [read("XRANGE", name, "-", "+") for name in streams]
    yield "events", sum(read("XLEN", name) for name in streams)
    pending = [list(_pending_by_consumer(read, name)) for name in streams]
    yield "feed", _digest(list(zip(events, pending, strict=True)))


def check_reported_mode(recorded: dict[str, Any], port: int) -> None:
    """Assert that the server answers as a cluster if the release did; its directory decides that."""
    with Client(port) as client:
        is_cluster = not isinstance(client.call("CLUSTER", "INFO"), ReplyError)
    assert is_cluster == recorded["in place"]["answers as a cluster"]


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:12]


def _pairs(flat: list[Any]) -> dict[Any, Any]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


def _names(described: list[list[Any]]) -> list[bytes]:
    return [_pairs(each)[b"name"] for each in described]


def _year(seconds: int) -> int:
    return time.gmtime(seconds).tm_year if seconds > 0 else seconds
