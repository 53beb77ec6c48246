"""Keyspace notifications: messages to subscribers about what happens to keys (as in Redis 7.0)."""

from collections.abc import Callable

from respkv.keyspace.event_classes import classes_of
from respkv.node.pubsub.broker import PubSub


class Notifications:
    """Each node tells its own subscribers; `answers_for` says whether it does for a key."""

    def __init__(self, pubsub: PubSub, answers_for: Callable[[bytes], bool]) -> None:
        self.classes = 0  # of the events that are told
        self._pubsub = pubsub
        self._answers_for = answers_for
        self._letters = ""

    def choose(self, letters: str) -> bool:
        """Follow notify-keyspace-events; return whether it has changed."""
        changed, self._letters = letters != self._letters, letters
        by_key_or_event = "K" in letters or "E" in letters
        self.classes = classes_of(letters) if by_key_or_event else 0
        return changed

    def tell(self, db: int, event: bytes, key: bytes) -> None:
        """Publish an event to those who follow the key, and to those who follow the event."""
        if not self._answers_for(key):
            return
        if "K" in self._letters:
            self._pubsub.deliver(b"__keyspace@%d__:%b" % (db, key), event)
        if "E" in self._letters:
            self._pubsub.deliver(b"__keyevent@%d__:%b" % (db, event), key)
