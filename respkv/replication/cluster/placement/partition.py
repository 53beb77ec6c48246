"""One partition's row of the topology: where its replicas are, and where they move."""

from collections.abc import Collection
from typing import Final

INDEX_BITS: Final = 64


def config_epoch_of(term: int, index: int) -> int:
    """Return the config epoch, which orders reports of a partition's Raft configuration.

    The index alone is not enough: the log of a deposed leader may be longer than its successor's.
    """
    return term << INDEX_BITS | index


class PartitionPlacement:
    """The current and target replicas of one partition.

    - `voters`: the voters that a leader last reported, at `config_epoch`.
    - `wanted`: the target voters; empty if no move is planned.
    - `others`: non-voters that may hold data. The value is 0 while the node may still be in the
      Raft configuration. Otherwise the node is *released*: the value is the latest config epoch
      that excludes it, and the node deletes its replica.
    - `leader`: the preferred leader, one of the target voters.
    """

    def __init__(
        self,
        voters: list[int],
        config_epoch: int = 0,
        wanted: list[int] | None = None,
        others: dict[int, int] | None = None,
        leader: int = 0,
    ) -> None:
        self.voters = voters
        self.config_epoch = config_epoch
        self.wanted = wanted or []
        self.others = others or {}
        self.leader = leader

    def target(self) -> list[int]:
        """Return the voters after any planned move."""
        return self.wanted or self.voters

    @property
    def may_move(self) -> bool:
        """Whether the voters may still change: a cancelled move may already have been applied."""
        return bool(self.wanted) or 0 in self.others.values()

    def set_target(self, wanted: list[int]) -> None:
        """Set the target voters.

        The target is recorded even if it equals `voters` while any of `others` may be in the Raft
        configuration: an unreported move may have completed, and would have to be reversed.
        """
        is_settled = 0 not in self.others.values()
        self.wanted = [] if is_settled and set(wanted) == set(self.voters) else wanted
        for number in self.wanted:
            if number not in self.voters:
                self.others.setdefault(number, 0)

    def holds(self, number: int) -> bool:
        """Return whether a node should have a replica: as a voter, or as a learner."""
        return number in self.voters or (number in self.wanted and self.others.get(number) == 0)

    def is_changed_by(
        self, config_epoch: int, voters: list[int], learners: Collection[int]
    ) -> bool:
        """Return whether `apply_report` would change anything."""
        if (
            voters == self.voters and not (self.others or self.wanted)
        ) or config_epoch < self.config_epoch:
            return False
        return (
            set(voters) != set(self.voters)
            or set(voters) == set(self.wanted)
            or any(
                [
                    self._released(at, config_epoch, learners) != self.others[at]
                    for at in self.others
                ]
            )
        )

    def apply_report(
        self,
        config_epoch: int,
        voters: list[int],
        members: list[int],
        learners: Collection[int] = (),
    ) -> None:
        """Apply a leader's configuration report, unless its epoch is older."""
        if not self.is_changed_by(config_epoch, voters, learners):
            return
        before = [*self.voters, *self.others]
        self.voters, self.config_epoch = voters, config_epoch
        if set(self.wanted) == set(voters):
            self.wanted = []
        self.others = {
            number: self._released(number, config_epoch, learners)
            for number in before
            if number in members and number not in voters
        }

    def _released(self, number: int, config_epoch: int, learners: Collection[int]) -> int:
        """Return the new value in `others` for a non-voter.

        A release is renewed with each report: a leader with an older topology may have added the
        node as a learner in the meantime.
        """
        released = self.others.get(number, 0)
        if number in learners or (number in self.wanted and not released):
            return released
        return config_epoch

    def apply_deletion(self, number: int, released: int) -> None:
        """Record that a released node has deleted its replica, so it may become a learner again."""
        if released and self.others.get(number) == released:
            del self.others[number]
            if number in self.wanted:
                self.others[number] = 0
