"""Identifies clients: ids that are unique across replicated mode, and the HTTP process' name."""

from collections.abc import Iterator
from itertools import count
from typing import Final

HTTP_CLIENT_NAME: Final = "respkv-http"  # of the connections of `respkv http`, in CLIENT LIST
TOP_CLIENT_NAME: Final = "respkv-top"  # of those that scan for `respkv top` or the key browser
OWN_CLIENT_NAMES: Final = (HTTP_CLIENT_NAME.encode(), TOP_CLIENT_NAME.encode())
STEP: Final = 1 << 24  # JavaScript needs ids below 2**53: that is 500 million clients


def client_ids(node_id: str) -> Iterator[int]:
    """Return an iterator over the ids for a node's clients.

    Ids derive from the node id because clients connect before bootstrap assigns node numbers. The
    chance that two of three nodes get the same sequence is one in five million.
    """
    return count(STEP + int(node_id[:6], 16), STEP)


def may_have_issued(client_id: int, node_id: str) -> bool:
    """Return whether a node may have issued this client id; every node lists all clients."""
    return client_id < STEP or client_id % STEP == int(node_id[:6], 16)
