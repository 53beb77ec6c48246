"""How a cluster comes to be: one genesis, agreed on once and never again (sans-io).

Each node first writes its own id to disk. The node with the first address in the sorted list of
peers collects all ids and sends out one genesis. Each node keeps the first genesis it sees for ever
and refuses any other. It takes part in elections only once it knows that all nodes keep the same
one. So one list of peers never forms two clusters, whatever crashes on the way.
"""

import json
from hashlib import blake2b
from typing import Any

from respkv.cluster.ring import RingNode, place
from respkv.entry import UNTOLD_SEMANTICS

FORMAT = 1
ONE_SERVER_FORMAT = 2  # the same with `databases`


class Member:
    """A node as the genesis names it; its number is its place in the list, from 1.

    Clients are told `host`. Nodes use `peer_host`, the name in cluster-peers: all of them have
    reached the node by it while forming.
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

    def fields(self) -> dict[str, Any]:
        """Return the fields that are written as JSON."""
        return {
            "node_id": self.node_id,
            "host": self.host,
            "port": self.port,
            "bus_port": self.bus_port,
            "zone": self.zone,
            "peer_host": self.peer_host,
        }


class Genesis:
    """Everything that is decided when a cluster forms.

    `databases` is 0 in cluster mode. Otherwise the nodes look like one server with as many.
    `semantics` is what all members knew then; the semantics in use may have risen since.
    """

    def __init__(
        self,
        cluster_id: str,
        partitions: int,
        replication_factor: int,
        members: list[Member],
        semantics: int = UNTOLD_SEMANTICS,
        databases: int = 0,
    ) -> None:
        self.cluster_id = cluster_id
        self.partitions = partitions
        self.replication_factor = replication_factor
        self.members = members
        self.semantics = semantics
        self.databases = databases
        self._placement: tuple[list[tuple[int, ...]], list[int]] | None = None

    def encode(self) -> bytes:
        """Return the genesis as JSON, the same bytes on every node."""
        fields: dict[str, Any] = {
            "format": FORMAT,
            "cluster_id": self.cluster_id,
            "partitions": self.partitions,
            "replication_factor": self.replication_factor,
            "members": [member.fields() for member in self.members],
        }
        if self.databases:
            fields |= {"format": ONE_SERVER_FORMAT, "databases": self.databases}
        if self.semantics > UNTOLD_SEMANTICS:  # else a member may not know this field
            fields["semantics"] = self.semantics
        return json.dumps(fields, sort_keys=True, separators=(",", ":")).encode()

    @staticmethod
    def decode(data: bytes) -> "Genesis":
        """Return what `encode` wrote.

        Raises:
            ValueError: this is not a genesis, or it has a newer format.
        """
        try:
            fields = json.loads(data)
            if fields["format"] not in (FORMAT, ONE_SERVER_FORMAT):
                raise ValueError(f"a genesis of format {fields['format']}")
            members = [Member(**member) for member in fields["members"]]
            return Genesis(
                fields["cluster_id"],
                fields["partitions"],
                fields["replication_factor"],
                members,
                fields.get("semantics", UNTOLD_SEMANTICS),
                fields.get("databases", 0),
            )
        except (KeyError, TypeError) as error:
            raise ValueError(f"not a genesis: {error}") from None

    def number_of(self, node_id: str) -> int:
        """Return a member's number, 0 if no member has this id."""
        for number, member in enumerate(self.members, 1):
            if member.node_id == node_id:
                return number
        return 0

    def placement(self) -> tuple[list[tuple[int, ...]], list[int]]:
        """Return each partition's voters and who should lead it, as numbers: always the same lists."""
        if self._placement is None:
            nodes = [RingNode(member.node_id, member.zone) for member in self.members]
            placed = place(nodes, self.partitions, self.replication_factor)
            voters = [tuple(map(self.number_of, ids)) for ids in placed.voters]
            self._placement = voters, [self.number_of(node_id) for node_id in placed.leaders]
        return self._placement


def peers_digest(peers: list[tuple[str, int]]) -> str:
    """Return a short digest of a list of peers, to compare lists by."""
    return blake2b(repr(peers).encode(), digest_size=8).hexdigest()
