"""The leases that a leader has granted to followers; "Leases" in DESIGN.md has the rules."""

from respkv.replication.consensus.election_timer import SHORT_PROMISE_TICKS
from respkv.replication.consensus.progress import Progress


class Grants:
    """The *holders*: followers that may have a lease. A removed voter stays one until that ends."""

    def __init__(self) -> None:
        self.holders: list[Progress] = []  # exactly those with `lease_ticks`

    def add(self, progress: Progress, floor: int) -> None:
        """Begin or renew a lease, which counts once the follower's log reaches `floor`."""
        if not progress.lease_ticks:
            self.holders.append(progress)
        progress.lease_ticks, progress.lease_floor = SHORT_PROMISE_TICKS, floor

    def received(self, index: int) -> int:
        """Return the highest index up to this one that every holder has received."""
        for holder in self.holders:
            index = min(index, holder.receipt)
        return index

    def tick(self) -> bool:
        """Count a tick of each lease; return whether one has ended."""
        count = len(self.holders)
        for holder in self.holders:
            holder.lease_ticks -= 1
        self.holders = [holder for holder in self.holders if holder.lease_ticks]
        return len(self.holders) < count

    def end_term(self) -> None:
        """Forget the holders, as this member commits nothing more. Its promise to them remains."""
        self.holders = []
