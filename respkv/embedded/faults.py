"""Fault injection inside an embedded node: cut links, latency, clock jumps and a full disk."""

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable
from typing import Any

from respkv.data.log.spares import SPARES_TARGET
from respkv.embedded.node_time import WallClock
from respkv.server.network.peer.transport import AcceptedProtocol
from respkv.server.node.node import Node


class Faults:
    """The active faults of this node. Peers are identified by their client ports."""

    def __init__(self, wall: WallClock) -> None:
        self._wall = wall
        self.disk_is_full = False
        self._clock_ns = 0
        self._cut: list[int] = []
        self._delays_ms: dict[int, float] = {}
        self._late: defaultdict[int, deque[Callable[[], None]]] = defaultdict(deque)
        self._lossy: dict[AcceptedProtocol, int] = {}  # connections that have dropped frames

    def apply(self, node: Node, wanted: dict[str, Any]) -> None:
        """Replace the active faults with `wanted`."""
        self._node = node
        self._cut, self._delays_ms = wanted["cut"], dict(wanted["delays_ms"])
        for connection, port in list(self._lossy.items()):
            if port not in self._cut:
                del self._lossy[connection]
                connection.transport.abort()  # the peer reconnects and retransmits
        if self._cut or self._delays_ms:
            node.fault_hook.intercept = self._pass
        before_ns, self._clock_ns = self._clock_ns, round(wanted["clock_seconds"] * 1e9)
        self._wall.move(self._clock_ns - before_ns)
        self.disk_is_full = wanted["disk_is_full"] and not node.loading
        if self.disk_is_full:
            for _ in range(
                SPARES_TARGET
            ):  # otherwise writes would succeed until the spares are full
                node.runtime.wal.handle_overwrite_enospc()

    def _pass(self, connection: AcceptedProtocol, deliver: Callable[[], None]) -> None:
        cluster = self._node.cluster
        sender = cluster.view.nodes.get(connection.number) if cluster else None
        port = sender.port if sender else 0
        late = self._late[port]
        if port in self._cut or connection in self._lossy:
            self._lossy[connection] = port
        elif port in self._delays_ms or late:
            late.append(deliver)  # a FIFO, since timers with equal deadlines fire in any order
            seconds = self._delays_ms.get(port, 0) / 1000
            asyncio.get_running_loop().call_later(seconds, lambda: late.popleft()())
        else:
            deliver()
