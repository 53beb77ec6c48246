"""Remembers which masters clients were shown on connections that are closed now.

Many clients ask for the cluster's map on one connection, and open others for commands later. A new
connection from the same address and library is taken for the same client's. So the client is told
if a master was missing in its map. If it is another client after all, it only asks for the map
without need.
"""

from typing import Final

CLIENTS_MAX: Final = 1_000
MAPS_MAX: Final = 8  # of one client

ClientKey = tuple[str, bytes]  # address and library


class ShownMaps:
    """The maps that lack a master, and whose clients have not been told."""

    def __init__(self) -> None:
        self._maps: dict[ClientKey, list[frozenset[int]]] = {}

    def leave(self, client: ClientKey, masters: frozenset[int]) -> None:
        """A connection that was shown these masters is closed; forget old maps if there are many."""
        maps = self._maps.setdefault(client, [])
        maps.append(masters)
        del maps[:-MAPS_MAX]
        if len(self._maps) > CLIENTS_MAX:
            del self._maps[next(iter(self._maps))]

    def take(self, client: ClientKey) -> frozenset[int] | None:
        """Return the masters that a new connection's client may have seen; None: not known."""
        maps = self._maps.get(client)
        if maps is None:
            return None
        masters = maps.pop()
        if not maps:
            del self._maps[client]
        return masters
