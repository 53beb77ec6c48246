"""Cluster mode: one SCAN call, and whether its scan covers partitions that this node has lost.

See "Listing all keys" in cluster/DESIGN.md.
"""

from collections.abc import Callable
from functools import partial

from respkv.base.clock import Clock
from respkv.data.commands.common.scan_options import ScanOptions, parse_cursor
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.cluster.view import ClusterView
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.routing.leader_rpc import HAS_OMITTED, LeaderRpc
from respkv.server.node.routing.reply_order import ReplyOrder
from respkv.server.node.routing.scan import KeyShares, ScanPage, share_of
from respkv.server.node.routing.scan_history import NodeScan, Scanner, decode_scan, pattern_id_of


class ScanCall:
    """Call `parse`, then `choose_share`, and then `page`."""

    def __init__(
        self,
        view: ClusterView,
        shares: KeyShares,
        calls: LeaderRpc,
        clock: Clock,
        client: ReplyOrder,
        host: str,
    ) -> None:
        self._view = view
        self._shares = shares
        self._calls = calls
        self._clock = clock
        self._client = client
        self._scanner = client.scanner = client.scanner or Scanner(host, client.map_ms)
        self._cursor = 0
        self._only_slot: int | None = None  # that the pattern can match
        self._pattern_id = 0
        self._added = 0  # the share of lost partitions
        self._unanswered: set[int] = set()
        self._scans: dict[int, list[NodeScan]] = {}  # by master, unless it could not tell

    def parse(self, argv: Argv) -> None:
        """Read the cursor and the pattern; raises `CommandError` as SCAN does."""
        options = ScanOptions(parse_cursor(argv[1]), explains_novalues=True)
        options.parse(argv, 2, accepts_type=True)
        self._cursor, self._only_slot = options.cursor, options.only_slot()
        patterns = [argv[at + 1] for at in range(2, len(argv), 2) if argv[at].upper() == b"MATCH"]
        self._pattern_id = pattern_id_of(patterns[-1] if patterns else b"*")

    def choose_share(self, done: Callable[[], None]) -> None:
        """Call `done`; if a scan begins after a loss, first ask the other masters for theirs."""
        view = self._view
        if self._cursor or not self._lost():
            done()
            return
        led = {view.live_leader(each): each for each in range(view.partitions)}
        led.pop(view.own_number, None)
        self._unanswered = {*led}
        for master, partition in led.items():
            answered = partial(self._handle_scans, master, done)
            client = InternalClient(0, answered, partial(answered, None))
            self._calls.run(partition, [HAS_OMITTED, b"SCAN", b"%d" % self._pattern_id], client)
        if not led:
            done()

    def page(self) -> ScanPage:
        """Return what this call visits."""
        return self._shares.page(self._cursor, self._only_slot, self._pattern_id, self._added)

    def note_end(self) -> None:
        """Record that the client has got its last page from this node."""
        self._scanner.pattern_id = self._pattern_id
        self._scanner.finished_ms = self._clock.monotonic_ms()
        self._scanner.speaks_for_host = self._lost() == self._shares.lost_since(None)

    def _lost(self) -> list[int]:
        """Return the partitions that the client may still expect here."""
        return self._shares.lost_since(self._client.map_ms if self._client.has_map else None)

    def _handle_scans(self, master: int, done: Callable[[], None], reply: Reply) -> None:
        now_ms = self._clock.monotonic_ms()
        if isinstance(reply, list):
            scans = [decode_scan(each, now_ms) for each in reply[1]]
            history = self._shares.history
            self._scans[master] = history.unfinished(self._scanner, self._pattern_id, scans)
        self._unanswered.remove(master)
        if not self._unanswered:
            missed = [each for each in self._lost() if self._may_miss(each, now_ms)]
            self._added = share_of(missed, self._view.layout)
            done()

    def _may_be_in_map(self, partition: int) -> bool:
        """Return whether the client's slot map is likely to name this node for a lost partition."""
        is_preferred = self._view.preferred[partition] == self._view.own_number
        return is_preferred or partition in self._shares.lost_since(self._client.map_ms)

    def _may_miss(self, partition: int, now_ms: int) -> bool:
        """Return whether the client may not get a lost partition's keys from its new master."""
        master = self._view.live_leader(partition)
        if master not in self._scans:
            return True
        if self._only_slot is not None and self._may_be_in_map(partition):
            return True  # it may ask only the master that its map names for the hash tag
        slots = share_of([partition], self._view.layout)
        if any(slots & ~scan.share for scan in self._scans[master]):
            return True
        scans = [scan for each in self._scans.values() for scan in each]
        return self._shares.history.may_skip(master, self._pattern_id, scans, now_ms)
