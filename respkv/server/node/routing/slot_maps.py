"""Remembers the slot maps that clients have fetched, for their other connections.

Many clients fetch the slot map on one connection, and send commands on others. Connections with
the same address and library are assumed to belong to one client. See "Listing all keys" in
cluster/DESIGN.md.
"""

from typing import Final

CLIENTS_MAX: Final = 10_000
MAPS_MAX: Final = 8  # per client
# These libraries keep a map until they get an error, and then retry with a new one.
REFRESH_ON_ERROR: Final = (b"redis-py", b"valkey-py")

ClientKey = tuple[str, bytes]  # address and library


class ClientMaps:
    """The slot maps that one client has fetched from this node; each is a set of masters."""

    def __init__(self) -> None:
        self.losses_known = 0  # `KeyShares.losses` at the last fetch
        # By subcommand: a health check's CLUSTER NODES does not refresh a map from CLUSTER SLOTS.
        self.latest: dict[bytes, frozenset[int]] = {}
        self.incomplete: list[frozenset[int]] = []  # of closed connections; each causes one error
        # A connection has both fetched a map and listed keys. The client then has no separate
        # connection for maps, and the latest one may belong to another process of its host.
        self.is_pooled = False

    def knows(self, masters: frozenset[int]) -> bool:
        """Return whether all connections of the client use a map that has these masters."""
        return not self.is_pooled and all(masters <= shown for shown in self.latest.values())


class SlotMaps:
    """The `ClientMaps` of the clients that have fetched a map most recently."""

    def __init__(self) -> None:
        self.clients: dict[ClientKey, ClientMaps] = {}

    def record(
        self, client: ClientKey, subcommand: bytes, masters: frozenset[int], losses: int
    ) -> None:
        """Record that a client has fetched the current map."""
        maps = self.clients[client] = self.clients.pop(client, ClientMaps())
        maps.latest[subcommand], maps.losses_known = masters, losses
        if len(self.clients) > CLIENTS_MAX:
            del self.clients[next(iter(self.clients))]

    def add_incomplete(self, client: ClientKey, masters: frozenset[int]) -> None:
        """Record that a connection has closed whose map lacked a master."""
        maps = self.clients.get(client)
        if maps is not None:
            maps.incomplete.append(masters)
            del maps.incomplete[:-MAPS_MAX]
