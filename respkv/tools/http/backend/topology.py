"""Which node serves which slot. All users share this map."""

import asyncio
import contextlib
import time
from typing import Final

from redis.exceptions import ResponseError

from respkv.data.keyspace.slots import Layout
from respkv.tools.http.backend.connection import Pool
from respkv.tools.http.backend.monitor import Monitor
from respkv.tools.remote.slot_map import Address, SlotMap, parse_members, parse_moved, parse_slots

CHECK_SECONDS: Final = 1.0  # interval between checks for unreachable nodes
CHECK_TIMEOUT_SECONDS: Final = 0.5


class Topology:
    """In cluster mode, the last known leader of each slot.

    Any node redirects to the current leader, so the slots of an unreachable node go to the
    default node, and MOVED repairs the map. A `pool` is used if the monitor lacks a permission.
    """

    def __init__(self, monitor: Monitor) -> None:
        self.monitor = monitor
        self.own_node: Address = (monitor.host, monitor.port)
        self._finder = monitor.finder
        self.partitions = 0  # 0 until the node has reported it
        self.layout = Layout(1)
        self._partition_of_slot = self.layout.partition_of_slot()
        self.is_cluster = False
        self.has_peers = False  # so a client may repeat a write at another node
        self.refresh_due = 0.0  # by the monotonic clock
        self.reload_due = 0.0  # until then, the map is exact enough for a command without MOVED
        self._slots = SlotMap()
        self._members: set[Address] = set()  # at the last refresh
        self._routes_by_slot = False
        self._discovering = asyncio.Lock()

    @property
    def default_node(self) -> Address:
        """The node that receives commands without keys, or without a known leader."""
        return self._finder.current

    def node_for(self, slot: int | None) -> Address:
        """Return where to send a command."""
        if slot is None or not self._routes_by_slot:
            return self.default_node
        leader = self._slots.leader_of(slot, self.default_node)
        return self.default_node if leader == self._finder.stranger else leader

    def partition_of(self, slot: int) -> int:
        """Return the partition that has a slot."""
        return self._partition_of_slot[slot]

    def follow(self, moved: str, sender: Address) -> int:
        """Record the leader that a MOVED reply names, and return the slot."""
        slot, leader = parse_moved(moved, sender[0])
        if not self._routes_by_slot:  # the node has changed to cluster mode
            self._routes_by_slot = True
            self.partitions, self.refresh_due = 0, 0.0
        self._slots.assign(slot, slot, leader)
        return slot

    def forget_leader(self, slot: int) -> None:
        """Ask the default node next: the one that knew no leader may be cut off, or wiped."""
        self._slots.assign(slot, slot, None)

    async def avoid(self, address: Address) -> None:
        """Route a failed node's requests to another node, which serves or redirects them."""
        self.reload_due = 0.0
        self._slots.forget(address)
        await self._finder.avoid(address)

    async def refresh(self, pool: Pool) -> None:
        """Discover the mode on the first call. Later calls look for splits and unreachable nodes.

        Raises:
            OSError, ResponseError: the mode is still unknown.
        """
        if not self.partitions:
            await self._discover(pool)
            return
        self.refresh_due = time.monotonic() + CHECK_SECONDS
        with contextlib.suppress(OSError, ResponseError):
            async with asyncio.timeout(CHECK_TIMEOUT_SECONDS):
                await self._discover(pool)
        if self.is_cluster:
            with contextlib.suppress(OSError, ResponseError):
                async with asyncio.timeout(CHECK_TIMEOUT_SECONDS):
                    await self._avoid_unreachable(pool)

    async def load_leaders(self, pool: Pool) -> list[Address]:
        """Reload the map, and return the nodes that lead a slot; raises as `Monitor.ask` does."""
        asked = self.default_node
        leaders = []
        reply = await self.monitor.ask(asked, "CLUSTER", "SLOTS", also=pool)
        for first, last, nodes in parse_slots(reply, asked[0]):
            leaders.append(nodes[0])
            self._slots.assign(first, last, nodes[0])
        self._finder.add(leaders)
        self.reload_due = time.monotonic() + CHECK_SECONDS
        return [*dict.fromkeys(leaders)] or [asked]

    async def _discover(self, pool: Pool) -> None:
        fields = await self._finder.probe(self.default_node)
        before, self._members = self._members, set(self._finder.members)
        self._forget(before - self._members)
        self.has_peers = fields.get("has_peers") == "1"
        async with self._discovering:
            is_cluster = fields.get("cluster_enabled") == "1"
            is_loading = fields.get("loading") == "1"  # a joining node does not know the number yet
            count = int(fields.get("cluster_partitions", 1))
            is_known = (is_cluster, count) == (self.is_cluster, self.partitions)
            if self.partitions and (is_known or is_loading):
                return
            self.is_cluster = is_cluster
            if is_cluster:
                self._routes_by_slot = True
                with contextlib.suppress(ResponseError):
                    await self.load_leaders(pool)
            if not is_loading:
                self.layout = Layout(int(fields.get("cluster_initial_partitions", count)), count)
                self.partitions, self._partition_of_slot = count, self.layout.partition_of_slot()

    async def _avoid_unreachable(self, pool: Pool) -> None:
        """A frozen node accepts connections, so a request to it would wait for its timeout."""
        asked = self.default_node
        listed = await self.monitor.ask(asked, "RESPKV.CLUSTER", "NODES", also=pool)
        down = {each.address for each in parse_members(listed.decode(), asked[0]) if not each.is_up}
        self._forget(down)

    def _forget(self, nodes: set[Address]) -> None:
        if any([self._slots.forget(each) for each in nodes]):
            self.reload_due = 0.0
