"""Cluster mode: tells a client that is halfway through the masters from one that begins a scan.

Both send SCAN 0. Only the first needs the partitions that this node has lately lost, and only the
other masters know that it has been there. See "Listing all keys" in cluster/DESIGN.md.
"""

from typing import Final, NamedTuple
from zlib import crc32

from respkv.data.keyspace.slots import SLOTS

SCAN_MS: Final = 600_000  # the time that a client may take to begin its scans of all masters
NEXT_MASTER_MS: Final = 1_000  # from a client's last page of one master to its first of the next
PATTERN_IDS: Final = 4_096
HOSTS_MAX: Final = 10_000
_SHARE_BYTES: Final = SLOTS // 8


def pattern_id_of(pattern: bytes) -> int:
    """Return what identifies a client's scans on all nodes; its address may differ between them."""
    return crc32(pattern) % PATTERN_IDS


class NodeScan(NamedTuple):
    """A scan of one node. The times are by the monotonic clock of the node that holds this."""

    began_ms: int
    paged_ms: int  # its latest page
    share: int
    masters: frozenset[int]  # when it began

    def encode(self, now_ms: int) -> bytes:
        """Return the form for a peer, with ages in place of the times."""
        numbers = now_ms - self.began_ms, now_ms - self.paged_ms, *sorted(self.masters)
        return self.share.to_bytes(_SHARE_BYTES) + b" ".join([b"%d" % each for each in numbers])


def decode_scan(data: bytes, now_ms: int) -> NodeScan:
    """Reverse `NodeScan.encode`. A delay makes the scan look later, which can only add keys."""
    began_ago_ms, paged_ago_ms, *masters = map(int, data[_SHARE_BYTES:].split())
    share = int.from_bytes(data[:_SHARE_BYTES])
    return NodeScan(now_ms - began_ago_ms, now_ms - paged_ago_ms, share, frozenset(masters))


class Scanner:
    """What this node knows about the scans of one connection."""

    def __init__(self, host: str, opened_ms: int) -> None:
        self.host = host
        self.opened_ms = opened_ms
        self.speaks_for_host = False  # False if its newer slot map has spared it lost partitions
        self.pattern_id = -1  # of the last scan that it has finished
        self.finished_ms = 0


class ScanHistory:
    """The recent scans of this node, by their pattern."""

    def __init__(self) -> None:
        # The latest scan for each share id and set of masters.
        self._scans: dict[int, dict[tuple[int, frozenset[int]], NodeScan]] = {}
        self._finished_ms: dict[tuple[str, int], int] = {}  # of closed connections

    def recent(self, pattern_id: int, now_ms: int) -> list[NodeScan]:
        """Return the scans whose clients may still be going from master to master."""
        scans = self._scans.get(pattern_id, {}).values()
        return [scan for scan in scans if scan.paged_ms > now_ms - SCAN_MS]

    def note_begun(self, pattern_id: int, share_id: int, scan: NodeScan) -> None:
        """Record a SCAN 0."""
        known, since_ms = self._scans.get(pattern_id, {}), scan.began_ms - SCAN_MS
        kept = {key: each for key, each in known.items() if each.paged_ms > since_ms}
        self._scans[pattern_id] = kept | {(share_id, scan.masters): scan}

    def note_page(self, pattern_id: int, share_id: int, now_ms: int) -> None:
        """Record a later page. A cursor names only the share, so it counts for the latest scan."""
        scans = self._scans.get(pattern_id, {})
        if keys := [key for key in scans if key[0] == share_id]:
            latest = max(keys, key=lambda key: scans[key].began_ms)
            scans[latest] = scans[latest]._replace(paged_ms=now_ms)

    def note_closed(self, scanner: Scanner) -> None:
        """Let the host's next connection count as the same client."""
        if not scanner.speaks_for_host:
            return
        key = scanner.host, scanner.pattern_id
        self._finished_ms[key] = max(self._finished_ms.pop(key, 0), scanner.finished_ms)
        if len(self._finished_ms) > HOSTS_MAX:
            del self._finished_ms[next(iter(self._finished_ms))]

    def unfinished(
        self, scanner: Scanner, pattern_id: int, scans: list[NodeScan]
    ) -> list[NodeScan]:
        """Return those scans of another node that began after the client last finished one here."""
        finished_ms = self._finished_ms.get((scanner.host, pattern_id))
        if scanner.pattern_id == pattern_id:
            finished_ms = scanner.finished_ms
        elif finished_ms is None or finished_ms > scanner.opened_ms:  # that was another client
            return scans
        return [scan for scan in scans if scan.began_ms >= finished_ms]

    def may_skip(self, master: int, pattern_id: int, scans: list[NodeScan], now_ms: int) -> bool:
        """Return whether the client of these scans is coming here, and does not know a master.

        If it has paused, and this node was scanned without that master too, it was probably done.
        """
        was_here = any(master not in scan.masters for scan in self.recent(pattern_id, now_ms))
        return any(
            master not in scan.masters and (not was_here or scan.paged_ms > now_ms - NEXT_MASTER_MS)
            for scan in scans
        )
