"""What the archives of 0.4.0 hold: documents, indexes, and every kind of record and value file.

The last changes to each kind of data are only in the WAL.
"""

import json
import struct
from collections.abc import Iterator
from operator import itemgetter
from typing import Any, Final

import redis

from tests.harness.cluster import Node
from tests.releases.reads import ALL_WITH_SCORES, Deadline, Reads

# A collection of MANY elements has a file of its own, and so has the string HUGE.
MANY: Final = 16_400
HUGE: Final = b"0123456789abcdef" * 300_000
COLORS: Final = ["red", "green", "sky-blue"]
TITLES: Final = ["running shoes", "dress shoes", "the walking stick", "größe 東京"]
INDEXED_KEYS: Final = {b"documents": 49, b"items": 49, b"made late": 200}
# The hash tags in the names of the change feed's streams: one for each partition, by mode.
FEED_TAGS: Final = {
    "cluster": "06S 54h tBV T8u H1F F2K",
    "split": "06S 54h tBV T8u H1F F2K M86 l48 Z03 V1x 356 I0e",
    "sharded": "06S T8u l48 356 QBU r0X h85 b3k",
}


def documents() -> Iterator[tuple[str, Any]]:
    """Yield the key and the value of each JSON document."""
    kinds = [True, False, -0.5, 1e300, 2**70, -(2**63), [], {}]
    deep = {"er": {"est": [[[1]]]}}
    yield "json:kinds", {"z": None, "a": kinds, "": '\0"\\\n é 東京 🙂', "deep": deep}
    yield "json:scalar", "text"
    yield "json:huge", {"text": HUGE.decode(), "n": 2}
    yield "json:changed", {"n": 1.5, "list": [1, "two"], "new": {"a": 1}}
    for n in (0, *range(2, 50)):
        document = {"title": TITLES[n % 4], "tags": COLORS[n % 3 :], "n": n, "v": [1, n]}
        yield f"doc:{n}", document | ({"n": 2000} if n == 2 else {})


def check_documents(client: Any) -> None:
    """Assert that the documents are intact, including the order of their members."""
    for key, expected in documents():
        found = json.loads(client.execute_command("JSON.GET", key))
        assert json.dumps(found) == json.dumps(expected), key


def values() -> Reads:
    """Yield the reads of all keys other than documents, and the documents' deadlines."""
    for n in (0, *range(2, 50)):
        item = {
            b"title": TITLES[n % 4].encode(),
            b"price": b"11" if n == 2 else str(n * 2.5).encode(),
            b"place": f"{13 + n / 10},52".encode(),
            b"v": struct.pack("<3f", n, 1, 0),
        }
        color = {b"color": COLORS[n % 3].encode() + b";any"} if n % 10 else {}
        yield ("hgetall", f"item:{n}"), item | color
    yield ("expiretime", "json:scalar"), Deadline(2040)
    yield ("get", "{huge}:string"), HUGE
    yield ("get", "{huge}:copy"), HUGE + b"tail"
    yield ("expiretime", "{huge}:string"), Deadline(2041)
    yield ("expiretime", "{huge}:copy"), Deadline(2041)
    sparse = (b"start".ljust(70_000, b"\0") + b"middle").ljust(6_000_000, b"\0") + b"end"
    yield ("get", "sparse:string"), sparse
    yield ("get", "grown:string"), b"a" + b"b" * 500
    yield ("get", "once:raw"), b"1"
    numbers = [b"%d" % n for n in range(MANY)]
    yield ("lrange", "many:list", 0, -1), [*(numbers[n % 100] for n in range(1, MANY)), b"tail"]
    yield ("smembers", "many:set"), set(numbers) - {b"5"}
    yield ("hgetall", "many:hash"), {n: numbers[int(n) % 2] for n in numbers} | {b"tail": b"1"}
    yield ("hexpiretime", "many:hash", 7, 8), [Deadline(2042), -1]
    scores = sorted((100 if n == b"5" else int(n) // 4000 / 2, n) for n in numbers)
    yield ("zrange", "many:zset", *ALL_WITH_SCORES), [(n, score) for score, n in scores]
    yield ("lrange", "pinned:list", 0, -1), numbers[:600]
    yield ("hgetall", "pinned:hash"), dict(zip(numbers[2:1200:2], numbers[3:1200:2], strict=True))
    for key, text in ("groups:small", b"entry"), ("groups:huge", HUGE[:700_000]):
        entries = [(b"%d-0" % n, {b"text": text}) for n in (1, 2, 3, 4, 6, 7, 8)]
        yield ("xrange", key, "-", "8"), entries
    yield ("xrange", "groups:small", "9", "+"), [(b"9-0", {b"text": b"tail"})]
    # Compaction has moved these records.
    for n in range(1, 48, 2):
        yield ("get", f"churn:{n}"), b"%d" % (2 if n == 1 else n)
    # These deadlines are in the index files, but not in the records.
    for n in (n for n in range(30) if n % 3 and n != 2):
        yield ("get", f"moved:{n}"), b"%d" % n
        yield ("expiretime", f"moved:{n}"), -1 if n in (1, 4) else Deadline(2043 + n % 3)


def check_streams(client: Any) -> None:
    """Assert that the streams have their counters, groups and pending entries."""
    pending = [(b"2-0", b"ann", 1), (b"3-0", b"bob", 2), (b"4-0", b"ann", 1)]
    for key, added, expected in ("groups:small", 9, pending), ("groups:huge", 8, pending[1:]):
        stream = client.xinfo_stream(key)
        assert (stream["length"], stream["entries-added"]) == (added - 1, added), key
        assert stream["last-generated-id"] == b"%d-0" % added, key
        assert stream["max-deleted-entry-id"] == b"5-0", key
        fields = itemgetter("name", "consumers", "pending", "last-delivered-id", "entries-read")
        groups = list(map(fields, client.xinfo_groups(key)))
        assert groups == [(b"first", 2, len(expected), b"4-0", 4), (b"idle", 1, 0, b"8-0", None)]
        fields = itemgetter("message_id", "consumer", "times_delivered")
        assert list(map(fields, client.xpending_range(key, "first", "-", "+", 10))) == expected


def check_swapped_database(node: Any) -> None:
    """Assert that database 5 has what was written to database 4 before a SWAPDB."""
    assert node.dbsize() == 2
    assert node.get("swapped") == b"from 4"
    assert node.execute_command("JSON.GET", "document") == b"[4]"


class ClusterClient(redis.RedisCluster):
    """Routes RESPKV.ONCE, which COMMAND does not list, by the command that it wraps."""

    def determine_slot(self, *words: Any) -> Any:
        return super().determine_slot(*(words[3:] if words[0] == "RESPKV.ONCE" else words))


def check_retry_record(client: Any) -> None:
    """Assert that a repeated request gets its first reply, or has expired, and does not run."""
    words = ("RESPKV.ONCE", "kept", 1_790_000_000_000_000, "INCR", "once:raw")
    try:
        assert client.execute_command(*words) == 1
    except redis.ResponseError as error:
        assert "ONCEEXPIRED" in str(error), error
    assert client.get("once:raw") == b"1"


def check_partitions(node: Node, mode: str) -> None:
    """Assert that a cluster has its partitions, and a stream of the change feed for each."""
    tags = FEED_TAGS[mode].split()
    assert int(node.info("partitions")["cluster_partitions"]) == len(tags)
    suffix = "" if mode == "cluster" else f":{len(tags)}"  # A split renames the streams.
    names = [f"__feed__:{{{tag}}}{suffix}".encode() for tag in tags]
    assert node.call("RESPKV.FEED", "STREAMS") == names


def check_indexes(node: Any) -> None:
    """Assert that the indexes have their definitions, and find what they should."""
    assert sorted(node.execute_command("FT._LIST")) == list(INDEXED_KEYS)
    for index, query, vector, prefix, numbers in (
        ("items", "the", (), "item", range(2, 50, 4)),
        ("items", "dress", (), "item", ()),  # This is the only stop word.
        ("items", "@hue:{RED}", (), "item", ()),
        ("items", "ismissing(@hue)", (), "item", range(0, 50, 10)),
        ("items", "run @hue:{red}", (), "item", (12, 24, 36, 48)),
        ("items", "@price:[10 (25]", (), "item", (2, *range(4, 10))),
        ("items", "@place:[13 52 30 km]", (), "item", (0, 2, 3, 4)),
        ("items", "*=>[KNN 3 @v $v]", (30.2, 1, 0), "item", (29, 30, 31)),
        ("documents", "run", (), "doc", ()),
        ("documents", "running @tag:{green}", (), "doc", (0, 4, 12, 16, 24, 28, 36, 40, 48)),
        ("documents", "@n:[1000 +inf] @tag:{sky\\-blue}", (), "doc", (2,)),
        ("documents", "*=>[KNN 2 @v $v]", (1, 7.2), "doc", (7, 8)),
        ("made late", "@name:{n7|n150}", (), "h", (7, 150)),
    ):
        options = ("PARAMS", 2, "v", struct.pack(f"<{len(vector)}f", *vector)) if vector else ()
        words = ("FT.SEARCH", index, query, *options, "NOCONTENT", "LIMIT", 0, 50, "DIALECT", 2)
        found = {key.decode() for key in node.execute_command(*words)[1:]}
        assert found == {f"{prefix}:{number}" for number in numbers}, (query, found)
    for index, count in INDEXED_KEYS.items():
        info = node.execute_command("FT.INFO", index)
        assert int(info[info.index(b"num_docs") + 1]) == count, index
