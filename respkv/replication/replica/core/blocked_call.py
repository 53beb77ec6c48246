"""The client side of a call that is blocked in the keyspace (BLPOP and the like)."""

from collections.abc import Callable

from respkv.base.errors import CommandError, Unblocked
from respkv.data.commands.table import Argv, Command, resolve_logged
from respkv.data.keyspace.blocked import BlockedCall, BlockedCallId
from respkv.data.wire.reply import NULL_ARRAY, Reply
from respkv.replication.replica.client import Client


def was_dropped(reply: Reply) -> bool:
    """Return whether a call was unblocked only because of a new leader or a lost node."""
    return type(reply) is Unblocked and reply.text == Unblocked.default_text


class BlockedClientCall:
    """A blocked call of one of this node's clients; implements `BlockedCallHandle`.

    `argv` is the command that blocks the call again after a leader change. In it, XREAD's `$` is
    already resolved to an id.
    """

    def __init__(
        self,
        client: Client,
        call_id: BlockedCallId | None,
        timeout_ms: int,
        request_end: Callable[[BlockedClientCall], None],
        argv: Argv,
        began_ms: int,
    ) -> None:
        self.client = client
        self.timeout_ms = timeout_ms
        self.timer_ms = timeout_ms
        self.argv = argv
        self.wrapped: tuple[Command, Argv] | None = None  # as submitted, if a wrapper calls it
        self.db = client.db
        self.keys: list[bytes] = []
        self.is_bound = False
        self.is_over = self.was_served = self.has_timed_out = False
        self.deadline_ms = began_ms + timeout_ms if timeout_ms else 0  # by the monotonic clock
        self.call_id = call_id  # None while it is not blocked in the keyspace
        self.logged: BlockedCall | None = None  # its latest counterpart in the keyspace
        self.reason = b""  # why it is to end; a new leader may drop it before that is applied
        self.refusal: CommandError | None = None  # see `refuse`
        self._request_end = request_end

    def reblocked(self, call_id: BlockedCallId) -> None:
        """Record that the call is blocked again, and log an end that was requested meanwhile."""
        self.call_id = call_id
        if self.reason:
            self._request_end(self)

    def to_reblock(self) -> tuple[Command, Argv]:
        """Return the command that blocks the call again; the original timeout keeps running."""
        if self.wrapped is not None:  # unchanged, because RESPKV.ONCE stores its checksum
            return self.wrapped
        name = self.argv[0]
        argv = [name, b"BLOCK", b"0", *self.argv[1:]] if name[:5] == b"XREAD" else self.argv
        return resolve_logged(argv), argv

    def answered(self, reply: Reply) -> None:
        """Record that the call has ended: served, timed out or unblocked."""
        self.is_over = True
        self.was_served = reply is not NULL_ARRAY and not isinstance(reply, CommandError)

    def time_out(self) -> None:
        """End the call because its timeout has passed."""
        if not self.has_timed_out:
            self.has_timed_out = not self.reason  # otherwise an entry is about to end it
            self.end(b"TIMEOUT")

    def refuse(self, error: CommandError) -> None:
        """End the call with this error, unless it is served or times out first."""
        if not self.reason:
            self.refusal = error
            self.end(b"ERROR")

    def end(self, reason: bytes) -> None:
        """Log an entry that unblocks the call, unless the call is over or its client is gone."""
        if not self.is_over and self.reason != b"GONE":
            self.reason = reason
            self._request_end(self)
