"""The leader's progress tracker: follower state, and quorums over match indexes and read rounds."""

from respkv.replication.consensus.configuration import Configuration
from respkv.replication.consensus.progress import Progress


class Electorate:
    """One voter set that decides by majority: followers and, unless it was removed, the leader."""

    def __init__(self, followers: list[Progress], has_leader: bool) -> None:
        self.followers = followers
        self._has_leader = has_leader

    def majority(self, reached: list[int], own: int) -> int:
        """Return the highest value reached by a majority, given the followers' and the leader's."""
        if self._has_leader:
            reached.append(own)
        reached.sort()
        return reached[(len(reached) - 1) // 2]

    def majority_match(self, own: int) -> int:
        """Return the `majority` of the match indexes, without allocating."""
        highest = own if self._is_on_majority(own, own) else 0
        for each in self.followers:
            if each.match > highest and self._is_on_majority(each.match, own):
                highest = each.match
        return highest

    def _is_on_majority(self, index: int, own: int) -> bool:
        margin = 0
        if self._has_leader:
            margin = 1 if own >= index else -1
        for each in self.followers:
            margin += 1 if each.match >= index else -1
        return margin > 0


class Followers:
    """The progress of every voter and learner except the leader; empty on a non-leader."""

    def __init__(self, node_id: int) -> None:
        self.progress: dict[int, Progress] = {}
        self.all: list[Progress] = []  # its values, which are faster to iterate
        self._node_id = node_id
        self._electorates: list[Electorate] = []

    def configure(self, configuration: Configuration, next_index: int) -> None:
        """Apply a configuration change; replication to a new member starts at `next_index`."""
        peers = [*configuration.all_voters(), *configuration.learners]
        for peer in list(self.progress):
            if peer not in peers:
                del self.progress[peer]
        for peer in peers:
            if peer != self._node_id and peer not in self.progress:
                self.progress[peer] = Progress(peer, next_index)
        self.all = list(self.progress.values())
        self._electorates = [
            Electorate(
                [self.progress[voter] for voter in voters if voter != self._node_id],
                self._node_id in voters,
            )
            for voters in configuration.electorates()
        ]

    def clear(self) -> None:
        """Discard all progress when leadership begins or ends."""
        self.progress, self.all = {}, []
        self._electorates = []

    def majority_match(self, own: int) -> int:
        """Return the highest index that is durable on a quorum; `own` is the leader's durable
        index.

        During joint consensus a quorum is a majority of each voter set.
        """
        lowest = -1
        for electorate in self._electorates:
            index = electorate.majority_match(own)
            if lowest < 0 or index < lowest:
                lowest = index
        return lowest

    def majority_round(self, last: int, match_min: int = 0) -> int:
        """Return the latest read round that a quorum has acknowledged.

        With `match_min`, only voters whose log is durable up to that index count. Leases need this:
        after a restart, a voter knows that it may have made a promise only if the term is on its
        disk.
        """
        lowest = last if self._electorates else 0
        for electorate in self._electorates:
            answered = [
                each.round_acknowledged if each.match >= match_min else 0
                for each in electorate.followers
            ]
            lowest = min(lowest, electorate.majority(answered, last))
        return lowest

    def pop_active(self) -> dict[int, bool]:
        """Return which members have been active since the last call, and reset the flags."""
        active = {peer: progress.recently_active for peer, progress in self.progress.items()}
        active[self._node_id] = True
        for progress in self.progress.values():
            progress.recently_active = False
        return active
