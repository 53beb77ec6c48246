"""Plans automatic repair: rebuilds the replicas of a lost node, and gives it a share on its return.

Unlike a rebalance, a repair moves only the lost node's replicas, and only to nodes that have just
reported room for them. See "Automatic repair" in cluster/DESIGN.md.
"""

from collections import Counter
from collections.abc import Collection
from statistics import median_low
from typing import Final, NamedTuple

from respkv.cluster.topology import ACTIVE, DRAINED, METADATA, Topology

MANY_SHARE: Final = 4  # several unreachable nodes are too many from this fraction of all
METADATA_VOTERS_MIN: Final = 3
REDIRECT_MS: Final = 10_000  # until a repair gives up on an unreachable destination
REACHED_BY_OTHERS: Final = "other nodes still reach it; check the network"


class NodeReport(NamedTuple):
    """One node's view of its peers and its capacity. The order is part of the peer protocol."""

    down_ms: dict[int, int]  # for how long it has not reached a peer
    sizes: dict[int, list[int]]  # by partition: the bytes of memory and disk that a copy needs
    room: list[int]  # the bytes left below `maxmemory`, and on the disk
    split_obstacle: str = ""
    has_feed: bool = False


class _HeldBack(Exception):
    """The message tells the operator why a node's replicas cannot move now."""


def is_rebuilding(topology: Topology, number: int) -> bool:
    """Return whether a node's repair has begun and is unfinished."""
    return number in topology.repaired and topology.is_voter(number)


def missing_quorum(topology: Topology, groups: Collection[int], up: Collection[int]) -> str:
    """Return a sentence on the first of `groups` without a majority in `up`; empty if none."""
    for group in groups:
        voters = topology.placements[group].voters
        if voters and 2 * sum([number in up for number in voters]) <= len(voters):
            name = "the metadata group" if group == METADATA else f"partition {group}"
            return f"{name} has no quorum; start the nodes that are down"
    return ""


class RepairPlan:
    """The next step, from the reports of the reachable nodes.

    `topology` is the result, and `reasons` tells by node what holds it back. `returned` are the
    repaired nodes that have been reachable for long enough.
    """

    def __init__(
        self, topology: Topology, reports: dict[int, NodeReport], after_ms: int, returned: list[int]
    ) -> None:
        self.topology = topology
        self.reasons: dict[int, str] = {}
        self._reports = {at: each for at, each in reports.items() if at in topology.members}
        # The median, since a node that has restarted or was cut off misjudges the time.
        self.down_ms = {
            number: median_low([each.down_ms.get(number, 0) for each in self._reports.values()])
            for number in topology.members
            if number not in reports
        }
        self._sizes: dict[int, list[int]] = {}
        for report in reports.values():
            for partition, size in report.sizes.items():
                self._sizes[partition] = max(size, self._sizes.get(partition, size))
        self._after_ms = after_ms
        self._lost = [at for at in self.down_ms if topology.members[at].state == ACTIVE]
        self._lost.sort(key=lambda number: -self.down_ms[number])
        self._returned = [at for at in returned if at in reports and at in topology.repaired]
        for step, numbers in (
            (self._continue, [at for at in topology.repaired if is_rebuilding(topology, at)]),
            (self._begin, self._lost),
            (self._give_share, self._returned),
        ):
            for number in numbers:
                try:
                    step(number)
                except _HeldBack as reason:
                    self.reasons[number] = str(reason)

    # --- steps -------------------------------------------------------------------------------

    def _begin(self, lost: int) -> None:
        topology, count = self.topology, len(self._lost)
        if any([lost not in report.down_ms for report in self._reports.values()]):
            raise _HeldBack(REACHED_BY_OTHERS)
        active = sum([each.state == ACTIVE for each in topology.members.values()])
        if count > 1 and count * MANY_SHARE >= active:
            raise _HeldBack(
                f"{count} of {active} nodes are unreachable at once; start them, or use respkv "
                "cluster remove or replace for those that are lost"
            )
        groups = self._groups_of(lost)
        self._check_quorums(groups)
        self._check_turn(lost)
        planned = self._without(lost, list(topology.placements))
        if self.down_ms[lost] >= self._after_ms:
            planned.members[lost].state = DRAINED
            planned.repaired[lost] = len(set(groups) - {METADATA})
            self.topology = planned

    def _continue(self, number: int) -> None:
        """Choose other destinations for those that have failed during a repair."""
        groups = self._groups_of(number)
        for failed in self._lost:
            stuck = [at for at in groups if failed in _joining(self.topology, at)]
            if stuck and self.down_ms[failed] >= min(self._after_ms, REDIRECT_MS):
                self.topology = self._without(failed, stuck)
        self._check_quorums(groups)

    def _give_share(self, number: int) -> None:
        members = self.topology.members
        if number not in self.topology.repaired:
            return  # it has just taken a lost node's replicas
        if any([number in report.down_ms for report in self._reports.values()]):
            raise _HeldBack("some nodes do not reach it; check the network")
        if any([members[at].state == ACTIVE for at in self._lost]):
            raise _HeldBack("another node is unreachable")  # a rebalance would count on that one
        self._check_turn(number)
        planned = self.topology.copy()
        planned.add(members[number].member)
        if min(self._room(planned)[number]) < 0:
            raise _HeldBack("it lacks the disk space or maxmemory for its share")
        self.topology = planned

    def _groups_of(self, number: int) -> list[int]:
        return [at for at, each in self.topology.placements.items() if number in each.voters]

    def _check_quorums(self, groups: list[int]) -> None:
        if reason := missing_quorum(self.topology, groups, self._reports):
            raise _HeldBack(reason)

    def _check_turn(self, number: int) -> None:
        others = self.topology.repaired.keys() - {number}
        if any([is_rebuilding(self.topology, other) for other in others]):
            raise _HeldBack("another node is being repaired first")

    # --- destinations ------------------------------------------------------------------------

    def _without(self, lost: int, groups: list[int]) -> Topology:
        """Return a topology with other targets for `lost`; nodes that have returned come last."""
        try:
            return self._replaced(lost, groups, [])
        except _HeldBack:
            if not self._returned:
                raise
            return self._replaced(lost, groups, self._returned)

    def _replaced(self, lost: int, groups: list[int], returned: list[int]) -> Topology:
        planned = self.topology.copy()
        for number in returned:
            planned.set_state(number, ACTIVE)
        room = self._room(planned)
        load = Counter([at for each in planned.placements.values() for at in each.target()])
        chosen: dict[tuple[int, ...], int] = {}  # partitions that share a copyset keep doing so
        for group in groups:
            placement = planned.placements[group]
            if lost not in placement.target():
                continue
            kept = [number for number in placement.target() if number != lost]
            try:
                candidates = self._candidates(planned, group, lost, room)
            except _HeldBack:
                enough = METADATA_VOTERS_MIN if group == METADATA else planned.replication_factor
                if len(kept) < enough:
                    raise
                placement.set_target(kept)  # a dead voter only enlarges the quorum
                continue
            copyset = (placement.leader, *sorted(kept))
            *_, new = min(
                [
                    (at not in placement.voters, at != chosen.get(copyset), load[at], at)
                    for at in candidates
                ]
            )
            chosen[copyset] = new
            load[new] += 1
            if new not in placement.voters:
                room[new] = self._less(room[new], group)
            placement.set_target([*kept, new])
        return planned

    def _candidates(
        self, planned: Topology, group: int, lost: int, room: dict[int, list[int]]
    ) -> list[int]:
        """Return the nodes that can take the place of `lost` in a group; at least one."""
        members, placement = planned.members, planned.placements[group]
        found = [at for at in room if members[at].state == ACTIVE and at not in placement.target()]
        if not found:
            raise _HeldBack("too few nodes remain for the replication factor; add a node")
        zone = {number: each.member.zone or str(number) for number, each in members.items()}
        used = [zone.get(number) for number in placement.target() if number != lost]
        found = [at for at in found if used.count(zone[at]) <= used.count(zone[lost])]
        if not found:
            raise _HeldBack("its replicas would share a zone with others; add a node in its zone")
        for kind, name in enumerate(("room below maxmemory", "disk space")):
            found = [
                at
                for at in found
                if at in placement.voters or self._less(room[at], group)[kind] >= 0
            ]
            if not found:
                raise _HeldBack(f"the other nodes lack the {name}; make room, or add a node")
        return found

    def _room(self, planned: Topology) -> dict[int, list[int]]:
        """Return each reachable node's room once it has received the replicas planned for it."""
        room = {number: report.room for number, report in self._reports.items()}
        for group in planned.moving():
            for number in _joining(planned, group) & room.keys():
                room[number] = self._less(room[number], group)
        return room

    def _less(self, room: list[int], group: int) -> list[int]:
        return [
            free - size for free, size in zip(room, self._sizes.get(group, [0, 0]), strict=True)
        ]


def _joining(topology: Topology, group: int) -> set[int]:
    placement = topology.placements[group]
    return set(placement.wanted) - set(placement.voters)
