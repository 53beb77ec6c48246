"""A client of the node's own, to which the replica answers as to any other.

In a module by itself: the compiled build compiles it, as only compiled classes can extend `Client`.
"""

from collections.abc import Callable

from respkv.replica.client import Client
from respkv.wire.reply import Reply


class Asker(Client):
    """A client that asks one thing at a time.

    `answered` gets the reply; `lost` is called instead if the outcome is unknown.
    """

    def __init__(
        self, db: int, answered: Callable[[Reply], None], lost: Callable[[], None]
    ) -> None:
        super().__init__()
        self.db = db
        self._answered = answered
        self._lost = lost

    def reply(self, reply: Reply) -> None:
        """Take the answer."""
        self._answered(reply)

    def send_replies(self) -> None:
        """There is no connection to send them to."""

    def close_unknown(self) -> None:
        """The outcome of the command is unknown."""
        self._lost()
