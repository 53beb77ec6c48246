"""The indexing of all replicas of a node, and the calls that wait until it has caught up."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.search.definitions import index_name
from respkv.data.search.indexer import Indexer
from respkv.replication.replica.replica import Replica
from respkv.server.daemon.search.backpressure import Backpressure
from respkv.server.daemon.search.extra import Extra
from respkv.server.daemon.search.indexing import Indexing
from respkv.server.daemon.search.memory import IndexBudget
from respkv.server.daemon.search.progress import BuildLog, describe_builds
from respkv.server.daemon.search.saved_indexes import SavedIndexes
from respkv.server.node.node import Node
from respkv.server.node.routing.router import ClusterRouter

# After backpressure, a new backlog must be noticed sooner than at the next tick.
POLL_SECONDS: Final = 0.005
POLLING_MS: Final = 1_000

# The partition, the command, the index, whether the index from before FT.ALTER suffices, and the
# longest wait in milliseconds; 0 for that of a client.
_Call = tuple[int, bytes, bytes, bool, int]
Resume = Callable[[bool], None]  # learns whether the index is ready


class Indexings:
    """Has an `Indexing` for each partition that has had a replica here."""

    def __init__(
        self, node: Node, saved: SavedIndexes | None, may_retry: Callable[[Argv], bool]
    ) -> None:
        self.extra = Extra(node.runtime)
        self.budget = IndexBudget(node)
        self.backpressure = Backpressure(node)
        self._node, self._saved, self._may_retry = node, saved, may_retry
        if saved is not None:
            saved.lacks_memory = node.memory_limit.is_near
        self._by_partition: dict[int, Indexing] = {}
        self._is_polling = False
        self._build_log = BuildLog()
        self._has_been_ready = False
        self._waiting: dict[_Call, tuple[list[Resume], int]] = {}  # and since when the first has
        self.first = self.of(0)  # the only one outside cluster mode

    def of(self, partition: int) -> Indexing:
        """Return the indexing of a partition."""
        found = self._by_partition.get(partition)
        if found is None:
            found = self._by_partition[partition] = Indexing(
                self._node.runtime,
                partition,
                partial(self._replica, partition),
                self.extra,
                self._stepped,
                self._may_retry,
                self.budget,
                self._saved,
            )
        return found

    def _replica(self, partition: int) -> Replica | None:
        router = self._node.router
        if isinstance(router, ClusterRouter):
            return router.replicas.get(partition)
        return None if partition else router

    def indexer_of(self, keyspace: Keyspace) -> Indexer:
        """Return the indexer of a local replica's keyspace; see `Indexing.indexer_of`."""
        router = self._node.router
        if not isinstance(router, ClusterRouter):
            return self.first.indexer_of(keyspace)
        numbers = [at for at, replica in router.replicas.items() if replica.keyspace is keyspace]
        return self.of(numbers[0]).indexer_of(keyspace)

    def _all(self) -> list[Indexing]:
        router = self._node.router
        if isinstance(router, ClusterRouter):
            for partition in router.replicas:
                self.of(partition)
        return list(self._by_partition.values())

    def _updated(self) -> list[Indexer]:
        """Return the existing indexers, which have collected all changes."""
        found = [each.update() for each in self._by_partition.values() if each.indexer]
        return [each for each in found if each is not None]

    def tick(self) -> None:
        """See `SearchService`, also for the next three methods."""
        node = self._node
        for indexing in self._all():
            if indexer := indexing.current():
                indexer.tick()
            if indexing.indexer or not node.loading:
                indexing.start()
        indexers = self._updated()
        self.budget.tick()
        self._build_log.tick(indexers, node.runtime.monotonic_ms())
        for each in indexers:
            for local in each.by_name.values():
                local.cursors.expire()
        if not (self._has_been_ready or node.readiness.reason(node.loading)):
            self._has_been_ready = True
        if self._saved is not None:
            is_disk_full = any([replica.refusals.all_writes for replica in node.replicas()])
            self._saved.tick(indexers, self._has_been_ready, is_disk_full)
        if self._waiting or node.throttles_indexed:  # also if the last index has gone
            self._stepped()  # last, because it may create an indexer that `indexers` lacks

    def startup_progress(self) -> str:
        if self._has_been_ready or isinstance(self.extra.index_class, bytes):
            return ""
        if any([each.has_definitions() and each.indexer is None for each in self._all()]):
            return "the node is loading the libraries for its search indexes"
        return describe_builds(self._updated())

    def unindexed(self) -> list[int]:
        if not isinstance(self._node.router, ClusterRouter):
            return []
        defined = [each for each in self._all() if each.has_definitions()]
        return sorted([each.partition for each in defined if not _can_answer(each)])

    def pending_keys(self) -> int:
        count = 0
        for indexer in self._updated():
            count += sum([max(each.total - each.visited, 0) for each in indexer.walks()])
            count += sum([local.pending_keys() for local in indexer.by_name.values()])
        return count

    def wait(self, indexing: Indexing, argv: Argv, resume: Resume, wait_ms: int = 0) -> None:
        """Call `resume` once a call's index is ready, or it has waited for as long as it may."""
        names = argv[0].upper(), index_name(argv)
        call = indexing.partition, names[0], names[1], indexing.previous_suffices(argv), wait_ms
        self._waiting.setdefault(call, ([], self._node.runtime.monotonic_ms()))[0].append(resume)
        self._stepped()
        indexing.start()

    def _stepped(self) -> None:
        """End the waits that are no longer needed: first those of searches."""
        node, now_ms = self._node, self._node.runtime.monotonic_ms()
        for call, (resumes, since_ms) in list(self._waiting.items()):
            partition, command, name, previous_suffices, wait_ms = call
            indexing = self._by_partition[partition]
            is_ready = indexing.is_ready(command, name, previous_suffices)
            if not (is_ready or wait_ms) and indexing.indexer is None:  # the extra is imported
                self._waiting[call] = resumes, now_ms
            elif is_ready or now_ms - since_ms > (
                wait_ms or indexing.wait_ms(name, previous_suffices)
            ):
                del self._waiting[call]
                for resume in resumes:
                    resume(is_ready)
        self.backpressure.update(list(self.budget.indexers.values()))
        if not self._is_polling and now_ms - self.backpressure.active_ms < POLLING_MS:
            self._is_polling = True
            node.call_later(POLL_SECONDS, self._poll)

    def _poll(self) -> None:
        self._is_polling = False
        self.tick()


def _can_answer(indexing: Indexing) -> bool:
    indexer = indexing.indexer and indexing.update()
    return indexer is not None and indexer.can_answer()
