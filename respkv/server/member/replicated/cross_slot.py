"""Collects from all nodes the recent commands that would fail in cluster mode."""

import json
import re
from collections import Counter
from collections.abc import Callable
from typing import Any, Final

from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.pubsub.broker import CHANNEL, PATTERN

REQUEST: Final = b"CROSS-SLOT"
# A field of the reply. It is also an argument of the request, without which 0.9.0 omits it.
WATCHED: Final = "watched-ms"
HOUR_MS: Final = 3_600_000
HOURS: Final = 24
_NOTIFICATIONS: Final = b"__key"  # begins the names of their channels


class CrossSlotCounts:
    """Starts and ages `NodeEnvironment.cross_slot`."""

    def __init__(self, node: Node, partitions: Partitions) -> None:
        self._node = node
        self._partitions = partitions
        self._hour_began_ms = self._complete_since_ms = node.runtime.monotonic_ms()
        self._members: set[int] = set()
        node.environment.cross_slot = [] if node.in_cluster_mode else [{}]
        partitions.node_calls.handlers[REQUEST] = self._report

    def tick(self) -> None:
        """Begin the next hour when it is due, and drop the oldest."""
        environment, now_ms = self._node.environment, self._node.runtime.monotonic_ms()
        if now_ms >= self._hour_began_ms + HOUR_MS:
            self._hour_began_ms = now_ms
            environment.cross_slot = [*environment.cross_slot[-HOURS:], {}]
        members = set(self._partitions.view.nodes)
        if self._members - members:  # a removed node takes its counts with it
            self._complete_since_ms = now_ms
        self._members = members

    def collect(self, done: Callable[[dict[str, Any]], None]) -> None:
        """Call `done` with the sums over the nodes, as fields of the report."""
        view = self._partitions.view

        def merge(replies: dict[int, Reply]) -> None:
            reports = [json.loads(each) for each in replies.values() if isinstance(each, bytes)]
            watched = [each.pop(WATCHED) // 1000 for each in reports]
            counts = sum(map(Counter[str], reports), Counter[str]())
            done(
                {
                    "sentinel_requests": counts.pop("sentinel", 0),
                    "clients_in_other_databases": counts.pop("select", 0),
                    "keyspace_subscribers": counts.pop("psubscribe", 0),
                    "cross_slot": dict(counts.most_common()),
                    "nodes_not_counted": len(view.nodes) - len(reports),
                    "watched_seconds": min(watched),
                }
            )

        nodes = [view.own_number, *view.reachable_peers()]
        self._partitions.node_calls.call(nodes, [REQUEST, WATCHED.encode()], merge)

    def _report(self, _: int, __: Argv, answered: Answered) -> None:
        counts = Counter(select=sum([each.db != 0 for each in self._node.clients.values()]))
        if self._node.config["notify-keyspace-events"]:
            counts["psubscribe"] = sum(map(_gets_notifications, self._node.clients.values()))
        for hour in self._node.environment.cross_slot:
            counts.update(hour)
        since_ms = max(self._complete_since_ms, self._node.stats_reset_ms)
        counts[WATCHED] = min(self._node.runtime.monotonic_ms() - since_ms, HOURS * HOUR_MS)
        answered(json.dumps(counts).encode())


def _gets_notifications(client: Session) -> bool:
    """Return whether a client's subscriptions may cover channels of keyspace notifications."""
    if client.subscriptions is None:
        return False
    names = client.subscriptions.names
    starts = [re.split(rb"[*?[\\]", pattern)[0] for pattern in names[PATTERN]]
    return any(map(_NOTIFICATIONS.startswith, starts)) or any(
        [name.startswith(_NOTIFICATIONS) for name in (*names[CHANNEL], *starts)]
    )
