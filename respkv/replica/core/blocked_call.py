"""Calls that are parked in the keyspace (BLPOP and the like), and the clients that made them."""

from collections.abc import Callable

from respkv.commands.table import Argv
from respkv.errors import CommandError, Unblocked
from respkv.keyspace.blocked import WaiterId
from respkv.replica.client import Client
from respkv.wire.reply import NULL_ARRAY, Reply


def is_unparked(reply: Reply) -> bool:
    """Return whether a wait has ended only because another leader has taken over."""
    return isinstance(reply, Unblocked) and reply.text == Unblocked.default_text


class ParkedCall:
    """A parked call, as its client sees it; see `Wait`.

    `argv` is what parks it again if the leader changes: XREAD's `$` stands for an id by then.
    """

    def __init__(
        self,
        client: Client,
        waiter_id: WaiterId,
        timeout_ms: int,
        end_wait: Callable[["ParkedCall"], None],
        argv: Argv,
        now_ms: int,
    ) -> None:
        self.client = client
        self.timeout_ms = timeout_ms
        self.argv = argv
        self.is_over = self.was_served = False
        self.deadline_ms = now_ms + timeout_ms if timeout_ms else 0  # by the monotonic clock
        self.waiter_id: WaiterId | None = waiter_id  # None while it is being parked again
        self.reason = b""  # to end it; a new leader may take over before that is applied
        self._end_wait = end_wait

    def parked_again(self, waiter_id: WaiterId) -> None:
        """It waits in the keyspace once more."""
        self.waiter_id = waiter_id
        if self.reason:
            self._end_wait(self)

    def argv_again(self) -> Argv:
        """Return the command that parks it once more, with its timeout still running."""
        name = self.argv[0]
        return [name, b"BLOCK", b"0", *self.argv[1:]] if name[:5] == b"XREAD" else self.argv

    def answered(self, reply: Reply) -> None:
        """An entry has ended it: something was there, or its time was up, or it was unblocked."""
        self.is_over = True
        self.was_served = reply is not NULL_ARRAY and not isinstance(reply, CommandError)

    def end(self, reason: bytes) -> None:
        """Have an entry end the wait, unless one has already."""
        if not self.is_over and self.reason != b"GONE":
            self.reason = reason
            self._end_wait(self)
