"""A dramatiq application whose actor records each message."""

from collections.abc import Iterable

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from tests.applications.programs.notes import URL, note

broker = RedisBroker(url=URL)
dramatiq.actor(note, broker=broker)


def put(url: str, texts: Iterable[str]) -> None:
    """Send a message for each text."""
    actor = dramatiq.actor(note, broker=RedisBroker(url=url))
    for text in texts:
        actor.send(text)
