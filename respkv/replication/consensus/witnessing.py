"""Lets a follower that waits for a snapshot complete the quorum that the snapshot needs.

1. After a power loss under `appendfsync everysec` or `no`, a follower may have applied entries that
   its leader lacks. It asks that leader for a snapshot beyond them, and can store nothing until then.
2. The leader can take none until it commits. So its heartbeats name one entry that is on its disk.
3. The follower becomes a *witness* of that entry: it durably promises to vote as if it had stored it
   (`Raft.promise`). Every later leader then has the entry, so a witness counts towards its commit.
"""

from respkv.replication.consensus.followers import Followers


class Witnessing:
    """One member's requests for a snapshot and for witnesses. Neither outlasts the term."""

    def __init__(self, followers: Followers) -> None:
        self.wanted_snapshot = 0  # the lowest index of one that helps this follower; 0: none
        self.request = 0  # the entry that the leader wants witnessed; 0: none
        self._followers = followers

    def end_term(self) -> None:
        """Forget both requests, because the next leader may have the entries."""
        self.wanted_snapshot = self.request = 0

    def announced(self, persisted_index: int) -> int:
        """As the leader, return the request that heartbeats carry, or 0."""
        return self.request if self.request <= persisted_index else 0

    def receive(self, request: int) -> None:
        """Accept the request in a heartbeat, unless this follower can store the entry."""
        self.request = request if self.wanted_snapshot else 0

    def witnessed(self, term: int, promised_end: tuple[int, int]) -> int:
        """As a follower, return the requested entry if it has made the promise, or else 0."""
        return self.request if self.request and promised_end == (term, self.request) else 0

    def wanted_by_peers(self) -> int:
        """As the leader, return the highest `wanted_snapshot` of the followers."""
        return max([0, *[each.wanted_snapshot for each in self._followers.all]])

    def holders(self) -> dict[int, bool]:
        """Return whether each follower has stored or witnessed the requested entry."""
        index = self.request
        return {at.peer: at.match >= index or at.witnessed == index for at in self._followers.all}
