"""What a leader knows of its followers, and how far a majority of the voters has got."""

from respkv.consensus.configuration import Configuration
from respkv.consensus.progress import Progress


class Electorate:
    """Voters of whom a majority decides: some followers, and mostly the leader too."""

    def __init__(self, followers: list[Progress], has_leader: bool) -> None:
        self.followers = followers
        self._has_leader = has_leader

    def majority(self, reached: list[int], own: int) -> int:
        """Return the highest number that a majority has reached, given those of the followers."""
        if self._has_leader:
            reached.append(own)
        reached.sort()
        return reached[(len(reached) - 1) // 2]


class Followers:
    """Progress of all voters and learners but the leader itself; empty unless this member leads."""

    def __init__(self, node_id: int) -> None:
        self.progress: dict[int, Progress] = {}
        self._node_id = node_id
        self._electorates: list[Electorate] = []

    def configure(self, configuration: Configuration, next_index: int) -> None:
        """Follow a change of members; a new member is sent the log from `next_index` on."""
        peers = [*configuration.all_voters(), *configuration.learners]
        for peer in list(self.progress):
            if peer not in peers:
                del self.progress[peer]
        for peer in peers:
            if peer != self._node_id and peer not in self.progress:
                self.progress[peer] = Progress(next_index)
        self._electorates = [
            Electorate(
                [self.progress[voter] for voter in voters if voter != self._node_id],
                self._node_id in voters,
            )
            for voters in configuration.electorates()
        ]

    def clear(self) -> None:
        """Forget all: a term has ended."""
        self.progress = {}
        self._electorates = []

    def majority_match(self, own: int) -> int:
        """Return the last index that a majority holds durably; `own` is the leader's last one.

        Where several electorates decide together, a majority of each holds it.
        """
        lowest = -1
        for electorate in self._electorates:
            index = electorate.majority([each.match for each in electorate.followers], own)
            if lowest < 0 or index < lowest:
                lowest = index
        return lowest

    def majority_round(self, last: int, match_min: int = 0) -> int:
        """Return the latest read round that a majority of voters has answered.

        With `match_min`, only voters that hold the log durably up to that index count. A lease
        needs this: a voter remembers a term, and that it may have promised in it, only once the
        term is on disk.
        """
        lowest = last if self._electorates else 0
        for electorate in self._electorates:
            answered = [
                each.round_acknowledged if each.match >= match_min else 0
                for each in electorate.followers
            ]
            lowest = min(lowest, electorate.majority(answered, last))
        return lowest

    def take_heard(self) -> dict[int, bool]:
        """Return which members were heard from since the last call."""
        heard = {peer: progress.heard_lately for peer, progress in self.progress.items()}
        heard[self._node_id] = True
        for progress in self.progress.values():
            progress.heard_lately = False
        return heard
