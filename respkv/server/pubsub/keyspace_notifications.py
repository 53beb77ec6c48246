"""Keyspace notifications: pub/sub messages about changes to keys, as in Redis 7.0."""

from collections.abc import Callable

from respkv.data.keyspace.event_classes import classes_of
from respkv.server.pubsub.broker import KINDS, PubSub, Subscriptions, may_match_events


class Notifications:
    """Publishes keyspace events to local subscribers, for the keys that `notifies_for` accepts."""

    def __init__(self, pubsub: PubSub, notifies_for: Callable[[bytes], bool]) -> None:
        self.classes = 0  # bit mask of the enabled event classes
        self._pubsub = pubsub
        self._notifies_for = notifies_for
        self._letters = ""

    def configure(self, letters: str) -> bool:
        """Apply notify-keyspace-events, and return whether it has changed."""
        changed, self._letters = letters != self._letters, letters
        by_key_or_event = "K" in letters or "E" in letters
        self.classes = classes_of(letters) if by_key_or_event else 0
        return changed

    @property
    def has_subscribers(self) -> bool:
        """Whether a local subscriber may receive events."""
        return self.classes != 0 and self._pubsub.event_subscriptions > 0

    def may_reach(self, subscriptions: Subscriptions | None) -> bool:
        """Return whether a client with these subscriptions may receive events."""
        if subscriptions is None or not self.classes:
            return False
        names = subscriptions.names
        return any(may_match_events(kind, name) for kind in KINDS for name in names[kind])

    def notify(self, db: int, event: bytes, key: bytes) -> None:
        """Publish an event on the key's keyspace channel and on the event's keyevent channel."""
        if not self._notifies_for(key):
            return
        pubsub = self._pubsub
        # Every replica sees a change, but only one node sees the miss of a read.
        is_local = event != b"keymiss" or not pubsub.is_ordered
        send = pubsub.deliver if is_local else pubsub.publish
        if "K" in self._letters:
            send(b"__keyspace@%d__:%b" % (db, key), event)
        if "E" in self._letters:
            send(b"__keyevent@%d__:%b" % (db, event), key)
