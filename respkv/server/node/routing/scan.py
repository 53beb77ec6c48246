"""Cluster mode: the partitions whose keys this node reports, and the part that a SCAN call visits.

A *share* is a set of slots, as a bit mask. See "Listing all keys" in
cluster/DESIGN.md.
"""

from collections import deque
from typing import Any, Final
from zlib import crc32

from respkv.base.clock import Clock
from respkv.base.steps import Steps
from respkv.data.commands.common.scan_cursor import EXTENDED, SHARE_IDS, ScanCursor, decode_cursor
from respkv.data.keyspace.slots import SLOTS, Layout
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.replica import Replica

OVERLAP_TICKS: Final = 3  # nodes do not learn of a topology at the same instant
LOST_SCANNED_MS: Final = 600_000  # SCAN covers lost slots this long, for clients with a stale map
LISTING_MS: Final = 10_000  # the time that a client may take to send KEYS or DBSIZE to all masters
_EVERY_SLOT: Final = (1 << SLOTS) - 1


class ScanPage:
    """One SCAN call on one partition. A `share_id` of None selects plain cursors."""

    def __init__(
        self, view: ClusterView, cursor: ScanCursor, share: int, share_id: int | None
    ) -> None:
        self._layout = view.layout
        self._share_id = share_id
        self.partition = _next_partition(view, share, cursor.slots.start)  # None: the scan is over
        slots = range(SLOTS) if self.partition is None else view.layout.slots[self.partition]
        self.position = cursor.position if slots == cursor.slots else 0
        self._following = _next_partition(view, share, slots.stop)

    def reply(self, page: Any) -> Reply:
        """Turn the partition's reply into the node's."""
        if isinstance(page, SteppedReply):
            return SteppedReply(self._replying(page.steps), page.held, page.looks_up)
        if not isinstance(page, (list, tuple)):
            return page
        position, layout = int(page[0]), self._layout
        partition = self.partition if position else self._following
        if partition is None:
            cursor = 0
        elif self._share_id is None:
            cursor = position * layout.initial + partition
        else:
            following = ScanCursor(layout.slots[partition], position, self._share_id)
            cursor = following.encode(layout.initial)
        return [b"%d" % cursor, page[1]]

    def _replying(self, steps: Steps[Reply]) -> Steps[Reply]:
        return self.reply((yield from steps))


class KeyShares:
    """This node's current share, the slots that it has lately lost, and the shares of scans."""

    def __init__(self, view: ClusterView, replicas: dict[int, Replica], clock: Clock) -> None:
        self.losses = 0  # how often this node has ceased to be the master of slots with keys
        self._view = view
        self._replicas = replicas
        self._clock = clock
        self._by_id: dict[int, int] = {}
        self._recent: deque[int] = deque(maxlen=OVERLAP_TICKS)  # a share for each tick
        self._lost_ms: dict[int, int] = {}  # the time of each loss, by the share that was lost
        self._omitted_ms: dict[bytes, dict[int, int]] = {}  # by command, then like `_lost_ms`
        self._named = self._maybe_named()  # as of the last `note_losses`
        self._known_partitions = view.partitions  # likewise
        self._masters = view.key_reporters()  # likewise
        self._new_master_until_ms = 0

    def local(self) -> list[int]:
        """Return the partitions with a replica on this node, also a child that is not open yet."""
        view = self._view
        children = range(view.layout.initial, view.partitions)
        expected = [child for child in children if view.own_number in view.voters[child]]
        return sorted({*self._replicas, *expected})

    def reported(self) -> list[int]:
        """Return the partitions that KEYS and DBSIZE cover here. Each has exactly one such node."""
        return self._named_now()

    def _named_now(self) -> list[int]:
        """Return the partitions whose master this node is in CLUSTER SLOTS."""
        own = self._view.own_number
        return [partition for partition, shown in enumerate(self._view.shown) if shown == own]

    def _maybe_named(self) -> list[int]:
        """Return the partitions whose master this node may be in the CLUSTER SLOTS of any node.

        Voters name the target of a leadership transfer before it has won. After a restart, the
        stored vote shows where this node may have been the leader.
        """
        return self._named_now() + [
            number
            for number, replica in self._replicas.items()
            if replica.raft.vote == replica.raft.node_id and not replica.raft.leader_id
        ]

    def _fixed(self) -> list[int]:
        view = self._view
        voters = {number: list(view.voters[number]) for number in self.local()}
        for number, replica in self._replicas.items():
            voters[number] = replica.raft.voters or voters[number]
        own = view.own_number
        return [each for each in voters if view.fixed_reporter(each, voters[each]) == own]

    def _scanned(self) -> int:
        """Return the share of a scan that begins now. Shares may overlap, but leave no gap."""
        layout = self._view.layout
        share = _share_of(list({*self._maybe_named(), *self._fixed()}), layout)
        for lost in self._lost_ms:  # the replica may have left this node
            share |= lost
        return share

    def note_losses(self) -> None:
        """Record the partitions that have another master now; call it when a leader changes."""
        named, layout = self._maybe_named(), self._view.layout
        children = range(self._known_partitions, layout.count)
        had = {*self._named}
        for child in children:
            if layout.parent_of(child) in had:
                had.add(child)
        for partition in sorted(had.difference(named)):
            replica = self._replicas.get(partition)
            if replica is None or not _is_known_empty(replica):
                self._lost_ms[_share_of([partition], layout)] = self._clock.monotonic_ms()
                self.losses += 1
        self._named, self._known_partitions = named, layout.count
        known, self._masters = self._masters, self._view.key_reporters()
        if not self._masters <= known:
            self._new_master_until_ms = self._clock.monotonic_ms() + LISTING_MS

    def has_new_master(self) -> bool:
        """Return whether a node may have become a master while a client was listing keys."""
        return self._clock.monotonic_ms() < self._new_master_until_ms

    def just_lost(self) -> list[int]:
        """Return the partitions that may have left this node while a client was listing keys."""
        lost, layout = 0, self._view.layout
        for share in self._within_listing(self._lost_ms):
            lost |= share
        lost &= ~_share_of(self._named_now(), layout)
        return [each for each in range(layout.count) if lost >> layout.slots[each].start & 1]

    def note_listing(self, command: bytes, partitions: list[int]) -> None:
        """Record that KEYS or DBSIZE covers these partitions, and so omits the others."""
        omitted_ms = self._within_listing(self._omitted_ms.get(command, {}))
        omitted = _EVERY_SLOT & ~_share_of(partitions, self._view.layout)
        self._omitted_ms[command] = omitted_ms | {omitted: self._clock.monotonic_ms()}

    def has_just_omitted(self, command: bytes, partition: int) -> bool:
        """Return whether a client that is still listing keys may have missed a partition here."""
        slots = _share_of([partition], self._view.layout)
        omitted = self._within_listing(self._omitted_ms.get(command, {}))
        return any([share & slots for share in omitted])

    def _within_listing(self, times_ms: dict[int, int]) -> dict[int, int]:
        since_ms = self._clock.monotonic_ms() - LISTING_MS
        return {share: at_ms for share, at_ms in times_ms.items() if at_ms > since_ms}

    def tick(self) -> None:
        """Forget old losses, and remember the current share once partitions have split."""
        self.note_losses()
        if self._lost_ms:
            since_ms = self._clock.monotonic_ms() - LOST_SCANNED_MS
            self._lost_ms = {lost: at for lost, at in self._lost_ms.items() if at > since_ms}
        layout = self._view.layout
        if layout.count > layout.initial:
            self._recent.append(_share_of(self._fixed(), layout))

    def page(self, number: int, only_slot: int | None) -> ScanPage:
        """Return what a SCAN with this cursor visits, if its pattern matches one slot or any."""
        view = self._view
        cursor = decode_cursor(number, view.layout.initial)
        share, matching = self._scanned(), _EVERY_SLOT
        if only_slot is not None:
            matching = _share_of([view.partition_of_slot[only_slot]], view.layout)
        if 0 < number < EXTENDED and view.partitions == view.layout.initial:
            if cursor.position:
                share |= 1 << cursor.slots.start
            return ScanPage(view, cursor, share & matching, None)
        if number:  # an unknown id is from another node, or from before a restart
            share |= self._by_id.get(cursor.share_id, _EVERY_SLOT)
            return ScanPage(view, cursor, share & matching, cursor.share_id)
        for recent in self._recent:
            share |= recent
        share_id = 1 + crc32(share.to_bytes(SLOTS // 8)) % (SHARE_IDS - 1)
        self._by_id[share_id] = self._by_id.get(share_id, 0) | share
        return ScanPage(view, cursor, share & matching, share_id)


def _is_known_empty(replica: Replica) -> bool:
    """Return whether no listing can miss a key of this partition, as in a new cluster."""
    is_current = replica.applied_index >= replica.raft.last_index - 1  # but for a leader's no-op
    return is_current and not (replica.is_ahead or replica.keyspace.databases[0].size())


def _share_of(partitions: list[int], layout: Layout) -> int:
    ranges = [layout.slots[partition] for partition in partitions]
    return sum([(1 << slots.stop) - (1 << slots.start) for slots in ranges])


def _next_partition(view: ClusterView, share: int, slot: int) -> int | None:
    """Return the partition of the share's first slot from `slot` on."""
    rest = share >> slot
    return view.partition_of_slot[slot + (rest & -rest).bit_length() - 1] if rest else None
