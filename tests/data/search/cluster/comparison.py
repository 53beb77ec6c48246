"""Sends random documents and queries to a cluster and a standalone server, and compares the bytes.

Each seed goes through any node and both protocols. Between its queries, documents and definitions
change, and the partitions split. Some seeds lower the limits at which hits take several messages,
searches pause, and fields are fetched in a later pass.

    python -m tests cluster-search-replies --seeds 1..50
"""

import argparse
import re
from collections.abc import Iterator
from contextlib import ExitStack
from random import Random
from typing import Any
from unittest.mock import patch

from respkv.data.search import definitions, documents, parts
from respkv.data.search.index import hits, matching
from tests.data.search.cluster.calls import random_call
from tests.data.search.model.changes import KINDS, encoded, random_document
from tests.data.search.model.documents import random_definition
from tests.harness.simulated import SimulatedCluster, SimulatedServer
from tests.replication.cluster.split.splits import split

SMALL_LIMITS = (
    (parts, "PAGE_BYTES", 1),
    (hits, "CHUNK_ROWS", 3),
    (hits, "SPARE_LOADS_MAX", 0),
    (documents, "LOADED_KEYS_MAX", 0),
    (documents, "CACHED_BYTES_MAX", 0),
    (matching, "FIRST_SLICE_WORK", 0),
    (definitions, "DROP_STEP_KEYS", 3),
)
_SPLIT = ["split"]
_END = b"$10\r\nthe marker\r\n"
_CURSOR = re.compile(rb":(\d+)\r\n\Z")
_TIME = re.compile(rb"execution_time\r\n.*", re.DOTALL)
# What follows `num_docs` in FT.INFO may differ, except for the number of failures.
_FIGURES = re.compile(rb"max_doc_id.*(hash_indexing_failures\r\n:\d+).*", re.DOTALL)


def calls_of(seed: int, queries: int) -> Iterator[list[Any]]:
    """Yield the commands of a seed."""
    rng = Random(seed)
    keys = [f"{prefix}:{n}" for prefix in ("a", "ab", "b") for n in range(rng.choice((2, 12, 40)))]

    def write() -> list[Any]:
        at = rng.randrange(len(keys))
        return random_document(rng, KINDS[at % 2], keys[at])

    def define(kind: str) -> list[Any]:
        definition = random_definition(rng, kind)
        for word, flags in ("TEXT", ["SORTABLE"]), ("TAG", ["SORTABLE", "UNF"]):
            at = definition.index(word) + 1
            definition[at:at] = flags * (rng.random() < 0.5)
        at = definition.index("SCHEMA")
        definition[at:at] = rng.choice(([], ["SCORE", 0.5], ["STOPWORDS", 1, "red"]))
        return definition

    yield from (write() for _ in keys)
    yield from map(define, KINDS)
    for number in range(queries):
        kind, roll = rng.choice(KINDS), rng.random()
        if number == queries // 2 and seed % 2:
            yield _SPLIT
        if roll < 0.15:
            yield rng.choice((write(), write(), ["DEL", rng.choice(keys)]))
        elif roll < 0.2:
            yield rng.choice((["FT.INFO", kind], ["FT._LIST"], ["RESPKV.INDEXES"], define(kind)))
        elif roll < 0.21:
            yield ["FT.ALTER", kind, "SCHEMA", "ADD", f"$.new{rng.randrange(3)}", "TEXT"]
        elif roll < 0.22:
            yield rng.choice((["FT.DROPINDEX", kind], ["FT.DROPINDEX", kind, "DD"], ["FLUSHALL"]))
            yield random_call(rng, kind, keys)
            yield from (write() for _ in keys[::2])
            yield from map(define, KINDS)
        yield random_call(rng, kind, keys)


def replies_of(cluster: SimulatedCluster, seed: int, calls: list[list[Any]]) -> list[bytes]:
    """Return the bytes of each reply; those of an aggregation include all reads of its cursor."""
    rng, replies = Random(seed), []
    clients = {resp: [node.raw_client(resp) for node in cluster.nodes] for resp in (2, 3)}
    for call in calls:
        client = clients[rng.choice((2, 3))][rng.getrandbits(8) % len(cluster.nodes)]
        if call is _SPLIT:
            reply = b""
            if not isinstance(cluster, SimulatedServer):
                split(cluster, 8)
        elif call[0] in ("HSET", "JSON.SET", "DEL"):
            node = cluster.nodes[0]
            while (reply := str(node.call(*encoded(call))).encode()).startswith(b"MOVED"):
                node = next(each for each in cluster.nodes if reply.endswith(b":%d" % each.port))
        else:
            reply = _raw_reply(client, call)
            while "WITHCURSOR" in call and (cursor := _CURSOR.search(reply)) and int(cursor[1]):
                more = _raw_reply(client, ["FT.CURSOR", "READ", call[1], cursor[1]])
                reply = reply[: cursor.start()] + more
        replies.append(_FIGURES.sub(rb"\1", _TIME.sub(b"", reply)))
    return replies


def _raw_reply(client: Any, call: list[Any]) -> bytes:
    client.send_all(encoded(call), ["ECHO", "the marker"])
    received = b""
    while not received.endswith(_END):
        data = client.socket.recv(1 << 20)
        assert data, f"the connection has closed after {call}"
        received += data
    return received.removesuffix(_END)


def compare(seed: int, queries: int = 150) -> int:
    """Assert that all replies of a seed are equal; return how many are no errors."""
    calls, rng = list(calls_of(seed, queries)), Random(seed)
    with SimulatedServer(seed=seed) as server:
        expected = replies_of(server, seed, calls)
    with ExitStack() as stack:
        for module, name, value in SMALL_LIMITS:
            if rng.random() < 0.5:
                stack.enter_context(patch.object(module, name, value))
        count = 5 if seed % 5 == 0 else 3  # then each node lacks some partitions
        with SimulatedCluster("--cluster-partitions", "4", count=count, seed=seed) as cluster:
            found = replies_of(cluster, seed, calls)
    for call, one, other in zip(calls, expected, found, strict=True):
        assert one == other, f"seed {seed}: {call}\nstandalone: {one!r}\ncluster:    {other!r}"
    pairs = zip(calls, found, strict=True)
    return sum([call[0].startswith("FT.") and reply[:1] != b"-" for call, reply in pairs])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="1..50", help="a range, such as 1..50")
    first, _, last = parser.parse_args().seeds.partition("..")
    answered = sum(map(compare, range(int(first), int(last or first) + 1)))
    print(f"{answered} answers were equal, and so were all errors")
