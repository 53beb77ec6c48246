"""Remembers the incomplete slot maps that were sent on connections that have since closed.

Many clients fetch the slot map on one connection, and later open others for commands. A new
connection with the same address and library is assumed to belong to the same client, so that the
client can be notified if its map lacks a master. If the guess is wrong, the only cost is one
needless refresh of the map.
"""

from typing import Final

CLIENTS_MAX: Final = 1_000
MAPS_MAX: Final = 8  # per client

ClientKey = tuple[str, bytes]  # address and library


class StaleSlotMaps:
    """The slot maps that lack a master, and whose clients have not been notified yet."""

    def __init__(self) -> None:
        self._maps: dict[ClientKey, list[frozenset[int]]] = {}

    def add(self, client: ClientKey, masters: frozenset[int]) -> None:
        """Store the masters that a closed connection was shown; evict the oldest maps if needed."""
        maps = self._maps.setdefault(client, [])
        maps.append(masters)
        del maps[:-MAPS_MAX]
        if len(self._maps) > CLIENTS_MAX:
            del self._maps[next(iter(self._maps))]

    def pop(self, client: ClientKey) -> frozenset[int] | None:
        """Remove and return the masters that a new connection's client may have seen, if known."""
        maps = self._maps.get(client)
        if maps is None:
            return None
        masters = maps.pop()
        if not maps:
            del self._maps[client]
        return masters
