"""The cluster topology: the members, and each partition's current and target replicas.

The metadata group replicates the topology (`member/coordination/metadata_group.py`). Every node acts on
the newest version that it has received: a partition's leader moves the replicas to their targets,
and reports the resulting Raft configuration.
"""

import json
from collections import Counter
from collections.abc import Callable, Collection
from typing import Any, Final, NamedTuple

from respkv.base.config.tokenizer import to_bytes
from respkv.base.errors import CommandError
from respkv.base.groups import METADATA_GROUP, TAKEOVER_VERSIONS
from respkv.data.keyspace.slots import PARTITIONS_MAX, Layout
from respkv.replication.cluster.initial_cluster import (
    COPYSET_PLACEMENT,
    RING_PLACEMENT,
    InitialCluster,
    Member,
)
from respkv.replication.cluster.placement.copysets import place_copysets
from respkv.replication.cluster.placement.partition import PartitionPlacement, config_epoch_of
from respkv.replication.cluster.placement.ring import (
    Placement,
    RingNode,
    balance_leaders,
    critical_zones,
    place,
    spread,
)
from respkv.replication.cluster.replacements import MemberList, joined_node_number

METADATA: Final = METADATA_GROUP  # the metadata group's partition number
METADATA_VOTERS_MAX: Final = 5
ZONES_MIN: Final = 3  # with fewer, some zone always holds half of a group's voters
PARTITIONS_PER_NODE_MIN: Final = 1.5
# Allowed leader imbalance grows by one per this many partitions led per node
LEADS_PER_SLACK: Final = 6

# Member states. The values are stored on disk and shown in `--json` output.
ACTIVE: Final = "holding"  # holds replicas, and leads some partitions
DRAINED: Final = "drained"  # drained, or being drained
LEAVING: Final = "leaving"  # removed from the cluster once it has no replicas


class TopologyMember:
    """A member and its state. `ring_id` fixes its ring position, which a replacement inherits."""

    def __init__(self, member: Member, ring_id: str, state: str = ACTIVE) -> None:
        self.member = member
        self.ring_id = ring_id
        self.state = state


class Successors(NamedTuple):
    """The configuration that a takeover gives a group, from a term that the group has not reached."""

    term: int
    voters: list[int]
    learners: list[int]
    may_lack_writes: bool


class Topology:
    """One version of the cluster topology. An invalid change raises `CommandError`.

    `founders` were the metadata group's first voters. `replication_factor` is capped by the number
    of active nodes. With `on_every_node` (replicated mode) it is ignored, and every node has a
    replica.
    """

    def __init__(
        self,
        version: int,
        replication_factor: int,
        on_every_node: bool,
        founders: list[int],
        members: dict[int, TopologyMember],
        gone: dict[str, str],
        placements: dict[int, PartitionPlacement],
    ) -> None:
        self.version = version
        self.replication_factor = replication_factor
        self.on_every_node = on_every_node
        self.founders = founders
        self.members = members
        self.removed = gone  # permanently removed node id → its replacement's id, or empty
        self.placements = placements
        self.initial_partitions = self.partitions  # see `Layout`
        self.wanted_partitions = self.partitions  # leaders split until there are this many
        self.requested_partitions = self.partitions  # splits beyond these are automatic
        self.rebalances_after_splits = False  # otherwise children stay on their parents' nodes
        self.placement_version = RING_PLACEMENT
        # The leader and voters that partitions had before `move`; a rebalance starts from these
        self.moved_from: dict[int, tuple[int, list[int]]] = {}
        # The nodes that automatic repair has drained, and how many replicas each had
        self.repaired: dict[int, int] = {}
        self.unstable: list[int] = []  # they keep failing, and get no leadership or new replicas
        self.is_rebalance_due = False  # the planner has passed over a node that may return
        # Of the groups that have yet to commit their configuration after a takeover
        self.successors: dict[int, Successors] = {}
        # For each node that a takeover has removed, by id: the members that went on without it
        self.taken_over: dict[str, list[int]] = {}
        self.lossy_version = 0  # made by the last takeover that may have lost writes

    @property
    def partitions(self) -> int:
        """The number of partitions, without a child that a majority has yet to save."""
        return len(self.placements) - 1

    @property
    def is_splitting(self) -> bool:
        """Whether splits are planned."""
        return self.partitions < self.wanted_partitions

    @property
    def is_next_split_automatic(self) -> bool:
        """Whether a split is next that no operator has requested."""
        return self.requested_partitions <= self.partitions < self.wanted_partitions

    @property
    def _has_copysets(self) -> bool:
        return self.placement_version == COPYSET_PLACEMENT and not self.on_every_node

    # --- serialization -----------------------------------------------------------------------

    def copy(self) -> Topology:
        """Return a topology that shares nothing with this one."""
        return Topology.decode(self.encode())

    def encode(self) -> str:
        """Return the topology as JSON. The keys are a format on disk and between nodes."""
        fields = {
            "version": self.version,
            "copies": self.replication_factor,
            "on_every_node": self.on_every_node,
            "founders": self.founders,
            "members": {
                number: [each.member.fields(), each.ring_id, each.state]
                for number, each in self.members.items()
            },
            "gone": self.removed,
            "places": {
                partition: [each.voters, each.config_epoch, each.wanted, each.others, each.leader]
                for partition, each in self.placements.items()
            },
        }
        if self.wanted_partitions > self.initial_partitions:
            fields["splits"] = [self.initial_partitions, self.wanted_partitions]
        if self.is_splitting:
            fields["growth"] = [self.requested_partitions, self.rebalances_after_splits]
        if self.placement_version != RING_PLACEMENT:
            fields["placement"] = self.placement_version
        if self.repaired:
            fields["repaired"] = list(self.repaired.items())
        if self.unstable:
            fields["unstable"] = self.unstable
        if self.is_rebalance_due:
            fields["rebalance_due"] = True
        if self.moved_from:
            fields["moved_from"] = list(self.moved_from.items())
        if self.version >= TAKEOVER_VERSIONS:
            fields["takeover"] = [
                list(self.successors.items()),
                self.taken_over,
                self.lossy_version,
            ]
        return json.dumps(fields, separators=(",", ":"))

    @staticmethod
    def decode(encoded: str) -> Topology:
        """Parse the output of `encode`.

        Raises:
            ValueError: the data is malformed.
        """
        try:
            fields: dict[str, Any] = json.loads(encoded)
            members = {
                int(number): TopologyMember(Member(**member), ring_id, state)
                for number, (member, ring_id, state) in fields["members"].items()
            }
            placements = {
                int(partition): PartitionPlacement(
                    voters,
                    config_epoch,
                    wanted,
                    {int(number): at for number, at in others.items()},
                    leader,
                )
                for partition, (voters, config_epoch, wanted, others, leader) in fields[
                    "places"
                ].items()
            }
            topology = Topology(
                fields["version"],
                fields["copies"],
                fields["on_every_node"],
                fields["founders"],
                members,
                fields["gone"],
                placements,
            )
            if "splits" in fields:
                topology.initial_partitions, topology.wanted_partitions = fields["splits"]
            if "growth" in fields:
                topology.requested_partitions, topology.rebalances_after_splits = fields["growth"]
            topology.placement_version = fields.get("placement", RING_PLACEMENT)
            topology.repaired = dict(fields.get("repaired", []))
            topology.unstable = fields.get("unstable", [])
            topology.is_rebalance_due = fields.get("rebalance_due", False)
            topology.moved_from = {at: tuple(was) for at, was in fields.get("moved_from", [])}
            if "takeover" in fields:
                successors, topology.taken_over, topology.lossy_version = fields["takeover"]
                topology.successors = {group: Successors(*each) for group, each in successors}
            return topology
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(f"invalid topology: {error!r}") from None

    # --- queries -----------------------------------------------------------------------------

    def number_of(self, node_id: str) -> int:
        """Return a member's number, 0 if the node is not a member."""
        for number, each in self.members.items():
            if each.member.node_id == node_id:
                return number
        return 0

    def placement(self) -> tuple[list[tuple[int, ...]], list[int]]:
        """Return each partition's voters that are still members, and its preferred leader."""
        placements = [self.placements[partition] for partition in range(len(self.placements) - 1)]
        voters = [
            tuple([number for number in each.voters if number in self.members])
            for each in placements
        ]
        leaders = [each.leader for each in placements]
        for partition, leader in enumerate(leaders):
            stable = [at for at in voters[partition] if at not in self.unstable]
            if leader in self.unstable and stable:
                leaders[partition] = stable[partition % len(stable)]
        return voters, leaders

    def replicas_due(self) -> int:
        """Return how many replicas each partition can and should have."""
        nodes = len(self.active())
        return nodes if self.on_every_node else min(self.replication_factor, nodes)

    def is_misplaced(self, group: int, target: list[int] | None = None) -> bool:
        """Return whether a group's target has a node that is not active, or the wrong size."""
        target, members = target or self.placements[group].target(), self.members
        if not all([at in members and members[at].state == ACTIVE for at in target]):
            return True
        surplus = 0 if group == METADATA else len(target) - self.replicas_due()
        return surplus < 0 or (surplus > 0 and not self.is_splitting)

    def under_replicated(self, up: Collection[int]) -> int:
        """Return how many partitions have fewer voters in `up` than the replication factor.

        A partition lacks nothing if the cluster has never had that many nodes, or if it waits for
        an additional replica and not for the substitute of a lost one.
        """
        nodes = len(self.members) + list(self.removed.values()).count("")
        if self.on_every_node:
            nodes = self.replicas_due()
        factor = nodes if self.on_every_node else self.replication_factor
        added = {at for at, each in self.members.items() if each.ring_id == each.member.node_id}
        count = 0
        for partition in range(self.partitions):
            placement = self.placements[partition]
            # Without a metadata group, nothing reports the voters.
            voters = placement.voters if self.version else placement.target()
            coming = added.intersection(placement.wanted).difference(voters)
            count += sum([at in up for at in voters]) < min(factor, nodes - len(coming))
        return count

    def is_voter(self, number: int) -> bool:
        """Return whether a node votes in a partition or in the metadata group."""
        return any([number in each.voters for each in self.placements.values()])

    def moving(self) -> dict[int, PartitionPlacement]:
        """Return the placements of the partitions that are moving."""
        return {partition: each for partition, each in self.placements.items() if each.wanted}

    def plan(self) -> dict[str, Any]:
        """Return the planned moves with their destinations, and the leaving nodes, by node id."""
        node_ids = {number: each.member.node_id for number, each in self.members.items()}
        return {
            "moves": {
                str(partition): [
                    node_ids[number] for number in place.wanted if number not in place.voters
                ]
                for partition, place in self.moving().items()
                if partition != METADATA and set(place.wanted) != set(place.voters)
            },
            "leaving": [
                each.member.node_id for each in self.members.values() if each.state == LEAVING
            ],
        }

    def needed_partitions(self) -> int:
        """Return the least number, by doubling, that gives each active node enough to lead."""
        enough = min(PARTITIONS_PER_NODE_MIN * len(self.active()), PARTITIONS_MAX)
        if self.on_every_node or self.partitions >= enough:
            return self.partitions
        count = self.initial_partitions
        while count < enough and 2 * count <= PARTITIONS_MAX:
            count *= 2
        return count

    def needs_rebalance(self) -> bool:
        """Return whether replicas are misplaced, as after a manual or cancelled move.

        An older placement version, or children on their parents' nodes, are no reason.
        """
        after = self.copy()
        after.rebalance()
        if not self._has_copysets or self.moved_from:
            return bool(after.plan()["moves"])
        held, due = self.replica_counts(), after.replica_counts()
        return held.total() != due.total() or any([2 * held[at] < due[at] for at in due])

    def replica_counts(self) -> Counter[int]:
        """Return how many replicas each member has after all moves."""
        targets = [self.placements[partition].target() for partition in range(self.partitions)]
        return Counter([number for each in targets for number in each if number in self.members])

    def count_zone_violations(self) -> int:
        """Return how many groups are spread over the zones worse than they could be."""
        return len(self._crowded())

    def critical_zones(self) -> list[str]:
        """Return the zones whose loss would leave some group without a quorum, after all moves."""
        return sorted(
            {at for each in self.placements.values() for at in self._critical_zones(each)}
        )

    def _crowded(self) -> list[int]:
        """Return the partitions that span fewer zones than they could.

        The metadata group is included if it could survive the loss of any zone, but would not.
        """
        zone_of = {number: each.member.zone or str(number) for number, each in self.members.items()}
        zones = len({zone_of[number] for number in self.active()})
        crowded = []
        for partition, each in self.placements.items():
            if partition == METADATA:
                is_crowded = zones >= ZONES_MIN and bool(self._critical_zones(each))
            else:
                spanned = {zone_of[number] for number in each.target() if number in zone_of}
                is_crowded = len(spanned) < min(zones, len(each.target()))
            if is_crowded:
                crowded.append(partition)
        return crowded

    def _critical_zones(self, placement: PartitionPlacement) -> list[str]:
        voters = [number for number in placement.target() if number in self.members]
        return critical_zones(self._ring_nodes(voters))

    def _ring_nodes(self, numbers: list[int]) -> list[RingNode]:
        members = [self.members[number] for number in numbers]
        return [RingNode(each.ring_id, each.member.zone) for each in members]

    def active(self) -> list[int]:
        """Return the members that are neither drained nor leaving."""
        return [number for number, each in self.members.items() if each.state == ACTIVE]

    # --- changes -----------------------------------------------------------------------------

    def set_state(self, number: int, state: str) -> None:
        """Change a member's state; automatic repair then no longer regards it as its own."""
        self.members[number].state = state
        self.repaired.pop(number, None)

    def add(self, member: Member) -> None:
        """Add a node, or reactivate a drained one, and assign it its share of the replicas."""
        if member.node_id in self.removed:
            raise refusal(
                f"node {member.node_id} was removed from this cluster: it can rejoin with an empty "
                "directory"
            )
        number = self.number_of(member.node_id) or joined_node_number(member.node_id)
        known = self.members.get(number)
        if known is None:
            self.members[number] = TopologyMember(member, member.node_id)
        else:
            self.set_state(number, ACTIVE)
        self.rebalance(number)

    def replace(self, old: int, member: Member) -> None:
        """Replace a lost node: the new member inherits its ring position, state and replicas.

        If it is in another zone, the groups that would then share a zone are placed by the ring.
        """
        number = joined_node_number(member.node_id)
        record = self.members[old]
        self.members[number] = TopologyMember(member, record.ring_id, record.state)
        for each in self.placements.values():
            if old in each.target():
                each.set_target([number if voter == old else voter for voter in each.target()])
            if each.leader == old:
                each.leader = number
        is_repaired = old in self.repaired
        self._forget(old, member.node_id)
        if is_repaired:  # it has no replicas to inherit
            self.add(member)
        if member.zone == record.member.zone or not self._crowded():
            return
        if self._has_copysets:
            self.rebalance()
        else:
            targets = self._ring_targets()
            for partition in self._crowded():
                self.placements[partition].set_target(targets[partition])

    def update_addresses(self, at_current_address: Callable[[Member], Member]) -> None:
        """Record the addresses that members have moved to."""
        for each in self.members.values():
            each.member = at_current_address(each.member)

    def remove(self, number: int, is_lost: bool) -> None:
        """Remove a node permanently: at once if it is lost, else after its replicas have moved.

        A lost node has no live replicas, so removing it does not reduce redundancy.
        """
        if is_lost:
            self._refuse_last(number)
            self._forget(number)
            self.rebalance()
        else:
            self._release(number, LEAVING)

    def take_over(self, survivors: list[int], successors: dict[int, Successors]) -> None:
        """Remove all other nodes, in a version above any that they can reach."""
        self.version = (self.version // TAKEOVER_VERSIONS + 1) * TAKEOVER_VERSIONS
        for number in sorted(self.members.keys() - set(survivors)):
            self.taken_over[self.members[number].member.node_id] = survivors
            self._forget(number)
        for number in survivors:
            self.set_state(number, ACTIVE)
        for group, each in successors.items():
            before = self.placements[group]
            holders = {*before.voters, *before.others, *each.learners}
            others = dict.fromkeys(sorted(holders.intersection(survivors) - set(each.voters)), 0)
            self.placements[group] = PartitionPlacement(
                each.voters, config_epoch_of(each.term, 0), [], others, each.voters[0]
            )
            if each.may_lack_writes:
                self.lossy_version = self.version
        self.successors |= successors
        self.rebalance()
        self.choose_leaders()

    def drain(self, number: int) -> None:
        """Move all replicas off a node, which stays a member."""
        self._release(number, DRAINED)

    def _refuse_last(self, number: int) -> int:
        """Return how many active nodes remain without this one; raise if there are none."""
        left = len([other for other in self.active() if other != number])
        if not left:
            raise refusal("this is the last node that holds replicas")
        return left

    def _release(self, number: int, state: str) -> None:
        left = self._refuse_last(number)
        if left < self.replication_factor and not self.on_every_node:
            raise refusal(
                f"only {left} nodes would remain for a replication factor of {self.replication_factor}: add a "
                f"node first, or run respkv cluster replication-factor {left}"
            )
        self.set_state(number, state)
        self.rebalance()

    def _forget(self, number: int, successor: str = "") -> None:
        self.removed[self.members.pop(number).member.node_id] = successor
        self.repaired.pop(number, None)
        self.unstable = [at for at in self.unstable if at != number]
        for each in self.placements.values():
            each.others.pop(number, None)

    def set_replication_factor(self, replication_factor: int) -> None:
        """Change the replication factor, and rebalance."""
        nodes = len(self.active())
        if self.on_every_node:
            raise refusal(
                "in replicated mode every node holds all data: add or remove nodes instead"
            )
        if not 0 < replication_factor <= nodes:
            raise refusal(
                f"the replication factor must be between 1 and {nodes}, the number of active nodes"
            )
        self.replication_factor = replication_factor
        self.rebalance()

    def shard(self, replication_factor: int) -> None:
        """Leave replicated mode: split, and then drop the replicas beyond the replication factor."""
        self.on_every_node = False
        self.replication_factor = min(replication_factor, len(self.active()))
        self.plan_splits(self.needed_partitions())

    def plan_splits(self, count: int, is_automatic: bool = False) -> None:
        """Have the partitions double until there are `count`."""
        if self.on_every_node:
            raise refusal("replicated mode has one partition: run respkv cluster shard first")
        doubled = [self.initial_partitions << times for times in range(PARTITIONS_MAX.bit_length())]
        reachable = [each for each in doubled if self.partitions <= each <= PARTITIONS_MAX]
        if count not in reachable:
            raise refusal(
                f"{self.partitions} partitions cannot become {count}, since partitions only double: "
                f"choose one of {', '.join(map(str, reachable))}"
            )
        if count == self.partitions:
            self.stop_splits()
            return
        self.wanted_partitions = count
        if not is_automatic:
            self.requested_partitions = count
        nodes = len(self.active())
        if self.partitions == 1 or nodes <= self.replication_factor:
            self.placement_version = COPYSET_PLACEMENT  # there is no placement to keep
        self.rebalances_after_splits |= is_automatic or self.partitions < nodes

    def stop_splits(self) -> None:
        """Split no further, and give the nodes that wait for partitions their share."""
        self.wanted_partitions = self.requested_partitions = self.partitions
        if self.rebalances_after_splits and self._has_copysets:
            self.rebalance()
        self.rebalances_after_splits = False

    def record_split(self, voters: list[int]) -> None:
        """Add the next partition. It follows a move that is planned for its parent."""
        parent = self.placements[Layout(self.initial_partitions).parent_of(self.partitions)]
        child = self.placements[self.partitions] = PartitionPlacement(voters, leader=parent.leader)
        child.set_target(list(parent.target()))
        if not self.is_splitting:
            self.stop_splits()

    def upgrade_placement(self) -> None:
        """Place by copysets from now on."""
        self.placement_version = COPYSET_PLACEMENT

    def rebalance_if_due(self) -> None:
        """Give the nodes that the planner has passed over their share; all must be available."""
        if self.is_rebalance_due and not (self.moving() or self.is_splitting):
            self.is_rebalance_due = False
            if self._has_copysets:  # the ring would move other replicas too
                self.rebalance()

    def rebalance(self, joining: int = 0) -> None:
        """Set each group's target voters; `joining` is a node that has just become active."""
        self.rebalances_after_splits |= self.is_splitting
        if self._has_copysets:
            self._rebalance_copysets(joining)
        else:
            self._rebalance_ring(joining)

    def _rebalance_copysets(self, joining: int) -> None:
        ids = {number: self.members[number].ring_id for number in self.active()}
        number_of = {ring_id: number for number, ring_id in ids.items()}
        nodes = self._ring_nodes(list(ids))
        placements = [self.placements[partition] for partition in range(self.partitions)]
        # A node that returns in the middle of its drain keeps the replicas that it still has.
        holders = [each.voters if joining in each.voters else each.target() for each in placements]
        leaders = [each.leader for each in placements]
        while self.moved_from:
            partition, earlier = self.moved_from.popitem()
            if set(earlier[1]) <= set(ids):
                leaders[partition], holders[partition] = earlier
        before = Placement(
            [[ids[number] for number in by if number in ids] for by in holders],
            [ids.get(number, "") for number in leaders],
        )
        placed = place_copysets(nodes, before, self.replication_factor)
        for each, voters, leader in zip(placements, placed.voters, placed.leaders, strict=True):
            each.set_target([number_of[ring_id] for ring_id in voters])
            each.leader = number_of[leader]
        self.placements[METADATA].set_target(_metadata_voters(nodes, number_of))

    def _rebalance_ring(self, joining: int) -> None:
        """With `joining`, a fully replicated partition moves only if that node gets a replica."""
        active = set(self.active())
        for partition, wanted in self._ring_targets().items():
            target = self.placements[partition].target()
            is_fully_replicated = len(target) == len(wanted) and set(target) <= active
            stays = joining and is_fully_replicated and joining not in wanted
            if partition == METADATA or not stays:
                self.placements[partition].set_target(wanted)

    def _ring_targets(self) -> dict[int, list[int]]:
        """Return the voters that the ring chooses for each partition and the metadata group."""
        numbers = self.active()
        nodes = self._ring_nodes(numbers)
        number_of = {self.members[number].ring_id: number for number in numbers}
        replication_factor = len(numbers) if self.on_every_node else self.replication_factor
        placed = place(nodes, self.initial_partitions, replication_factor).voters
        layout = Layout(self.initial_partitions)
        for child in range(self.initial_partitions, self.partitions):
            placed.append(placed[layout.parent_of(child)])
        targets = {
            partition: [number_of[ring_id] for ring_id in ring_ids]
            for partition, ring_ids in enumerate(placed)
        }
        return targets | {METADATA: _metadata_voters(nodes, number_of)}

    def move(self, partition: int, to: int) -> int:
        """Plan to move one replica to node `to`; return the source node, 0 if already planned.

        The source is a node in the same zone if there is one, and otherwise the most loaded node.
        """
        moved = self.placements.get(partition)
        if moved is None or partition == METADATA:
            raise refusal(f"there is no partition {partition}")
        target = moved.target()
        if to in moved.wanted and to not in moved.voters:
            return 0  # the move is in flight
        if to in target:
            raise refusal(
                f"node {self.members[to].member.node_id} already has, or will have, a replica"
            )
        if self.members[to].state != ACTIVE:
            raise refusal(f"node {self.members[to].member.node_id} is {self.members[to].state}")
        zone = self.members[to].member.zone
        load = {
            number: sum([number in each.target() for each in self.placements.values()])
            for number in target
        }
        same = [
            number
            for number in target
            if zone and number in self.members and self.members[number].member.zone == zone
        ]
        left = max(same or target, key=load.__getitem__)
        if self._has_copysets:
            self.moved_from.setdefault(partition, (moved.leader, target))
        moved.set_target([to if number == left else number for number in target])
        return left

    def cancel(self) -> None:
        """Cancel all unfinished splits, moves, drains, removals and repairs."""
        self.rebalances_after_splits = self.is_rebalance_due = False
        self.stop_splits()
        for number in self.members:
            if self.is_voter(number):
                self.set_state(number, ACTIVE)
        for each in self.placements.values():
            each.wanted = []
        if self.on_every_node:
            self.rebalance()

    def choose_leaders(self, zones: Collection[str] = ()) -> None:
        """Spread the preferred leaders evenly over the target voters, with few changes.

        Partitions that move anyway are reassigned first. Others change their leader only if the
        spread stays too uneven. A partition that has voters in `zones` is led by one of those.
        """
        placements = [self.placements[partition] for partition in range(len(self.placements) - 1)]
        voters = [
            [number for number in each.target() if number in self.members] or each.target()
            for each in placements
        ]
        in_zones = {at for at, each in self.members.items() if each.member.zone in zones}
        voters = [[number for number in by if number in in_zones] or by for by in voters]
        if self._has_copysets and self.is_splitting:  # partitions differ in width for now
            pairs = zip(placements, voters, strict=True)
            voters = [[each.leader] if each.leader in by else by for each, by in pairs]
        candidates = [
            by if each.wanted or each.leader not in by else [each.leader]
            for each, by in zip(placements, voters, strict=True)
        ]
        leaders = balance_leaders(candidates, [each.leader for each in placements])
        slack = len(placements) // len(self.members) // LEADS_PER_SLACK
        leaders = balance_leaders(voters, leaders, slack)
        for each, leader in zip(placements, leaders, strict=True):
            each.leader = leader

    def finish_removals(self, failed: Collection[int] = ()) -> None:
        """Remove the leaving members that hold no replica, or have `failed` and cannot delete it."""
        for number, record in list(self.members.items()):
            if record.state == LEAVING and not any(
                [
                    number in each.voters
                    or number in each.wanted
                    or each.others.get(number) == 0
                    or (number in each.others and number not in failed)
                    for each in self.placements.values()
                ]
            ):
                self._forget(number)


def first_topology(
    initial_cluster: InitialCluster, member_list: MemberList, founders: list[int]
) -> Topology:
    """Return the first topology, derived from the initial cluster and its replacements.

    Without `founders` there is no metadata group yet.
    """
    members = {
        number: TopologyMember(member, member_list.ring_id(number))
        for number, member in member_list.members().items()
    }
    placements = {}
    for partition, (voters, leader) in enumerate(zip(*initial_cluster.placement(), strict=True)):
        placements[partition] = each = PartitionPlacement(
            list(voters), leader=member_list.successor(leader)
        )
        each.set_target(list(map(member_list.successor, voters)))
    placements[METADATA] = PartitionPlacement(founders)
    topology = Topology(
        int(bool(founders)),
        initial_cluster.replication_factor,
        initial_cluster.databases > 0,
        founders,
        members,
        {each.old_id: each.member.node_id for each in member_list.replacements},
        placements,
    )
    topology.placement_version = min(initial_cluster.placement_version, COPYSET_PLACEMENT)
    return topology


def founders_of(topology: Topology) -> list[int]:
    """Return the first voters of the metadata group."""
    numbers = list(topology.members)
    number_of = {topology.members[number].ring_id: number for number in numbers}
    return _metadata_voters(topology._ring_nodes(numbers), number_of)


def _metadata_voters(nodes: list[RingNode], number_of: dict[str, int]) -> list[int]:
    """Return five voters, spread over the zones, or up to three if there are fewer nodes.

    Three are also chosen if only they survive the loss of any zone, as with zones of 1, 1 and 3
    nodes. One leader decides and logs the result, so releases need not agree on this function.
    """
    five, three = spread(nodes, METADATA_VOTERS_MAX), spread(nodes, ZONES_MIN)
    is_three = len(five) < METADATA_VOTERS_MAX or (
        critical_zones(five) and not critical_zones(three)
    )
    return [number_of[node.node_id] for node in (three if is_three else five)]


def refusal(reason: str) -> CommandError:
    """Return the error for a refused membership change."""
    return CommandError(b"ERR " + to_bytes(reason))
