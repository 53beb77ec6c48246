"""Estimates the memory of the names that a client keeps: channels, prefixes and watched keys."""

from collections.abc import Collection
from typing import Final

from respkv.server.node.clients.session import Session

NAME_BYTES: Final = 150  # besides the name: its object, and its entries in two tables
EXACT_NAMES_MAX: Final = 16


class NameSizes:
    """Remembers the mean size, and adds up many names again only when an eighth has changed."""

    def __init__(self) -> None:
        self._count = 0
        self._mean_bytes = 0

    def of(self, client: Session, watched: Collection[tuple[int, bytes]]) -> int:
        """Return the memory of the client's names."""
        groups: list[Collection[bytes]] = []
        if client.subscriptions is not None:
            groups += client.subscriptions.names.values()
        if client.tracking is not None:
            groups.append(client.tracking.prefixes.ordered)
        count = len(watched) + sum(map(len, groups))
        if count <= EXACT_NAMES_MAX or 8 * abs(count - self._count) > count:
            size = sum([len(key) for _, key in watched])
            size += sum([sum(map(len, names)) for names in groups])
            self._count, self._mean_bytes = count, NAME_BYTES + size // max(count, 1)
        return count * self._mean_bytes
