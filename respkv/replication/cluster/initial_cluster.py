"""The initial cluster: the member list and layout, agreed on once at bootstrap (sans-io).

Each node first persists its own id. The node with the lowest address in the peer list collects all
ids and proposes one initial cluster. Each node persists the first proposal that it receives and
refuses any other. It takes part in elections only once it knows that all nodes have persisted the
same one. So one peer list never produces two clusters, whichever nodes crash during bootstrap.
"""

import json
from hashlib import blake2b
from typing import Any

from respkv.base.semantics import DEFAULT_SEMANTICS
from respkv.replication.cluster.placement.copysets import place_copysets
from respkv.replication.cluster.placement.ring import Placement, RingNode, place

FORMAT = 1
REPLICATED_FORMAT = 2  # FORMAT plus the field `databases`

# Placement versions, which are stored
RING_PLACEMENT = 1  # `ring.place`
COPYSET_PLACEMENT = 2  # `copysets.place_copysets`
RANGE_PLACEMENT = 3  # the same, and each leader's first partitions are neighbours


class Member:
    """A node's id, addresses and zone. Initial members are numbered by list position, from 1.

    `host` is announced to clients. Peers use `peer_host`, the name in `cluster-peers`, which all of
    them resolved during bootstrap. The parameter names are JSON keys on disk and between nodes.
    """

    def __init__(
        self, node_id: str, host: str, port: int, bus_port: int, zone: str, peer_host: str = ""
    ) -> None:
        self.node_id = node_id
        self.host = host
        self.port = port
        self.bus_port = bus_port
        self.zone = zone
        self.peer_host = peer_host

    @property
    def address(self) -> str:
        """The host and client port by which messages and operators name the node."""
        return f"{self.peer_host or self.host}:{self.port}"

    def fields(self) -> dict[str, Any]:
        """Return the member as a JSON object."""
        return {
            "node_id": self.node_id,
            "host": self.host,
            "port": self.port,
            "bus_port": self.bus_port,
            "zone": self.zone,
            "peer_host": self.peer_host,
        }


class InitialCluster:
    """The immutable settings and members with which a cluster was bootstrapped.

    `databases` is the database count in replicated mode, and 0 in cluster mode. `semantics` is the
    highest version that all members supported at bootstrap; the version in use may be higher by
    now. `is_count_set` tells that `cluster-partitions` was set; releases before 0.4.0 omit it.
    `was_standalone` is true if `respkv cluster grow` made it; releases before 0.5.0 omit that.
    `defaults` replaces the built-in defaults of some options, by name; it needs semantics 8.
    """

    def __init__(
        self,
        cluster_id: str,
        partitions: int,
        replication_factor: int,
        members: list[Member],
        semantics: int = DEFAULT_SEMANTICS,
        databases: int = 0,
        placement_version: int = RING_PLACEMENT,
        is_count_set: bool = False,
        was_standalone: bool = False,
        defaults: dict[str, str] | None = None,
    ) -> None:
        self.cluster_id = cluster_id
        self.partitions = partitions
        self.replication_factor = replication_factor
        self.members = members
        self.semantics = semantics
        self.databases = databases
        self.placement_version = placement_version
        self.is_count_set = is_count_set
        self.was_standalone = was_standalone
        self.defaults = defaults or {}
        self._placement: tuple[list[tuple[int, ...]], list[int]] | None = None

    def encode(self) -> bytes:
        """Return canonical JSON: nodes compare the bytes."""
        fields: dict[str, Any] = {
            "format": FORMAT,
            "cluster_id": self.cluster_id,
            "partitions": self.partitions,
            "replication_factor": self.replication_factor,
            "members": [member.fields() for member in self.members],
        }
        if self.databases:
            fields |= {"format": REPLICATED_FORMAT, "databases": self.databases}
        if self.semantics > DEFAULT_SEMANTICS:  # stored bytes of 0.1.0 lack this field
            fields["semantics"] = self.semantics
        if self.placement_version != RING_PLACEMENT:
            fields |= {"placement": self.placement_version, "count_set": self.is_count_set}
        if self.was_standalone:
            fields["was_standalone"] = True
        if self.defaults:
            fields["defaults"] = self.defaults
        return json.dumps(fields, sort_keys=True, separators=(",", ":")).encode()

    @staticmethod
    def decode(data: bytes) -> InitialCluster:
        """Parse the output of `encode`.

        Raises:
            ValueError: the data is malformed, or has a newer format.
        """
        try:
            fields = json.loads(data)
            if fields["format"] not in (FORMAT, REPLICATED_FORMAT):
                raise ValueError(f"unsupported initial cluster format {fields['format']}")
            members = [Member(**member) for member in fields["members"]]
            return InitialCluster(
                fields["cluster_id"],
                fields["partitions"],
                fields["replication_factor"],
                members,
                fields.get("semantics", DEFAULT_SEMANTICS),
                fields.get("databases", 0),
                fields.get("placement", RING_PLACEMENT),
                fields.get("count_set", False),
                fields.get("was_standalone", False),
                fields.get("defaults"),
            )
        except (KeyError, TypeError) as error:
            raise ValueError(f"invalid initial cluster: {error}") from None

    def number_of(self, node_id: str) -> int:
        """Return a member's number, 0 if no member has this id."""
        for number, member in enumerate(self.members, 1):
            if member.node_id == node_id:
                return number
        return 0

    def placement(self) -> tuple[list[tuple[int, ...]], list[int]]:
        """Return each partition's voters and preferred leader, as node numbers. Cached."""
        if self._placement is None:
            nodes = [RingNode(member.node_id, member.zone) for member in self.members]
            if self.placement_version == RING_PLACEMENT or self.databases:
                placed = place(nodes, self.partitions, self.replication_factor)
            else:
                empty = Placement([[]] * self.partitions, [""] * self.partitions)
                placed = place_copysets(nodes, empty, self.replication_factor)
            if self.placement_version == RANGE_PLACEMENT:
                placed = _in_ranges(placed)
            voters = [tuple(map(self.number_of, ids)) for ids in placed.voters]
            self._placement = voters, [self.number_of(node_id) for node_id in placed.leaders]
        return self._placement


def _in_ranges(placed: Placement) -> Placement:
    """Reorder empty partitions so that each leader has one range of slots, as in a new Redis.

    Some clients, such as node-redis 4, take each row of CLUSTER SLOTS for a master.
    """
    leaders = placed.leaders
    order = sorted(range(len(leaders)), key=lambda partition: leaders.index(leaders[partition]))
    return Placement([placed.voters[at] for at in order], [leaders[at] for at in order])


def peers_digest(peers: list[tuple[str, int]]) -> str:
    """Return a short digest by which nodes compare their peer lists."""
    return blake2b(repr(peers).encode(), digest_size=8).hexdigest()
