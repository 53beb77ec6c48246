"""Group commit: one WAL write and one sync per turn, for all partitions of the node.

A sync costs about the same for 1 command as for 1,000, so throughput grows with load. Under
`appendfsync always` at most one batch is unsynced; records added meanwhile go into the next batch.
The other policies treat a batch in the same way if losing it would cost more than recent data.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.entry import Entry
from respkv.data.log.spares import DiskFull, Opening, Recycling
from respkv.data.log.wal import Wal
from respkv.replication.consensus.messages import Message
from respkv.replication.consensus.ready import Ready
from respkv.replication.replica.runtime import Runtime

PACE_US: Final = 500  # the least time between two batches that are proposed during one sync
STALL_US: Final = 4_000  # on a quick disk, the first of them waits this much longer
END_INTERVAL_US: Final = 1_000_000  # the least time between two stores of an idle log's end
ADDED_BYTES_MAX: Final = 8 << 20  # with so much waiting for the disk, proposals wait for it too

_SPLIT_NAME: Final = b"$12\r\nRESPKV.SPLIT\r\n"  # alone in its entry, after a count of one digit
_LETTER_S: Final = 83  # of SPLIT: many entries begin with RESPKV.AUTHOR


class LogClient:
    """The interface that a replica implements for `LogWriter`."""

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.is_always_synced = False  # under every `appendfsync` policy
        self.is_dropped = False  # it is being deleted, and gets no `flush` or `advance`
        self.is_touched = False  # `flush` will be called when the turn ends
        self.is_due = False  # `advance` will be called when the turn ends
        self.last_added: Entry | None = None  # of the batch that is being collected
        self.last_written: Entry | None = None  # of the batch that is not durable yet

    def flush(self) -> None:
        """Propose this turn's commands, and pass Raft's output to the log writer."""
        raise NotImplementedError

    def advance(self) -> None:
        """Act on what is committed or confirmed, after the turn's write."""
        raise NotImplementedError

    def send(self, message: Message) -> None:
        """Send a message that had to wait for the log to be durable."""
        raise NotImplementedError

    def persisted(self, term: int, index: int) -> bool:
        """Handle the log becoming durable up to (term, index); return whether to `advance`."""
        raise NotImplementedError


class _Written:
    """The work that waits for one sync: indexes to report as durable, messages and callbacks."""

    def __init__(self) -> None:
        self.lsn = 0
        self.needs_sync = False  # under every policy
        self.replicas: list[LogClient] = []  # those with entries
        self.messages: list[tuple[LogClient, Message]] = []
        self.then: list[Callable[[], None]] = []


class LogWriter:
    """Collects a turn's records, writes them as one batch, and reports when they are durable."""

    def __init__(
        self, wal: Wal, runtime: Runtime, wait_for_sync: bool, when_full: Callable[[], None]
    ) -> None:
        """`when_full` is called as soon as the log finds the disk full."""
        wal.when_full = when_full
        self._wal = wal
        self._runtime = runtime
        # True under appendfsync always; otherwise a write counts as durable without a sync.
        self.wait_for_sync = wait_for_sync
        self.syncing_lsn = 0  # the LSN covered by the sync in flight, under any policy; 0: none
        self.unawaited_lsn = 0  # the last batch that counted as durable without a sync
        self._touched: list[LogClient] = []
        self._touched_when_synced: list[LogClient] = []
        self._touched_soon: list[LogClient] = []
        self._proposed_us = 0  # during a sync, the next proposal is due `PACE_US` after this
        self._is_paced_turn = False  # replicas may propose in this turn, despite that sync
        self._due: list[LogClient] = []
        self._collected = _Written()
        self._spare = _Written()  # empty, unless it is in flight
        self._has_records = False
        self._in_flight: _Written | None = None
        self._in_turn = False
        self._when_written: list[Callable[[], None]] = []
        self._when_rolled: list[Callable[[], None]] = []
        self._when_released: list[Callable[[], None]] = []  # see `_await_release`
        self._is_storing_end = False
        self._stored_lsn = wal.durable_end.lsn
        self._stored_segment = wal.durable_end.segment
        self._store_due_us = 0

    @property
    def wal(self) -> Wal:
        """The log, from which replicas read the entries that they have evicted."""
        return self._wal

    @property
    def idle(self) -> bool:
        """Whether nothing waits to be written or synced."""
        return self._in_flight is None and not (self._has_records or self._touched or self._due)

    def roll(self, then: Callable[[], None]) -> None:
        """Close the segment after the records added so far, disk space permitting; call `then`."""
        if self._has_records:
            self._when_written.append(partial(self._request_roll, then))
        else:
            self._request_roll(then)

    def _request_roll(self, then: Callable[[], None]) -> None:
        if self._wal.is_worth_rolling:
            self._when_rolled.append(then)
            self._runtime.request_end_of_turn()
        else:
            then()

    def seal(self) -> None:
        """Seal the log, which is `idle`. If the segment is full, the next one's header does so."""
        if self._wal.has_room():
            self._wal.seal()
        elif self._wal.is_synced and not (self._wal.sealed or self._wal.full):
            self._roll()
        self.store_end_if_due()

    def store_end_if_due(self) -> None:
        """Record the end of the log, which is `idle`, unless that was done recently."""
        is_behind = self._wal.durable_end.lsn > self._stored_lsn
        if is_behind and self._runtime.monotonic_us() >= self._store_due_us:
            self._store_end()

    def _store_end(self) -> None:
        """Have a thread write the log's durable end, without a sync. Nothing waits for that."""
        if not self._is_storing_end:
            end = self._wal.durable_end
            self._is_storing_end = True
            self._stored_lsn, self._stored_segment = end.lsn, end.segment
            self._store_due_us = self._runtime.monotonic_us() + END_INTERVAL_US
            self._runtime.run_blocking(partial(end.store, end.lsn, end.segment), self._end_stored)

    def _end_stored(self, failure: OSError | None) -> None:
        self._is_storing_end = False
        if failure is not None:
            self._stored_lsn = 0  # the older record is still true; try again when idle

    def recycle(self, then: Callable[[], None]) -> None:
        """Free the covered segments; call `then` once older snapshots may be removed too.

        `Wal.may_recycle` must hold, as it does in the callback of `add_snapshot`.
        """
        recycling = self._wal.begin_recycle()
        self._runtime.run_blocking(recycling.run, partial(self._recycled, recycling, then))

    def recycle_leftovers(self) -> None:
        """Free the segments that are covered already, after a replica's deletion or a crash."""
        if not self._wal.has_covered_segments():
            return
        if self._wal.may_recycle():
            self.recycle(lambda: None)
        else:
            self.sync_unawaited()

    def _recycled(
        self, recycling: Recycling, then: Callable[[], None], failure: OSError | None
    ) -> None:
        if failure is not None:
            raise failure
        self._wal.end_recycle(recycling)
        then()

    def touch(self, replica: LogClient) -> None:
        """Schedule `replica.flush()` and `replica.advance()` for the end of this turn."""
        if not replica.is_touched:
            replica.is_touched = True
            if not self._touched and not self._in_turn:
                self._runtime.request_end_of_turn()
            self._touched.append(replica)

    def touch_soon(self, replica: LogClient) -> None:
        """Schedule `replica.flush()` within a millisecond."""
        if not self._touched_soon:
            self._runtime.call_later(0.001, self._touch_waiting)
        if replica not in self._touched_soon:
            self._touched_soon.append(replica)

    def _touch_waiting(self) -> None:
        waiting, self._touched_soon = self._touched_soon, []
        for replica in waiting:
            self.touch(replica)

    def postpones(self, replica: LogClient, has_followers: bool) -> bool:
        """Return whether a proposal waits for the sync in flight; if so, the replica is touched later.

        Followers can commit without this disk, so with them a proposal waits only briefly. A
        quick sync ends before then, and all that arrives during it shares one entry.
        """
        if self._in_flight is None:
            return False
        if has_followers and self._wal.added_bytes < ADDED_BYTES_MAX:
            if self._is_paced_turn or self._runtime.monotonic_us() - self._proposed_us >= PACE_US:
                return False
            self.touch_soon(replica)
        if replica not in self._touched_when_synced:
            self._touched_when_synced.append(replica)
        return True

    def note_proposal(self) -> None:
        """Note that a replica proposes. During a sync, those of the same turn may do so too."""
        if self._in_flight is not None and not self._is_paced_turn:
            self._is_paced_turn, self._proposed_us = True, self._runtime.monotonic_us()

    def add(self, replica: LogClient, ready: Ready) -> None:
        """Add a replica's hard state and entries to the batch, with the messages that await it."""
        collected = self._collected
        if ready.hard_state is not None:
            term, vote = ready.hard_state
            self._wal.add_hard_state(replica.partition, term, vote)
            self._has_records = collected.needs_sync = True
        if ready.entries:
            if not self.wait_for_sync and (replica.is_always_synced or _needs_sync(ready)):
                collected.needs_sync = True
            self._wal.add_entries(replica.partition, ready.entries)
            self._has_records = True
            written = replica.last_written
            if written is not None and written.index >= ready.entries[0].index:
                replica.last_written = None  # overwritten during its sync, so never durable
            if replica.last_added is None:
                collected.replicas.append(replica)
            replica.last_added = ready.entries[-1]
        for message in ready.messages_after_sync:
            collected.messages.append((replica, message))

    def add_snapshot(
        self,
        partition: int,
        index: int,
        term: int,
        then: Callable[[], None],
        configuration: bytes = b"",
    ) -> None:
        """Record that a durable snapshot covers (index, term); call `then` once that is durable.

        `configuration` is the one at `index`, given for a snapshot that came from the leader.
        """
        self._wal.add_snapshot(partition, index, term)
        if configuration:
            self._wal.add_configuration(partition, index, configuration)
            self._collected.needs_sync = True
        self._has_records = True
        self._collected.then.append(partial(self._await_release, then))
        self._runtime.request_end_of_turn()

    def drop(self, replica: LogClient, then: Callable[[], None]) -> None:
        """Delete the log of a replica that `is_dropped`; call `then` once that is durable."""
        for written in (self._collected, self._in_flight):
            if written is not None:
                written.messages = [each for each in written.messages if each[0] is not replica]
        replica.last_added = replica.last_written = None
        self._wal.drop_partition(replica.partition)
        self._has_records = True
        self._collected.then.append(partial(self._await_release, then))
        self._runtime.request_end_of_turn()

    def end_turn(self) -> None:
        """Flush every touched replica, write and sync their records, and let the replicas advance.

        Follow-up work (the next expiry sweep, more of a long recovery) waits for the next turn, so
        that clients are served in between.
        """
        self._in_turn, self._is_paced_turn = True, False
        touched, self._touched = self._touched, []
        for replica in touched:
            replica.is_touched = False
            if not replica.is_dropped:
                replica.flush()
                self._make_due(replica)
        self._write()
        for replica in self._due:
            replica.is_due = False
            if not replica.is_dropped:
                replica.advance()
        self._due.clear()
        self._in_turn = False
        if self._touched:
            self._runtime.request_end_of_turn()

    def _make_due(self, replica: LogClient) -> None:
        if not replica.is_due:
            replica.is_due = True
            self._due.append(replica)

    def sync_in_background(self) -> None:
        """Start a sync of all that is written, unless one is in progress."""
        if not self.syncing_lsn:
            self.syncing_lsn = self._wal.next_lsn - 1
            self._runtime.start_sync(self.syncing_lsn)

    def sync_unawaited(self) -> None:
        """Start a sync unless one is in progress. Under `always`, it must not overlap a batch's."""
        if self.wait_for_sync and self._in_flight is None:
            self.sync_as_batch()
        else:
            self.sync_in_background()

    def sync_as_batch(self) -> None:
        """Sync as if for an empty batch, which the next one waits for. None may be in flight."""
        step = self._in_flight = self._spare
        self._proposed_us = self._runtime.monotonic_us()
        step.lsn = self.syncing_lsn or self._wal.next_lsn - 1
        self.sync_in_background()

    def synced(self, lsn: int) -> None:
        """Handle a completed sync: everything up to `lsn` is durable on this node."""
        self._wal.synced(lsn)
        if self._wal.durable_end.segment != self._stored_segment:
            self._store_end()
        if lsn >= self.syncing_lsn:
            self.syncing_lsn = 0
        written = self._in_flight
        if written is not None and written.lsn <= lsn:
            self._end_flight(written)
        elif written is not None and written.needs_sync:
            self.sync_in_background()
        if (self._due and not self._in_turn) or (
            self._in_flight is None
            and (self._has_records or self._collected.messages or self._when_rolled)
        ):
            self._runtime.request_end_of_turn()
        if self._when_released:
            self._release()

    def _end_flight(self, written: _Written) -> None:
        self._in_flight = None
        self._complete(written)
        waiting, self._touched_when_synced = self._touched_when_synced, []
        for replica in waiting:
            self.touch(replica)

    def _write(self) -> None:
        if self._in_flight is not None:
            return
        if self._when_rolled:
            self._roll()
            return
        written = self._collected
        if not self._has_records:
            # Nothing is being written, so nothing is left to wait for.
            if written.messages:
                self._collected, self._spare = self._spare, written
                self._complete(written)
            return
        try:
            written.lsn = self._wal.write(self.wait_for_sync, may_roll=False)
        except DiskFull:
            return  # the records wait for the next turn, and so do their replies
        if not written.lsn:
            self._roll()
            return
        self._collected, self._spare = self._spare, written
        self._has_records = False
        for replica in written.replicas:
            replica.last_written, replica.last_added = replica.last_added, None
        if self._when_written:
            when_written, self._when_written = self._when_written, []
            for call in when_written:
                call()
        if self.wait_for_sync:
            self.syncing_lsn = written.lsn
            self._proposed_us = self._runtime.monotonic_us()
            if self._runtime.has_quick_syncs:
                self._proposed_us += STALL_US
            self._in_flight = written
            self._runtime.start_sync(written.lsn)
        elif written.needs_sync:
            self._proposed_us, self._in_flight = self._runtime.monotonic_us(), written
            self.sync_in_background()  # or `synced` does, after the one in progress
        else:
            self.unawaited_lsn = written.lsn
            self._complete(written)

    def _roll(self) -> None:
        """Take the next step towards a new segment: sync the current one, or open the next.

        Either step is in flight like an empty batch, so proposals are bounded and stalls are seen.
        """
        if self.syncing_lsn or not self._wal.is_synced:
            self.sync_as_batch()
            return
        step = self._in_flight = self._spare
        self._proposed_us = self._runtime.monotonic_us()
        step.lsn = self.syncing_lsn = self._wal.next_lsn
        opening = self._wal.begin_roll()
        failures: list[OSError | None] = []
        for call in opening.calls:
            self._runtime.run_blocking(call, partial(self._opened, opening, failures))

    def _opened(
        self, opening: Opening, failures: list[OSError | None], failure: OSError | None
    ) -> None:
        failures.append(failure)
        if len(failures) < len(opening.calls):
            return
        calls, self._when_rolled = self._when_rolled, []
        try:
            self._wal.end_roll(opening, failures)
            self._runtime.request_end_of_turn()
        except DiskFull:
            if calls or not self._has_records:  # otherwise the next turn would only fail again
                self._runtime.request_end_of_turn()
        self.syncing_lsn = 0
        self._end_flight(self._spare)
        for then in calls:
            then()

    def _await_release(self, then: Callable[[], None]) -> None:
        """Call `then` once a record that lets files be deleted is synced, under any policy."""
        self._when_released.append(then)
        self._release()

    def _release(self) -> None:
        if not self._wal.may_recycle():
            self.sync_in_background()  # `synced` continues
            return
        calls, self._when_released = self._when_released, []
        for then in calls:
            then()

    def _complete(self, written: _Written) -> None:
        written.needs_sync = False
        if written.messages:
            for replica, message in written.messages:
                replica.send(message)
            written.messages.clear()
        for replica in written.replicas:
            last, replica.last_written = replica.last_written, None
            if last is not None and replica.persisted(last.term, last.index):
                self._make_due(replica)
        written.replicas.clear()
        if written.then:
            calls, written.then = written.then, []
            for then in calls:
                then()


def _needs_sync(ready: Ready) -> bool:
    """Return whether anything outside the partition's data will rely on these entries."""
    for entry in ready.entries:
        payload = entry.payload
        # Testing one byte first is much faster.
        if len(payload) > 16 and payload[16] == _LETTER_S and payload.startswith(_SPLIT_NAME, 4):
            return True
    return ready.needs_sync
