"""Keeps the indexes within the memory limit; see "Indexes that do not fit" in search/DESIGN.md."""

import sys
from typing import Final, NamedTuple

from respkv.data.budget.shares import SCRATCH_SHARE
from respkv.data.search.arguments import quoted
from respkv.data.search.indexer import Indexer, LocalIndex
from respkv.server.node.node import Node

ALARM: Final = "search_memory"
DELETED_SHARE: Final = 16  # of the documents that did fit: so many fewer keys justify a new build
PAUSE_MS: Final = 60_000  # until a build without any such evidence; each one doubles it
PAUSE_MS_MAX: Final = 3_600_000
STOPPED: Final = (
    "does not fit into the memory limit, so its searches fail. Raise that limit, delete documents, "
    "or drop an index"
)
REBUILDING: Final = "is being built again after a lack of memory. FT.INFO shows the progress"


class _Retry(NamedTuple):
    """A stopped index is built again as soon as one of these bounds is passed."""

    room_bytes: int
    keys: int
    due_ms: int
    pause_ms: int


class IndexBudget:
    """Stops a node's indexes that do not fit, and starts them again when they might."""

    def __init__(self, node: Node) -> None:
        self.indexers: dict[int, Indexer] = {}  # by partition
        self.freeing = 0  # the number of indexes that are being freed
        self._node = node
        # By partition and name, until the index is complete or dropped.
        self._retries: dict[tuple[int, bytes], _Retry] = {}
        self._used_bytes = 0  # at the last check

    def check(self) -> None:
        """Stop an index if necessary; call it whenever their memory has been counted."""
        limit = self._node.memory_limit
        if self.freeing:  # the process is larger than its indexes need; see `awaits_freeing`
            return
        used, before = self._total_bytes(), self._used_bytes
        self._used_bytes = used
        if not limit.limit_bytes or used <= limit.gap_bytes():
            return
        indexers = self.indexers.items()
        building = sum([each.keyspace.local.index_memory.building_bytes for _, each in indexers])
        candidates = [(at, local) for at, each in indexers for local in each.by_name.values()]
        if building > limit.gap_bytes() and not limit.may_build(used):
            candidates = [(at, local) for at, local in candidates if local.is_building]
        elif not limit.may_keep(used, used > before):
            candidates += [(at, local) for at, each in indexers for local in each.previous.values()]
        else:
            return
        if candidates:
            self._stop(*max(candidates, key=lambda each: each[1].memory_bytes()))

    def awaits_freeing(self) -> bool:
        """Return whether indexing must pause, because it lacks memory and `check` cannot act yet."""
        return self.freeing > 0 and not self._node.memory_limit.may_build(self._total_bytes())

    def _total_bytes(self) -> int:
        return sum([each.keyspace.local.index_memory.used_bytes for each in self.indexers.values()])

    def scratch_bytes(self) -> int:
        """Return the memory that one step of a build may take. All replicas build at once."""
        share = SCRATCH_SHARE * max(len(self._node.replicas()), 1)
        return self._node.memory_limit.share_bytes() // share or sys.maxsize

    def freed(self) -> None:
        """Note that an index has been freed. A stopped one returns its memory to the system."""
        self.freeing -= 1
        if self._retries:
            self._node.memory_limit.release()

    def fits_cursors(self, size: int) -> bool:
        """Return whether the cursors of an index may keep the memory that they have now."""
        limit = self._node.memory_limit
        return size <= limit.gap_bytes() or not limit.is_exhausted()

    def _stop(self, partition: int, local: LocalIndex) -> None:
        node, indexer = self._node, self.indexers[partition]
        earlier = self._retries.get((partition, local.index.name))
        pause_ms = min(2 * earlier.pause_ms, PAUSE_MS_MAX) if earlier else PAUSE_MS
        room = self._room_bytes() + local.memory_bytes() + node.memory_limit.gap_bytes()
        for key, retry in self._retries.items():
            if key[1] == local.index.name:  # or its partitions would take turns at this room
                self._retries[key] = retry._replace(room_bytes=max(retry.room_bytes, room))
        self._retries[partition, local.index.name] = _Retry(
            room,
            indexer.keyspace.databases[0].size() - len(local.index) // DELETED_SHARE,
            node.runtime.monotonic_ms() + pause_ms,
            pause_ms,
        )
        indexer.stop(local)
        self._update_alarm()

    def _room_bytes(self) -> int:
        return self._node.memory_limit.search_bytes_max() - self._total_bytes()

    def tick(self) -> None:
        """Build the stopped indexes that may fit now, and forget those that are complete."""
        for (partition, name), retry in list(self._retries.items()):
            indexer = self.indexers.get(partition)
            local = indexer.by_name.get(name) if indexer else None
            if indexer is None or local is None or not (local.is_stopped or local.is_building):
                del self._retries[partition, name]
            elif local.is_stopped and (
                self._room_bytes() > retry.room_bytes
                or indexer.keyspace.databases[0].size() < retry.keys
                or self._node.runtime.monotonic_ms() > retry.due_ms
            ):
                indexer.rebuild(name)
        self._update_alarm()

    def _update_alarm(self) -> None:
        alarms = self._node.alarms
        if not self._retries:
            alarms.clear(ALARM)
            return
        indexes = [local for each in self.indexers.values() for local in each.by_name.values()]
        stopped = {local.index.name for local in indexes if local.is_stopped}
        names = stopped or {name for _, name in self._retries}
        others = f" (and {len(names) - 1} more)" * (len(names) > 1)
        state = STOPPED if stopped else REBUILDING
        alarms.set(ALARM, f"the search index {quoted(min(names))}{others} {state}")
