"""The session of a client with a socket: what command handlers get, and replicas reply to.

It adds the output and the transaction to `Session`, and is the one place that closes a client:

- `quit` runs no further request, and closes once all earlier ones are answered.
- `close_now` sends the replies that are ready, and closes.
- `abort` discards those too.
- `close_cancelled` first learns whether a client that has left got the jobs that were written.

All of them end in `release`, when the transport reports that the socket is gone.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.errors import CommandError, RelayedError
from respkv.data.acl.user import User
from respkv.data.commands.table import INTERNAL, SCRIPT, WRITE, command_of, resolve
from respkv.data.keyspace.positions.requests import unwrapped
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.data.wire.streamed_reply import Encoded
from respkv.replication.cluster.redirect import ClientEndpoint
from respkv.replication.replica.batch import database_number, is_script
from respkv.replication.replica.client import BlockedCallHandle, Item
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.principal import NOT_CURRENT, Principal
from respkv.replication.replica.replica import Replica
from respkv.server.frontend.multi import Multi
from respkv.server.frontend.output import Output
from respkv.server.network.socket_state import is_broken, unacknowledged_bytes
from respkv.server.node.clients.client_socket import CLOSED, CLOSING, OPEN
from respkv.server.node.clients.login import LOGIN_ENDED, UNKNOWN
from respkv.server.node.clients.session import ClientTracking, Session
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import DISPATCHING, IDLE, PARSED_COMMAND_BYTES, READY, Wait
from respkv.server.node.waiting.query_buffer import CHUNK_BYTES
from respkv.server.pubsub.broker import Subscriptions
from respkv.server.runtime.loop import Timer

RECEIPT_SECONDS: Final = 0.1  # between checks whether TCP has acknowledged a reply
LINGER_SECONDS: Final = 1  # for a killed client to read its last replies


class ClientSession(Session):
    """`Session` and `Client` document the methods that they declare."""

    def __init__(self, node: Node) -> None:
        super().__init__(node.next_client_id(), node.turn_time, node.ready)
        self.node = node
        self.multi = Multi(node)
        self.output = Output(node, self.socket)
        self.submitted_bytes = 0  # of large input, since the client was last found idle
        self._blocked_timer: Timer | None = None  # of `blocked`

    # --- replies -----------------------------------------------------------------------------

    def reply(self, reply: Reply) -> None:
        self.output.reply(self, reply)
        if self.held_pushes is not None:
            self._release_pushes()

    def reply_all(self, replies: list[Reply]) -> None:
        self.output.reply_all(self, replies)
        if self.held_pushes is not None and replies:
            self._release_pushes()

    def append_encoded(self, replies: list[Encoded]) -> None:
        if self.held_pushes is not None and replies:
            self.output.append_encoded(self, replies[:1])
            self._release_pushes()
            replies = replies[1:]
        self.output.append_encoded(self, replies)

    def _release_pushes(self) -> None:
        pushes = self.take_pushes()
        if pushes:
            self.push(pushes)

    def count_error(self, error: CommandError) -> None:
        self.node.stats.count_error(error)
        if error.text.endswith(NOT_CURRENT) and not isinstance(error, RelayedError):
            self.refuse_rest()  # its later commands in flight get this error too

    def count_refused(self, argv: Argv) -> None:
        command = command_of(unwrapped(argv))
        # The others were counted under another name: EVALSHA, for one, has become EVAL.
        if command is not None and command.flags & (WRITE | SCRIPT | INTERNAL) == WRITE:
            self.node.command_stats.retract(command.display_name)
            self.node.count_rejected(command)
            self.activity.commands -= 1

    def push(self, message: bytes) -> None:
        if self.held_pushes is not None:
            self.held_pushes.append(message)
            return
        if not self.replies:
            self.node.runtime.replies_ready(self)
        self.replies.append(message)

    def send_replies(self) -> None:
        self.output.send_replies(self)

    def send_some(self) -> bool:
        has_more = self.output.send_some(self)
        self.update_reading()
        return has_more

    def release_output(self, message: int) -> None:
        self.output.release(self, message, 0)

    def release_confirmations(self, report: int) -> None:
        self.output.release(self, 0, report)

    @property
    def is_answered(self) -> bool:
        if self.output.has_pending(self) or not self.node.router.is_idle(self):
            return False
        return not (self.has_closed and self.awaits_receipt())

    # --- redelivery; see `Confirmations` -----------------------------------------------------

    @property
    def is_muted(self) -> bool:
        return self.output.muted or self.output.mute_next > 0

    def next_reply_offset(self) -> int:
        offset = self.output.produced_bytes
        for each in self.replies:
            if isinstance(each, bytes):
                offset += len(each)
        return offset

    def received_bytes(self) -> int | None:
        transport = self.socket.transport
        if transport.is_closing():
            return None
        return self.output.written_bytes() - unacknowledged_bytes(transport)

    def confirm_pops(self) -> None:
        """Handle input that follows pops."""
        replica = self.node.router
        if isinstance(replica, Replica):
            replica.confirmations.client_spoke(replica, self, self.output.written_bytes())

    def end_pops(self) -> None:
        """Handle the loss of the socket after pops."""
        replica, was_unheard = self.node.router, self.socket.may_hide_close
        if isinstance(replica, Replica):
            written_bytes = self.output.written_bytes()
            replica.confirmations.client_closed(replica, self, written_bytes, was_unheard)

    def awaits_receipt(self) -> bool:
        """Return whether it is still unknown whether EOF came from a half-close or from a close.

        After a half-close the client's host acknowledges the reply; after a close it sends a reset.
        """
        replica = self.node.router
        if self.pops is None or self.socket.is_lost or not isinstance(replica, Replica):
            return False
        # The acknowledgement may come at any time, so the pops' own state is taken last.
        received = self.received_bytes()
        may_come = received is not None and received < self.next_reply_offset()
        may_come = may_come and not is_broken(self.socket.transport)
        return replica.confirmations.awaits_receipt(replica, self) and may_come

    # --- waiting -----------------------------------------------------------------------------

    def when_answered(self, call: Callable[[], None]) -> None:
        self.output.when_answered(self, call)

    def finish(self, wait: Wait, reply: Reply) -> None:
        if wait.is_pending:
            self.node.router.answer(self, reply)
            wait.end()

    @property
    def is_cancelled_by_close(self) -> bool:
        """Whether the client is in a call that has blocked."""
        wait = self.inbox.wait
        return (
            wait is not None and wait.reason.on_close == reasons.CANCEL and self.is_reported_blocked
        )

    def has_given_up(self) -> bool:
        """Return whether the client has closed, and has long been in a wait that discards its requests."""
        wait, runtime = self.inbox.wait, self.node.runtime
        return (
            wait is not None
            and (wait.reason.on_close == reasons.DISCARD or self.is_cancelled_by_close)
            and runtime.monotonic_ms() - wait.began_ms >= runtime.delayed_ms
            and self.poll_closed()
        )

    def similar_to_undone(self, calls: list[Argv]) -> Argv | None:
        """Return the first of these valid calls that must wait after an undo, if any."""
        for call in map(unwrapped, calls):
            if is_script([call]) and self.node.undo_pause.applies(call):
                return call
        return None

    def take_back(self, item: Item) -> bool:
        inbox, transaction, user = self.inbox, item.handler, self.permissions
        calls = item.argvs
        if isinstance(transaction, Transaction):
            calls = [argv for _, argv, _ in transaction.commands]
        if (
            not (inbox.state in (IDLE, READY) or inbox.pending(reasons.UNDO))
            or self.transaction is not None
            or self.tracking is not None
            or self.similar_to_undone(calls) is None
            # EVALSHA has become EVAL, which this user may not be allowed to send.
            or (user and any([user.denial(resolve(each), each) for each in map(unwrapped, calls)]))
            or (isinstance(transaction, Transaction) and not self.multi.reopen(self, transaction))
        ):
            return False
        self.node.command_stats.retract(self.last_command, len(item.argvs))
        self.activity.commands -= len(item.argvs)
        inbox.take_back(item.argvs)
        self.node.client_totals.mark(self)
        return True

    def update_reading(self) -> None:
        """Pause or resume reading, by the size of the backlog and by what it waits for."""
        wait, is_wanted = self.inbox.wait, self.inbox.backlog.size < CHUNK_BYTES
        if wait is not None and not is_wanted:
            if wait.reason.reads == reasons.TO_THE_CLOSE:
                is_wanted = not self.node.client_memory.avoids_evictions
            elif wait.reason.reads == reasons.UNTIL_IT_READS and self.output.reads_slowly:
                is_wanted = self.output.awaits_reader(self)
                if not is_wanted:
                    self.output.produce_more(self)
        if self.socket.state == OPEN:
            self.socket.set_reading(is_wanted, self.node.runtime.awake_ms)

    def block(self, wait: BlockedCallHandle) -> None:
        if self.has_closed or self.closing:
            wait.end(b"GONE")
            self.node.call_soon(self.close_cancelled)
        elif self.blocked is not wait:  # otherwise it blocks again, and its timer continues
            self.blocked = wait
            self.node.client_totals.blocked_changed(self)
            self.inbox.timer.stop()  # the client has asked for this wait
            if wait.timeout_ms:
                self._blocked_timer = self.node.call_later(wait.timer_ms / 1000, wait.time_out)

    def await_unblocking(self) -> None:
        if not (self.is_waiting or self.closing):  # otherwise it waits for a leader
            self.inbox.begin_wait(reasons.BLOCKED)
            self.when_answered(self.unblocked)

    def unblocked(self) -> None:
        """End the wait of a blocking command, which has been answered."""
        timer, self._blocked_timer, self.blocked = self._blocked_timer, None, None
        self.node.client_totals.blocked_changed(self)
        self.note_input()  # the call may have returned to the inbox
        if timer is not None:
            timer.cancel()
        self.login.acl_state = UNKNOWN  # the ACL may have changed meanwhile
        self.inbox.end_wait(reasons.BLOCKED)

    # --- closing -----------------------------------------------------------------------------

    def poll_closed(self) -> bool:
        return self.has_closed or self.socket.poll()[1]

    def mark_late(self) -> None:
        self.is_late = True
        self.inbox.end_input()  # the server cannot tell where the pipeline ends

    def has_more_input(self) -> bool:
        return self.inbox.has_requests or self.inbox.unparsed_bytes() > 0 or self.socket.poll()[0]

    def stop_requests(self) -> None:
        """Run no further request."""
        self.socket.advance(CLOSING)
        self.inbox.close()
        self.note_input()

    def kill_after_reply(self, cause: bytes) -> None:
        self.mark_killed(cause)
        self.stop_requests()
        self.node.call_soon(self.quit)

    def end_user_change(self, wait: Wait) -> None:
        """Go on after the client's own change of the users, unless that has ended its login."""
        if self.node.users.may_stay(self):
            self.node.call_soon(wait.end)
        else:
            self.mark_killed(LOGIN_ENDED)
            self.node.call_soon(self.quit)

    def quit(self) -> None:
        self.stop_requests()
        if self.is_answered:
            self.send_replies()
            self._close_transport()
        else:
            self.node.close_when_answered(self)
            self.when_answered(partial(self.output.close_if_answered, self))

    def close_now(self) -> None:
        self.send_replies()
        self.output.release(self, self.awaited_message, self.awaited_report)
        self.stop_requests()
        self.node.end_blocking(self)
        if self.has_closed:
            self.awaits_receipt()  # notes the jobs that it has not got, which then return
        self._close_transport()

    def close_cancelled(self) -> None:
        """Close a client that has left, once TCP has acknowledged or refused its jobs."""
        if self.awaits_receipt():
            self.stop_requests()
            self.node.end_blocking(self)
            self.node.call_later(RECEIPT_SECONDS, self.close_cancelled)
        else:
            self.close_now()

    def close_unknown(self) -> None:
        if self.node.mode.is_expected(self):
            self.node.messages_lost()
        if not self.socket.transport.is_closing():
            self.node.stats.unknown_outcomes += 1
            self.close_now()
        elif self.socket.is_lost or not self.closing:
            self.close_now()  # its later requests must not run

    def end_output(self) -> None:
        """Send the replies that are ready and then EOF, and discard input until `close_now`."""
        self.send_replies()
        self.stop_requests()
        self.socket.set_reading(True, 0)
        if not self.output.end():
            self.abort()

    def abort(self) -> None:
        self.stop_requests()
        self.node.end_blocking(self)
        if self.socket.is_lost:
            self._close_transport()
        else:
            self.output.send_kill_notice(self)
            self.socket.mark_lost()
            self.socket.transport.abort()

    def _close_transport(self) -> None:
        if self.socket.is_lost:
            self.node.call_soon(self.release)
        else:
            self.output.send_kill_notice(self)
            if self.id not in self.node.clients and self.output_bytes():  # no limit applies now
                self.node.call_later(LINGER_SECONDS, self.abort)
            self.socket.transport.close()

    def release(self) -> None:
        """Forget the closed client. No reference cycle may remain."""
        if self.socket.state != CLOSED:
            self.socket.advance(CLOSED)
            self.node.forget(self)
            self.multi.close(self)
            self.output.close(self)
            self.unblocked()

    # --- memory ------------------------------------------------------------------------------

    def output_bytes(self) -> int:
        return self.output.size(self)

    def sent_bytes(self) -> int:
        return self.output.sent_bytes

    def request_bytes(self) -> int:
        size, submitted = self.inbox.parsed_bytes(), self.submitted_bytes
        return submitted if submitted > size and not self.node.router.is_idle(self) else size

    def transaction_bytes(self) -> int:
        if self.transaction is None:
            return 0
        return self.multi.queued_bytes + PARSED_COMMAND_BYTES * len(self.transaction.commands)

    def read_ahead_bytes(self) -> int:
        return 0 if self.output.reads_slowly else self.inbox.backlog.size + self.request_bytes()

    def reads_write_replies(self) -> bool:
        return self.output.is_spared(self)

    def unfinished_bytes(self) -> int:
        return self.inbox.parser.buffered_bytes + self.multi.queued_bytes

    def buffer_bytes(self) -> int:
        size = self.inbox.unparsed_bytes() + self.request_bytes() + self.transaction_bytes()
        return size + self.multi.name_bytes(self) + self.output.held_bytes(self)

    def note_input(self) -> None:
        """Mark the client in the node's totals if it keeps any input or names, or did so."""
        if (
            self.counted_bytes
            or self.submitted_bytes
            or self.inbox.runs
            or self.inbox.unparsed_bytes()
            or self.transaction is not None
            or self.multi.has_watched
        ):
            self.node.client_totals.mark(self)

    def is_settled(self) -> bool:
        if self.inbox.state == DISPATCHING or self.output_bytes() or self.output.has_pending(self):
            return False
        is_pending = self.submitted_bytes > 0 or self.multi.has_watched
        return not is_pending or self.node.router.is_idle(self)

    # --- for commands ------------------------------------------------------------------------

    def watched_keys(self) -> set[tuple[int, bytes]]:
        return set(self.multi.watches.positions)

    def watch_count(self) -> int:
        return len(self.multi.watches.positions)

    def set_name(self, name: bytes) -> None:
        super().set_name(name)
        self.node.client_totals.name_changed(self)

    def set_tracking(self, state: ClientTracking | None) -> None:
        super().set_tracking(state)
        self.node.client_totals.mark(self)

    def set_subscriptions(self, subscriptions: Subscriptions | None) -> None:
        super().set_subscriptions(subscriptions)
        self.node.client_totals.subscriptions_changed(self)

    @property
    def endpoint(self) -> ClientEndpoint:
        if self.socket.is_unix:
            return ClientEndpoint("127.0.0.1")
        host, _, port = self.socket.local.rpartition(":")
        listener = self.node.config["client-listener"].position_of(int(port))
        return ClientEndpoint(host, listener, self.socket.is_tls)

    def select(self, argv: Argv) -> None:
        """Select database argv[1] for later commands.

        Raises:
            CommandError: there is no such database.
        """
        self.db = database_number(argv, self.node.config["databases"])
        self.multi.keep_db(self.db)

    def switch_user(self, principal: Principal, user: User) -> None:
        super().switch_user(principal, user)
        self.multi.needs_recheck = True

    def reset_authentication(self) -> None:
        """Require a login, unless the default user has no password."""
        login = self.login
        login.was_authenticated |= login.authenticated
        login.authenticated = (
            self.inbox.parser.authenticated
        ) = not self.node.users.requires_password

    def reset(self) -> None:
        """Restore the state of a new connection, for RESET."""
        node = self.node
        self.multi.end(self)
        node.tracking.disable(self)
        if self.subscriptions is not None:
            node.pubsub.forget(self)
            node.mode.await_counts(self)
        node.monitors.forget(self)
        self.no_evict = self.no_touch = self.output.muted = False
        self.reads_followers = node.reads_followers_by_default
        self.output.mute_next, self.resp, self.db = 0, 2, 0
        self.set_name(b"")
        self.reset_authentication()
        node.users.assign_default_user(self)


def sessions_of(node: Node) -> list[ClientSession]:
    """Return a copy of the node's clients, which it knows only as `Session`."""
    return [each for each in node.clients.values() if isinstance(each, ClientSession)]
