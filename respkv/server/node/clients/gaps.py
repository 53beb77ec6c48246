"""Disconnects the clients that may have missed a message, a keyspace event or an invalidation.

With Redis, only a closed connection loses any of these. So that is the one signal after which
client libraries subscribe again and clear their caches. `disconnect-on-gap no` is for programs
that would rather miss a message.
"""

import logging
from collections.abc import Callable
from typing import Final

from respkv.base.config import Config
from respkv.data.keyspace.event_classes import KEY_MISS
from respkv.server.node.clients.session import Session
from respkv.server.node.clients.tracking import INVALIDATION_CHANNEL, TrackingTable
from respkv.server.pubsub.broker import CHANNEL, PATTERN, SHARD, PubSub, Subscriptions
from respkv.server.pubsub.keyspace_notifications import Notifications

logger = logging.getLogger("respkv")

# How the channels of keyspace events begin, and the usual patterns for them.
EVENT_PREFIXES: Final = (b"__keyspace", b"__keyevent", b"__key*")


class Gaps:
    """Chooses the clients that a possible gap concerns, and closes them."""

    def __init__(
        self,
        config: Config,
        clients: dict[int, Session],
        pubsub: PubSub,
        tracking: TrackingTable,
        notifications: Notifications,
        call_soon: Callable[[Callable[[], None]], object],
    ) -> None:
        self._config = config
        self._clients = clients
        self._pubsub = pubsub
        self._tracking = tracking
        self._notifications = notifications
        self._call_soon = call_soon

    def messages_missed(self) -> None:
        """Close the subscribers of published messages.

        Keyspace events and invalidations come from the local replicas, so their subscribers stay.
        """
        self._close(
            [each for each in self._clients.values() if self._awaits_messages(each.subscriptions)],
            "messages from another node may be lost",
        )

    def shard_messages_missed(self) -> None:
        """Close the subscribers of shard channels, whose messages cluster mode numbers apart."""
        self._close(
            [
                each
                for each in self._clients.values()
                if each.subscriptions is not None and each.subscriptions.names[SHARD]
            ],
            "messages of shard channels may be lost",
        )

    def changes_missed(self) -> None:
        """Close the tracking clients and the subscribers of keyspace events."""
        self._close(
            [
                each
                for each in self._clients.values()
                if each.is_tracking or self._notifications.may_reach(each.subscriptions)
            ],
            "the state of a replica was replaced",
        )

    def all_missed(self) -> None:
        """Close all subscribers and tracking clients. Subscribers must find another node."""
        closes_trackers: bool = self._config["disconnect-on-gap"]
        self._disconnect(
            [
                each
                for each in self._clients.values()
                if (each.is_tracking and closes_trackers) or each.subscriptions is not None
            ],
            "this node is cut off",
        )

    def _awaits_messages(self, subscriptions: Subscriptions | None) -> bool:
        if subscriptions is None:
            return False
        names = subscriptions.names
        if self._pubsub.is_ordered and (names[SHARD] or self._notifications.classes & KEY_MISS):
            return True  # in replicated mode, these come through the leader too
        return any(
            not (name.startswith(EVENT_PREFIXES) or name == INVALIDATION_CHANNEL)
            for kind in (CHANNEL, PATTERN)
            for name in names[kind]
        )

    def _close(self, clients: list[Session], reason: str) -> None:
        if self._config["disconnect-on-gap"]:
            self._disconnect(clients, reason)
        elif clients:
            logger.debug("keeping %d subscribers or tracking clients: %s", len(clients), reason)

    def _disconnect(self, clients: list[Session], reason: str) -> None:
        """Send the clients nothing further but the replies to their commands in flight."""
        if clients:
            logger.info("closing %d subscribers or tracking clients: %s", len(clients), reason)
        for client in clients:
            self._pubsub.forget(client)
            self._tracking.disable(client)
            self._call_soon(client.quit if client.blocked is None else client.close_now)
