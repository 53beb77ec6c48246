"""Logs that popped elements have returned to their lists, or could not."""

import logging
from typing import Final

from respkv.data.keyspace.deliveries import DeliveryCounts
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

LOG_INTERVAL_MS: Final = 10_000


class DeliveryWatch:
    """Only a serving leader logs: another replica may be applying the returns of long ago."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._seen: DeliveryCounts | None = None  # at the last tick, if the replica was serving
        self._returned = 0  # since the last line
        self._dropped = 0
        self._due_ms = 0

    def tick(self) -> None:
        """Count the new returns, and log them if it is time. Called once per heartbeat interval."""
        node, before = self._node, self._seen
        serving = [] if node.in_cluster_mode else [at for at in node.replicas() if at.serving]
        now = self._seen = serving[0].committed_deliveries if serving else None
        if before is not None and now is not None:
            self._returned += now.returned - before.returned
            self._dropped += now.dropped - before.dropped
        if (self._returned or self._dropped) and node.runtime.monotonic_ms() >= self._due_ms:
            self._log()

    def _log(self) -> None:
        if self._returned:
            logger.warning(
                "popped elements that returned to their lists, and may be delivered twice: %d",
                self._returned,
                extra={"fields": {"event": "elements_returned", "elements": self._returned}},
            )
        if self._dropped:
            logger.warning(
                "popped elements that were dropped, because their lists have expired or changed type: %d",
                self._dropped,
                extra={"fields": {"event": "elements_dropped", "elements": self._dropped}},
            )
        self._returned = self._dropped = 0
        self._due_ms = self._node.runtime.monotonic_ms() + LOG_INTERVAL_MS
