"""Pub/sub of one node: who has subscribed to what, and messages on their way to them.

A message is encoded once for each version of the protocol, however many clients it goes to.
"""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from respkv.keyspace.keyspace import Change
from respkv.node.pubsub.pattern_index import PatternIndex
from respkv.node.pubsub.remote_subscribers import CHANNELS, PATTERNS, SHARD_CHANNELS, Elsewhere
from respkv.replica.client import Client
from respkv.wire.reply import Push, encode


class Kind:
    """A kind of subscription."""

    def __init__(self, letter: bytes) -> None:
        self.letter = letter
        self.subscribed = letter + b"subscribe"
        self.unsubscribed = letter + b"unsubscribe"
        self.message = letter + b"message"


CHANNEL: Final = Kind(CHANNELS)
PATTERN: Final = Kind(PATTERNS)
SHARD: Final = Kind(SHARD_CHANNELS)  # a channel that belongs to a slot
KINDS: Final = (CHANNEL, PATTERN, SHARD)


class Subscriptions:
    """What one client has subscribed to, in that order."""

    def __init__(self) -> None:
        self.names: dict[Kind, dict[bytes, None]] = {kind: {} for kind in KINDS}

    def count(self, kind: Kind) -> int:
        """Return the count that a confirmation names; shard channels are counted separately."""
        if kind is SHARD:
            return len(self.names[SHARD])
        return len(self.names[CHANNEL]) + len(self.names[PATTERN])


class Subscriber(Protocol):
    """A client, as far as pub/sub is concerned."""

    resp: int
    subscriptions: Subscriptions | None

    def listen(self, subscriptions: Subscriptions | None) -> None:
        """Become a subscriber, or stop being one (None)."""
        ...

    def push(self, message: bytes) -> None:
        """Send something that answers no command."""
        ...


class PubSub:
    """Who has subscribed to what. Commands change it once their client's earlier ones are answered."""

    def __init__(self) -> None:
        self.subscribers: dict[Kind, dict[bytes, dict[Subscriber, None]]] = {
            kind: {} for kind in KINDS
        }
        self._patterns = PatternIndex()
        # In a cluster, sends each message to the other nodes as well.
        self.to_other_nodes: Callable[[bytes, bytes], None] | None = None
        # Where several nodes look like one server: the same for shard channels, the subscribers at
        # the other nodes, and who tells those of a change here.
        self.to_other_shards: Callable[[bytes, bytes], None] | None = None
        self.elsewhere = Elsewhere()
        self.changed: Callable[[Kind, bytes], None] = lambda *_: None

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
            subscribers[client] = None
            own.names[kind][name] = None
            self.changed(kind, name)
        if client.subscriptions is None:
            client.listen(own)
        return Push([kind.subscribed, name, own.count(kind)])

    def unsubscribe(self, client: Subscriber, kind: Kind, names: Iterable[bytes]) -> list[Push]:
        """Unsubscribe from these, whether subscribed to or not, and return the confirmations."""
        return [self._unsubscribe(client, kind, name) for name in names]

    def unsubscribe_all(self, client: Subscriber, kind: Kind) -> list[Push]:
        """Unsubscribe from all of a kind; there is one confirmation even if there were none."""
        own = client.subscriptions
        if own is None or not own.names[kind]:
            return [Push([kind.unsubscribed, None, 0 if own is None else own.count(kind)])]
        return self.unsubscribe(client, kind, list(own.names[kind]))

    def forget(self, client: Subscriber) -> None:
        """The client is gone, or has sent RESET."""
        own = client.subscriptions
        if own is not None:
            for kind in KINDS:
                self.unsubscribe(client, kind, list(own.names[kind]))

    def end_shard_channels(self, is_gone: Callable[[bytes], bool]) -> None:
        """Tell the subscribers of shard channels that are not served here any more."""
        subscribers = self.subscribers[SHARD]
        for name in [name for name in subscribers if is_gone(name)]:
            for client in list(subscribers[name]):
                client.push(encode(self._unsubscribe(client, SHARD, name), client.resp))

    def publish(self, channel: bytes, message: bytes) -> int:
        """Send a message to all subscribers; return how many times it was sent.

        In cluster mode that is how many times it was sent on this node.
        """
        if self.to_other_nodes is not None:
            self.to_other_nodes(channel, message)
        return self.deliver(channel, message) + self.elsewhere.receivers(channel)

    def deliver(self, channel: bytes, message: bytes) -> int:
        """Send a message to the subscribers here; return how many times it was sent."""
        sent = 0
        subscribers = self.subscribers[CHANNEL].get(channel)
        if subscribers is not None:
            sent = _send(subscribers, Push([CHANNEL.message, channel, message]))
        for pattern in self._patterns.matching(channel):
            push = Push([PATTERN.message, pattern, channel, message])
            sent += _send(self.subscribers[PATTERN][pattern], push)
        return sent

    def publish_to_shard(self, channel: bytes, message: bytes) -> int:
        """Send a message to the shard channel's subscribers; return how many there are."""
        if self.to_other_shards is not None:
            self.to_other_shards(channel, message)
        return self.deliver_to_shard(channel, message) + self.elsewhere.count(SHARD.letter, channel)

    def deliver_to_shard(self, channel: bytes, message: bytes) -> int:
        """Do the same for the subscribers here."""
        subscribers = self.subscribers[SHARD].get(channel)
        if subscribers is None:
            return 0
        return _send(subscribers, Push([SHARD.message, channel, message]))

    def names(self, kind: Kind) -> list[bytes]:
        """Return what has subscribers."""
        here = self.subscribers[kind]
        return [*here, *[name for name in self.elsewhere.names(kind.letter) if name not in here]]

    def count(self, kind: Kind, name: bytes) -> int:
        """Return how many clients have subscribed to this."""
        here = len(self.subscribers[kind].get(name, ()))
        return here + self.elsewhere.count(kind.letter, name)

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
                if kind is PATTERN:
                    self._patterns.remove(name)
            self.changed(kind, name)
            if not any(own.names.values()):
                client.listen(None)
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


# This node's clients that are told what others do: those that track keys, and subscribers.


class Audience:
    """Implements `respkv.replica.runtime.Audience`."""

    def __init__(
        self, pubsub: PubSub, keys_changed: Callable[[Client | None, list[Change]], None]
    ) -> None:
        self._pubsub = pubsub
        self.keys_changed = keys_changed

    def publish(self, channel: bytes, message: bytes, to_shard: bool) -> None:
        """Send what a script publishes."""
        if to_shard:
            self._pubsub.publish_to_shard(channel, message)
        else:
            self._pubsub.publish(channel, message)
