"""The background task that builds a node's indexes, and keeps them current."""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.errors import CommandError
from respkv.base.steps import Prefetch, Steps
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import IndexMemory
from respkv.data.search.aggregation.cursors import Cursors
from respkv.data.search.indexer import FreeSome, Indexer, LocalIndex, NewIndex
from respkv.replication.replica.runtime import Runtime
from respkv.server.daemon.search.extra import NOT_LOADED, import_index
from respkv.server.daemon.search.memory import IndexBudget
from respkv.server.daemon.search.saved_indexes import SavedIndexes

logger = logging.getLogger("respkv")

IMPORT_RETRY_MS: Final = 2_000  # after a fault of the machine


class Indexing:
    """Owns the node's `Indexer`, which exists only while an index is defined.

    `stepped` is called after each step. A node without a real disk has no `saved`.
    """

    def __init__(
        self,
        runtime: Runtime,
        keyspace: Callable[[], Keyspace],
        stepped: Callable[[], None],
        may_retry: Callable[[list[bytes]], bool],
        budget: IndexBudget,
        saved: SavedIndexes | None,
    ) -> None:
        self.index_class: NewIndex | bytes | None = None  # the result of `import_index`
        self.indexer: Indexer | None = None
        self._runtime = runtime
        self._keyspace = keyspace
        self._stepped = stepped
        self._may_retry = may_retry
        self._budget = budget
        self._saved = saved
        self._freeing = 0  # the number of indexes that are being freed
        self._is_running = False
        self._import_after_ms = 0

    def indexer_of(self, keyspace: Keyspace) -> Indexer:
        """Return the indexer of the node's keyspace, which has collected all changes.

        Raises:
            CommandError: the extra is missing.
        """
        indexer = self.indexer
        if indexer is None or not indexer.follows(keyspace):
            self._close(keyspace)
            new = self.index_class = self.index_class or import_index()
            if isinstance(new, bytes):
                raise CommandError(new)
            indexer = self.indexer = Indexer(
                keyspace,
                new,
                partial(Cursors, self._runtime, self._runtime.rng, self._budget.fits_cursors),
                self._free,
                self._added,
                self._counted,
                self._may_retry,
            )
        indexer.collect()
        return indexer

    def update(self) -> Indexer | None:
        """Like `indexer_of`; None while there is no index, or the extra is not imported."""
        keyspace = self._keyspace()
        if not (keyspace.indexes.by_name and callable(self.index_class)):
            self._close(keyspace)
            return None
        return self.indexer_of(keyspace)

    def start(self) -> None:
        """Start the task, unless it runs already or there is no index."""
        if self._is_running or not (self.indexer or self._keyspace().indexes.by_name):
            return
        self._is_running = True
        known, now_ms = self.index_class, self._runtime.monotonic_ms()
        may_pass = isinstance(known, bytes) and known.startswith(NOT_LOADED)
        if known is None or (may_pass and now_ms >= self._import_after_ms):
            self._import_after_ms = now_ms + IMPORT_RETRY_MS
            self._runtime.run_blocking(self._import, lambda _: self._resume())
        else:
            self._resume()

    def _import(self) -> None:
        before, self.index_class = self.index_class, import_index()
        if isinstance(self.index_class, bytes) and self.index_class != before:
            logger.warning("%s", self.index_class.removeprefix(b"ERR ").decode())

    def _resume(self) -> None:
        self._runtime.run_steps(self._run())

    def _run(self) -> Steps[None]:
        yield 0
        while indexer := self.update():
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

    def _close(self, keyspace: Keyspace) -> None:
        if self.indexer is not None:
            self.indexer.close()
            self.indexer = None
            keyspace.local.index_memory = IndexMemory()

    def _added(self, local: LocalIndex) -> None:
        local.index.begin_build(self._budget.scratch_bytes())
        if self._saved is not None:
            self._saved.restore(local, self.start)

    def _free(self, free_some: FreeSome) -> None:
        self._freeing += 1
        self._runtime.run_steps(self._free_steps(free_some))

    def _free_steps(self, free_some: FreeSome) -> Steps[None]:
        yield 0
        while free_some():
            yield 0
        self._freeing -= 1
        self._budget.freed()

    def _counted(self, indexer: Indexer) -> None:
        # Freeing outpaces indexing, and until it ends the process is larger than its indexes need.
        if not self._freeing and indexer.follows(self._keyspace()):
            self._budget.check(indexer)
