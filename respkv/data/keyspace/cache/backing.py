"""Where a keyspace keeps its data."""

from respkv.data.keyspace.cache.cache import UNLIMITED, CacheBudget
from respkv.data.keyspace.cache.subtables import Subtables
from respkv.data.storage.store import Store
from respkv.data.storage.volume import FileSet


class Backing:
    """A new store in a file set, and a budget for the cache. Without them, all is in memory."""

    def __init__(self, file_set: FileSet | None = None, budget: CacheBudget | None = None) -> None:
        self.store = None if file_set is None else Store(file_set)
        self.budget = budget or CacheBudget(UNLIMITED)
        self.subtables = Subtables(self.store, self.budget)

    def another(self) -> Backing:
        """Return the backing for a keyspace that will replace this one's."""
        return Backing(None if self.store is None else self.store.file_set, self.budget)

    def close(self) -> None:
        """Release the files and the share of the budget; the keyspace is unusable afterwards."""
        if self.store is not None:
            for subtable in list(self.subtables.by_number.values()):
                subtable.drop()
            for cache in list(self.budget.caches):
                if cache.table.records is self.store.records:
                    cache.drop()
            self.store.close()
