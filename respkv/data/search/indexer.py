"""Keeps a node's indexes equal to a keyspace; see "Indexes follow the keyspace" in DESIGN.md."""

import logging
import math
import sys
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from respkv.base.errors import CommandError, LogTimeBehind
from respkv.base.steps import Steps
from respkv.data.keyspace.key_walk import KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.memory_estimate import memory_of
from respkv.data.scripts.preemption import checkpoint, in_steps, is_running
from respkv.data.search.aggregation.cursors import Cursors
from respkv.data.search.deadlines import DocumentDeadlines
from respkv.data.search.documents import Source, has_type, partial_source
from respkv.data.search.paused import PausedSearches
from respkv.data.search.schema import Schema, parse_schema
from respkv.data.storage.damage import RecordLost, RecordUnreadable

if TYPE_CHECKING:
    from respkv.data.search.index.index import Index

logger = logging.getLogger("respkv")

# Work is measured in bytes of documents, and each key adds KEY_WORK.
KEY_WORK: Final = 300
STEP_WORK: Final = 4_000  # about a millisecond
BUILD_SPEEDUP: Final = 16  # a build takes this much more work in a step
INLINE_WORK_MAX: Final = 1_000_000  # the most that is done without serving other clients
INLINE_BUILD_KEYS: Final = 1_000  # a command itself builds an index over a database this small
CAUGHT_UP_KEYS: Final = 100  # an altered index takes over with a backlog at most this much longer
RETRY_TICKS: Final = 10  # until an index is built again after a read error; doubles each time
RETRY_TICKS_MAX: Final = 3_000
SHRUNK_FACTOR: Final = 4  # an index this many times smaller than at its peak is built again,
SHRUNK_BYTES_MIN: Final = 4 << 20  # if that frees this much

NO_MEMORY: Final = (
    b"ERR this index does not fit into the memory limit of this node. Raise that limit, delete "
    b"documents, or drop an index; the node then builds it again"
)
INCOMPLETE: Final = (
    b"ERR this node could not index every document, and its log says why. Search on another node, "
    b"or drop the index and create it again"
)

Step = Any  # compiled code would turn a `Prefetch` into a plain int
NewIndex = Callable[[bytes, Schema], "Index"]
FreeSome = Callable[[], bool]


def _text_bytes(source: Source) -> int:
    return len(source) if isinstance(source, bytes) else sum(map(len, source.values()))


class Walk:
    """Lists the keys of the database once, for the indexes that were defined at the same time."""

    def __init__(self, keyspace: Keyspace) -> None:
        self.total = keyspace.databases[0].size()
        self.visited = 0
        self._walk = KeyWalk(keyspace, 0, skips_lost_names=True)  # searches fail meanwhile
        self._steps: Iterator[Step] | None = None

    def advance(self, indexes: list[LocalIndex]) -> Step:
        """Take a step, which may be a `Prefetch`, and give the indexes their keys."""
        try:
            self._steps = self._steps or self._walk.step()
            return next(self._steps)
        except StopIteration as end:
            self._steps = None
            self.visited += len(end.value)
            for local in indexes:
                local.add_found([key for key in end.value if key.startswith(local.schema.prefixes)])
        except Exception:
            for local in indexes:
                local.fail()
                local.walk = None
        if not self._walk.has_more():
            for local in indexes:
                local.walk = None
        return 0


class LocalIndex:
    """An index on this node, and what it lacks. No other index can delay it.

    Each covered key is indexed as it is stored, unless it is in `Keyspace.touched`, in `backlog`,
    past its deadline, or ahead of the build.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        index: Index,
        arguments: list[bytes],
        walk: Walk | None,
        cursors: Cursors,
    ) -> None:
        """Without a `walk`, it stays empty, in place of an index that does not fit into memory."""
        self.arguments = arguments
        self.schema = index.schema
        self.index = index
        self.cursors = cursors
        self.walk = walk
        self.is_stopped = walk is None
        self.is_building = not self.is_stopped
        self.is_loading = False  # its build waits for `end_loading`
        self.has_failed = self.is_stopped
        self.has_met_read_error = False
        self.is_dropped = False
        self.changes = 0  # grows before each change of the built index
        self.work_done = 0
        self.peak_bytes = 0
        self.backlog: dict[bytes, None] = {}
        self.deadlines = DocumentDeadlines()
        self.searches = PausedSearches()
        self._keyspace = keyspace
        self._database = keyspace.databases[0]
        self._is_large = walk is not None and walk.total > INLINE_BUILD_KEYS
        self._found: deque[bytes] = deque()  # by the walk, and not yet indexed
        self._found_count = 0
        self._job: Steps[None] | None = None  # a change of the index that has paused

    def add_found(self, keys: list[bytes]) -> None:
        self._found += keys
        self._found_count += len(keys)

    def end_loading(self, saved: Index | None) -> None:
        """Let the build begin. With a saved index, it only corrects the documents that differ."""
        self.is_loading = False
        if saved is not None and not self.is_dropped:
            self.index, saved = saved, self.index
        while saved is not None and saved.free_some():
            pass

    def memory_bytes(self) -> int:
        """Return the estimated memory of its live entries."""
        return self.index.memory_bytes() + self.deadlines.memory_bytes

    def has_shrunk(self) -> bool:
        """Return whether most of its memory is space that removed documents have left."""
        size = self.memory_bytes()
        is_sparse = self.peak_bytes > max(SHRUNK_FACTOR * size, size + SHRUNK_BYTES_MIN)
        return is_sparse and not (self.is_building or self.has_failed)

    def is_changing(self) -> bool:
        """Return whether a change of the index has paused midway."""
        return self._job is not None

    def is_in_long_build(self) -> bool:
        """Return whether only the background task may finish its build."""
        return self.is_building and self._is_large

    def fraction_indexed(self) -> float:
        """Return the progress of its build, which is 1 only when that has ended."""
        if not self.is_building:
            return 1.0
        walked = 1.0 if self.walk is None else self.walk.visited / (self.walk.total + 1)
        return walked * (self._found_count - len(self._found)) / (self._found_count + 1)

    def backlog_size(self) -> int:
        """Return the number of keys that have changed or expired since they were indexed."""
        size = len(self.backlog) + self.deadlines.count_before(self._keyspace.now_ms)
        return size + (self._job is not None)

    def pending_keys(self) -> int:
        """Return how many keys must still be indexed, without those ahead of the walk."""
        return self.backlog_size() + len(self._found)

    def awaits_searches(self) -> bool:
        """Return whether the index must change, and paused searches still read it."""
        return self.backlog_size() > 0 and bool(self.searches)

    def is_nearly_current(self, keys_max: int) -> bool:
        """Return whether so few and such small keys are left that a command can index them."""
        if self.is_building or self._job is not None or self.backlog_size() > keys_max:
            return False
        if self.awaits_searches():
            return False
        if any(map(self._database.may_be_uncached, self.backlog)):
            return False  # its size is unknown
        found = map(self._database.get_cached, self.backlog)
        return sum([memory_of(b"", each) for each in found if each]) < INLINE_WORK_MAX // 8

    def has_work(self) -> bool:
        """Return whether `advance` can do something now."""
        if self.is_loading:
            return False
        if self.is_building:
            return self._job is not None or bool(self._found) or self.walk is None
        return self.backlog_size() > 0

    def advance(self) -> int:
        """Index for about a millisecond, unless a search must end first; return the work done."""
        if self.searches.advance():
            return 0
        work = 0
        while work < STEP_WORK and self.has_work():
            try:
                begun = self._begin_job() if self._job is None else 0
                work += begun
                self.work_done += begun
                if self._job is not None and next(self._job, None) is not None:
                    return work + STEP_WORK
            except Exception:  # a damaged record, or a bug: neither may lead to a partial result
                self.fail()
            self._job = None
            work += KEY_WORK
        return work

    def _begin_job(self) -> int:
        """Choose the next change, and return its work."""
        if self.is_building:
            return self._begin_batch()
        self.changes += 1
        key = self.backlog.popitem()[0] if self.backlog else self.deadlines.first_key()
        source = self._read(key)
        if source is None:
            self._job = in_steps(partial(self.index.remove, key))
            return 0
        self._job = in_steps(partial(self.index.put, key, source))
        return _text_bytes(source)

    def _begin_batch(self) -> int:
        if not self._found:
            self._job = in_steps(self._end_build)
            return 0
        documents, work = [], 0
        while self._found and work < BUILD_SPEEDUP * STEP_WORK:
            key = self._found.popleft()
            work += 4 * KEY_WORK  # a build saves on words, and little on keys
            if (source := self._read(key)) is not None:
                documents.append((key, source))
                work += _text_bytes(source)
        self._job = in_steps(partial(self.index.put_all, documents))
        return work // BUILD_SPEEDUP

    def _read(self, key: bytes) -> Source | None:
        """Return what is to be indexed of a key, and note its deadline."""
        database, now_ms = self._database, self._keyspace.now_ms
        self.deadlines.set(key, -1)
        try:
            value = None if database.has_expired(key, now_ms) else database.peek(key)
            if not has_type(self.schema, value):
                return None
            source = partial_source(self.schema.hash_fields, value, now_ms)
        except RecordLost:  # searches fail until the key is deleted or replaced
            return None
        self.deadlines.set(key, database.next_expiry_ms(key, now_ms))
        return source

    def _end_build(self) -> None:
        try:
            self.changes += self.index.end_build()
        finally:
            self.is_building = False

    def fail(self) -> None:
        if not self.has_failed:
            logger.exception("indexing has failed, so searches in the affected index get an error")
        self.has_failed = True
        self.has_met_read_error |= isinstance(sys.exception(), RecordUnreadable)

    def free_some(self) -> bool:
        """Free part of an index that is no longer used; return whether more is left."""
        if self.searches.advance():
            return True
        if self._job is not None:  # dropped, it would run to its end in one step
            with suppress(Exception):
                if next(self._job, None) is not None:
                    return True
            self._job = None
        return self.deadlines.free_some() or self.index.free_some()


class Indexer:
    """The indexes of one database. It reads the keyspace, and changes neither it nor its cache.

    `free` gets what is to be freed incrementally, and `added` each new index, whose build it must
    begin. `counted` is called after `count_memory`, and may `stop` an index. `may_retry`
    returns whether a call would run again after `StillIndexing`.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        new: NewIndex,
        new_cursors: Callable[[], Cursors],
        free: Callable[[FreeSome], None],
        added: Callable[[LocalIndex], None],
        counted: Callable[[Indexer], None],
        may_retry: Callable[[list[bytes]], bool],
    ) -> None:
        self.may_retry = may_retry
        self.by_name: dict[bytes, LocalIndex] = {}
        # The indexes from before FT.ALTER or `rebuild`, kept current until their successors take over.
        self.previous: dict[bytes, LocalIndex] = {}
        self.keyspace = keyspace
        self._database = keyspace.databases[0]
        self._new = new
        self._new_cursors = new_cursors
        self._free = free
        self._added = added
        self._counted = counted
        self._version = 0  # of the definitions
        self._turn = 0
        self._failed_ticks = 0
        self._retry_ticks = RETRY_TICKS
        self._touched: set[bytes] = set()
        keyspace.unindexed = self._touched
        keyspace.share_touched()

    def follows(self, keyspace: Keyspace) -> bool:
        """Return False if the keyspace or its database 0 has been replaced."""
        return keyspace.unindexed is self._touched and keyspace.databases[0] is self._database

    def close(self) -> None:
        """Stop collecting changes, and free the indexes."""
        if self.keyspace.unindexed is self._touched:
            self.keyspace.unindexed = None
            self.keyspace.share_touched()
        for local in self._all():
            self._drop(local)
        self.by_name, self.previous = {}, {}

    def _all(self) -> list[LocalIndex]:
        return [*self.by_name.values(), *self.previous.values()]

    def _drop(self, local: LocalIndex) -> None:
        local.is_dropped = True
        local.changes += 1
        self._free(local.free_some)

    def stop(self, local: LocalIndex) -> None:
        """Free an index that does not fit into memory. Its searches fail until `rebuild`."""
        name = local.index.name
        previous = self.previous.get(name)
        if previous and previous.arguments is local.arguments:  # itself, or its larger original
            self._drop(self.previous.pop(name))
        else:
            empty = self._new(name, local.schema)
            self.by_name[name] = LocalIndex(
                self.keyspace, empty, local.arguments, None, local.cursors
            )
            local.is_stopped = True
            self._drop(local)
        self.count_memory()

    def rebuild(self, name: bytes) -> None:
        """Build an index anew. Unless it has failed, it answers searches meanwhile."""
        old = self.by_name[name]
        if old.has_failed:
            self._drop(old)
        else:
            self.previous[name] = old
        self._add(name, old.arguments, Walk(self.keyspace), old.cursors)

    def _add(self, name: bytes, arguments: list[bytes], walk: Walk, cursors: Cursors) -> None:
        index = self._new(name, parse_schema(arguments))
        self.by_name[name] = LocalIndex(self.keyspace, index, arguments, walk, cursors)
        self._added(self.by_name[name])

    def previous_for(self, argv: list[bytes]) -> LocalIndex | None:
        """Return the index from before FT.ALTER, if that is to answer a call."""
        if not self.previous or argv[0].upper() not in (
            b"FT.SEARCH",
            b"FT.AGGREGATE",
            b"FT.HYBRID",
        ):
            return None
        previous = self.previous.get(argv[1])
        return previous if previous and previous.index.can_answer(argv) else None

    def count_memory(self) -> None:
        """Update the estimated memory of all indexes, which counts toward `maxmemory`."""
        memory = self.keyspace.local.index_memory
        memory.used_bytes, memory.building_bytes, memory.key_bytes = 0, 0, []
        for local in self._all():
            size = local.memory_bytes()
            local.peak_bytes = max(local.peak_bytes, size)
            memory.used_bytes += size
            memory.building_bytes += size * local.is_building
            memory.key_bytes.append((local.schema.prefixes, local.index.mean_document_bytes()))
        if not any([local.backlog for local in self.by_name.values()]):
            memory.evicted_bytes = 0
        self._counted(self)

    # --- finding work ------------------------------------------------------------------------

    def collect(self) -> None:
        """Move the changed keys to the backlogs, and adopt the current definitions."""
        if self.previous:
            self._drop_superseded()
        if self.keyspace.touched:
            self.keyspace.share_touched()
        if self._touched:
            changed = sorted(self._touched)  # so that a simulation does not depend on the hash seed
            self._touched.clear()
            for local in self._all():
                prefixes = () if local.is_stopped else local.schema.prefixes
                local.backlog |= {key: None for key in changed if key.startswith(prefixes)}
        if self._version != self.keyspace.indexes.version:
            self._adopt_definitions()

    def _drop_superseded(self) -> None:
        for name, previous in list(self.previous.items()):
            local = self.by_name[name]
            is_behind = local.backlog_size() > previous.backlog_size() + CAUGHT_UP_KEYS
            if previous.has_failed or not (local.is_building or local.has_failed or is_behind):
                self._drop(self.previous.pop(name))

    def tick(self) -> None:
        """Rebuild the indexes that have shrunk, and after a pause those that met a read error."""
        self.collect()  # no definition may change while only its previous index exists
        for name, local in self.by_name.items():
            if local.has_shrunk() and name not in self.previous:
                self.rebuild(name)
        failed = [name for name, local in self.by_name.items() if local.has_met_read_error]
        self._failed_ticks = self._failed_ticks + 1 if failed else 0
        if self._failed_ticks >= self._retry_ticks:
            self._retry_ticks = min(2 * self._retry_ticks, RETRY_TICKS_MAX)
            for name in failed:
                self._drop(self.by_name.pop(name))
            self._adopt_definitions()

    def _adopt_definitions(self) -> None:
        keyspace, definitions = self.keyspace, self.keyspace.indexes
        walk = Walk(keyspace)
        cursors: dict[bytes, Cursors] = {}
        for name, local in list(self.by_name.items()):
            if definitions.by_name.get(name) is not local.arguments:
                del self.by_name[name]
                arguments = definitions.by_name.get(name)
                if arguments and (schema := parse_schema(arguments)).extends(local.schema):
                    cursors[name] = local.cursors
                    self._keep_previous(local, schema, walk)
                else:
                    self._drop(local)
                    if name in self.previous:
                        self._drop(self.previous.pop(name))
        for name, arguments in definitions.by_name.items():
            if name not in self.by_name:
                kept = cursors[name] if name in cursors else self._new_cursors()
                self._add(name, arguments, walk, kept)
        self._version = definitions.version

    def _keep_previous(self, local: LocalIndex, schema: Schema, walk: Walk) -> None:
        """Keep one complete index of an altered definition, unless a command can build the new one."""
        name = local.index.name
        is_small = walk.total <= INLINE_BUILD_KEYS and local.work_done < INLINE_WORK_MAX // 2
        if name in self.previous or local.is_building or local.has_failed or is_small:
            self._drop(local)
        else:
            self.previous[name] = local
        if previous := self.previous.get(name):
            previous.changes += 1  # abandons a save
            previous.index.schema = schema

    def built(self) -> list[LocalIndex]:
        """Return the indexes whose build has ended."""
        return [local for local in self._all() if not local.is_building]

    def can_answer(self) -> bool:
        """Return whether each definition has a complete index, if only that from before FT.ALTER."""
        for name, local in self.by_name.items():
            if (local.is_building or local.has_failed) and name not in self.previous:
                return False
        return True

    def walks(self) -> list[Walk]:
        """Return the unfinished walks."""
        return list({local.walk: None for local in self.by_name.values() if local.walk})

    # --- doing it ----------------------------------------------------------------------------

    def advance(self) -> Step | None:
        """Take a step for the next index or walk in turn. It may be a `Prefetch`; None: all done."""
        busy = [local for local in self._all() if local.has_work()]
        waiting: list[Walk | LocalIndex] = [*self.walks(), *busy]
        if not waiting:
            return None
        self._turn += 1
        chosen = waiting[self._turn % len(waiting)]
        if isinstance(chosen, Walk):
            return self._walk_on(chosen)
        chosen.advance()
        return 0

    def _walk_on(self, walk: Walk) -> Step:
        return walk.advance([local for local in self.by_name.values() if local.walk is walk])

    def make_current(self, local: LocalIndex) -> bool:
        """Make the index equal to the keyspace; return False if that takes too long, or it stops.

        A script or a speculative batch can pause, so it indexes any number of changed keys.

        Raises:
            CommandError: indexing has failed.
            LogTimeBehind: a document has expired only by the leader's clock.
        """
        if local.is_stopped or local.is_in_long_build():
            return False
        work_left = math.inf if is_running() else INLINE_WORK_MAX
        if local.backlog_size() * KEY_WORK > work_left:
            return False
        while local.is_building or local.backlog_size():
            if work_left < 0 or checkpoint() or local.is_dropped:
                return False
            if local.walk:
                self._walk_on(local.walk)
            work_left -= local.advance()
            self.count_memory()
            if local.is_dropped:
                return False
        if local.has_failed:
            raise CommandError(INCOMPLETE)
        if local.deadlines.count_before(self.keyspace.context.leader_ms):
            raise LogTimeBehind
        return True
