"""Finds replicas whose states differ: nodes tell each other the digests of their last snapshots.

Two digests can be compared only if both snapshots are taken at the same entry. So a follower takes
its snapshot at the leader's entry, if that frees about as much of the log. A replica that differs
from most voters is wrong: it serves nothing until it has the leader's snapshot. If states differ
and no majority agrees yet, all replicas take the next snapshot at once.
"""

import logging
from collections import Counter
from collections.abc import Callable

from respkv.replica.replica import Replica
from respkv.replica.snapshots.manager import SnapshotJob, SnapshotKeeper

logger = logging.getLogger("respkv")


class Said:
    """What a node has reported about its snapshots of one partition."""

    def __init__(self, begun: int = 0, index: int = 0, digest: str = "") -> None:
        self.begun = begun  # entry of the snapshot under way
        self.index = index  # entry of the last durable snapshot
        self.digest = digest


class Comparing:
    """All partitions of one node."""

    def __init__(
        self,
        own_number: int,
        replicas: dict[int, Replica],
        keepers: dict[int, SnapshotKeeper],
        tell: Callable[[], None],
    ) -> None:
        """`tell` sends the peers what `told` returns."""
        self._own_number = own_number
        self._replicas = replicas
        self._keepers = keepers
        self._tell = tell
        self._said: dict[int, dict[int, Said]] = {}  # by partition and node

    def told(self) -> dict[str, list[int | str]]:
        """Return what this node reports to its peers about its snapshots."""
        own = {partition: said.get(self._own_number) for partition, said in self._said.items()}
        return {str(at): [one.begun, one.index, one.digest] for at, one in own.items() if one}

    def begun(self, jobs: list[SnapshotJob]) -> None:
        """This node has started to build snapshots."""
        for job in jobs:
            self._of(job.partition, self._own_number).begun = job.index
        self._tell()

    def durable(self, partition: int, index: int, digest: str) -> None:
        """A snapshot of this node is durable."""
        if partition not in self._replicas:
            return  # it has left this node meanwhile
        own = self._of(partition, self._own_number)
        own.index, own.digest = index, digest
        self._tell()
        self._compare(partition)

    def take(self, number: int, told: dict[str, list[int | str]]) -> None:
        """Take a peer's report, which `told` returned there."""
        for partition, (begun, index, digest) in told.items():
            at = int(partition)
            if at not in self._replicas:
                continue
            said = self._said.setdefault(at, {})
            known = said.get(number, Said())
            said[number] = Said(int(begun), int(index), str(digest))
            if begun != known.begun and self._replicas[at].raft.leader_id == number:
                self._keepers[at].leader_begun = int(begun)
            if index != known.index:
                self._compare(at)

    def _of(self, partition: int, number: int) -> Said:
        return self._said.setdefault(partition, {}).setdefault(number, Said())

    def _compare(self, partition: int) -> None:
        """Compare the digests of the voters that have reported the newest entry."""
        replica, said = self._replicas[partition], self._said[partition]
        voters = replica.raft.voters
        newest = max(said[number].index for number in said)
        digest_of = {
            number: said[number].digest
            for number in voters
            if number in said and said[number].index == newest
        }
        if len(set(digest_of.values())) < 2:
            return
        most, count = Counter(digest_of.values()).most_common(1)[0]
        if count * 2 <= len(voters):
            logger.error(
                "partition %d: nodes %s have different states as of entry %d; the next snapshots "
                "tell which is right",
                partition,
                ", ".join(map(str, sorted(digest_of))),
                newest,
            )
            self._keepers[partition].is_wanted = True
        elif digest_of.get(self._own_number, most) != most:
            logger.error(
                "partition %d: this node's state at entry %d differs from that of most voters, so "
                "it serves nothing of the partition until it has the leader's snapshot",
                partition,
                newest,
            )
            said[self._own_number] = Said()
            replica.distrust()
