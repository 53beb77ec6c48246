"""Writes one generation: first each partition's snapshot, then the entries as they commit."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final
from zlib import crc32

from respkv.data.log.damage import LogDamaged
from respkv.data.log.entry_block import pack_block, unpack_block
from respkv.server.node.backup.state import CHILDREN
from respkv.tools.admin.formatting import number_ranges
from respkv.tools.backup import generation
from respkv.tools.backup.capture.nodes import Nodes, Poll, ReplicaStatus
from respkv.tools.backup.capture.remote_snapshot import RemoteSnapshot, SnapshotGone, request_base
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.generation import Head, LogHeader
from respkv.tools.backup.log_range import (
    SPLIT_OFF,
    LogRange,
    changes_clock,
    position_of,
    split_step,
    start_of,
)
from respkv.tools.backup.objects import write_object
from respkv.tools.backup.store.interface import Store
from respkv.tools.remote.client import ErrorReply, Unreachable

OBJECT_BYTES: Final = 4 << 20  # an object is written once its records exceed this
RETRY_SECONDS: Final = 0.1
BASE_HOLD_SECONDS: Final = 300  # how long nodes keep the log for a base whose tool has died
FETCH_SECONDS: Final = 1.0  # of one partition in one round, so that a backlog starves no other
KEEP_UP_SECONDS: Final = 2.5  # a long download alternates with the log in turns of this length


class Discontinuity(Exception):
    """The generation cannot be continued; the message says why."""


class ClockChanged(Discontinuity):
    """The deployment's clock was corrected. No write is lost, but times have a new meaning."""


class RolledBack(Discontinuity):
    """The deployment has lost entries that the backup holds, and has continued without them."""

    def __init__(self, partition: int) -> None:
        super().__init__(
            f"the log of partition {partition} was rolled back, and no longer continues the backup"
        )


class DownloadFailed(Discontinuity):
    """A snapshot cannot be completed, and the entries that are stored follow no other one."""


class Unavailable(BackupError):
    """Some partition has had no reachable leader for too long."""


class Cancelled(Exception):
    """The process is stopping."""


class Retrier:
    """Paces attempts while the deployment is unavailable, until a timeout or until `stop` is set."""

    def __init__(self, seconds: float, stop: threading.Event) -> None:
        self._seconds = seconds
        self._stop = stop
        self._progress_at = time.monotonic()

    def progressed(self) -> None:
        """Restart the timeout.

        Raises:
            Cancelled: `stop` is set.
        """
        self._progress_at = time.monotonic()
        self.check_stop()

    def check_stop(self) -> None:
        """Raise `Cancelled` if `stop` is set."""
        if self._stop.is_set():
            raise Cancelled

    def wait(self, problem: str) -> None:
        """Wait before the next attempt.

        Raises:
            Unavailable: there has been no progress for too long.
            Cancelled: `stop` is set.
        """
        if time.monotonic() - self._progress_at > self._seconds:
            raise Unavailable(f"no progress for {self._seconds:g} s: {problem}")
        if self._stop.wait(RETRY_SECONDS):
            raise Cancelled


class Recorder:
    """Adds objects to a generation. They become part of the backup with `publish`.

    The nodes keep the entries after each position that the recorder has reported as its hold. A
    published generation reports only positions that its stored head covers.

    Methods that fetch entries raise `Discontinuity` if no replica can continue the stored log.
    """

    def __init__(self, store: Store, nodes: Nodes, head: Head) -> None:
        self.head = head
        self.nodes = nodes
        self.problem = ""  # why the last round was incomplete
        self._store = store
        self._is_published = head.end_ms > 0
        self._has_snapshots = self._is_published  # from now on, children need none
        self._partitions = 0  # the highest number that a node has reported
        self._complete_ms: dict[int, int] = {}  # by partition, in log time
        self._blocks: list[bytes] = []
        self._blocks_bytes = 0

    # --- the base ----------------------------------------------------------------------------

    def copy_base(self, retrier: Retrier, copied: Callable[[int], object]) -> None:
        """Copy all partitions up to the present. `copied` gets the size of each object."""
        generation.mark_incomplete(self._store, self.head.number)
        reported = 0

        def progressed() -> None:
            nonlocal reported
            copied(self.head.total_bytes - reported)
            reported = self.head.total_bytes
            retrier.progressed()

        while not self._has_snapshots:
            poll, partition = self._poll(), len(self.head.ranges)
            if partition < self._partitions:
                if self._copy_snapshot(partition, poll, retrier, progressed):
                    self.advance()
                    progressed()
                else:
                    retrier.wait(self.problem)
            elif poll.is_complete():  # so each snapshot precedes the splits that are not known yet
                self._has_snapshots = True
            else:
                retrier.wait(_leaderless(self._unconfirmed(poll), poll))
        self.catch_up(retrier)
        progressed()
        self.head.base_bytes = self.head.total_bytes

    def _copy_snapshot(
        self, partition: int, poll: Poll, retrier: Retrier, progressed: Callable[[], None]
    ) -> bool:
        """Copy the newest snapshot that can be read; return False if there is none now."""
        self.problem = _leaderless([partition], poll)
        replicas = poll.replicas[partition] if poll.confirmed(partition) else []
        for replica in sorted(replicas, key=_preference):
            try:
                self._download(replica, retrier, progressed)
            except (SnapshotGone, ErrorReply, Unreachable) as error:
                self.problem = str(error) or "the snapshots change faster than they can be opened"
            except LogDamaged as damage:
                self.problem = f"{damage.file} is damaged at byte {damage.offset}: {damage.why}"
            else:
                return True
            replica.node.link.failed_downloads += 1
            if any([each.last != each.base for each in self.head.ranges[partition:]]):
                raise DownloadFailed(self.problem)
            del self.head.ranges[partition:]
            self._complete_ms.pop(partition, None)
        return False

    def _download(
        self, replica: ReplicaStatus, retrier: Retrier, progressed: Callable[[], None]
    ) -> None:
        head, index = self.head, replica.snapshot_index
        hold = (*self._hold("base", BASE_HOLD_SECONDS), replica.partition, index)
        self.nodes.broadcast(*hold)
        replica.node.link.submit(*hold).result()  # this node must have it before its next snapshot
        announced = request_base(replica, f"base-{head.backup_id}")
        head.ranges.append(announced)
        index = announced.base.entry
        kept_up_at = time.monotonic()

        def keep_up() -> None:
            """Store the log meanwhile: in minutes, it could outgrow `backup-keep-bytes`."""
            nonlocal kept_up_at
            retrier.check_stop()
            if time.monotonic() > kept_up_at + KEEP_UP_SECONDS:
                deadline = time.monotonic() + KEEP_UP_SECONDS
                while not (self.advance() or self.problem) and time.monotonic() < deadline:
                    pass
                kept_up_at = time.monotonic()

        log_range, parts, crc = LogRange(), 0, 0
        if index:
            snapshot = RemoteSnapshot(replica, index, keep_up)
            for chunks in _parts(snapshot, log_range):
                parts += 1
                name = generation.snapshot_name(head.number, replica.partition, parts)
                head.total_bytes += write_object(self._store, name, chunks)
                for chunk in chunks:
                    crc = crc32(chunk, crc)
                keep_up()
                progressed()
        head.snapshot_parts.append(parts)
        head.snapshot_crcs.append(crc)

    # --- the log -----------------------------------------------------------------------------

    def catch_up(self, retrier: Retrier) -> None:
        """Store a moment that has every write that was acknowledged before this call.

        The leaders' clocks may differ, so the slowest one must pass the fastest one's reading.
        """
        wanted_ms = 0
        while True:
            before = [each.last for each in self.head.ranges]
            if self.advance():
                wanted_ms = wanted_ms or max(self._complete_times())
                if self.head.end_ms >= max(wanted_ms, self.head.start_ms):
                    return
                self.problem = f"the leaders' clocks differ by {self.head.skew_ms / 1000:.1f} s"
            elif not self.problem and before != [each.last for each in self.head.ranges]:
                retrier.progressed()
                continue
            retrier.wait(self.problem)

    def advance(self) -> bool:
        """Store the entries that have committed; return whether all partitions are current now.

        If not, `problem` says why. It is empty if a backlog is merely too long for one round.
        """
        head, poll = self.head, self._poll()
        while self._has_snapshots and len(head.ranges) < self._partitions:
            self._add_child()
        partitions, leaderless = range(len(head.ranges)), self._unconfirmed(poll)
        self.problem = _leaderless(leaderless, poll) if leaderless else ""
        is_current = all([self._advance_partition(number, poll) for number in partitions])
        if poll.nodes:
            status = poll.nodes[0].fields
            head.mode, head.has_password = status["mode"], status["has_password"]
            head.deployment_ids = self.nodes.ids
        if not leaderless:
            head.skew_ms = self._skew_ms(poll)
        if self._is_published:
            head.end_ms = max(head.end_ms, min(self._complete_times()))
        else:
            head.end_ms = min(self._complete_times())
            head.start_ms = start_of(head.ranges, head.end_ms)
            self._store_blocks()
            self.nodes.broadcast(*self._hold("base", BASE_HOLD_SECONDS))
        return is_current

    def _poll(self) -> Poll:
        poll = self.nodes.poll()
        self._partitions = max(self._partitions, poll.partitions)
        for status in poll.nodes:
            if status.fields["partitions"] > status.fields["initial_partitions"]:
                self.head.initial_partitions = status.fields["initial_partitions"]
        return poll

    def _unconfirmed(self, poll: Poll) -> list[int]:
        return [number for number in range(len(self.head.ranges)) if not poll.confirmed(number)]

    def _add_child(self) -> None:
        """Add the next partition. Its parent's stored log ends before the split; see `_add_block`."""
        head, child = self.head, len(self.head.ranges)
        parent = head.layout.parent_of(child)
        offset_ms = head.ranges[parent].offset_ms
        self._complete_ms[child] = self._complete_times()[parent] - offset_ms
        head.ranges.append(LogRange(SPLIT_OFF, SPLIT_OFF, offset_ms))
        head.snapshot_parts.append(0)
        head.snapshot_crcs.append(0)

    def _advance_partition(self, partition: int, poll: Poll) -> bool:
        log_range, confirmed = self.head.ranges[partition], poll.confirmed(partition)
        replicas = poll.replicas.get(partition, [])
        if confirmed is not None:
            last = log_range.last
            if confirmed.applied_index < last.entry or (
                confirmed.applied_index == last.entry and confirmed.applied_term != last.term
            ):
                raise RolledBack(partition)
            replicas = sorted(replicas, key=lambda each: each is not confirmed)
        self.head.semantics = max([self.head.semantics, *[each.semantics for each in replicas]])
        wanted = max([each.applied_index for each in replicas], default=0)
        wanted = confirmed.applied_index if confirmed else wanted
        deadline = time.monotonic() + FETCH_SECONDS
        while log_range.last.entry < wanted:
            if time.monotonic() > deadline or not self._fetch(partition, replicas, bool(confirmed)):
                return False
        if confirmed is None or confirmed.complete_ms is None:
            return False
        self._complete_ms[partition] = confirmed.complete_ms
        return True

    def _fetch(self, partition: int, replicas: list[ReplicaStatus], has_quorum: bool) -> bool:
        """Add the next block from any replica; return False if none serves it now."""
        index, is_gone = self.head.ranges[partition].last.entry, has_quorum
        for replica in [each for each in replicas if each.applied_index > index]:
            try:
                block = replica.node.link.submit("ENTRIES", partition, index).result()
            except (ErrorReply, Unreachable) as error:
                self.problem, is_gone = f"partition {partition} cannot be read: {error}", False
                continue
            if block is not None:
                self._add_block(partition, block, replica.applied_index)
                return True
        if is_gone:
            raise Discontinuity(
                f"the nodes no longer have the entries of partition {partition} after {index}"
            )
        return False

    def _add_block(self, partition: int, block: bytes, polled_index: int) -> None:
        """Add entries, but no split after `polled_index`: `end_ms` would ignore its child."""
        log_range = self.head.ranges[partition]
        entries = unpack_block(block)[1]
        known = log_range.last.entry - entries[0].index  # a kept block may begin earlier
        if position_of(entries[known]) != log_range.last:
            raise RolledBack(partition)
        late = range(polled_index + 1 - entries[0].index, len(entries))
        end = next((at for at in late if split_step(entries[at])), None)
        entries = entries[known:end]
        has_fixed_offset = self._is_published or self.head.is_inherited(len(self.head.ranges) - 1)
        if has_fixed_offset and any(map(changes_clock, entries[1:])):
            raise ClockChanged("the deployment's clock was corrected")
        log_range.add_entries(entries[1:])
        self._blocks.append(pack_block(partition, entries) if known or end else block)
        self._blocks_bytes += len(block)
        if self._blocks_bytes >= OBJECT_BYTES:
            self._store_blocks()

    def _store_blocks(self) -> None:
        if not self._blocks:
            return
        head = self.head
        newest_ms = max([each.to_unix_ms(each.last.time_ms) for each in head.ranges])
        header = LogHeader(head.end_ms if self._is_published else 0, newest_ms, head.skew_ms)
        name = generation.log_name(head.number, head.log_objects + 1)
        head.total_bytes += write_object(self._store, name, [header.encode(), *self._blocks])
        head.log_objects += 1
        self._blocks, self._blocks_bytes = [], 0

    def _complete_times(self) -> list[int]:
        """Return the Unix time up to which each partition is stored; log time never decreases."""
        return [
            each.to_unix_ms(max(each.last.time_ms, self._complete_ms.get(number, 0)))
            for number, each in enumerate(self.head.ranges)
        ]

    def _skew_ms(self, poll: Poll) -> int:
        """Return an upper bound on the difference between the partitions' clocks."""
        readings = [
            (log_range.to_unix_ms(replica.complete_ms), replica.node)
            for number, log_range in enumerate(self.head.ranges)
            if (replica := poll.confirmed(number)) and replica.complete_ms is not None
        ]
        if len(readings) < 2:
            return 0
        fastest = max([time_ms - node.earliest_ms for time_ms, node in readings])
        slowest = min([time_ms - node.latest_ms for time_ms, node in readings])
        return max(0, round(fastest - slowest)) + 1

    # --- publishing --------------------------------------------------------------------------

    def publish(self, is_following: bool, gap_ms: int = 0, is_temporary: bool = False) -> None:
        """Store the head, and report its positions and time to the nodes.

        With `is_following`, they keep all later entries. `gap_ms` is the time of the last gap.
        """
        self._store_blocks()
        generation.write_head(self._store, self.head)
        if not self._is_published:  # before the hold moves on: the previous generation needs it
            generation.check_objects_exist(self._store, self.head)
            generation.mark_complete(self._store, self.head.number)
        if is_following:
            self.nodes.broadcast(*self._hold("follow", 0))
        if not self._is_published:
            self._is_published = True
            self.release_base_hold()
        if not is_temporary:
            self.nodes.broadcast("STORED", self.head.end_ms, int(is_following), gap_ms)

    def discard(self) -> None:
        """Undo a base that will not be published, as far as the store allows."""
        self.release_base_hold()
        with suppress(BackupError):
            if self.head.number in generation.find_generations(self._store)[1]:
                generation.delete_generation(self._store, self.head.number)

    def release_base_hold(self) -> None:
        """Let the nodes drop the entries that they keep for this unpublished generation."""
        self.nodes.broadcast("HOLD", f"base-{self.head.backup_id}", 0)

    def _hold(self, kind: str, seconds: int) -> tuple[object, ...]:
        pairs = [(number, each.last.entry) for number, each in enumerate(self.head.ranges)]
        if len(pairs) >= self._partitions:
            pairs.append((CHILDREN, SPLIT_OFF.entry))
        name = f"{kind}-{self.head.backup_id}"
        return ("HOLD", name, seconds, *[word for pair in pairs for word in pair])


def _preference(replica: ReplicaStatus) -> tuple[int, int]:
    return replica.node.link.failed_downloads, -replica.snapshot_index


def _parts(snapshot: RemoteSnapshot, log_range: LogRange) -> Iterator[list[bytes]]:
    """Yield the chunks of each object of a snapshot, and note them in `log_range`."""
    chunks: list[bytes] = []
    size = 0
    for number, chunk in enumerate(snapshot.chunks()):
        log_range.add_snapshot_chunk(snapshot.name.index, snapshot.name.term, chunk, number)
        chunks.append(chunk)
        size += len(chunk)
        if size >= OBJECT_BYTES:
            yield chunks
            chunks, size = [], 0
    if chunks:
        yield chunks


def _leaderless(partitions: list[int], poll: Poll) -> str:
    if not poll.nodes:
        return "; ".join(poll.problems)
    shown = number_ranges(partitions)
    causes = f" ({'; '.join(poll.problems)})" if poll.problems else ""
    return (
        f"no leader is reachable for partition {shown}{causes}. Start the nodes that are "
        "down. If one of two sites is lost, run respkv cluster takeover. If most of the data "
        "directories are lost, stop the other nodes and use respkv restore --from-dir"
    )
