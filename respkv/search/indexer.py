"""Keeps a node's indexes equal to a keyspace; see "Indexes follow the keyspace" in DESIGN.md."""

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from respkv.errors import CommandError, LogTimeBehind
from respkv.keyspace.key_walk import KeyWalk
from respkv.keyspace.keyspace import Keyspace
from respkv.search.deadlines import DocumentDeadlines
from respkv.search.documents import has_type, indexed_source
from respkv.search.schema import Schema, parse_schema
from respkv.steps import Prefetch, Steps
from respkv.storage.damage import RecordLost

if TYPE_CHECKING:
    from respkv.search.index.index import Index

logger = logging.getLogger("respkv")

# Work is measured in bytes of documents, and each key adds KEY_WORK.
KEY_WORK: Final = 300
STEP_WORK: Final = 4_000  # about a millisecond
INLINE_WORK_MAX: Final = 1_000_000  # the most that is done without serving other clients
INLINE_BUILD_KEYS: Final = 1_000  # a command itself builds an index over a database this small

INCOMPLETE: Final = (
    b"ERR this node could not index every document, and its log says why. Search on another node, "
    b"or drop the index and create it again"
)

NewIndex = Callable[[bytes, Schema], "Index"]
FreeSome = Callable[[], bool]


class Build:
    """One walk over the database, for the indexes that were defined at the same time."""

    def __init__(self, keyspace: Keyspace) -> None:
        self.total = keyspace.databases[0].size()
        self.visited = 0
        self.keys: list[bytes] = []  # visited, and not yet indexed
        self._walk = KeyWalk(keyspace, 0)
        self._steps: Steps[list[bytes]] | None = None

    def is_walking(self) -> bool:
        """Return whether `fetch` may find more keys."""
        return self._walk.has_more()

    def fetch(self, prefixes: tuple[bytes, ...]) -> int:
        """Take a step toward the next `keys`; it may be a `Prefetch`."""
        self._steps = self._steps or self._walk.step()
        try:
            return next(self._steps)
        except StopIteration as end:
            self._steps = None
            self.visited += len(end.value)
            self.keys = [key for key in end.value if key.startswith(prefixes)]
            return 0


class LocalIndex:
    """An index on this node, and how far it is from complete."""

    def __init__(self, name: bytes, arguments: list[bytes], new: NewIndex, build: Build) -> None:
        self.arguments = arguments
        self.schema = parse_schema(arguments)
        self.index = new(name, self.schema)
        self.build: Build | None = build
        self.has_failed = False

    def is_in_long_build(self) -> bool:
        """Return whether only the background task may finish its build."""
        return self.build is not None and self.build.total > INLINE_BUILD_KEYS

    def fraction_indexed(self) -> float:
        """Return the progress of its build, which is 1 only when that has ended."""
        return 1.0 if self.build is None else self.build.visited / (self.build.total + 1)


class Indexer:
    """The indexes of one database. It reads the keyspace, and changes neither it nor its cache.

    Each covered key is indexed as it is stored, unless it is in `Keyspace.touched`, in the backlog,
    past its deadline, or ahead of a build. `free` gets what is to be freed incrementally.
    """

    def __init__(self, keyspace: Keyspace, new: NewIndex, free: Callable[[FreeSome], None]) -> None:
        self.by_name: dict[bytes, LocalIndex] = {}
        self._keyspace = keyspace
        self._database = keyspace.databases[0]
        self._new = new
        self._free = free
        self._version = 0  # of the definitions
        self.prefixes: tuple[bytes, ...] = ()  # of all indexes
        self._backlog: dict[bytes, None] = {}
        self._deadlines = DocumentDeadlines()
        self._touched: set[bytes] = set()
        keyspace.touched = self._touched

    def follows(self, keyspace: Keyspace) -> bool:
        """Return False if the keyspace or its database 0 has been replaced."""
        return keyspace.touched is self._touched and keyspace.databases[0] is self._database

    def close(self) -> None:
        """Stop collecting changes, and free the indexes."""
        if self._keyspace.touched is self._touched:
            self._keyspace.touched = None
        for local in self.by_name.values():
            self._free(local.index.free_some)
        self._free(self._deadlines.free_some)

    def count_memory(self) -> None:
        """Update the estimated memory of all indexes, which counts toward `maxmemory`."""
        memory = self._keyspace.local.index_memory
        memory.used_bytes, memory.key_bytes = self._deadlines.memory_bytes, []
        for local in self.by_name.values():
            memory.used_bytes += local.index.memory_bytes()
            memory.key_bytes.append((local.schema.prefixes, local.index.mean_document_bytes()))
        if not self._backlog:
            memory.evicted_bytes = 0

    # --- finding work ------------------------------------------------------------------------

    def collect(self) -> None:
        """Adopt the current definitions, and move the changed keys to the backlog."""
        if self._version != self._keyspace.indexes.version:
            self._adopt_definitions()
        if self._touched:
            prefixes = self.prefixes
            # Sorted, so that a simulation does not depend on the hash seed.
            changed = sorted([key for key in self._touched if key.startswith(prefixes)])
            self._backlog.update(dict.fromkeys(changed))
            self._touched.clear()

    def _adopt_definitions(self) -> None:
        definitions = self._keyspace.indexes
        for name, local in list(self.by_name.items()):
            if definitions.by_name.get(name) is not local.arguments:
                self._free(self.by_name.pop(name).index.free_some)
        build = Build(self._keyspace)
        for name, arguments in definitions.by_name.items():
            if name not in self.by_name:
                self.by_name[name] = LocalIndex(name, arguments, self._new, build)
        self.prefixes = _prefixes_of(list(self.by_name.values()))
        self._version = definitions.version

    def backlog_size(self) -> int:
        """Return the number of keys that have changed or expired since they were indexed."""
        return len(self._backlog) + self._deadlines.count_before(self._keyspace.now_ms)

    def count_expiring(self, time_ms: int) -> int:
        """Return how many documents join the backlog once log time reaches `time_ms`."""
        return self._deadlines.count_before(time_ms)

    def builds(self) -> list[Build]:
        """Return the unfinished builds."""
        return list({local.build: None for local in self.by_name.values() if local.build})

    # --- doing it ----------------------------------------------------------------------------

    def make_current(self, local: LocalIndex) -> bool:
        """Make the index equal to the keyspace; return False if that would take too long.

        Raises:
            CommandError: indexing has failed.
            LogTimeBehind: a document has expired only by the leader's clock.
        """
        if local.is_in_long_build():
            return False
        if self.backlog_size() * KEY_WORK > INLINE_WORK_MAX:
            return False
        if local.build or self.backlog_size():
            work = self.drain(INLINE_WORK_MAX)
            while local.build and work < INLINE_WORK_MAX:
                work += self.build_some(local.build)
            self.count_memory()
            if local.build or self.backlog_size():
                return False
        if local.has_failed:
            raise CommandError(INCOMPLETE)
        if self._deadlines.count_before(self._keyspace.context.leader_ms):
            raise LogTimeBehind
        return True

    def drain(self, work_max: int) -> int:
        """Shrink the backlog with at most about `work_max`; return the work done."""
        work, indexes = 0, list(self.by_name.values())
        for _ in range(self.backlog_size()):
            if work >= work_max:
                break
            if self._backlog:
                work += self._index(self._backlog.popitem()[0], indexes)
            elif self._deadlines.count_before(self._keyspace.now_ms):
                work += self._index(self._deadlines.first_key(), indexes)
        return work

    def build_some(self, build: Build) -> int | Prefetch:
        """Take one step of a build; return the work done, or the records to read first."""
        indexes = [local for local in self.by_name.values() if local.build is build]
        work = 0
        while build.keys and work < STEP_WORK:
            work += self._index(build.keys.pop(), indexes)
        if work:
            return work
        if build.is_walking():
            try:
                return build.fetch(_prefixes_of(indexes))
            except Exception:
                _fail(indexes)
        for local in indexes:
            local.build = None
        return 0

    def _index(self, key: bytes, indexes: list[LocalIndex]) -> int:
        """Bring these indexes up to date for one key; return the work done."""
        database, now_ms = self._database, self._keyspace.now_ms
        covering = [local for local in indexes if key.startswith(local.schema.prefixes)]
        work, deadline_ms = KEY_WORK, -1
        try:
            value = None if database.has_expired(key, now_ms) else database.peek(key)
            for local in covering:
                if has_type(local.schema, value):
                    source = indexed_source(local.schema, value, now_ms)
                    local.index.put(key, source)
                    work += len(source) if isinstance(source, bytes) else _size_of(source)
                    deadline_ms = database.next_expiry_ms(key, now_ms)
                else:
                    local.index.remove(key)
        except RecordLost:
            for local in covering:
                local.index.remove(key)
        except Exception:  # a damaged record, or a bug: neither may lead to a partial result
            _fail(covering)
        # The other indexes may need an earlier deadline, so a build must not replace it.
        if len(indexes) == len(self.by_name) or key not in self._deadlines:
            self._deadlines.set(key, deadline_ms)
        return work


def _prefixes_of(indexes: list[LocalIndex]) -> tuple[bytes, ...]:
    return tuple({prefix for local in indexes for prefix in local.schema.prefixes})


def _size_of(fields: dict[bytes, bytes]) -> int:
    return sum(map(len, fields.values()))


def _fail(indexes: list[LocalIndex]) -> None:
    if not all([local.has_failed for local in indexes]):
        logger.exception("indexing has failed, so searches in the affected indexes get an error")
    for local in indexes:
        local.has_failed = True
