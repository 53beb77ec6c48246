"""Searches under all faults; each must equal a full scan, and reflect every acknowledged write.

python -m tests search [--seed N | --seeds A..B] [--seconds 50]

A transaction searches, and then reads every key that could match. Searches outside transactions
must find counters at their acknowledged values. Every second seed lowers the thresholds, so that
indexes are built and dropped in steps. Every third flushes and swaps databases instead of counting.
"""

import json
import struct
from collections.abc import Callable
from contextlib import ExitStack
from random import Random
from unittest.mock import patch

from respkv.simulation.violation import Violation
from respkv.simulation.world import SECOND, World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.data import DataClient
from tests.simulation.model.cluster import HEAL_SECONDS, Cluster
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.runs import run_seeds
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call

SHOWN = (
    *("searches compared", "documents found", "counters found", "searches before the build's end"),
    *("leaders", "kills", "power losses", "snapshots installed"),
)
KEYS = [f"doc:{number}" for number in range(8)]
COLORS = ("red", "green", "blue")
STEMS = {"run": "run", "running": "run", "cat": "cat", "cats": "cat", "tea": "tea"}
VECTOR = "VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
FIELDS = {"c": "TAG", "n": "NUMERIC", "t": "TEXT", "g": "GEO", "v": VECTOR}
CREATE = (
    "FT.CREATE hash PREFIX 1 doc: SCHEMA " + " ".join(map(" ".join, FIELDS.items())),
    "FT.CREATE json ON JSON PREFIX 1 doc: SCHEMA "
    + " ".join([f"$.{name} AS {name} {kind}" for name, kind in FIELDS.items()]),
    "FT.CREATE counters PREFIX 1 counter: SCHEMA n NUMERIC",
)
CHANGES = """
    HSET KEY c COLOR; HINCRBY KEY n 1; HDEL KEY c t; DEL KEY; SET KEY string PX MS; PEXPIRE KEY MS
    PEXPIRE KEY MS; PERSIST KEY; HPEXPIRE KEY MS FIELDS 1 c; HPEXPIRE KEY MS FIELDS 2 n t
    HPERSIST KEY FIELDS 2 c n; RENAME KEY KEY; RENAME KEY other; COPY other KEY REPLACE; MOVE KEY 1
    COPY KEY KEY REPLACE; JSON.NUMINCRBY KEY $..n 1; JSON.DEL KEY $.c; JSON.MERGE KEY $ {"n":3}
    JSON.SET KEY $[?(@=="red")] "blue"; JSON.CLEAR KEY
""".strip().replace("\n", ";").split(";")  # fmt: skip
DROPS = ("FT.DROPINDEX hash", "FT.DROPINDEX json DD", "FT.DROPINDEX counters")
FLUSHES = ("SWAPDB 0 1", "SWAPDB 0 1", "FLUSHDB")
CALL = [b"EVAL", b"return redis.pcall(unpack(ARGV))", b"0"]
LOWERED = {
    "respkv.keyspace.key_walk.STEP_KEYS": 2,
    "respkv.search.indexer.INLINE_BUILD_KEYS": 2,
    "respkv.search.indexer.STEP_WORK": 1,
    "respkv.search.definitions.DROP_STEP_KEYS": 3,
    "respkv.node.search.scheduler.DROP_STEP_KEYS": 3,
    "respkv.node.search.scheduler.INLINE_KEYS": 0,
}


def random_query(rng: Random, depth: int = 0) -> tuple[str, Callable[[dict], bool]]:
    """Return a query, and the same as a test of a document."""
    color, word, low = rng.choice(COLORS), rng.choice(list(STEMS)), rng.randrange(8)
    if depth == 2 or rng.random() < 0.5:
        return rng.choice(
            [
                (f"@c:{{{color}}}", lambda doc: doc.get("c") == color),
                (f"@n:[({low} {low + 4}]", lambda doc: low < int(doc.get("n", 0)) <= low + 4),
                (word, lambda doc: STEMS[word] in map(STEMS.get, doc.get("t", "").split())),
                (f"@g:[{low} 0 250 km]", lambda doc: abs(int(doc.get("g", "99,0")[:-2]) - low) < 3),
            ]
        )
    (one, in_one), (other, in_other) = random_query(rng, depth + 1), random_query(rng, depth + 1)
    return rng.choice(
        [
            (f"({one} {other})", lambda doc: in_one(doc) and in_other(doc)),
            (f"({one} | {other})", lambda doc: in_one(doc) or in_other(doc)),
            (f"(-{one})", lambda doc: not in_one(doc)),
        ]
    )


def document_in(reply: object) -> dict | None:
    """Return the document in a reply of JSON.GET or HGETALL."""
    if isinstance(reply, bytes):
        return json.loads(reply)
    if not (isinstance(reply, list) and reply):
        return None
    return {
        name.decode(): struct.unpack("<f", value) if name == b"v" else value.decode()
        for name, value in zip(reply[::2], reply[1::2], strict=True)
    }


def call_of(commands: list[list[bytes]], check: Callable[[object], None] = id) -> Call:
    def submit(connection: SimulatedConnection) -> None:
        if len(commands) > 1:
            connection.transaction(0, commands)
        else:
            connection.command(0, *commands[0])

    def done(_: SimulatedClient, operation: Operation) -> None:
        check(operation.result)

    return Call("search", b"doc", None, submit, done)


class SearchWorkload:
    """Changes documents in every way, and checks searches."""

    def __init__(self, world: World, seed: int) -> None:
        self.compared_at = 0  # the time of the last successful comparison
        self._world = world
        self._rng = Random(seed)
        self._flushes = seed % 3 == 0
        self._counted = 0  # the highest value of the counter that any client has seen

    def burst(self, client: SimulatedClient) -> list[Call]:
        kinds = [self._change, self._change, self._search_and_scan]
        kinds += [] if self._flushes else [self._rng.choice([self._count, self._find_counter])]
        return [kind() for kind in self._rng.choices(kinds, k=self._rng.randint(1, 3))]

    def _write(self) -> list[bytes]:
        rng, roll = self._rng, self._rng.random()
        if roll < 0.45:
            text, vector = " ".join(rng.choices(list(STEMS), k=2)), [rng.randrange(9)]
            doc = {"c": rng.choice(COLORS), "n": rng.randrange(9), "g": f"{rng.randrange(9)},0"}
            key = rng.choice(KEYS).encode()
            if roll < 0.2:
                return [b"JSON.SET", key, b"$", json.dumps(doc | {"t": text, "v": vector}).encode()]
            words = [str(word).encode() for item in (*doc.items(), ("t", text)) for word in item]
            return [b"HSET", key, *words, b"v", struct.pack("<f", *vector)]
        rare = DROPS + FLUSHES if self._flushes else DROPS
        line = rng.choice(rare if roll < 0.47 else CREATE if roll < 0.57 else CHANGES)
        pools = {"KEY": KEYS, "COLOR": COLORS, "MS": ("2", "20", "70", "300")}
        return [rng.choice(pools.get(word, [word])).encode() for word in line.split()]

    def _change(self) -> Call:
        return call_of([self._rng.choice([[], [], CALL]) + self._write()])

    def _search_and_scan(self) -> Call:
        rng = self._rng
        index, read = rng.choice([(b"hash", b"HGETALL"), (b"json", b"JSON.GET")])
        (query, matches), is_knn, point = random_query(rng), rng.random() < 0.2, rng.randrange(9)
        query = f"({query})=>[KNN 2 @v $v]" if is_knn else query
        options = [*b"NOCONTENT DIALECT 2 PARAMS 2 v".split(), struct.pack("<f", point)]
        writes = [self._write() for _ in range(rng.choice([0, 0, 0, 2]))]

        def check(replies: list) -> None:
            found, *scanned = replies[len(writes) :]
            if isinstance(found, Exception):
                return self._check_error(str(found))
            documents = dict(zip(map(str.encode, KEYS), map(document_in, scanned), strict=True))
            keys = [key for key, doc in documents.items() if doc is not None and matches(doc)]
            if is_knn:
                keys = [key for key in keys if "v" in documents[key]]
                keys = sorted(keys, key=lambda key: abs(documents[key]["v"][0] - point))[:2]
            if [found[0], *sorted(found[1:])] != [len(keys), *sorted(keys)]:
                raise Violation(f"{query} found {found}, but a scan finds {keys} in {documents}")
            self.compared_at = self._world.now
            self._world.count("searches compared")
            return self._world.count("documents found", len(keys))

        search = [b"FT.SEARCH", index, query.encode(), *options]
        return call_of([*writes, search, *[[read, key.encode()] for key in KEYS]], check)

    def _check_error(self, text: str) -> None:
        """Raise Violation unless a search may fail like this."""
        if text.startswith("TRYAGAIN"):
            self._world.count("searches before the build's end")
        elif not text.startswith("Unknown index name"):
            raise Violation(f"a search failed with {text}")

    def _count(self) -> Call:
        before = self._counted

        def check(value: int) -> None:
            if value <= before:
                raise Violation(f"an increment gave {value}, after a client had seen {before}")
            self._counted = max(self._counted, value)

        return call_of([self._rng.choice([[], CALL]) + b"HINCRBY counter:1 n 1".split()], check)

    def _find_counter(self) -> Call:
        before = self._counted

        def check(found: list) -> None:
            if found[0]:
                self._counted = max(self._counted, int(found[2][1]))
                self._world.count("counters found")
            elif before:
                raise Violation(f"a search missed the counter, after a client had seen {before}")

        return call_of([[b"FT.SEARCH", b"counters", b"@n:[%d +inf]" % before]], check)


class SearchingCluster(Cluster):
    """Nodes in replicated mode, whose clients all run the search workload."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, shapes=[(3, 1, 2), (3, 1, 2), (5, 1, 2)])
        self._lowered = LOWERED if seed % 2 == 0 else {}
        self._searches = SearchWorkload(self.world, seed)
        self.clients = [DataClient(self, number, self._searches) for number in range(4)]

    def run(self, seconds: int) -> None:
        with ExitStack() as stack:
            for name, value in self._lowered.items():
                stack.enter_context(patch(name, value))
            super().run(seconds)
        if self._searches.compared_at < (seconds - HEAL_SECONDS) * SECOND:
            raise Violation("no search succeeded after healing")


def main() -> int:
    return run_seeds("tests search", SearchingCluster, 50, SHOWN)
