"""Simulates searches in cluster mode, under faults and while replicas move and split.

python -m tests cluster-search [--seed N | --seeds A..B] [--seconds 30]

A search that gets no error has each document once, with every write that was acknowledged before
it began. Its only errors are those of an unavailable node. After healing, every node answers.
Beside that, indexes are created, altered, and dropped with their documents. Only every 15th seed
runs to its end, and has the simulator's final checks; the others stop once every node answers.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import count
from random import Random
from typing import Any
from unittest.mock import patch

from respkv.data.search import parts
from respkv.data.search.index import hits
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.replication.cluster.routing.listings import Failed, Lister, Work
from tests.simulation.features.search import SMALL_LIMITS
from tests.simulation.gray.probe import Probe
from tests.simulation.model.cluster import HEAL_SECONDS
from tests.simulation.model.scaling import SUBCOMMANDS, ScalingCluster
from tests.simulation.runs import run_seeds

SHOWN = (
    *("searches checked", "searches refused", "documents found", "indexes dropped with DD"),
    *("leaders", "splits", "replicas moved"),
)
SHAPES = ((3, 1, 1), (3, 2, 1), (3, 2, 1), (3, 4, 1))
DOCUMENTS_MAX = 12
CALM = 2 * SECOND  # at the start, so that the faults meet an index with documents
SCHEMA = "SCHEMA n NUMERIC t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
_VECTOR = "PARAMS 2 v AAAA DIALECT 2"
_ROWS = "LOAD 2 @__key @n LIMIT 0 999"
# Each matches all documents. The rows have the value in the index, and the others that of the key.
QUERIES = (
    "FT.SEARCH idx * LIMIT 0 999 RETURN 1 n",
    "FT.SEARCH idx word LIMIT 0 999 RETURN 1 n",
    "FT.SEARCH idx * SORTBY n DESC LIMIT 0 999 RETURN 1 n",
    f"FT.SEARCH idx *=>[KNN,999,@v,$v] LIMIT 0 99 RETURN 1 n {_VECTOR}",
    f"FT.AGGREGATE idx * {_ROWS}",
    f"FT.AGGREGATE idx word ADDSCORES {_ROWS}",
    f"FT.HYBRID idx SEARCH word VSIM @v $v COMBINE RRF 2 WINDOW 999 {_ROWS} {_VECTOR}",
)
_UNAVAILABLE = ("TRYAGAIN", "LOADING", "CLUSTERDOWN", "MASTERDOWN", "BUSY", "closed", "refused")
_LIMITS = (*SMALL_LIMITS, ("PAGE_BYTES", 1, (parts, hits)), ("SPARE_LOADS_MAX", 0, (hits,)))


class Documents:
    """What the clients know to be acknowledged."""

    def __init__(self) -> None:
        self.has_index = False
        self.lowest: dict[bytes, int] = {}  # the counter of each document that stays
        self.deleted: set[bytes] = set()

    def check(self, query: str, reply: Any, before: dict[bytes, int], deleted: set[bytes]) -> int:
        """Compare a reply with what was known when its query was sent; return its total."""
        if query.startswith("FT.SEARCH"):
            total, pairs = reply[0], zip(reply[1::2], reply[2::2], strict=True)
            rows = [[b"__key", key, *fields] for key, fields in pairs]
        else:
            total, rows = (reply[1], reply[3]) if "HYBRID" in query else (reply[0], reply[1:])
        fields = [dict(zip(row[::2], row[1::2], strict=True)) for row in rows]
        found = {each[b"__key"]: int(each.get(b"n", 0)) for each in fields}
        if not total == len(rows) == len(found):
            raise Violation(f"{query} has a wrong total, or a document twice: {reply}")
        if missed := [key for key, lowest in before.items() if found.get(key, -1) < lowest]:
            raise Violation(f"{query} misses acknowledged writes of {missed}: {found}, {before}")
        if deleted & found.keys():
            raise Violation(f"{query} finds the deleted {deleted & found.keys()}")
        return total


class Client(Lister):
    """Runs one kind of work again and again, and fetches the slot map after each error."""

    def __init__(self, cluster: SearchCluster, kind: str) -> None:
        self._documents, self._next = cluster.documents, getattr(self, kind)
        self._numbers = count()
        super().__init__(cluster, [])

    def _living(self) -> Work:
        while True:
            try:
                if not self._ranges:
                    yield from self._fetching_map()
                yield from self._next()
            except Failed:
                self._ranges = []
                yield self._world.between(50, 400)

    def _any_node(self) -> int:
        return self._world.between(1, len(self._cluster.nodes))

    def _at_master(self, name: str, key: str, arguments: str = "") -> Work:
        return (yield self._master_of(key.encode()), f"{name} {key} {arguments}")

    def _creating(self, name: str, prefix: str) -> Work:
        try:
            yield self._any_node(), f"FT.CREATE {name} PREFIX 1 {prefix} {SCHEMA}"
        except Failed as error:
            if "already exists" not in str(error):
                raise

    def _querying(self, query: str) -> Work:
        try:
            return (yield self._any_node(), query)
        except Failed as error:
            if not str(error).startswith(_UNAVAILABLE):
                raise Violation(f"{query} fails: {error}") from None
            self._world.count("searches refused")
            raise

    def writing(self) -> Work:
        """Add a document, increment one, or add and delete one. Each write is then searched."""
        documents, world = self._documents, self._world
        if not documents.has_index:
            yield from self._creating("idx", "doc:")
            documents.has_index = True
        is_full = len(documents.lowest) >= DOCUMENTS_MAX
        if is_full and world.happens(850):
            key = sorted(documents.lowest)[world.rng.below(DOCUMENTS_MAX)]
            documents.lowest[key] = yield from self._at_master("HINCRBY", key.decode(), "n 1")
        else:
            name = f"doc:{next(self._numbers)}"
            yield from self._at_master("HSET", name, "t word v AAAB")
            if not is_full:
                documents.lowest[name.encode()] = 0
                return
            yield from self._at_master("DEL", name)
            documents.deleted.add(name.encode())
        yield from self.searching()

    def searching(self) -> Work:
        documents, world = self._documents, self._world
        if documents.has_index:
            query = QUERIES[world.rng.below(len(QUERIES))]
            known = dict(documents.lowest), set(documents.deleted)
            reply = yield from self._querying(query)
            world.count("documents found", documents.check(query, reply, *known))
            world.count("searches checked")
        yield world.between(0, 2000 if self._cluster.faults.over else 200)

    def defining(self) -> Work:
        """Take an index through its life. After an error, that index is left as it is."""
        yield self._world.between(0, 2500)
        name = f"side{next(self._numbers)}"
        keys = [f"{name}:{number}" for number in range(3)]
        for step in ("created", "altered", "created again"):
            if step == "altered":
                yield self._any_node(), f"FT.ALTER {name} SCHEMA ADD more TAG"
            else:
                yield from self._creating(name, f"{name}:")
                for key in keys:
                    yield from self._at_master("HSET", key, "more x")
            query = "@more:{x}" if step == "altered" else "*"
            if (found := (yield from self._querying(f"FT.SEARCH {name} {query} LIMIT 0 0"))) != [3]:
                raise Violation(f"an index that was just {step} has {found} documents")
            if step == "altered":
                yield self._any_node(), f"FT.DROPINDEX {name} DD"
                for key in keys:
                    if (yield from self._at_master("EXISTS", key)):
                        raise Violation(f"FT.DROPINDEX DD has left {key}")
                self._world.count("indexes dropped with DD")
        yield self._any_node(), f"FT.DROPINDEX {name}"


class SearchCluster(ScalingCluster):
    """Odd seeds move replicas, and seeds with fewer than four partitions split them."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, SHAPES, spares=seed % 2)
        self.with_splits = True
        del self.clients[1:]
        self.documents = Documents()
        self._users = [Client(self, kind) for kind in ("writing", "searching", "defining")]
        self.contexts.append(self._with_small_limits())
        self.healed_checks.append(self._check_answers)
        self.faults.bootstrap_crashes = 0
        vars(self.faults)["start"] = partial(self.world.after, CALM, self.faults.start)
        self.world.after(CALM, self.send_admin_request)
        self.world.after(CALM + self.world.between(0, 3 * SECOND), self.splits._request)

    def _run_until(self, end: int) -> None:
        if self.world.seed % 15 == 0:
            super()._run_until(end)
            return
        self._start()
        self.poison_entries.until = 0
        self.world.run_until(end - HEAL_SECONDS * SECOND)
        self.faults.end()
        self._check_answers()
        if any([node.booted for node in self.nodes.values()]):
            placements = self.topology().placements.values()
            self.world.count("replicas moved", sum([each.config_epoch > 0 for each in placements]))

    def send_admin_request(self, subcommands: Any = SUBCOMMANDS) -> None:
        if self.world.seed % 2:
            super().send_admin_request(("ADD", "ADD", "MOVE", "MOVE", "DRAIN", "REBALANCE"))

    @contextmanager
    def _with_small_limits(self) -> Iterator[None]:
        rng = Random(self.world.seed)
        with ExitStack() as stack:
            for name, value, modules in _LIMITS:
                for module in modules if rng.random() < 0.5 else ():
                    stack.enter_context(patch.object(module, name, value))
            yield

    def node_died(self, node: Any, power_loss: bool) -> None:
        super().node_died(node, power_loss)
        for user in self._users:
            user.node_died(node.id)

    def _check_answers(self) -> None:
        world, documents = self.world, self.documents
        deadline = world.now + 2 * HEAL_SECONDS * SECOND
        for node in list(self.nodes.values())[: self.size] if documents.has_index else ():
            reply, known = None, (dict(documents.lowest), set(documents.deleted))
            while not (node.is_lost or isinstance(reply, list)):
                if world.now > deadline:
                    raise Violation(f"after healing a search at node {node.id} gets {reply}")
                if node.booted:
                    reply = (probe := Probe(node)).call(QUERIES[1])
                    probe.close()
                world.run_until(world.now + 100 * MILLISECOND)
            if isinstance(reply, list):
                documents.check(QUERIES[1], reply, *known)


def main() -> int:
    return run_seeds("tests cluster-search", SearchCluster, 30, SHOWN)
