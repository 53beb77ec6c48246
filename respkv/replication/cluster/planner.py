"""The planner, which fits the targets of all moves to the nodes that are healthy and have room.

An operation only changes what is desired: the members' states, the replication factor and the
targets. The planner then has the last word. See "The planner" in DESIGN.md.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from respkv.base.groups import group_name
from respkv.replication.cluster.health import DOWN, GOOD, RECEIVE, Health
from respkv.replication.cluster.topology import METADATA, ZONES_MIN, Topology

MEMORY: Final = 0  # positions in a size, and in a node's room
DISK: Final = 1
ARRIVED_SHARE: Final = 0.9  # a replica that has this much of its size needs no more room
PLANNER_BUG: Final = "this is a bug in respkv's planner: please report it"


class NodeReport(NamedTuple):
    """One node's view of its peers and its capacity. The order is part of the peer protocol."""

    down_ms: dict[int, int]  # for how long a node, which may be itself, has needed repair
    sizes: dict[int, list[int]]  # by partition: the bytes of memory and disk that a copy needs
    room: list[int]  # the bytes left below `maxmemory`, and on the disk
    split_obstacle: str = ""
    has_feed: bool = False
    receiving: Sequence[int] = ()  # the partitions whose snapshots it has accepted
    unstable: Sequence[int] = ()  # the peers that keep failing and returning
    has_indexes: bool = False


class Facts(NamedTuple):
    """What the planner knows of the nodes. One without a report is taken to have room."""

    health: Health
    failed: Collection[int]  # for long enough that the current moves are planned around them
    reports: Mapping[int, NodeReport]


class Obstacle(NamedTuple):
    """Why a group cannot get the voters that it should have, and the way out."""

    cause: str
    advice: str

    def __str__(self) -> str:
        return f"{self.cause}; {self.advice}"


class _Pass(NamedTuple):
    """One pass over a group's empty seats."""

    candidates: list[int]
    seats: int  # it ends once the group has this many voters
    per_zone: int | None = None  # None: zones only rank the candidates


def bad_plan(obstacles: Mapping[int, Obstacle]) -> str:
    """Return the first obstacle that is a plan against the rules; empty if there is none."""
    return next((str(each) for each in obstacles.values() if each.advice == PLANNER_BUG), "")


def missing_quorum(topology: Topology, groups: Collection[int], up: Collection[int]) -> str:
    """Return a sentence on the first of `groups` without a majority in `up`; empty if none."""
    for group in groups:
        voters = topology.placements[group].voters
        if voters and 2 * sum([number in up for number in voters]) <= len(voters):
            return str(_no_quorum(group))
    return ""


def _no_quorum(group: int) -> Obstacle:
    return Obstacle(f"{group_name(group)} has no quorum", "start the nodes that are down or hung")


def plan_moves(topology: Topology, facts: Facts) -> dict[int, Obstacle]:
    """Revise the targets in `topology`, and return what holds each group back."""
    return _Planner(topology, facts).run()


def why_no_destination(topology: Topology, facts: Facts, group: int, number: int) -> Obstacle:
    """Return why the planner has given a node no replica of a group."""
    planner = _Planner(topology.copy(), facts)
    planner.run()  # reserves the room for the other moves
    return planner.why_none_of(group, [number])


class _Planner:
    def __init__(self, topology: Topology, facts: Facts) -> None:
        self._topology = topology
        self._facts = facts
        self._active = set(topology.active())
        self._zone = {at: each.member.zone or str(at) for at, each in topology.members.items()}
        self._room = {number: list(report.room) for number, report in facts.reports.items()}
        self._sizes: dict[int, list[int]] = {}
        for report in facts.reports.values():
            for partition, size in report.sizes.items():
                self._sizes[partition] = max(size, self._sizes.get(partition, size))
        self._load = Counter([at for each in topology.placements.values() for at in each.target()])
        self._substitutes: dict[tuple[int, ...], int] = {}  # a copyset's partitions stay together
        self._arriving: Counter[tuple[int, int]] = Counter()  # checked bytes, by node and kind

    def run(self) -> dict[int, Obstacle]:
        topology, obstacles = self._topology, {}
        up = [at for at in topology.members if self._rank(at) > DOWN]
        kept = {}
        for group, placement in topology.placements.items():
            if not (placement.wanted or topology.is_misplaced(group)):
                continue
            if missing_quorum(topology, [group], up):
                obstacles[group] = _no_quorum(group)
            else:  # all desired moves get their room before any substitute does
                kept[group] = [at for at in placement.target() if self._keeps(group, at)]
        for group, chosen in kept.items():
            placement = topology.placements[group]
            if topology.on_every_node and group != METADATA:
                obstacle = self._on_every_node(group, chosen)
            else:
                obstacle = self._fill(group, chosen)
                if rule := self._broken_rule(group, chosen, obstacle):
                    obstacle = Obstacle(
                        f"the plan for {group_name(group)} would {rule}", PLANNER_BUG
                    )
                    chosen = [at for at in placement.voters if at in topology.members]
            if obstacle is not None:
                obstacles[group] = obstacle
            if set(chosen) != set(placement.target()):
                dropped = self._active.intersection(placement.target()).difference(chosen)
                topology.is_rebalance_due |= not all(map(self._is_available, dropped))
                self._load.subtract(placement.target())
                self._load.update(chosen)
                placement.set_target(chosen)
        return obstacles

    def _keeps(self, group: int, number: int) -> bool:
        """Return whether a desired node stays in the target without further ado."""
        if number not in self._active:
            return False
        is_voter = number in self._topology.placements[group].voters
        if number in self._facts.failed or (number in self._topology.unstable and not is_voter):
            return False
        if not is_voter:
            if self._lacks(group, number) is not None:
                return False
            self._reserve(group, number)
        return True

    def _broken_rule(self, group: int, chosen: list[int], obstacle: Obstacle | None) -> str:
        """Return what a target would do against the rules. It trusts no pass, and no reservation."""
        topology, reports, live = self._topology, self._facts.reports, self._live_voters(group)
        up = (topology.members.keys() & chosen).difference(self._facts.failed)
        new = set(chosen).difference(topology.placements[group].voters)
        if not new <= up & self._active:
            return "move a replica to a node that is down or not active"
        if self._better_voters(group, chosen):
            return "drop a live replica and keep one that is down"
        if group != METADATA:
            if len(up) < min(len(live), topology.replication_factor):
                return "leave too few live replicas"
            if obstacle is None and topology.is_misplaced(group, chosen):
                return "misplace its replicas without a reason"
        added = {
            (at, kind): needed
            for at in new.intersection(reports)
            for kind, needed in enumerate(self._needed(group, at))
        }
        for (at, kind), needed in added.items():
            if self._arriving[at, kind] + needed > max(reports[at].room[kind], 0):
                return "move a replica to a node without room"
        self._arriving.update(added)
        return ""

    # --- choosing voters; these extend `chosen` ------------------------------------------------

    def _on_every_node(self, group: int, chosen: list[int]) -> Obstacle | None:
        """Replicated mode has no substitutes, and a member cannot start without a replica."""
        voters, missing = self._topology.placements[group].voters, self._active - set(chosen)
        chosen += sorted(missing)
        failed = sorted([at for at in chosen if at in self._facts.failed], key=self._rank)
        if leaving := self._better_voters(group, chosen):
            chosen += leaving
            return self._unavailable(failed[0])
        absent = [at for at in failed if at not in voters]
        return self._unavailable(absent[0]) if absent else None

    def _fill(self, group: int, chosen: list[int]) -> Obstacle | None:
        topology, placement = self._topology, self._topology.placements[group]
        desired = placement.target()
        due = min(ZONES_MIN, len(self._active)) if group == METADATA else topology.replicas_due()
        size = max(due, len(desired)) if group == METADATA or topology.is_splitting else due
        while len(chosen) > size:
            chosen.remove(max(chosen, key=lambda at: self._dispensability(group, at, chosen)))
        per_zone = max(Counter([self._zone.get(at, str(at)) for at in desired]).values())
        live = self._live_voters(group)
        dead = [at for at in placement.voters if at in topology.members and at not in live]
        new = [at for at in self._active if at not in placement.voters and self._is_available(at)]
        # Nodes may have been removed since a drain began, which is no reason to drop a live replica.
        factor = due if group == METADATA else topology.replication_factor
        # A dead voter of a node under repair only enlarges the quorum, unless too few would remain.
        enough = min(len(desired), ZONES_MIN if group == METADATA else topology.replication_factor)
        other_live_voters = _Pass([at for at in live if at in self._active], size, per_zone)
        down_voters = [at for at in dead if at in self._active]
        other_destinations = _Pass(new, size, per_zone)
        leaving_live_voters = _Pass(live, factor)
        needed_down_voters = _Pass(down_voters, due)
        destinations_in_any_zone = _Pass(new, due)
        leaving_down_voters = _Pass(dead, max(due, enough))

        self._add(group, chosen, other_live_voters)
        # An outage alone copies nothing: that is for repair to decide.
        spared = [*chosen, *down_voters]
        least = max([self._rank(at) for at in live + dead if at not in spared], default=DOWN)
        self._add(group, chosen, _Pass([at for at in down_voters if self._rank(at) >= least], size))
        self._add(group, chosen, other_destinations)
        obstacle = self._why_no_other(group, chosen) if len(chosen) < due else None
        for fallback in (leaving_live_voters, needed_down_voters, destinations_in_any_zone):
            self._add(group, chosen, fallback)
        obstacle = obstacle or self._why_no_other(group, chosen)
        self._add(group, chosen, leaving_down_voters)
        chosen += self._better_voters(group, chosen)
        is_complete = len(chosen) >= due and self._active.issuperset(chosen)
        return None if is_complete else obstacle

    def _add(self, group: int, chosen: list[int], step: _Pass) -> None:
        """Add the best candidates of a pass."""
        placement = self._topology.placements[group]
        while len(chosen) < step.seats:
            zones = Counter([self._zone[at] for at in chosen])
            copyset = (placement.leader, *sorted(chosen))
            usual = self._substitutes.get(copyset)
            ranked = [
                (-self._rank(at), zones[self._zone[at]], at != usual, self._load[at], at)
                for at in step.candidates
                if at not in chosen
                and (step.per_zone is None or zones[self._zone[at]] < step.per_zone)
                and (at in placement.voters or self._lacks(group, at) is None)
            ]
            if not ranked:
                return
            best = self._substitutes[copyset] = min(ranked)[-1]
            if best not in placement.voters:
                self._reserve(group, best)
            chosen.append(best)

    def _dispensability(self, group: int, number: int, chosen: list[int]) -> tuple[int, ...]:
        in_zone = sum([self._zone[at] == self._zone[number] for at in chosen])
        is_follower = number != self._topology.placements[group].leader
        return -self._facts.health.of(number, group).rank, in_zone, is_follower, self._load[number]

    def _live_voters(self, group: int) -> list[int]:
        voters, members = self._topology.placements[group].voters, self._topology.members
        return [at for at in voters if at in members and at not in self._facts.failed]

    def _is_available(self, number: int) -> bool:
        return bool(self._facts.health.of(number).abilities & RECEIVE)

    def _rank(self, number: int) -> int:
        return self._facts.health.of(number).rank if number in self._facts.failed else GOOD

    def _better_voters(self, group: int, chosen: list[int]) -> list[int]:
        """Return the voters that a target would drop although it has a less healthy one."""
        voters, members = self._topology.placements[group].voters, self._topology.members
        least = min(map(self._rank, chosen), default=GOOD)
        return [
            at for at in voters if at in members and at not in chosen and self._rank(at) > least
        ]

    # --- room --------------------------------------------------------------------------------

    def _needed(self, group: int, number: int) -> list[int]:
        size, report = self._sizes.get(group, [0, 0]), self._facts.reports[number]
        held = report.sizes.get(group, [0, 0])
        if held[MEMORY] >= ARRIVED_SHARE * size[MEMORY]:
            return [0, 0]
        return [size[MEMORY] - held[MEMORY], 0 if group in report.receiving else size[DISK]]

    def _lacks(self, group: int, number: int) -> int | None:
        """Return what a node has too little of for a replica: MEMORY or DISK."""
        if number not in self._room:
            return None
        room, needed = self._room[number], self._needed(group, number)
        if needed[MEMORY] > max(room[MEMORY], 0):
            return MEMORY
        return DISK if needed[DISK] > room[DISK] else None

    def _reserve(self, group: int, number: int) -> None:
        if number in self._room:
            for kind, needed in enumerate(self._needed(group, number)):
                self._room[number][kind] -= needed

    # --- reasons -----------------------------------------------------------------------------

    def _why_no_other(self, group: int, chosen: list[int]) -> Obstacle:
        return self.why_none_of(group, sorted(self._active - set(chosen)))

    def why_none_of(self, group: int, others: list[int]) -> Obstacle:
        available = [at for at in others if self._is_available(at)]
        lacking = {self._lacks(group, at) for at in available}
        if MEMORY in lacking:
            return Obstacle("no destination has room below maxmemory", "raise it, or add a node")
        if DISK in lacking:
            return Obstacle("no destination has the disk space", "make room, or add a node")
        if unavailable := [at for at in others if at not in available]:
            return self._unavailable(unavailable[0])
        if others:
            return Obstacle("replicas would share a zone", "add a node in another zone")
        return Obstacle("too few nodes remain for the replication factor", "add a node")

    def _unavailable(self, number: int) -> Obstacle:
        member, condition = self._topology.members[number].member, self._facts.health.of(number)
        return Obstacle(f"node {member.node_id} {condition.description}", condition.advice)
