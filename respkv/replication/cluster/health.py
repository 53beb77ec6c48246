"""What each replica can do now. The nodes and the tools all ask `Health`.

See "Health" in DESIGN.md.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

VOTE: Final = 1  # a quorum may count on it
SERVE: Final = 2  # it should get clients
LEAD: Final = 4
RECEIVE: Final = 8  # its node may get new replicas
ABILITY_NAMES: Final = {VOTE: "vote", SERVE: "serve", LEAD: "lead", RECEIVE: "receive"}

# Ranks: how likely a replica is to acknowledge an entry. None is dropped while a lower one stays.
DOWN: Final = 0
UNRELIABLE: Final = 1
SLOW: Final = 2
GOOD: Final = 3

# The names of conditions are part of the peer protocol, and are shown in INFO and `--json` output.
UNREACHABLE: Final = "unreachable"
DISK_STALLED: Final = "disk_stalled"
DISK_FULL: Final = "disk_full"
LOG_FULL: Final = "log_full"
LINK_CUT: Final = "link_cut"
NO_QUORUM: Final = "no_quorum"
LAGGING: Final = "lagging"
OVERLOADED: Final = "overloaded"  # it lags, but no other node could take its clients
LOADING: Final = "loading"
REPLAYING: Final = "replaying"
NO_LEADER: Final = "no_leader"
CATCHING_UP: Final = "catching_up"
INDEXING: Final = "indexing"
UNSTABLE: Final = "unstable"


class Condition(NamedTuple):
    """A state of a replica. `description` follows the name of its node."""

    name: str
    abilities: int
    rank: int
    description: str
    advice: str = "wait; if this persists, check that node's log"
    needs_repair: bool = False  # it stores no entries, and is rebuilt if this lasts

    @property
    def has_failed(self) -> bool:
        """Whether it is neither a working voter nor on its way to become one."""
        return not self.abilities & (VOTE | RECEIVE)

    def ability_names(self) -> list[str]:
        return [name for ability, name in ABILITY_NAMES.items() if self.abilities & ability]


HEALTHY: Final = Condition("healthy", VOTE | SERVE | LEAD | RECEIVE, GOOD, "is healthy", "")
_IF_LOST: Final = "start it first, or use respkv cluster remove or replace if its data is lost"
_CONDITIONS: Final = {each.name: each for each in (
    Condition(UNREACHABLE, 0, DOWN, "is unreachable", _IF_LOST),
    Condition(DISK_STALLED, 0, DOWN, "has a hung disk", "check the disk, or remove that node"),
    Condition(DISK_FULL, SERVE, UNRELIABLE, "has no disk space", "make room on its disk"),
    Condition(NO_QUORUM, 0, UNRELIABLE, "has no quorum", "check the network and the other nodes"),
    Condition(LINK_CUT, SERVE | LEAD, UNRELIABLE, "has lost a link to a peer", "check the network"),
    Condition(LOG_FULL, SERVE, SLOW, "has a full log", "see INFO persistence, and its log"),
    Condition(LAGGING, 0, SLOW, "is lagging", "check its disk, CPU and network, or remove it"),
    Condition(OVERLOADED, SERVE | LEAD, SLOW, "is overloaded", "reduce the load, or add a node"),
    Condition(LOADING, RECEIVE, SLOW, "is still loading its data"),
    Condition(REPLAYING, RECEIVE, SLOW, "is still loading its data"),
    Condition(NO_LEADER, RECEIVE, SLOW, "knows no leader yet"),
    Condition(CATCHING_UP, RECEIVE, SLOW, "is catching up with its leader"),
    Condition(UNSTABLE, VOTE | SERVE, GOOD, "keeps failing", "wait until it has been stable"),
    Condition(INDEXING, VOTE | LEAD | RECEIVE, GOOD, "is building its search indexes"),
    HEALTHY,
)}  # fmt: skip


def condition_of(*names: str) -> Condition:
    """Return the worst of these conditions, with only the abilities that all of them leave.

    Any other name is that of an alarm which takes the node out of service.
    """
    if not names:
        return HEALTHY
    found = [
        _CONDITIONS.get(name) or Condition(name, 0, UNRELIABLE, f"is not ready ({name})")
        for name in names
    ]
    abilities = HEALTHY.abilities
    for each in found:
        abilities &= each.abilities
    worst = min(found, key=lambda each: (each.rank, each.name != DISK_FULL, each.abilities))
    needs_repair = worst.rank == DOWN or (DISK_FULL in names and LAGGING in names)
    return worst._replace(abilities=abilities, needs_repair=needs_repair)


class HealthReport(NamedTuple):
    """What a node says of itself. The order is part of the peer protocol."""

    conditions: Sequence[str] = ()
    unreached: Sequence[int] = ()  # the peers that it does not hear
    behind: Sequence[int] = ()  # the partitions whose replicas are catching up
    is_outside_leader_zones: bool = False  # by its own options
    unindexed: Sequence[int] = ()  # in cluster mode: the partitions that it cannot search yet


class Health:
    """A snapshot of the nodes' health. A node without a report is unreachable."""

    def __init__(
        self,
        reports: Mapping[int, HealthReport],
        unstable: Collection[int] = (),
        stale_names: Collection[int] = (),
    ) -> None:
        self._reports = reports
        self._unstable = unstable
        self._stale_names = stale_names
        self._cut: set[int] = set()
        # A quorum cannot count on both ends of a cut link. Every node rules out the same one.
        links = [{at, peer} for at, report in reports.items() for peer in report.unreached]
        voters = self.can(VOTE) if links else set()
        while links := [ends for ends in links if ends <= voters - self._cut]:
            counts = Counter([at for ends in links for at in ends])
            self._cut.add(max([(count, at) for at, count in counts.items()])[1])

    def of(self, number: int, partition: int | None = None) -> Condition:
        """Return the condition of a node's replica of a partition, or of the node as a whole."""
        report = self._reports.get(number)
        if report is None:
            return condition_of(UNREACHABLE)
        names = list(report.conditions)
        if partition is not None and CATCHING_UP in names and partition not in report.behind:
            names.remove(CATCHING_UP)
        elif not names and partition in report.behind:  # a learner, which leaves its node healthy
            names.append(CATCHING_UP)
        if number in self._cut:
            names.append(LINK_CUT)
        if number in self._unstable:
            names.append(UNSTABLE)
        return condition_of(*names)

    def can(self, abilities: int) -> set[int]:
        """Return the nodes that have all these abilities."""
        return {at for at in self._reports if self.of(at).abilities & abilities == abilities}

    def up(self) -> set[int]:
        """Return the nodes that may still complete a quorum, however slowly."""
        return {at for at in self._reports if self.of(at).rank > DOWN}

    def failed(self, numbers: Iterable[int]) -> list[int]:
        """Return those of these nodes whose condition `has_failed`."""
        return [at for at in numbers if self.of(at).has_failed]

    def replicating(self) -> set[int]:
        """Return the nodes whose replicas count towards the replication factor."""
        return {at for at in self._reports if not self.of(at).has_failed} | self._cut

    def best_leaders(
        self, partition: int, candidates: Iterable[int], members: Collection[int]
    ) -> list[int]:
        """Return the fittest candidates; only those in the leader zones, if there are any."""
        return self.prefer_leader_zones(self.fittest(partition, candidates, members))

    def prefer_leader_zones(self, numbers: list[int]) -> list[int]:
        """Return those of these reachable nodes that are in the leader zones, or else all."""
        return [at for at in numbers if not self._reports[at].is_outside_leader_zones] or numbers

    def fittest(
        self, partition: int, candidates: Iterable[int], members: Collection[int]
    ) -> list[int]:
        """Return the candidates that can lead and reach most of the group, or else the least bad.

        Among equals, those whose search indexes are built come first, and then those that clients
        can reach by their names.
        """
        reports, scores = self._reports, {}
        for at in candidates:
            condition = self.of(at, partition)
            if condition.rank > DOWN:
                deaf = {peer for peer, report in reports.items() if at in report.unreached}
                missed = len(deaf.union(reports[at].unreached).intersection(members))
                rank = GOOD + 1 if condition.abilities & LEAD else condition.rank
                is_indexed = partition not in reports[at].unindexed
                scores[at] = rank, -missed, is_indexed, at not in self._stale_names
        return [at for at, score in scores.items() if score == max(scores.values())]

    def failures_tolerated(self, voter_sets: Iterable[Collection[int]]) -> int:
        """Return how many more nodes may fail before one of these groups cannot take writes."""
        margins = []
        for voters in voter_sets:
            group = Health({at: self._reports[at] for at in voters if at in self._reports})
            margins.append(len(group.can(VOTE | SERVE)) - len(voters) // 2 - 1)
        return max(0, min(margins, default=0))
