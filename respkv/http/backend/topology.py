"""Which node serves which slot. All users share this map."""

import asyncio
import contextlib
import time
from typing import Final

from redis.exceptions import ResponseError

from respkv.cluster.info_parser import parse_cluster_nodes
from respkv.http.backend.connection import Address, Pool
from respkv.http.backend.monitor import Monitor
from respkv.keyspace.slots import SLOTS

CHECK_SECONDS: Final = 1.0  # interval between checks for unreachable nodes
CHECK_TIMEOUT_SECONDS: Final = 0.5


class Topology:
    """In cluster mode, the last known leader of each slot.

    Any node redirects to the current leader, so the slots of an unreachable node can be pointed at
    any other node, and MOVED repairs the map. A `pool` is used if the monitor lacks a permission.
    """

    def __init__(self, monitor: Monitor) -> None:
        self.monitor = monitor
        self.own_node: Address = (monitor.host, monitor.port)
        self.default_node = self.own_node  # receives commands without keys
        self.partitions = 0  # 0 until the node has reported it; then it is fixed
        self.is_cluster = False
        self.refresh_due = 0.0  # by the monotonic clock
        self.reload_due = 0.0  # until then, the map is exact enough for a command without MOVED
        self._leaders: list[Address] = []  # by slot; empty unless in cluster mode
        self._discovering = asyncio.Lock()

    def node_for(self, slot: int | None) -> Address:
        """Return where to send a command."""
        return self._leaders[slot] if slot is not None and self._leaders else self.default_node

    def partition_of(self, slot: int) -> int:
        """Return the partition that has a slot; the inverse of `first_slot`."""
        return ((slot + 1) * self.partitions - 1) // SLOTS

    def follow(self, moved: str, sender: Address) -> int:
        """Record the leader that a MOVED reply names, and return the slot."""
        _, slot, address = moved.split()
        host, _, port = address.rpartition(":")
        if not self._leaders:  # the node has been restarted in cluster mode
            self._leaders, self.partitions, self.refresh_due = [sender] * SLOTS, 0, 0.0
        self._leaders[int(slot)] = (host or sender[0], int(port))
        return int(slot)

    def avoid(self, address: Address) -> None:
        """Route a failed node's requests to another node, which serves or redirects them."""
        self.reload_due = 0.0
        known = [*dict.fromkeys([self.own_node, *(self._leaders or self.monitor.reachable)])]
        other = known[known.index(address) - 1] if address in known else known[0]
        if self.default_node == address:
            self.default_node = other
        self._leaders = [other if each == address else each for each in self._leaders]

    async def refresh(self, pool: Pool) -> None:
        """Discover the mode on the first call. Later calls look for unreachable nodes.

        Raises:
            OSError, ResponseError: the mode is still unknown.
        """
        if not self.partitions:
            await self._discover(pool)
            return
        self.refresh_due = time.monotonic() + CHECK_SECONDS
        if self.is_cluster:
            with contextlib.suppress(OSError, ResponseError):
                async with asyncio.timeout(CHECK_TIMEOUT_SECONDS):
                    await self._avoid_unreachable(pool)
        elif self.own_node in self.monitor.reachable:  # replicated mode: return after a failure
            self.default_node = self.own_node

    async def load_leaders(self, pool: Pool) -> list[Address]:
        """Reload the map, and return the nodes that lead a slot; raises as `Monitor.ask` does."""
        asked = self.default_node
        leaders = []
        for first, last, leader, *_ in await self.monitor.ask(asked, "CLUSTER", "SLOTS", also=pool):
            leaders.append((leader[0].decode() if leader[0] else asked[0], leader[1]))
            self._leaders[first : last + 1] = leaders[-1:] * (last + 1 - first)
        self.reload_due = time.monotonic() + CHECK_SECONDS
        return [*dict.fromkeys(leaders)] or [asked]

    async def _discover(self, pool: Pool) -> None:
        fields = await self.monitor.probe()
        async with self._discovering:
            if self.partitions:
                return
            self.is_cluster = fields.get("cluster_enabled") == "1"
            if self.is_cluster:
                self._leaders = self._leaders or [self.own_node] * SLOTS
                with contextlib.suppress(ResponseError):
                    await self.load_leaders(pool)
            if fields.get("loading") != "1":  # a joining node does not know the number yet
                self.partitions = int(fields.get("cluster_partitions", 1))

    async def _avoid_unreachable(self, pool: Pool) -> None:
        """A frozen node accepts connections, so a request to it would wait for its timeout."""
        asked = self.default_node
        listed = await self.monitor.ask(asked, "RESPKV.CLUSTER", "NODES", also=pool)
        nodes = parse_cluster_nodes(listed.decode())
        down = {(node["host"] or asked[0], node["port"]) for node in nodes if not node["up"]}
        if not down.isdisjoint(self._leaders):  # `asked` redirects to the new leaders
            self.reload_due = 0.0
            self._leaders = [asked if each in down else each for each in self._leaders]
