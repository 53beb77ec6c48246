"""What a leader knows of its followers, and how far a majority of the voters has got."""

from respkv.consensus.configuration import Configuration
from respkv.consensus.progress import Progress


class Followers:
    """Progress of all voters and learners but the leader itself; empty unless this member leads."""

    def __init__(self, node_id: int) -> None:
        self.progress: dict[int, Progress] = {}
        self._node_id = node_id

    def configure(self, configuration: Configuration, next_index: int) -> None:
        """Follow a change of members; a new member is sent the log from `next_index` on."""
        peers = [*configuration.all_voters(), *configuration.learners]
        for peer in list(self.progress):
            if peer not in peers:
                del self.progress[peer]
        for peer in peers:
            if peer != self._node_id and peer not in self.progress:
                self.progress[peer] = Progress(next_index)

    def majority_match(self, electorates: list[list[int]], own: int) -> int:
        """Return the last index that a majority holds durably; `own` is the leader's last one.

        Where several electorates decide together, a majority of each holds it.
        """
        held = {peer: progress.match for peer, progress in self.progress.items()}
        held[self._node_id] = own
        return _majority(electorates, held)

    def majority_round(self, electorates: list[list[int]], last: int, match_min: int = 0) -> int:
        """Return the latest read round that a majority of voters has answered.

        With `match_min`, only voters that hold the log durably up to that index count. A lease
        needs this: a voter remembers a term, and that it may have promised in it, only once the
        term is on disk.
        """
        acknowledged = {
            peer: progress.round_acknowledged * (progress.match >= match_min)
            for peer, progress in self.progress.items()
        }
        acknowledged[self._node_id] = last
        return _majority(electorates, acknowledged)

    def take_heard(self) -> dict[int, bool]:
        """Return which members were heard from since the last call."""
        heard = {peer: progress.heard_lately for peer, progress in self.progress.items()}
        heard[self._node_id] = True
        for progress in self.progress.values():
            progress.heard_lately = False
        return heard


def _majority(electorates: list[list[int]], reached: dict[int, int]) -> int:
    """Return the highest number that a majority of each electorate has reached."""
    return min([sorted([reached[voter] for voter in by])[(len(by) - 1) // 2] for by in electorates])
