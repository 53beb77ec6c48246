"""A kombu producer and consumer: python -m tests.applications.programs.kombu_jobs consumes."""

from collections.abc import Iterable

import kombu

from tests.applications.programs.notes import URL, note


def put(url: str, texts: Iterable[str]) -> None:
    """Send a message for each text."""
    with kombu.Connection(url) as connection, connection.SimpleQueue("jobs") as queue:
        for text in texts:
            queue.put(text)


def work() -> None:
    """Consume messages forever."""
    with kombu.Connection(URL) as connection, connection.SimpleQueue("jobs") as queue:
        while True:
            message = queue.get()
            note(message.payload)
            message.ack()


if __name__ == "__main__":
    work()
