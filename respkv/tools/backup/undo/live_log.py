"""The log from a past time to the present: a backup's generations, and then the nodes' entries."""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Final

from respkv.base.entry import Entry
from respkv.data.log.entry_block import pack_block, unpack_block
from respkv.server.node.backup.state import CHILDREN
from respkv.tools.backup.capture.nodes import Nodes, ReplicaStatus
from respkv.tools.backup.capture.recorder import Retrier
from respkv.tools.backup.catalog import read_catalog
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.history.source import History, PartitionHistory
from respkv.tools.backup.history.stored import Spool, StoredHistories, earliest_since_ms
from respkv.tools.backup.history.writes import writes_in
from respkv.tools.backup.log_range import SPLIT_OFF, LogRange, Position, position_of
from respkv.tools.backup.progress import progress_bar
from respkv.tools.backup.store.interface import Store
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.layout import layout_of
from respkv.tools.remote.target import Target

HOLD_SECONDS: Final = 3_600  # how long the nodes keep the log for a tool that has died


class LiveLog:
    """Reads each partition's entries up to the present. It is valid until `resources` closes.

    Raises:
        BackupError: the backup is of another deployment, or does not reach back to `since_ms`.
    """

    def __init__(
        self, store: Store, since_ms: int, target: Target, timeout: float, resources: ExitStack
    ) -> None:
        # The partitions whose log ends early, and the Unix time up to which each is complete.
        self.gaps: dict[int, int] = {}
        self._timeout = timeout
        self._nodes = resources.enter_context(closing(Nodes(target, [])))
        self._nodes.connect()
        catalog = read_catalog(store)
        status = self._confirmed(0).node.fields
        self._hold: list[object] = []
        for head in catalog.heads[-1:]:
            if not set(head.deployment_ids) & set(status["ids"]):
                raise BackupError(
                    f"{store.url} is the backup of another deployment, so it does not show what "
                    "this one's clients have written: name its source with --host and --port"
                )
            stored = [(at, each.last.entry) for at, each in enumerate(head.ranges)]
            pairs = [word for pair in [*stored, (CHILDREN, SPLIT_OFF.entry)] for word in pair]
            self._hold = ["HOLD", f"undo-{head.backup_id}", HOLD_SECONDS, *pairs]
            resources.callback(self._nodes.broadcast, *self._hold[:2], 0)
            self._nodes.broadcast(*self._hold)
        self._stored = StoredHistories(store, catalog, resources).since(since_ms)
        self.earliest_since_ms = min(map(earliest_since_ms, catalog.heads))
        older = replace(catalog, heads=catalog.heads[: -len(self._stored)])
        self._older = StoredHistories(store, older, resources)
        self.layout = layout_of(status)
        self._spool = resources.enter_context(closing(Spool(self.layout.count)))
        self._ends: dict[int, tuple[Position, int]] = {}  # the last entry, and when it was current

    def history(self) -> History:
        """Return the log so far. A partition that has split off since the base is inherited."""
        first = self._stored[0]
        children = [
            replace(
                first.partitions[0], number=at, log_range=LogRange(SPLIT_OFF), is_inherited=True
            )
            for at in range(len(first.partitions), self.layout.count)
        ]
        partitions = [
            replace(each, read_entries=partial(self._entries, each))
            for each in first.partitions + children
        ]
        return replace(first, partitions=partitions, layout=self.layout)

    def first_write_ms(self, user: bytes, before_ms: int) -> int | None:
        """Return the time of a user's first write, also in older generations, if it is so early."""
        with progress_bar("searching for earlier writes", None, " generations") as bar:
            for history in chain(self._older.logs(None, before_ms), [self.history()]):
                times = [_first_write_ms(each, user, before_ms) for each in history.partitions]
                if any(times):
                    return min(filter(None, times))
                bar.update()
        return None

    def _entries(self, partition: PartitionHistory) -> Iterator[Entry]:
        number, last, end_ms = partition.number, partition.log_range.base, self._stored[0].end_ms
        self._nodes.broadcast(*self._hold)
        for history in self._stored:
            for stored in history.partitions[number : number + 1]:
                if stored.log_range.base.entry > last.entry:
                    break
                _check_continues(last, stored.log_range.base)
                for entry in stored.entries():
                    _check_continues(last, position_of(entry))
                    if entry.index > last.entry:
                        last = position_of(entry)
                        yield entry
                end_ms = history.end_ms
        self._ends.setdefault(number, (last, end_ms))
        yield from self._spool.entries(number)
        yield from self.catch_up(number)

    def catch_up(self, partition: int) -> Iterator[Entry]:
        """Yield the entries that a partition has committed since it was last read."""
        replica = self._confirmed(partition)
        last, end_ms = self._ends[partition]
        if (replica.applied_index, replica.applied_term) < last[:2]:
            raise _rolled_back()
        retrier = Retrier(self._timeout, threading.Event())
        while last.entry < replica.applied_index:
            try:
                block = replica.node.link.submit("ENTRIES", partition, last.entry).result()
            except (ErrorReply, Unreachable) as error:
                retrier.wait(f"partition {partition} cannot be read: {error}")
                replica = self._confirmed(partition)
                continue
            if block is None:
                self.gaps[partition] = end_ms
                return
            entries = [each for each in unpack_block(block)[1] if each.index >= last.entry]
            _check_continues(last, position_of(entries[0]))
            self._spool.add(partition, pack_block(partition, entries))
            last = position_of(entries[-1])
            self._ends[partition] = last, end_ms
            yield from entries[1:]
            retrier.progressed()
        self.gaps.pop(partition, None)

    def _confirmed(self, partition: int) -> ReplicaStatus:
        retrier = Retrier(self._timeout, threading.Event())
        while (replica := self._nodes.poll().confirmed(partition)) is None:
            retrier.wait(f"partition {partition} has no leader; see respkv cluster check")
        return replica


def _first_write_ms(partition: PartitionHistory, user: bytes, before_ms: int) -> int | None:
    for entry in partition.entries():
        if partition.log_range.to_unix_ms(entry.time_ms) >= before_ms:
            break
        for write in writes_in(partition, entry) if user in entry.payload else ():
            if write.user == user:
                return write.time_ms
    return None


def _check_continues(last: Position, other: Position) -> None:
    if other.entry == last.entry and other != last:
        raise _rolled_back()


def _rolled_back() -> BackupError:
    return BackupError(
        "the deployment has lost writes that the backup holds, so the backup does not show its "
        "history since that time: choose a later --since, or restore keys with --at and --match"
    )
