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
    """Stops the indexes that do not fit, and starts them again when they might."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._retries: dict[bytes, _Retry] = {}  # by name, until the index is complete or dropped
        self._used_bytes = 0  # at the last check

    def check(self, indexer: Indexer) -> None:
        """Stop an index if necessary; call it whenever their memory has been counted."""
        limit, memory = self._node.memory_limit, self._node.replica.keyspace.local.index_memory
        used, has_grown = memory.used_bytes, memory.used_bytes > self._used_bytes
        self._used_bytes = used
        if not limit.limit_bytes or used <= limit.gap_bytes():
            return
        if memory.building_bytes > limit.gap_bytes() and not limit.may_build(used):
            candidates = [local for local in indexer.by_name.values() if local.is_building]
        elif not limit.may_keep(used, has_grown):
            candidates = [*indexer.by_name.values(), *indexer.previous.values()]
        else:
            return
        self._stop(indexer, max(candidates, key=LocalIndex.memory_bytes))

    def scratch_bytes(self) -> int:
        """Return the memory that one step of a build may take."""
        return self._node.memory_limit.share_bytes() // SCRATCH_SHARE or sys.maxsize

    def freed(self) -> None:
        """Note that an index has been freed. A stopped one returns its memory to the system."""
        if self._retries:
            self._node.memory_limit.release()

    def fits_cursors(self, size: int) -> bool:
        """Return whether the cursors of an index may keep the memory that they have now."""
        limit = self._node.memory_limit
        return size <= limit.gap_bytes() or not limit.is_exhausted()

    def _stop(self, indexer: Indexer, local: LocalIndex) -> None:
        node, earlier = self._node, self._retries.get(local.index.name)
        pause_ms = min(2 * earlier.pause_ms, PAUSE_MS_MAX) if earlier else PAUSE_MS
        self._retries[local.index.name] = _Retry(
            self._room_bytes() + local.memory_bytes() + node.memory_limit.gap_bytes(),
            node.replica.keyspace.databases[0].size() - len(local.index) // DELETED_SHARE,
            node.runtime.monotonic_ms() + pause_ms,
            pause_ms,
        )
        indexer.stop(local)
        self._update_alarm(indexer)

    def _room_bytes(self) -> int:
        used = self._node.replica.keyspace.local.index_memory.used_bytes
        return self._node.memory_limit.search_bytes_max() - used

    def tick(self, indexer: Indexer | None) -> None:
        """Build the stopped indexes that may fit now, and forget those that are complete."""
        node = self._node
        for name, retry in list(self._retries.items()):
            local = indexer.by_name.get(name) if indexer else None
            if indexer is None or local is None or not (local.is_stopped or local.is_building):
                del self._retries[name]
            elif local.is_stopped and (
                self._room_bytes() > retry.room_bytes
                or node.replica.keyspace.databases[0].size() < retry.keys
                or node.runtime.monotonic_ms() > retry.due_ms
            ):
                indexer.rebuild(name)
        self._update_alarm(indexer)

    def _update_alarm(self, indexer: Indexer | None) -> None:
        alarms = self._node.alarms
        if indexer is None or not self._retries:
            alarms.clear(ALARM)
            return
        stopped = [name for name, local in indexer.by_name.items() if local.is_stopped]
        names = stopped or list(self._retries)
        others = f" (and {len(names) - 1} more)" * (len(names) > 1)
        state = STOPPED if stopped else REBUILDING
        alarms.set(ALARM, f"the search index {quoted(min(names))}{others} {state}")
