"""A keyspace on the storage engine, with a cache of any size."""

from contextlib import closing

from respkv.base.steps import Work, finish
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cache import CacheBudget
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.checkpoints import KeyspaceCheckpoint, opening_checkpoint
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.data.storage.table import Table
from tests.data.storage.cache_counters import check_cache_counters
from tests.data.storage.driver import Driver


class StoredKeyspace(Driver):
    """Each checkpoint must open with the digest that the keyspace had when it began."""

    def __init__(self, seed: int = 0, cache_bytes: int = 0, page_limits=None) -> None:
        self._page_limits = page_limits
        self._cache_bytes = cache_bytes
        self._digests: dict[str, bytes] = {}
        super().__init__(seed)

    def tables(self) -> list[Table]:
        return self.keyspace.tables()

    def _open(self) -> None:
        self.budget = CacheBudget(self._cache_bytes)
        if self._page_limits:
            self.budget.paged_elements, self.budget.page_bytes = self._page_limits
        backing = Backing(self.file_set, self.budget)
        self.store = backing.store
        self.keyspace = self._load(backing) if self.saved else Keyspace(backing=backing)

    def restart_unchecked(self) -> None:
        """Like `restart` after a kill, without reading all values for their digest."""
        self._digests[self.saved] = b""
        self.restart(power_loss=False)

    def _load(self, backing: Backing) -> Keyspace:
        keyspace = finish(opening_checkpoint(backing, self.saved))
        assert not self._digests[self.saved] or state_digest(keyspace) == self._digests[self.saved]
        return keyspace

    def _begin(self, name: str) -> tuple[KeyspaceCheckpoint, Work]:
        self._digests[name] = state_digest(self.keyspace)
        checkpoint = KeyspaceCheckpoint(self.keyspace)
        check_cache_counters(self.keyspace)
        return checkpoint, checkpoint.writing(name)

    def check_saved(self) -> None:
        """Open the last checkpoint, and check that its sizes are the sums over its keys."""
        with closing(Backing(self.file_set, self.budget)) as backing:
            check_sizes(self._load(backing))


def check_sizes(keyspace: Keyspace) -> None:
    """Delete all keys, one by one; no memory and no record may remain counted."""
    for db, database in keyspace.databases.items():
        keyspace.select(db)
        for key in database.copy_keys():
            keyspace.delete(key)
        assert database.used_bytes() == database.tables()[0].live_bytes == 0
    indexes = [each for database in keyspace.databases.values() for each in database.subtables()]
    assert all(each.table.count == 0 for each in indexes)
    owned = {*indexes, *keyspace.feed.stream.subtables()}
    assert set(keyspace.backing.subtables.by_number.values()) == owned
