"""Replays a history up to a cut. A split in a parent's log gives the child its first state."""

import gc
from collections.abc import Callable, Iterator
from contextlib import closing

from respkv.base.entry import Entry
from respkv.base.errors import InvariantViolation
from respkv.base.steps import FREED_AT_ONCE
from respkv.data.commands.deliveries import return_all
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NoNode
from respkv.data.keyspace.slots import Layout, slot_of
from respkv.data.log.damage import LogDamaged
from respkv.replication.replica.execution.replay import apply_entry
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.history.cut import Cut
from respkv.tools.backup.history.source import History, PartitionHistory
from respkv.tools.backup.history.writes import entry_before
from respkv.tools.backup.scratch import CACHE_BYTES, Scratch
from respkv.tools.backup.times import format_time

# Takes a partition's state, which is usable only during the call, and its log's last clock offset.
# If the clock was corrected after the cut, the state's own offset is wrong.
Consumer = Callable[[Keyspace, int], None]
# Applies an entry to the keyspace of the partition with this number.
Applier = Callable[[int, Keyspace, Entry], None]


def replay(
    history: History,
    cut: Cut,
    consume: Consumer,
    cache_bytes: int = CACHE_BYTES,
    apply: Applier = lambda _, keyspace, entry: apply_entry(keyspace, entry),
) -> list[str]:
    """Give `consume` each partition that exists at a cut; return warnings about missing writes.

    Raises:
        BackupError: a newer release wrote the history, or the temporary files have failed.
    """
    return _Replay(history, cut, consume, apply).run(cache_bytes)


class _Replay:
    def __init__(self, history: History, cut: Cut, consume: Consumer, apply: Applier) -> None:
        self._apply = apply
        self._history = history
        self._cut = cut
        self._consume = consume
        self._roots = {at.number: at for at in history.partitions if not at.is_inherited}
        self._children = {at.number: at for at in history.partitions if at.is_inherited}
        self._warnings: list[str] = []

    def run(self, cache_bytes: int) -> list[str]:
        for partition in self._roots.values():
            try:
                with closing(Scratch(cache_bytes)) as scratch:
                    self._replay(partition, self._base_of(partition, scratch), scratch)
            except LogDamaged as damage:
                raise BackupError(
                    f"{damage.description}, although it was just verified: try again"
                ) from None
            except InvariantViolation as violation:
                raise BackupError(
                    f"partition {partition.number} of {self._history.origin} cannot be replayed: "
                    f"{violation}. If a newer release wrote it, upgrade respkv"
                ) from None
            gc.collect()  # only one partition's index is in memory at a time
        return self._warnings + [
            f"The writes of partition {number} are missing: the log of its parent ends before "
            "the split."
            for number, child in self._children.items()
            if self._is_due(child)
        ]

    def _is_due(self, child: PartitionHistory) -> bool:
        """Return whether the cut includes entries of a child."""
        cut, log_range, parent = self._cut, child.log_range, child.number
        while parent in self._children:
            parent = self._history.layout.parent_of(parent)
        if parent in cut.before or not log_range.first_ms:
            return False
        return child.number in cut.before or log_range.to_unix_ms(log_range.first_ms) <= cut.time_ms

    def _base_of(self, partition: PartitionHistory, scratch: Scratch) -> Keyspace:
        if partition.log_range.base.entry:
            return scratch.fill(partition.loading(scratch.backing))
        return Keyspace(self._history.databases, scratch.backing)

    def _replay(self, partition: PartitionHistory, keyspace: Keyspace, scratch: Scratch) -> None:
        def child_backing(number: int) -> Backing | None:
            return None if number in self._roots else scratch.backing.another()

        keyspace.node.services = NoNode(child_backing)
        for entry in self._entries(partition, keyspace):
            self._apply(partition.number, keyspace, entry)
            while keyspace.free_some(FREED_AT_ONCE):
                pass
            scratch.maintain(keyspace)
            if keyspace.split_off is not None:
                self._replay_child(keyspace.split_off, partition.log_range.offset_ms, scratch)
                keyspace.split_off = None
        keyspace.abort_split()
        self._finish(partition.number, keyspace, partition.log_range.offset_ms)

    def _replay_child(self, keyspace: Keyspace, offset_ms: int, scratch: Scratch) -> None:
        number, split_ms = keyspace.split.partition, keyspace.now_ms + offset_ms
        if number in self._children:
            self._replay(self._children.pop(number), keyspace, scratch)
            return
        self._warnings.append(
            f"The source lacks the log of partition {number}: its keys are as they were when it "
            f"split off, at {format_time(split_ms)}."
        )
        self._finish(number, keyspace, offset_ms)

    def _entries(self, partition: PartitionHistory, keyspace: Keyspace) -> Iterator[Entry]:
        cut, before = self._cut, self._cut.before.get(partition.number)
        last_ms = cut.time_ms - partition.log_range.offset_ms
        partitions_min = self._partitions_min(partition.number)
        for entry in partition.entries():
            is_late = before is None and entry.time_ms > last_ms and not cut.has_every_write
            if is_late and keyspace.split.partitions >= partitions_min:
                return
            if before is not None and entry.index == before.entry:
                yield entry_before(entry, before.position, before.step)
                return
            yield entry

    def _partitions_min(self, parent: int) -> int:
        """Return how far a partition must split, whatever the time, to reach the cut's writes."""
        layout, count = self._history.layout, 0
        for child in self._cut.before:
            while child >= layout.initial:
                if layout.parent_of(child) == parent:
                    count = max(count, child + 1)
                child = layout.parent_of(child)
        return count

    def _finish(self, number: int, keyspace: Keyspace, offset_ms: int) -> None:
        """Hand over a state. If its log ends before a split, a saved child has the newer keys."""
        initial = keyspace.split.initial or self._history.layout.initial
        own, slots = Layout(initial, keyspace.split.partitions).slots, self._history.layout.slots
        stale = {
            slot
            for child in self._roots
            if child >= len(own) and slots[child].start in own[number]
            for slot in Layout(initial, child + 1).slots[child]
        }
        database = keyspace.databases[0]
        for position in reversed(range(database.size() if stale else 0)):
            if slot_of(key := database.item_at(position)[0]) in stale:
                database.remove(database.stored(key))
        return_all(keyspace, self._cut.time_ms - offset_ms)
        self._consume(keyspace, offset_ms)
        keyspace.backing.close()
