"""A client's observations of a call (when it was sent, blocked and answered), and their order."""

from dataclasses import dataclass, field
from typing import Any

UNKNOWN = 1 << 62  # completion time of a call that may take effect at any time, or never


@dataclass(slots=True, eq=False)
class Observed:
    """One call; a `refused` one has certainly had no effect. Times are in microseconds.

    `blocked_at` is when the call became blocked in the replicated state, or 0 if that was not observed.
    Before `times_out`, neither its timeout nor CLIENT UNBLOCK TIMEOUT can have ended the call.
    """

    invoked: int = 0
    completed: int = UNKNOWN
    refused: bool = True
    connection: Any = None
    number: int = 0  # position among the calls of its connection
    blocked_at: int = field(default=0, kw_only=True)
    first_blocked_at: int = field(default=0, kw_only=True)  # each new leader blocks the call again
    times_out: int = field(default=0, kw_only=True)
    expired: int = field(default=UNKNOWN, kw_only=True)  # its timeout has certainly passed by then
    node: int = field(default=0, kw_only=True)  # the machine that it was sent to
    closed: int = field(default=UNKNOWN, kw_only=True)  # when that node saw the connection close
    waits: bool = field(default=False, kw_only=True)  # whether it is a blocking command
    found_nothing: bool = field(default=False, kw_only=True)  # it was answered nil
    error: bytes = field(default=b"", kw_only=True)  # the error that refused it
    answered: int = field(default=0, kw_only=True)  # when any reply arrived, even an error

    @property
    def known(self) -> bool:
        """Whether the client saw a result."""
        return self.completed != UNKNOWN

    def precedes(self, other: Observed) -> bool:
        """Return whether this call took effect before another successful call on the same key.

        That is certain if it completed before the other was sent, or came first on one connection.
        """
        if self.completed < other.invoked:
            return True
        return self.connection is other.connection and self.number < other.number

    def was_gone_before(self, push: Observed) -> bool:
        """Return whether this blocking call was known to be abandoned when a push arrived.

        Other nodes learn of a closed connection with a delay, but every node knows of a timeout.
        """
        return self.expired < push.invoked or (
            self.node == push.node and self.closed < push.invoked
        )

    def waited_before(self, other: Observed) -> bool:
        """Return whether this call blocked before the other was sent, and so is served first."""
        return 0 < self.blocked_at < other.invoked
