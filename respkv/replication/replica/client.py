"""A client as a replica sees it: its reply buffer and its commands in flight."""

from collections.abc import Callable
from typing import Any, Final, Protocol

from mypy_extensions import mypyc_attr

from respkv.base.errors import CommandError
from respkv.data.commands.table import Command
from respkv.data.wire.reply import Reply, encode
from respkv.data.wire.run import Argv
from respkv.data.wire.streamed_reply import Encoded
from respkv.replication.replica.outages import TOO_LATE, WITH_REFUSED
from respkv.replication.replica.pipeline import Pipeline
from respkv.replication.replica.principal import NODE, Principal

UNDATED: Final = 1 << 60  # the `arrived_ms` of a client without a socket


class BlockedCallHandle(Protocol):
    """A blocked call (BLPOP and the like), as the client that made it sees it."""

    db: int
    keys: list[bytes]
    is_bound: bool  # see `BlockedCall`
    timeout_ms: int  # 0: no timeout
    timer_ms: int  # when to call `time_out`; it may be rounded up
    is_over: bool
    was_served: bool  # it got data, not a timeout or an error

    def time_out(self) -> None:
        """End the call because its timer has fired."""
        ...

    def end(self, reason: bytes) -> None:
        """Log an entry that unblocks the call: b"TIMEOUT", b"ERROR" or b"GONE" (no reply)."""
        ...


class SubmittedCall:
    """A blocking command from its submission until its batch is applied."""

    def __init__(
        self,
        command: Command,
        argvs: list[Argv],
        raw: bytes,
        serial: int,
        token: bytes,
        began_ms: int,
        may_lose: bool,
    ) -> None:
        self.command = command
        self.argvs = argvs  # the same objects as in the batch, which finds them by identity
        self.raw = raw
        self.serial = serial  # of the batch; 0 once its part of a split batch is answered
        self.token = token  # names the call in RESPKV.CANCEL
        self.began_ms = began_ms  # by the monotonic clock
        self.may_lose = may_lose  # it may pop an element that only its reply has
        self.cancelled_for = b""  # a reason of `BlockedCallHandle.end`; empty if not cancelled


class Pop:
    """A blocking pop of a key in `redeliver-keys`, until its client is known to have the reply."""

    def __init__(self, client: Client, token: bytes, offset: int) -> None:
        self.client = client
        self.token = token
        self.offset = offset  # in the client's output; the reply begins no earlier
        self.received_ms = 0  # when a tick first found the reply acknowledged
        self.is_unreceived = False  # when TCP was last asked, it had not acknowledged the reply


@mypyc_attr(free_list_len=1)
class Item:
    """A run of one client's commands in a batch or a read round; `batch.py` has the kinds."""

    def __init__(
        self,
        client: Client | None,
        handler: Callable[[Any, Argv], Reply],
        argvs: list[Argv],
        db: int,
        kind: int,
        principal: Principal,
    ) -> None:
        self.client = client  # None: no reply is due
        self.handler = handler
        self.argvs = argvs
        self.db = db
        self.kind = kind
        self.principal = principal
        self.awaits_round = False  # and only then it has the next two fields
        self.pipeline: Pipeline | None = None
        self.next_read: Item | None = None

    def with_calls(self, argvs: list[Argv]) -> Item:
        """Return a copy with a part of the run."""
        return Item(self.client, self.handler, argvs, self.db, self.kind, self.principal)

    def without_client(self) -> Item:
        """Return a copy for which no reply is due."""
        return Item(None, self.handler, self.argvs, self.db, self.kind, self.principal)


class Client:
    """The replica's view of one connection; `node/` and the simulator subclass it.

    A command that the replica has accepted is in a batch or in a read round. The client's items in
    batches all precede those in rounds, so a write first moves the waiting reads into its batch.
    Replies are appended in command order, and the owner sends `replies` once a turn.
    """

    def __init__(self) -> None:
        self.replies: list[Encoded] = []
        self.coalesced_replies: int = 0  # the length of `replies` when they began to wait for more
        self.resp: int = 2
        self.db: int = 0
        self.batch_serial: int = 0  # of the last batch with an item of this client
        # A linked list of its reads in rounds, and of the LOCAL items behind them.
        self.first_read: Item | None = None
        self.last_read: Item | None = None
        self.watches_in_flight: int = 0
        self.is_internal: bool = False  # the node itself, such as its probes of health
        self.is_redirect_target: bool = False  # CLIENT TRACKING REDIRECT has named it
        self.reads_followers: bool = False  # READONLY: accepts stale reads from a follower
        self.pipeline: Pipeline | None = None  # of the current command; None if that came alone
        self.input_serial: int = 0  # `Runtime.inputs` when its last requests arrived; 0 if unknown
        self.is_blocked: bool = False  # its last command is blocked until an entry answers it
        self.submitted_call: SubmittedCall | None = None  # its last blocking command
        self.blocking_calls: int = 0  # that it has sent
        self.pops: list[Pop] | None = None  # oldest first, and never empty; see `Confirmations`
        self.has_closed: bool = False  # the connection is closed or half-closed: no call may block
        self.principal: Principal = NODE  # the principal of all its unanswered commands
        # Replicated mode: its last message that the leader has yet to order; see `release_output`.
        self.awaited_message: int = 0
        self.has_held_message: bool = False  # a message may wait for its commands in flight
        self.has_forwarded_message: bool = False  # one may have yet to come back from the leader
        self.written_index: int = 0  # the last applied entry with a write of this client
        self.arrived_ms: int = UNDATED  # when the current command reached the node, at the earliest
        self.is_late: bool = False  # a command was refused for now, so no later one may run
        self.late_error: bytes = TOO_LATE  # for those

    @property
    def is_tracking(self) -> bool:
        """Whether the client has turned CLIENT TRACKING on."""
        return False

    @property
    def is_muted(self) -> bool:
        """Whether the client has asked for no reply to its current command."""
        return False

    def next_reply_offset(self) -> int:
        """Return how many bytes of output precede the next reply, at least."""
        return 0

    def received_bytes(self) -> int | None:
        """Return how much output the client's host has acknowledged; None once the socket closes."""
        return 0

    def add_read(self, item: Item) -> None:
        """Append an item of the current pipeline to those that wait for a round."""
        item.awaits_round, item.pipeline = True, self.pipeline
        if self.last_read is None:
            self.first_read = item
        else:
            self.last_read.next_read = item
        self.last_read = item

    def pop_read(self) -> Item | None:
        """Remove and return the first of those items, if there is any."""
        item = self.first_read
        if item is not None:
            self.first_read, item.next_read, item.awaits_round = item.next_read, None, False
            if item is self.last_read:
                self.last_read = None
        return item

    def poll_closed(self) -> bool:
        """Like `has_closed`, and also true if the close has arrived but is not read yet."""
        return self.has_closed

    def mark_late(self) -> None:
        """Let no further command run. A connection sets `is_late`, and then closes."""

    def has_more_input(self) -> bool:
        """Return whether requests have arrived that are not submitted yet."""
        return False

    def refuse_rest(self, has_submitted_more: bool = False) -> None:
        """Handle a refusal whose cause may pass: what is pipelined behind it must not run either."""
        if has_submitted_more or self.has_more_input():
            self.late_error = WITH_REFUSED
            self.mark_late()

    def take_back(self, item: Item) -> bool:
        """Return the client's last calls to its inbox, if they must wait after an undo."""
        return False

    def keep_replies(self) -> None:
        """Make the replies so far final, so that no read of the current pipeline runs again."""
        pipeline = self.pipeline
        if pipeline is not None:
            pipeline.answered = None

    def holds_message(self, publish: Callable[[], None]) -> bool:
        """Return whether a script's message must follow held ones; if so, `publish` runs later."""
        return False

    @property
    def is_subscriber(self) -> bool:
        """Whether the client has subscriptions."""
        return False

    def hold_pushes(self) -> None:
        """Put the pushes from now on behind the next reply, which is that of the running command."""

    def publish_held(self) -> None:
        """Publish the messages that have waited outside the batch for the item just applied."""

    def reply(self, reply: Reply) -> None:
        """Append one reply in this client's protocol version."""
        self.replies.append(encode(reply, self.resp))

    def reply_all(self, replies: list[Reply]) -> None:
        """Append the replies to a run of commands."""
        for reply in replies:
            self.reply(reply)

    def count_error(self, error: CommandError) -> None:
        """Count an error that is nested in a transaction's reply."""

    def count_refused(self, argv: Argv) -> None:
        """Count a write that does not run as rejected, and no longer as a call."""

    def describe(self) -> str:
        """Return the name and the host by which an operator finds the client; empty if unknown."""
        return ""

    def count_script_calls(self, calls: int) -> None:
        """Count the commands that the client's scripts have called."""

    def block(self, wait: BlockedCallHandle) -> None:
        """Handle the blocking of the client's last command; the handle can unblock it."""
        raise NotImplementedError

    def send_replies(self) -> None:
        """Send and clear `replies`."""
        raise NotImplementedError

    def close_unknown(self) -> None:
        """Close the connection: the next command's outcome is unknown, so no reply is true."""
        raise NotImplementedError
