"""Finds the peers whose announced host names still resolve to their previous addresses.

Clients have only the name, so they cannot reach such a node until their DNS caches expire. A node
cannot check its own name: Kubernetes writes that into the pod's /etc/hosts.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final

from respkv.replication.cluster.addresses import is_host_name
from respkv.replication.cluster.redirect import Address, endpoint_of
from respkv.replication.cluster.view import ClusterView
from respkv.server.network.resolver import NameResolver
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

STALE_SECONDS_MAX: Final = 60  # a name that belongs to a proxy never resolves to the node itself
RETRY_SECONDS: Final = 0.5


class NameWatch:
    """Keeps `stale_names` of this node current, and calls `announce` after each change."""

    def __init__(self, node: Node, view: ClusterView, announce: Callable[[], None]) -> None:
        self._node = node
        self._view = view
        self._announce = announce
        self._names = NameResolver()
        # By announced name and port, which a node's replacement inherits.
        self._addresses: dict[tuple[str, int], set[str]] = {}

    def peer_connected(self, number: int, addresses: set[str]) -> None:
        """Note the IP addresses of a peer, and watch its name if they are new."""
        peer = self._view.nodes[number]
        preferred = self._node.config["cluster-preferred-endpoint-type"]
        name = endpoint_of(Address(peer.host, peer.port, peer.hostname), preferred)
        previous = self._addresses.get((name, peer.port), addresses)
        self._addresses[name, peer.port] = addresses
        if is_host_name(name) and self._node.in_cluster_mode and previous.isdisjoint(addresses):
            self._view.own.stale_names.append(number)
            self._announce()
            self._node.process.spawn(self._watch(number, name, peer.port))

    async def _watch(self, number: int, name: str, port: int) -> None:
        try:
            async with asyncio.timeout(STALE_SECONDS_MAX):
                if not await self._is_current(name, port):
                    logger.info(
                        "%s does not resolve to that node's new address yet: other nodes are "
                        "preferred as leaders until it does, for at most %d s",
                        name,
                        STALE_SECONDS_MAX,
                    )
                    while not await self._is_current(name, port):
                        await asyncio.sleep(RETRY_SECONDS)
        except TimeoutError:
            logger.info("%s still resolves to another address; that node may lead again", name)
        self._view.own.stale_names.remove(number)
        self._announce()

    async def _is_current(self, name: str, port: int) -> bool:
        with contextlib.suppress(OSError, UnicodeError):
            found = await self._names.addresses(name, port)
            return not self._addresses[name, port].isdisjoint(found)
        return False
