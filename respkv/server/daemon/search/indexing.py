"""The background task that builds a replica's indexes, and keeps them current."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.steps import Prefetch, Steps
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import IndexMemory
from respkv.data.search.aggregation.cursors import Cursors
from respkv.data.search.indexer import FreeSome, Indexer, LocalIndex
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.runtime import Runtime
from respkv.server.daemon.search.extra import Extra
from respkv.server.daemon.search.memory import IndexBudget
from respkv.server.daemon.search.saved_indexes import SavedIndexes

INLINE_KEYS: Final = 16  # the backlog that is left to the command
INLINE_EXPIRIES: Final = 2_000  # likewise, of documents that expire until it runs
EXPIRY_MARGIN_MS: Final = 20
WAIT_MS_MAX: Final = 10_000  # of a search, for a backlog
BUILD_WAIT_MS_MAX: Final = 3_000


class Indexing:
    """Owns the `Indexer` of one partition, which exists only while its replica has a definition.

    `stepped` is called after each step. A node without a real disk has no `saved`.
    """

    def __init__(
        self,
        runtime: Runtime,
        partition: int,
        replica: Callable[[], Replica | None],
        extra: Extra,
        stepped: Callable[[], None],
        may_retry: Callable[[list[bytes]], bool],
        budget: IndexBudget,
        saved: SavedIndexes | None,
    ) -> None:
        self.partition = partition
        self.replica = replica
        self.indexer: Indexer | None = None
        self._runtime = runtime
        self._extra = extra
        self._stepped = stepped
        self._may_retry = may_retry
        self._budget = budget
        self._saved = saved
        self._is_running = False

    def indexer_of(self, keyspace: Keyspace) -> Indexer:
        """Return the indexer of the replica's keyspace, which has collected all changes.

        Raises:
            CommandError: the extra is missing.
        """
        indexer = self.indexer
        if indexer is None or not indexer.follows(keyspace):
            self._close()
            indexer = self.indexer = Indexer(
                keyspace,
                self._extra.require(),
                partial(Cursors, self._runtime, self._runtime.rng, self._budget.fits_cursors),
                self._free,
                self._added,
                self._counted,
                self._may_retry,
            )
            self._budget.indexers[self.partition] = indexer
        indexer.collect()
        return indexer

    def update(self) -> Indexer | None:
        """Like `indexer_of`; None while there is no index, or the extra is not imported."""
        replica = self.replica()
        if replica is None or not (
            replica.keyspace.indexes.by_name and callable(self._extra.index_class)
        ):
            self._close()
            return None
        return self.indexer_of(replica.keyspace)

    def has_definitions(self) -> bool:
        """Return whether the replica exists, and should have an index."""
        replica = self.replica()
        return replica is not None and bool(replica.keyspace.indexes.by_name)

    def current(self) -> Indexer | None:
        """Return the indexer, unless its database has been replaced."""
        indexer, replica = self.indexer, self.replica()
        return indexer if indexer and replica and indexer.follows(replica.keyspace) else None

    def previous_suffices(self, argv: list[bytes]) -> bool:
        """Return whether the index from before FT.ALTER can answer a call."""
        indexer = self.update()
        return indexer is not None and indexer.previous_for(argv) is not None

    def is_ready(self, command: bytes, name: bytes, previous_suffices: bool) -> bool:
        """Return whether a command can use an index without pausing other clients."""
        indexer, replica = self.update(), self.replica()
        if replica is None or name not in replica.keyspace.indexes.by_name:
            return True
        if indexer is None:
            return self._extra.index_class is not None
        local = indexer.by_name[name]
        if previous_suffices:
            local = indexer.previous.get(name, local)
        if command == b"FT.CURSOR":
            return True
        if local.is_building:
            return command == b"FT.INFO" and local.is_in_long_build()
        soon_ms = replica.log_clock.now_ms() + EXPIRY_MARGIN_MS
        return (
            local.is_nearly_current(INLINE_KEYS)
            and local.deadlines.count_before(soon_ms) <= INLINE_EXPIRIES
        )

    def wait_ms(self, name: bytes, previous_suffices: bool) -> int:
        """Return how long a search may wait for an index that is not ready."""
        indexer = self.indexer
        local = indexer.by_name.get(name) if indexer and not previous_suffices else None
        return BUILD_WAIT_MS_MAX if local and local.is_in_long_build() else WAIT_MS_MAX

    def start(self) -> None:
        """Start the task, unless it runs already or there is no index."""
        if not self._is_running and (self.indexer or self.has_definitions()):
            self._is_running = True
            self._extra.load(self._resume)

    def _resume(self) -> None:
        self._runtime.run_steps(self._run())

    def _run(self) -> Steps[None]:
        yield 0
        # After a pause for memory, a tick starts the task again.
        while (indexer := self.update()) and not self._budget.awaits_freeing():
            step = indexer.advance()
            indexer.count_memory()
            self._stepped()
            if isinstance(step, Prefetch):
                self._runtime.prefetch(step.probe, self._resume)
                return
            if step is None:
                break
            yield 0
        self._is_running = False
        self._stepped()

    def _close(self) -> None:
        indexer, replica = self.indexer, self.replica()
        if indexer is not None:
            indexer.close()
            self.indexer = None
            del self._budget.indexers[self.partition]
            if replica is not None:
                replica.keyspace.local.index_memory = IndexMemory()

    def _added(self, local: LocalIndex) -> None:
        local.index.begin_build(self._budget.scratch_bytes())
        if self._saved is not None and self.indexer is not None:
            slots = self.partition, self.indexer.keyspace.split.partitions
            self._saved.restore(local, slots, self.start)

    def _free(self, free_some: FreeSome) -> None:
        self._budget.freeing += 1
        self._runtime.run_steps(self._free_steps(free_some))

    def _free_steps(self, free_some: FreeSome) -> Steps[None]:
        yield 0
        while free_some():
            yield 0
        self._budget.freed()

    def _counted(self, indexer: Indexer) -> None:
        if indexer is self.current():
            self._budget.check()
