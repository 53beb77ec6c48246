"""Cluster mode: the partitions whose keys this node reports, and the part that a SCAN call visits.

A *share* is a set of slots, as a bit mask. See "Listing all keys" in
cluster/DESIGN.md.
"""

from collections.abc import Callable
from typing import Any, Final
from zlib import crc32

from respkv.base.clock import Clock
from respkv.base.steps import Steps
from respkv.data.commands.common.scan_cursor import EXTENDED, SHARE_IDS, ScanCursor, decode_cursor
from respkv.data.keyspace.slots import SLOTS, Layout
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.replica import Replica
from respkv.server.node.routing.scan_history import SCAN_MS, NodeScan, ScanHistory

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

    def reply(self, page: Any, on_end: Callable[[], None]) -> Reply:
        """Turn the partition's reply into the node's; call `on_end` if it is the last page."""
        if isinstance(page, SteppedReply):
            return SteppedReply(self._replying(page.steps, on_end), page.held, page.looks_up)
        if not isinstance(page, (list, tuple)):
            return page
        position, layout = int(page[0]), self._layout
        partition = self.partition if position else self._following
        if partition is None:
            cursor = 0
            on_end()
        elif self._share_id is None:
            cursor = position * layout.initial + partition
        else:
            following = ScanCursor(layout.slots[partition], position, self._share_id)
            cursor = following.encode(layout.initial)
        return [b"%d" % cursor, page[1]]

    def _replying(self, steps: Steps[Reply], on_end: Callable[[], None]) -> Steps[Reply]:
        return self.reply((yield from steps), on_end)


class KeyShares:
    """This node's current share, the slots that it has lately lost, and the shares of scans."""

    def __init__(self, view: ClusterView, replicas: dict[int, Replica], clock: Clock) -> None:
        self.losses = 0  # how often this node has ceased to be the master of slots with keys
        self.history = ScanHistory()
        self._started_ms = clock.monotonic_ms()
        self._view = view
        self._replicas = replicas
        self._clock = clock
        self._by_id: dict[int, int] = {}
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

    def lost_since(self, since_ms: int | None) -> list[int]:
        """Return the partitions that have left this node since then, or (None) in `SCAN_MS`.

        It does not know what it led before it started, and assumes its preferred partitions.
        """
        view, lost = self._view, 0
        if since_ms is None or since_ms <= self._started_ms:
            preferred = [each for each, at in enumerate(view.preferred) if at == view.own_number]
            lost = share_of(preferred, view.layout)
        for share, at_ms in self._lost_ms.items():
            if since_ms is None or since_ms <= at_ms:
                lost |= share
        return self._elsewhere(lost)

    def _elsewhere(self, share: int) -> list[int]:
        """Return the partitions of a share that have another master."""
        layout = self._view.layout
        share &= ~share_of(self._named_now(), layout)
        return [each for each in range(layout.count) if share >> layout.slots[each].start & 1]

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
                self._lost_ms[share_of([partition], layout)] = self._clock.monotonic_ms()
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
        lost = 0
        for share in self._within_listing(self._lost_ms):
            lost |= share
        return self._elsewhere(lost)

    def note_listing(self, command: bytes, partitions: list[int]) -> None:
        """Record that KEYS or DBSIZE covers these partitions, and so omits the others."""
        omitted_ms = self._within_listing(self._omitted_ms.get(command, {}))
        omitted = _EVERY_SLOT & ~share_of(partitions, self._view.layout)
        self._omitted_ms[command] = omitted_ms | {omitted: self._clock.monotonic_ms()}

    def has_just_omitted(self, command: bytes, partition: int) -> bool:
        """Return whether a client that is still listing keys may have missed a partition here."""
        slots = share_of([partition], self._view.layout)
        omitted = self._within_listing(self._omitted_ms.get(command, {}))
        return any([share & slots for share in omitted])

    def _within_listing(self, times_ms: dict[int, int]) -> dict[int, int]:
        since_ms = self._clock.monotonic_ms() - LISTING_MS
        return {share: at_ms for share, at_ms in times_ms.items() if at_ms > since_ms}

    def tick(self) -> None:
        """Forget old losses."""
        self.note_losses()
        if self._lost_ms:
            since_ms = self._clock.monotonic_ms() - SCAN_MS
            self._lost_ms = {lost: at for lost, at in self._lost_ms.items() if at > since_ms}

    def encoded_scans(self, pattern_id: int) -> list[bytes]:
        """Return the recent scans of this node, for a peer."""
        now_ms = self._clock.monotonic_ms()
        return [scan.encode(now_ms) for scan in self.history.recent(pattern_id, now_ms)]

    def page(self, number: int, only_slot: int | None, pattern_id: int, added: int) -> ScanPage:
        """Return what a SCAN with this cursor visits, if its pattern matches one slot or any.

        `added` is the share that a scan covers besides this node's own.
        """
        view = self._view
        cursor = decode_cursor(number, view.layout.initial)
        share, matching = share_of(list({*self._maybe_named()}), view.layout) | added, _EVERY_SLOT
        now_ms = self._clock.monotonic_ms()
        if only_slot is not None:
            matching = share_of([view.partition_of_slot[only_slot]], view.layout)
        if 0 < number < EXTENDED and view.partitions == view.layout.initial:
            if cursor.position:
                share |= 1 << cursor.slots.start
            return ScanPage(view, cursor, share & matching, None)
        if number:  # an unknown id is from another node, or from before a restart
            share |= self._by_id.get(cursor.share_id, _EVERY_SLOT)
            self.history.note_page(pattern_id, cursor.share_id, now_ms)
            return ScanPage(view, cursor, share & matching, cursor.share_id)
        share_id = 1 + crc32(share.to_bytes(SLOTS // 8)) % (SHARE_IDS - 1)
        known = self._by_id.setdefault(share_id, share)
        if known == share:
            share = known  # so that the history holds its 2 KiB only once
        else:
            self._by_id[share_id] |= share
        scan = NodeScan(now_ms, now_ms, share, view.key_reporters())
        self.history.note_begun(pattern_id, share_id, scan)
        return ScanPage(view, cursor, share & matching, share_id)


def _is_known_empty(replica: Replica) -> bool:
    """Return whether no listing can miss a key of this partition, as in a new cluster."""
    is_current = replica.applied_index >= replica.raft.last_index - 1  # but for a leader's no-op
    return is_current and not (replica.is_ahead or replica.keyspace.databases[0].size())


def share_of(partitions: list[int], layout: Layout) -> int:
    """Return the slots of distinct partitions."""
    ranges = [layout.slots[partition] for partition in partitions]
    return sum([(1 << slots.stop) - (1 << slots.start) for slots in ranges])


def _next_partition(view: ClusterView, share: int, slot: int) -> int | None:
    """Return the partition of the share's first slot from `slot` on."""
    rest = share >> slot
    return view.partition_of_slot[slot + (rest & -rest).bit_length() - 1] if rest else None
