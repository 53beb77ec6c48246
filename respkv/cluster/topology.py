"""The register: a cluster's members, and where the copies of its partitions are and are to be.

The metadata group keeps it (`node/cluster/metadata_group.py`). All nodes act by the newest version that they have
heard of: a partition's leader moves its copies to where they are wanted, and tells where they are.
"""

import json
from collections.abc import Collection
from typing import Any, Final

from respkv.cluster.initial_cluster import Genesis, Member
from respkv.cluster.replacements import Roster, newcomer_number
from respkv.cluster.ring import RingNode, balance_leaders, place
from respkv.config.tokenizer import to_bytes
from respkv.errors import CommandError

METADATA: Final = 1 << 16  # the metadata group's number among the partitions
METADATA_VOTERS_MAX: Final = 5
INDEX_BITS: Final = 64
LEADS_PER_SLACK: Final = 6  # for so many that nodes lead on average, they may differ by one more

# What members do, besides serving clients.
HOLDING: Final = "holding"  # copies, and leading some of them
DRAINED: Final = "drained"  # or being drained
LEAVING: Final = "leaving"  # it is no member any more once it has no copies


class Registered:
    """A member; `ring_id` fixes its place on the ring: a replaced node's place goes on."""

    def __init__(self, member: Member, ring_id: str, duty: str = HOLDING) -> None:
        self.member = member
        self.ring_id = ring_id
        self.duty = duty


def stamp_of(term: int, index: int) -> int:
    """Return a number that is greater for later news of a configuration.

    An index alone would not do: the log of a deposed leader may be longer than its successor's.
    """
    return term << INDEX_BITS | index


class Place:
    """Where the copies of one partition are.

    `voters` are those that a leader has told, with its `stamp`. `wanted` are the voters to come;
    empty: it stays as it is. `others` may have data as well: 0 for one that may still be a member
    of the partition, else the latest stamp by which it is none and deletes its data.
    `leader` is who should lead: one of those who are to vote.
    """

    def __init__(
        self,
        voters: list[int],
        stamp: int = 0,
        wanted: list[int] | None = None,
        others: dict[int, int] | None = None,
        leader: int = 0,
    ) -> None:
        self.voters = voters
        self.stamp = stamp
        self.wanted = wanted or []
        self.others = others or {}
        self.leader = leader

    def target(self) -> list[int]:
        """Return who is to vote in the end."""
        return self.wanted or self.voters

    @property
    def may_move(self) -> bool:
        """Whether its voters may yet change: a move that was cancelled may have been done already."""
        return bool(self.wanted) or 0 in self.others.values()

    def want(self, wanted: list[int]) -> None:
        """Have the copies moved there.

        While others may be members, the partition may have moved on, and has to come back.
        """
        is_settled = 0 not in self.others.values()
        self.wanted = [] if is_settled and set(wanted) == set(self.voters) else wanted
        for number in self.wanted:
            if number not in self.voters:
                self.others.setdefault(number, 0)

    def holds(self, number: int) -> bool:
        """Return whether a node votes, or is to learn: it then has a copy."""
        return number in self.voters or (number in self.wanted and self.others.get(number) == 0)

    def is_news(self, stamp: int, voters: list[int], learners: Collection[int]) -> bool:
        """Return whether `take_told` would change anything."""
        if (voters == self.voters and not (self.others or self.wanted)) or stamp < self.stamp:
            return False
        return (
            set(voters) != set(self.voters)
            or set(voters) == set(self.wanted)
            or any([self._released(at, stamp, learners) != self.others[at] for at in self.others])
        )

    def take_told(
        self, stamp: int, voters: list[int], members: list[int], learners: Collection[int] = ()
    ) -> None:
        """Take a leader's word on who votes and who learns."""
        if not self.is_news(stamp, voters, learners):
            return
        before = [*self.voters, *self.others]
        self.voters, self.stamp = voters, stamp
        if set(self.wanted) == set(voters):
            self.wanted = []
        self.others = {
            number: self._released(number, stamp, learners)
            for number in before
            if number in members and number not in voters
        }

    def _released(self, number: int, stamp: int, learners: Collection[int]) -> int:
        """Return what `others` is to say of a node that does not vote.

        A release is renewed: a leader with an older register may have had the node learn meanwhile.
        """
        released = self.others.get(number, 0)
        if number in learners or (number in self.wanted and not released):
            return released
        return stamp

    def take_deleted(self, number: int, released: int) -> None:
        """A node has deleted its data as it was told; from now on it may learn anew."""
        if released and self.others.get(number) == released:
            del self.others[number]
            if number in self.wanted:
                self.others[number] = 0


class Register:
    """One version of it. Changes raise `CommandError` if they cannot be, with the reason.

    `founders` were the metadata group's first voters. `copies` is how many there are to be of each
    partition, as far as there are nodes; of one that looks like a server's, each node has a copy.
    """

    def __init__(
        self,
        version: int,
        copies: int,
        on_every_node: bool,
        founders: list[int],
        members: dict[int, Registered],
        gone: dict[str, str],
        places: dict[int, Place],
    ) -> None:
        self.version = version
        self.copies = copies
        self.on_every_node = on_every_node
        self.founders = founders
        self.members = members
        self.gone = gone  # ids of nodes that are refused for good, and who has their place
        self.places = places

    # --- as text -----------------------------------------------------------------------------

    def encode(self) -> str:
        """Return it as JSON."""
        fields = {
            "version": self.version,
            "copies": self.copies,
            "on_every_node": self.on_every_node,
            "founders": self.founders,
            "members": {
                number: [each.member.fields(), each.ring_id, each.duty]
                for number, each in self.members.items()
            },
            "gone": self.gone,
            "places": {
                partition: [each.voters, each.stamp, each.wanted, each.others, each.leader]
                for partition, each in self.places.items()
            },
        }
        return json.dumps(fields, separators=(",", ":"))

    @staticmethod
    def decode(text: str) -> "Register":
        """Return what `encode` wrote.

        Raises:
            ValueError: the text is something else.
        """
        try:
            fields: dict[str, Any] = json.loads(text)
            members = {
                int(number): Registered(Member(**member), ring_id, duty)
                for number, (member, ring_id, duty) in fields["members"].items()
            }
            places = {
                int(partition): Place(
                    voters,
                    stamp,
                    wanted,
                    {int(number): at for number, at in others.items()},
                    leader,
                )
                for partition, (voters, stamp, wanted, others, leader) in fields["places"].items()
            }
            return Register(
                fields["version"],
                fields["copies"],
                fields["on_every_node"],
                fields["founders"],
                members,
                fields["gone"],
                places,
            )
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(f"not a register: {error!r}") from None

    # --- what is asked -----------------------------------------------------------------------

    def number_of(self, node_id: str) -> int:
        """Return a member's number, 0 if the node is none."""
        for number, each in self.members.items():
            if each.member.node_id == node_id:
                return number
        return 0

    def placement(self) -> tuple[list[tuple[int, ...]], list[int]]:
        """Return each partition's voters who are members, and who should lead."""
        places = [self.places[partition] for partition in range(len(self.places) - 1)]
        voters = [
            tuple([number for number in each.voters if number in self.members]) for each in places
        ]
        return voters, [each.leader for each in places]

    def moving(self) -> dict[int, Place]:
        """Return the places of the partitions that move."""
        return {partition: each for partition, each in self.places.items() if each.wanted}

    def plan(self) -> dict[str, Any]:
        """Return which partitions are to move, to whom, and who leaves, by node ids."""
        node_ids = {number: each.member.node_id for number, each in self.members.items()}
        return {
            "moves": {
                str(partition): [
                    node_ids[number] for number in place.wanted if number not in place.voters
                ]
                for partition, place in self.moving().items()
                if partition != METADATA
            },
            "leaving": [
                each.member.node_id for each in self.members.values() if each.duty == LEAVING
            ],
        }

    def crowded(self) -> int:
        """Return how many partitions have copies in fewer zones than they could."""
        zone_of = {number: each.member.zone or str(number) for number, each in self.members.items()}
        zones = len({zone_of[number] for number in self._holding()})
        targets = [each.target() for at, each in self.places.items() if at != METADATA]
        taken = [{zone_of[number] for number in by if number in zone_of} for by in targets]
        return sum(
            [len(there) < min(zones, len(by)) for there, by in zip(taken, targets, strict=True)]
        )

    def _ring_nodes(self, numbers: list[int]) -> list[RingNode]:
        members = [self.members[number] for number in numbers]
        return [RingNode(each.ring_id, each.member.zone) for each in members]

    def _holding(self) -> list[int]:
        return [number for number, each in self.members.items() if each.duty == HOLDING]

    # --- changes -----------------------------------------------------------------------------

    def add(self, member: Member) -> None:
        """Take a node in, or back after it was drained, with its fair share of the copies."""
        if member.node_id in self.gone:
            raise refusal(
                f"node {member.node_id} was removed from this cluster: it can come back with an "
                "empty directory"
            )
        number = self.number_of(member.node_id) or newcomer_number(member.node_id)
        known = self.members.get(number)
        if known is None:
            self.members[number] = Registered(member, member.node_id)
        else:
            known.duty = HOLDING
        self.rebalance(number)

    def replace(self, old: int, member: Member) -> None:
        """Give a lost node's place to a new one."""
        number = newcomer_number(member.node_id)
        registered = self.members[old]
        self.members[number] = Registered(member, registered.ring_id, registered.duty)
        for each in self.places.values():
            if old in each.target():
                each.want([number if voter == old else voter for voter in each.target()])
            if each.leader == old:
                each.leader = number
        self._forget(old, member.node_id)

    def remove(self, number: int, is_lost: bool) -> None:
        """Take a node out for good: at once if it is lost, else once others have its copies.

        A lost node has no live copies, so there are no fewer without it.
        """
        if is_lost:
            self._refuse_last(number)
            self._forget(number)
            self.rebalance()
        else:
            self._release(number, LEAVING)

    def drain(self, number: int) -> None:
        """Have others take a node's copies; it stays a member."""
        self._release(number, DRAINED)

    def _refuse_last(self, number: int) -> int:
        """Return how many nodes with copies there are without this one."""
        left = len([other for other in self._holding() if other != number])
        if not left:
            raise refusal("this is the last node that holds copies")
        return left

    def _release(self, number: int, duty: str) -> None:
        left = self._refuse_last(number)
        if left < self.copies and not self.on_every_node:
            raise refusal(
                f"there would be {left} nodes for {self.copies} copies of everything: add a node "
                f"first, or run respkv cluster copies {left}"
            )
        self.members[number].duty = duty
        self.rebalance()

    def _forget(self, number: int, successor: str = "") -> None:
        self.gone[self.members.pop(number).member.node_id] = successor
        for each in self.places.values():
            each.others.pop(number, None)

    def set_copies(self, copies: int) -> None:
        """Have as many copies of each partition from now on."""
        nodes = len(self._holding())
        if self.on_every_node:
            raise refusal("every node has a copy of everything here: add or remove nodes")
        if not 0 < copies <= nodes:
            raise refusal(f"{copies} copies of everything do not fit on {nodes} nodes")
        self.copies = copies
        self.rebalance()

    def rebalance(self, newcomer: int = 0) -> None:
        """Want the copies where the ring places them.

        With a `newcomer`, partitions stay as they are that have all their copies and none for it.
        """
        numbers = self._holding()
        nodes = self._ring_nodes(numbers)
        number_of = {self.members[number].ring_id: number for number in numbers}
        copies = len(numbers) if self.on_every_node else self.copies
        placed = place(nodes, len(self.places) - 1, copies).voters
        for partition, ring_ids in enumerate(placed):
            wanted = [number_of[ring_id] for ring_id in ring_ids]
            target = self.places[partition].target()
            is_whole = len(target) == len(wanted) and set(target) <= set(numbers)
            if not (newcomer and is_whole and newcomer not in wanted):
                self.places[partition].want(wanted)
        self.places[METADATA].want(_metadata_voters(nodes, number_of))

    def move(self, partition: int, to: int) -> int:
        """Want one copy elsewhere; return whose it is, 0 if that is wanted already.

        It is taken from a node of the same zone, or else from the one with the most copies.
        """
        moved = self.places.get(partition)
        if moved is None or partition == METADATA:
            raise refusal(f"there is no partition {partition}")
        target = moved.target()
        if to in moved.wanted and to not in moved.voters:
            return 0  # it is on its way
        if to in target:
            raise refusal(f"node {self.members[to].member.node_id} has, or will have, a copy")
        if self.members[to].duty != HOLDING:
            raise refusal(f"node {self.members[to].member.node_id} is {self.members[to].duty}")
        zone = self.members[to].member.zone
        load = {
            number: sum([number in each.target() for each in self.places.values()])
            for number in target
        }
        same = [
            number
            for number in target
            if zone and number in self.members and self.members[number].member.zone == zone
        ]
        left = max(same or target, key=load.__getitem__)
        moved.want([to if number == left else number for number in target])
        return left

    def cancel(self) -> None:
        """Leave the copies where they are, also those of nodes that were to be emptied."""
        for registered in self.members.values():
            registered.duty = HOLDING
        for each in self.places.values():
            each.wanted = []
        if self.on_every_node:
            self.rebalance()

    def choose_leaders(self) -> None:
        """Spread leading evenly over those who are to vote; few partitions change their leader.

        Those that move anyway are first. Others change it only where leading stays too uneven.
        """
        places = [self.places[partition] for partition in range(len(self.places) - 1)]
        voters = [
            [number for number in each.target() if number in self.members] or each.target()
            for each in places
        ]
        candidates = [
            by if each.wanted or each.leader not in by else [each.leader]
            for each, by in zip(places, voters, strict=True)
        ]
        leaders = balance_leaders(candidates, [each.leader for each in places])
        slack = len(places) // len(self.members) // LEADS_PER_SLACK
        leaders = balance_leaders(voters, leaders, slack)
        for each, leader in zip(places, leaders, strict=True):
            each.leader = leader

    def settle(self) -> None:
        """Let those go who have nothing left."""
        for number, registered in list(self.members.items()):
            if registered.duty == LEAVING and not any(
                [
                    number in each.voters or number in each.wanted or number in each.others
                    for each in self.places.values()
                ]
            ):
                self._forget(number)


def first_register(genesis: Genesis, roster: Roster, founders: list[int]) -> Register:
    """Return the register before any change: what the genesis and the replacements since say.

    Without `founders` there is no metadata group yet, and partition 0 decides on replacements.
    """
    members = {
        number: Registered(member, roster.ring_id(number))
        for number, member in roster.members().items()
    }
    places = {}
    for partition, (voters, leader) in enumerate(zip(*genesis.placement(), strict=True)):
        places[partition] = each = Place(list(voters), leader=roster.successor(leader))
        each.want(list(map(roster.successor, voters)))
    places[METADATA] = Place(founders)
    return Register(
        int(bool(founders)),
        genesis.replication_factor,
        genesis.databases > 0,
        founders,
        members,
        {each.old_id: each.member.node_id for each in roster.replacements},
        places,
    )


def founders_of(register: Register) -> list[int]:
    """Return who is to begin the metadata group."""
    numbers = list(register.members)
    number_of = {register.members[number].ring_id: number for number in numbers}
    return _metadata_voters(register._ring_nodes(numbers), number_of)


def _metadata_voters(nodes: list[RingNode], number_of: dict[str, int]) -> list[int]:
    """Return up to five nodes, of different zones: one fewer than an even number above 2."""
    voters = min(len(nodes), METADATA_VOTERS_MAX)
    if voters == 4:
        voters = 3
    return [number_of[ring_id] for ring_id in place(nodes, 1, voters).voters[0]]


def refusal(text: str) -> CommandError:
    """Return why a change of the members cannot be."""
    return CommandError(b"ERR " + to_bytes(text))
