"""An internal client, through which the node submits its own commands to a replica.

The class has its own module because it must be compiled: only compiled classes can extend `Client`.
"""

from collections.abc import Callable

from respkv.data.wire.reply import Reply
from respkv.replication.replica.client import Client
from respkv.replication.replica.principal import on_behalf_of


class InternalClient(Client):
    """A client without a socket, with one command in flight at a time.

    `answered` receives the reply. `lost` is called instead if the outcome is unknown.
    The log attributes a write to `user`, whose permissions are not checked.
    """

    def __init__(
        self,
        db: int,
        answered: Callable[[Reply], None],
        lost: Callable[[], None],
        user: bytes = b"",
    ) -> None:
        super().__init__()
        self.db, self.is_internal = db, True
        if user:
            self.principal = on_behalf_of(user)
        self._answered = answered
        self._lost = lost

    def reply(self, reply: Reply) -> None:
        """Pass the reply to the `answered` callback."""
        self._answered(reply)

    def send_replies(self) -> None:
        """Do nothing: an internal client has no socket."""

    def close_unknown(self) -> None:
        """Report through `lost` that the command's outcome is unknown."""
        self._lost()
