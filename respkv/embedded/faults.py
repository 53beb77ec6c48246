"""What is wrong with an embedded node on purpose, as its own process brings it about."""

import asyncio
import time
from collections import defaultdict, deque
from collections.abc import Callable
from typing import Any

from respkv.log.spares import SPARES_KEPT
from respkv.network.peer.transport import AcceptedProtocol
from respkv.node.node import Node

_right_time_ns = time.time_ns


class Faults:
    """Other nodes are named by their ports for clients."""

    def __init__(self) -> None:
        self.disk_is_full = False
        self._clock_ns = 0
        self._cut: list[int] = []
        self._delays_ms: dict[int, float] = {}
        self._late: defaultdict[int, deque[Callable[[], None]]] = defaultdict(deque)
        self._robbed: dict[AcceptedProtocol, int] = {}  # connections that have lost frames

    def take(self, node: Node, wanted: dict[str, Any]) -> None:
        """Have these from now on, and no others."""
        self._node = node
        self._cut, self._delays_ms = wanted["cut"], dict(wanted["delays_ms"])
        for connection, port in list(self._robbed.items()):
            if port not in self._cut:
                del self._robbed[connection]
                connection.transport.abort()  # its peer dials again, and repeats what matters
        if self._cut or self._delays_ms:
            node.gate.passing = self._pass
        self._clock_ns = round(wanted["clock_seconds"] * 1e9)
        if self._clock_ns:
            time.time_ns = lambda: _right_time_ns() + self._clock_ns
            time.time = lambda: time.time_ns() / 1e9
        self.disk_is_full = wanted["disk_is_full"] and not node.loading
        if self.disk_is_full:
            for _ in range(SPARES_KEPT):  # else writes would go on until these are full
                node.runtime.wal.promise_broken()

    def _pass(self, connection: AcceptedProtocol, take: Callable[[], None]) -> None:
        cluster = self._node.cluster
        sender = cluster.view.nodes.get(connection.number) if cluster else None
        port = sender.port if sender else 0
        late = self._late[port]
        if port in self._cut or connection in self._robbed:
            self._robbed[connection] = port
        elif port in self._delays_ms or late:
            late.append(take)  # timers of one moment may fire in any order
            seconds = self._delays_ms.get(port, 0) / 1000
            asyncio.get_running_loop().call_later(seconds, lambda: late.popleft()())
        else:
            take()
