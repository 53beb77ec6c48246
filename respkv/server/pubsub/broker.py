"""The pub/sub broker of one node: subscriptions, message delivery, and the replicas' notifier.

A message is encoded once for each RESP version, however many clients receive it.
"""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from respkv.data.keyspace.local import Change
from respkv.data.wire.reply import Push, encode
from respkv.replication.replica.client import Client
from respkv.server.pubsub.pattern_index import PatternIndex
from respkv.server.pubsub.remote_subscribers import (
    CHANNELS,
    PATTERNS,
    SHARD_CHANNELS,
    RemoteSubscribers,
)


class Kind:
    """A kind of subscription (channel, pattern or shard channel), and its reply keywords."""

    def __init__(self, letter: bytes) -> None:
        self.letter = letter
        self.subscribed = letter + b"subscribe"
        self.unsubscribed = letter + b"unsubscribe"
        self.message = letter + b"message"


CHANNEL: Final = Kind(CHANNELS)
PATTERN: Final = Kind(PATTERNS)
SHARD: Final = Kind(SHARD_CHANNELS)  # a channel that belongs to a slot
KINDS: Final = (CHANNEL, PATTERN, SHARD)


def may_match_events(kind: Kind, name: bytes) -> bool:
    """Return whether a subscription may cover a channel of keyspace events."""
    if kind is PATTERN:
        return name.startswith((b"_", b"*", b"?", b"[", b"\\"))
    return kind is CHANNEL and name.startswith(b"__key")


class Subscriptions:
    """One client's subscriptions by kind, in the order in which it subscribed."""

    def __init__(self) -> None:
        self.names: dict[Kind, dict[bytes, None]] = {kind: {} for kind in KINDS}

    def count(self, kind: Kind) -> int:
        """Return the subscription count for a confirmation. Shard channels count separately."""
        if kind is SHARD:
            return len(self.names[SHARD])
        return len(self.names[CHANNEL]) + len(self.names[PATTERN])


class Subscriber(Protocol):
    """The part of a client that pub/sub uses."""

    resp: int
    subscriptions: Subscriptions | None

    def set_subscriptions(self, subscriptions: Subscriptions | None) -> None:
        """Enter subscriber mode, or leave it if `subscriptions` is None."""
        ...

    def push(self, message: bytes) -> None:
        """Send an out-of-band message."""
        ...


class Publisher(Protocol):
    """The part of a client that keeps its replies back until other nodes have caught up."""

    awaited_message: int
    awaited_report: int
    is_blocked: bool  # all its commands but the last have been answered

    @property
    def is_answered(self) -> bool:
        """Whether every command has been answered."""
        ...

    def release_output(self, message: int) -> None:
        """Send the output that was withheld until the leader had ordered this message."""
        ...

    def release_confirmations(self, report: int) -> None:
        """Send the output that was withheld until the peers had this report of subscriptions."""
        ...


class Relay:
    """Carries a node's messages and subscriptions to its peers. This base class has no peers."""

    orders_messages = False  # `relay` also delivers on this node, in the same order as on all

    def relay(
        self, channel: bytes, message: bytes, to_shard: bool, publisher: Publisher | None
    ) -> None:
        """Send a message to the peers; that of a shard channel, to the replicas of its slot."""

    def subscription_changed(self, kind: Kind, name: bytes) -> None:
        """Note that the number of local subscribers of a channel or pattern has changed."""

    def await_counts(self, client: Publisher) -> None:
        """Withhold a client's output until the peers count the subscriptions as they are now."""

    def await_messages(self, call: Callable[[], None]) -> bool:
        """Return whether messages or events may be in flight; if so, `call` runs after them."""
        return False

    def tracking_changed(self) -> None:
        """Note that a client has turned CLIENT TRACKING on."""

    def expect_message(self, publisher: Publisher) -> None:
        """Note a write for which this node publishes a message when it applies it."""

    def is_expected(self, publisher: Publisher) -> bool:
        """Return whether such a write of this client may be in flight."""
        return False

    def messages_lost(self) -> None:
        """Tell the peers that this node will never send the messages of a write that may commit."""


class PubSub:
    """The subscription table of one node.

    A command changes the table only after all earlier commands of its client have been answered.
    """

    def __init__(self, relay: Callable[[], Relay]) -> None:
        """`relay` returns the relay of the node's current mode."""
        self.subscribers: dict[Kind, dict[bytes, dict[Subscriber, None]]] = {
            kind: {} for kind in KINDS
        }
        self._patterns = PatternIndex()
        self._leaving: dict[tuple[Kind, bytes], set[Subscriber]] = {}  # see `begin_leaving`
        self.event_subscriptions = 0  # the channels and patterns for which `may_match_events`
        self.remote_subscribers = RemoteSubscribers()  # empty except in replicated mode
        self.subscriber_batch = 0  # replicated mode: the last batch with a subscriber's command
        self._relay = relay

    @property
    def is_ordered(self) -> bool:
        """Whether all nodes deliver the messages in one order, as in replicated mode."""
        return self._relay().orders_messages

    def note_subscriber_batch(self, serial: int) -> None:
        """Note a subscriber's last batch, whose messages must not overtake its replies."""
        self.subscriber_batch = max(self.subscriber_batch, serial)

    def subscribe(self, client: Subscriber, kind: Kind, name: bytes) -> Push:
        """Subscribe, and return the confirmation.

        Raises:
            CommandError: the pattern is too long.
        """
        own = client.subscriptions or Subscriptions()
        if name not in own.names[kind]:
            subscribers = self.subscribers[kind].get(name)
            if subscribers is None:
                if kind is PATTERN:
                    self._patterns.add(name)
                subscribers = self.subscribers[kind][name] = {}
                self.event_subscriptions += may_match_events(kind, name)
            subscribers[client] = None
            own.names[kind][name] = None
            self._relay().subscription_changed(kind, name)
            client.set_subscriptions(own)
        return Push([kind.subscribed, name, own.count(kind)])

    def unsubscribe(self, client: Subscriber, kind: Kind, names: Iterable[bytes]) -> list[Push]:
        """Unsubscribe from `names`. Return a confirmation for each, subscribed or not."""
        return [self._unsubscribe(client, kind, name) for name in names]

    def unsubscribe_all(self, client: Subscriber, kind: Kind) -> list[Push]:
        """Remove all subscriptions of a kind. One confirmation is sent even if there are none."""
        own = client.subscriptions
        if own is None or not own.names[kind]:
            return [Push([kind.unsubscribed, None, 0 if own is None else own.count(kind)])]
        return self.unsubscribe(client, kind, list(own.names[kind]))

    def begin_leaving(self, client: Subscriber, kind: Kind, names: list[bytes]) -> None:
        """Have the peers no longer count subscriptions that still get the messages in flight."""
        for name in names:
            if client in self.subscribers[kind].get(name, ()):
                self._leaving.setdefault((kind, name), set()).add(client)
                self._relay().subscription_changed(kind, name)

    def cancel_leaving(self, client: Subscriber, kind: Kind, names: list[bytes]) -> None:
        """Undo `begin_leaving` for the subscriptions that still exist."""
        for name in names:
            if self._pop_leaving(client, kind, name):
                self._relay().subscription_changed(kind, name)

    def reported_count(self, kind: Kind, name: bytes) -> int:
        """Return the number of local subscribers that the peers should count."""
        return len(self.subscribers[kind].get(name, ())) - len(self._leaving.get((kind, name), ()))

    def _pop_leaving(self, client: Subscriber, kind: Kind, name: bytes) -> bool:
        clients = self._leaving.get((kind, name))
        if clients is None or client not in clients:
            return False
        clients.remove(client)
        if not clients:
            del self._leaving[kind, name]
        return True

    def forget(self, client: Subscriber) -> None:
        """Remove all subscriptions of a client that has disconnected or sent RESET."""
        own = client.subscriptions
        if own is not None:
            for kind in KINDS:
                self.unsubscribe(client, kind, list(own.names[kind]))

    def end_shard_channels(self, is_gone: Callable[[bytes], bool]) -> None:
        """Send sunsubscribe for the shard channels that this node no longer serves."""
        subscribers = self.subscribers[SHARD]
        for name in [name for name in subscribers if is_gone(name)]:
            for client in list(subscribers[name]):
                client.push(encode(self._unsubscribe(client, SHARD, name), client.resp))

    def publish(self, channel: bytes, message: bytes, publisher: Publisher | None = None) -> int:
        """Publish a message on all nodes, and return the number of deliveries.

        In cluster mode, only the deliveries on this node are counted.
        """
        relay = self._relay()
        relay.relay(channel, message, False, publisher)
        if relay.orders_messages:
            return self.receivers(channel, False)
        return self.deliver(channel, message)

    def receivers(self, channel: bytes, to_shard: bool) -> int:
        """Return how many deliveries a message to a channel or shard channel causes."""
        if to_shard:
            return self.count(SHARD, channel)
        here = len(self.subscribers[CHANNEL].get(channel, ()))
        for pattern in self._patterns.matching(channel):
            here += len(self.subscribers[PATTERN][pattern])
        return here + self.remote_subscribers.receivers(channel)

    def deliver(self, channel: bytes, message: bytes) -> int:
        """Deliver a message to the local subscribers, and return the number of deliveries."""
        sent = 0
        subscribers = self.subscribers[CHANNEL].get(channel)
        if subscribers is not None:
            sent = _send(subscribers, Push([CHANNEL.message, channel, message]))
        for pattern in self._patterns.matching(channel):
            push = Push([PATTERN.message, pattern, channel, message])
            sent += _send(self.subscribers[PATTERN][pattern], push)
        return sent

    def publish_to_shard(
        self, channel: bytes, message: bytes, publisher: Publisher | None = None
    ) -> int:
        """Publish a message to a shard channel, and return the number of its subscribers."""
        self._relay().relay(channel, message, True, publisher)
        if self.is_ordered:
            return self.receivers(channel, True)
        return self.deliver_to_shard(channel, message)

    def deliver_to_shard(self, channel: bytes, message: bytes) -> int:
        """Deliver a message to a shard channel's local subscribers, and return their number."""
        subscribers = self.subscribers[SHARD].get(channel)
        if subscribers is None:
            return 0
        return _send(subscribers, Push([SHARD.message, channel, message]))

    def names(self, kind: Kind) -> list[bytes]:
        """Return the channels or patterns that have subscribers."""
        here = self.subscribers[kind]
        return [
            *here,
            *[name for name in self.remote_subscribers.names(kind.letter) if name not in here],
        ]

    def count(self, kind: Kind, name: bytes) -> int:
        """Return the number of subscribers of a channel or pattern."""
        here = len(self.subscribers[kind].get(name, ()))
        return here + self.remote_subscribers.count(kind.letter, name)

    def _unsubscribe(self, client: Subscriber, kind: Kind, name: bytes) -> Push:
        own = client.subscriptions
        if own is None:
            return Push([kind.unsubscribed, name, 0])
        if name in own.names[kind]:
            del own.names[kind][name]
            subscribers = self.subscribers[kind][name]
            del subscribers[client]
            if not subscribers:
                del self.subscribers[kind][name]
                self.event_subscriptions -= may_match_events(kind, name)
                if kind is PATTERN:
                    self._patterns.remove(name)
            if not self._pop_leaving(client, kind, name):
                self._relay().subscription_changed(kind, name)
            client.set_subscriptions(own if any(own.names.values()) else None)
        return Push([kind.unsubscribed, name, own.count(kind)])


def _send(subscribers: dict[Subscriber, None], push: Push) -> int:
    resp2 = resp3 = b""
    for client in subscribers:
        if client.resp == 2:
            resp2 = resp2 or encode(push, 2)
            client.push(resp2)
        else:
            resp3 = resp3 or encode(push, 3)
            client.push(resp3)
    return len(subscribers)


# --- notifications from replicas -------------------------------------------------------------


class Notifier:
    """Implements `respkv.replication.replica.runtime.Notifier`: reaches tracking clients and subscribers."""

    def __init__(
        self,
        pubsub: PubSub,
        keys_changed: Callable[[Client | None, list[Change]], None],
        changes_missed: Callable[[], None],
        messages_lost: Callable[[], None],
    ) -> None:
        self._pubsub = pubsub
        self.keys_changed = keys_changed
        self.changes_missed = changes_missed
        self.messages_lost = messages_lost

    def publish(self, channel: bytes, message: bytes, to_shard: bool) -> None:
        """Publish a message on behalf of a script."""
        if to_shard:
            self._pubsub.publish_to_shard(channel, message)
        else:
            self._pubsub.publish(channel, message)
