"""Consistency check: detects diverged replicas by comparing the digests of their snapshots.

Digests are comparable only for the same entry, so followers take a checkpoint at the index that the
leader announces. A replica that differs from a majority of the voters is marked as diverged, and
serves nothing until it has installed the leader's snapshot. If digests differ and there is no
majority yet, the leader starts another comparison immediately.
"""

import logging
from collections import Counter
from collections.abc import Callable

from respkv.base.groups import group_name
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.manager import SnapshotManager

logger = logging.getLogger("respkv")


class SnapshotReport:
    """A node's report on its snapshots of one partition."""

    def __init__(self, begun: int = 0, index: int = 0, digest: str = "") -> None:
        self.begun = begun  # index of the snapshot in progress
        self.index = index  # index of the last durable snapshot
        self.digest = digest


class ConsistencyChecker:
    """Exchanges and compares snapshot digests for all partitions of one node."""

    def __init__(
        self,
        own_number: int,
        replicas: dict[int, Replica],
        managers: dict[int, SnapshotManager],
        broadcast: Callable[[], None],
    ) -> None:
        """`broadcast` sends the result of `report` to the peers."""
        self._own_number = own_number
        self._replicas = replicas
        self._managers = managers
        self._broadcast = broadcast
        self._reports: dict[int, dict[int, SnapshotReport]] = {}  # by partition and node

    def report(self) -> dict[str, list[int | str]]:
        """Return this node's report: [begun index, durable index, digest] by partition."""
        own = {
            partition: reports.get(self._own_number) for partition, reports in self._reports.items()
        }
        return {str(at): [one.begun, one.index, one.digest] for at, one in own.items() if one}

    def begun(self, partition: int, index: int) -> None:
        """Announce that this node takes a digest at the entry that it has just applied."""
        self._report_of(partition, self._own_number).begun = index
        self._broadcast()

    def durable(self, partition: int, index: int, digest: str) -> None:
        """Record, announce and compare the digest of a snapshot that is now durable."""
        if partition not in self._replicas:
            return  # the replica has been removed from this node since
        own = self._report_of(partition, self._own_number)
        own.index, own.digest = index, digest
        self._broadcast()
        self._compare(partition)

    def handle_report(self, number: int, peer_report: dict[str, list[int | str]]) -> None:
        """Handle the `report` of the peer with node number `number`."""
        for partition, (begun, index, digest) in peer_report.items():
            at = int(partition)
            if at not in self._replicas:
                continue
            reports = self._reports.setdefault(at, {})
            known = reports.get(number, SnapshotReport())
            reports[number] = SnapshotReport(int(begun), int(index), str(digest))
            if begun != known.begun and self._replicas[at].raft.leader_id == number:
                self._managers[at].follow_digest(int(begun))
            if index != known.index:
                self._compare(at)

    def _report_of(self, partition: int, number: int) -> SnapshotReport:
        return self._reports.setdefault(partition, {}).setdefault(number, SnapshotReport())

    def _compare(self, partition: int) -> None:
        """Compare the digests of the voters that have reported the newest snapshot index."""
        replica, reports = self._replicas[partition], self._reports[partition]
        voters = replica.raft.voters
        newest = max(reports[number].index for number in reports)
        digest_of = {
            number: reports[number].digest
            for number in voters
            if number in reports and reports[number].index == newest
        }
        if len(set(digest_of.values())) < 2:
            return
        majority_digest, count = Counter(digest_of.values()).most_common(1)[0]
        if count * 2 <= len(voters):
            logger.error(
                "%s: nodes %s have different states as of entry %d; the next snapshots "
                "will show which is correct",
                group_name(partition),
                ", ".join(map(str, sorted(digest_of))),
                newest,
            )
            self._managers[partition].request_digest()
        elif digest_of.get(self._own_number, majority_digest) != majority_digest:
            logger.error(
                "%s: this node's state at entry %d differs from that of most voters; "
                "the partition is unavailable here until the leader's snapshot is installed",
                group_name(partition),
                newest,
            )
            reports[self._own_number] = SnapshotReport()
            manager = self._managers[partition]
            manager.outvoted.keep(manager.live_bytes())
            replica.mark_diverged()
