"""One client, and its connection to a node. DESIGN.md has the invariants.

Every event changes a little state and then calls `_proceed`, which takes the next step.
"""

from functools import partial
from math import inf
from typing import Final

from respkv.proxy import errors, seal
from respkv.proxy.batch import Batch
from respkv.proxy.calls import (
    CLOSING_COMMANDS,
    PIN,
    QUEUED,
    READ,
    REPLICATION_COMMANDS,
    STATEFUL,
    SUBSCRIPTIONS,
    UNKNOWN,
    WRITE,
    Call,
    own_call,
)
from respkv.proxy.deadlines import GIVE_UP_SECONDS, deadline_of
from respkv.proxy.frames import ERROR, NULLS, text_of
from respkv.proxy.handshake import Handshake
from respkv.proxy.host import Transport
from respkv.proxy.inbox import Inbox
from respkv.proxy.link import Link
from respkv.proxy.pops import is_pop, push_back
from respkv.proxy.refuser import Refuser
from respkv.proxy.shared import Shared
from respkv.proxy.state import SessionState
from respkv.server.network.addresses import is_loopback_client, remote_address

FAILURES_MAX: Final = 3  # of one batch, which may be their cause
SCRIPT_LOSSES_MAX: Final = 2
LATE_POP_SECONDS: Final = 1.0  # after its own timeout, a pop's client may no longer be reading
QUIET_SECONDS: Final = 1.0  # a wait that is more than a round trip
ORPHAN_SECONDS: Final = 60.0  # for the seal of a client that is gone; then its jobs return anyway
STREAMED_BYTES: Final = 16 << 20  # a longer reply is forwarded before it is whole
ANONYMOUS_BYTES_MAX: Final = 256 << 10  # of input, until a node has accepted the login
QUEUED_BYTES_MAX: Final = 1 << 20
# Some libraries write a whole pipeline before they read, so a slow client must still be read.
SLOW_CLIENT_BYTES_MAX: Final = 1 << 30
INVALIDATE_ALL: Final = b">2\r\n$10\r\ninvalidate\r\n_\r\n"


class Session:
    """Forwards a client's commands, and knows enough to continue at another node."""

    def __init__(self, shared: Shared) -> None:
        self._shared = shared
        self._host = shared.host
        self._nodes = shared.nodes
        self._state = SessionState()
        self._inbox = Inbox()
        self._batch = Batch(shared.tickets, self._state)
        self._client: Transport | None = None  # None once it is closed; a seal may still be due
        self._refuser: Refuser | None = None  # which has taken the client over
        self._link: Link | None = None
        self._handshake: Handshake | None = None  # until the link takes the client's commands
        self._output: list[bytes] = []
        self._streamed = b""  # the first bytes of a frame that the client has got in part
        self._refusal = b""  # the transient error that has ended the last link
        self._failures = 0  # of the batch
        self._losses = 0  # the failures that were no refusal
        self._failed_at = 0.0  # when the session began to need another link; 0: it has one
        self._moved_at = 0.0  # when it last lost one
        self._idle_at = 0.0  # when the client last got a reply, or was closed
        self._pinned_by = b""  # a command's name
        self._is_remote = False
        self._is_reading = True
        self._is_slow = False  # the client takes no more output
        self._is_ending = False  # it takes no more commands, and closes after their replies
        self._has_eof = False

    # --- the client ------------------------------------------------------------------------------

    def connection_made(self, transport: Transport) -> None:
        """Begin. The first command makes the connection to a node."""
        self._client = transport
        self._is_remote = not is_loopback_client(remote_address(transport)[0])
        self._shared.sessions[self] = None
        self._shared.report.connections += 1

    def data_received(self, data: bytes) -> None:
        """Take commands."""
        if self._refuser is not None:
            self._refuser.data_received(data)
        elif self._is_ending and not self._inbox.held_bytes:  # so no pipeline is cut
            self._inbox.end_with(self._inbox.error)
        elif not self._has_eof:
            self._inbox.add(data, self._host.now())
            self._proceed()

    def eof_received(self) -> bool:
        """Finish the commands of a client that may still read, unless a failure made it leave."""
        if self._client is not None:
            self._has_eof = self._is_ending = True
            if self._has_given_up():
                self._abandon()
            self._proceed()
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """Go on without the client."""
        if self._client is not None:
            self._is_slow = False
            self.eof_received()

    def pause_writing(self) -> None:
        """Stop reading replies; `_regulate` follows the write that has called this."""
        self._is_slow = True

    def resume_writing(self) -> None:
        """Read replies again."""
        self._is_slow = False
        self._regulate()

    # --- the proxy -------------------------------------------------------------------------------

    def attach(self) -> None:
        """Connect to the current node."""
        resets = self._shared.options.has_certificate
        self._handshake = Handshake(self._state, self._batch, resets, self._is_remote)
        self._link = Link(self._host, self._nodes.current.address, self)
        self._link.send(self._handshake.requests)
        self._batch.sent_at = self._host.now()

    def move(self, failed_at: float) -> None:
        """Leave a node that is no longer the current one."""
        if self._link is not None and self._link.address != self._nodes.current.address:
            self._failed_at = self._failed_at or failed_at
            self._fail()

    def check(self, now: float) -> None:
        """Give up if a failure has lasted too long, and notice a link that drops its packets."""
        link, nodes = self._link, self._nodes
        began_at = self._failed_at or nodes.failed_at
        if self._client is None:
            if now - self._idle_at > ORPHAN_SECONDS:
                self._close()
                return
        elif self._pinned_by:
            if self._has_eof and now - self._idle_at > QUIET_SECONDS:  # see `_copy_calls`
                self._close()
            return
        elif self._has_given_up() or self._is_orphaned(now):
            self._abandon()
            self._proceed()
            return
        elif began_at and now >= self._deadline(began_at):
            self._give_up(nodes.refusal.encode() or errors.NO_NODE)
            self._proceed()
            return
        if link is not None and link.transport is not None and not nodes.failed_at:
            is_awaited = self._handshake is not None or bool(self._batch.calls)
            if is_awaited and self._host.is_dropping(link.transport):
                self._fail()

    def finish(self) -> None:
        """Answer the commands that have arrived, and close."""
        self._is_ending = True
        if self._pinned_by:
            self._has_eof = True
        self._proceed()

    def end(self, cause: bytes) -> None:
        """Answer with errors, and close without a seal."""
        self._give_up(cause, reads_on=False)
        self._close()

    # --- the link --------------------------------------------------------------------------------

    def link_received(self, link: Link, data: bytes) -> None:
        """Take replies."""
        now = self._host.now()
        if self._pinned_by in REPLICATION_COMMANDS:
            self._output.append(data)
        else:
            for frame in link.frames.feed(data):
                if self._handshake is not None:
                    self._take_handshake_reply(self._handshake, frame, now)
                else:
                    self._take_frame(frame, now)
                if link is not self._link:
                    break
            else:
                if self._streamed or link.frames.held_bytes > STREAMED_BYTES:
                    self._stream(link)
        self._proceed()

    def link_drained(self) -> None:
        """Go on with the commands of a pinned client."""
        if self._pinned_by:
            self._proceed()

    def link_lost(self, cause: str) -> None:
        """Treat a close that no notice has announced as a failure."""
        self._fail()

    # --- sending ---------------------------------------------------------------------------------

    def _proceed(self) -> None:
        if self not in self._shared.sessions:
            return
        inbox, batch = self._inbox, self._batch
        inbox.parse()
        if inbox.error:
            self._is_ending = True
        if self._is_ending and batch.is_blocked and self._link is not None:
            if self._has_eof:
                self._abandon()
            elif self._handshake is None:
                self._leave_node()  # the seal tells whether it has taken an element
        while not batch.calls and self._handshake is None and not self._pinned_by:
            self._answer_known()
            if self._link is None or not inbox.calls:
                break
            self._send(self._link)
            inbox = self._inbox  # a `Refuser` may have taken it
        if self._pinned_by and self._link is not None:
            self._copy_calls(self._link)
        elif self._link is None and self._needs_link():
            self._shared.enqueue(self, has_failed=False)
        elif not batch.calls and self._handshake is None:
            self._failed_at = 0.0
            if self._is_ending or inbox.error:
                self._output.append(inbox.error)
                self._close()
        elif self._has_eof and self._link is not None and self._is_last_batch():
            self._link.end_output()  # an overloaded node drops the commands of closed clients
        self._flush()
        self._regulate()

    def _is_last_batch(self) -> bool:
        if self._client is None or self._handshake is not None or self._inbox.calls:
            return False
        return self._batch.calls[-1].timeout is None

    def _needs_link(self) -> bool:
        if self._batch.calls or self._batch.sequence or self._inbox.calls:
            return True
        return not self._is_ending and (bool(self._state.subscriptions) or self._state.is_tracking)

    def _send(self, link: Link) -> None:
        """Send a batch, or else deal with the first call, which cannot be in one."""
        waiting, now = self._inbox.calls, self._host.now()
        first = waiting[0]
        if first.timeout is not None and self._state.transaction is None:
            if self._is_ending:
                self._give_up(errors.CLOSING)
                return
            if self._is_late_pop(first, now):
                first.reply = self._state.null_array
                return
        requests = self._batch.fill(waiting, not self._is_ending, now, self._idle_at)
        if requests:
            self._shared.report.commands += len(requests)
            long_bytes = link.send(requests)
            if long_bytes:
                self._nodes.expect_work(long_bytes, now)
        elif first.role == PIN:
            self._pin(first, now)

    def _pin(self, call: Call, now: float) -> None:
        state = self._state
        if call.name in CLOSING_COMMANDS:
            self._inbox.end_with(b"")
            self._is_ending = True
        elif not state.is_logged_in:  # a pinned client's input has no limit for anonymous users
            self._check_login(call)
            return
        elif state.has_lost_watch:  # nobody would make its EXEC fail
            self._give_up(errors.NODE_FAILED)
            return
        else:
            self._shared.report.note_pin(
                state.library, call.name + b" in MULTI" * (call.kind != PIN)
            )
        self._pinned_by, self._idle_at = call.name, now

    def _copy_calls(self, link: Link) -> None:
        inbox = self._inbox
        while inbox.calls and not link.is_full:
            self._idle_at = self._host.now()
            link.send([call.argv for call in inbox.calls])
            inbox.calls.clear()
            inbox.parse()
        if inbox.error:
            self._has_eof = True
        if self._has_eof:  # under TLS, `check` closes once the replies have ceased
            link.end_output()

    def _flush(self) -> None:
        if self._output:
            output, self._output = self._output, []
            if self._client is not None and not self._client.is_closing():
                self._client.write(b"".join(output))

    def _regulate(self) -> None:
        """Read from each side only what the other can take."""
        client, inbox = self._client, self._inbox
        if self._link is not None:
            self._link.set_reading(not self._is_slow or self._handshake is not None)
        if client is None or self._has_eof:
            return
        if self._state.is_logged_in:
            is_reading = self._is_slow or inbox.queued_bytes < QUEUED_BYTES_MAX
            if self._is_slow and inbox.held_bytes > SLOW_CLIENT_BYTES_MAX:
                self.end(errors.TOO_MUCH_INPUT)
                return
        else:
            is_reading = inbox.held_bytes < ANONYMOUS_BYTES_MAX
            if not (is_reading or inbox.calls or self._batch.calls):
                self._check_login(None)
                self._proceed()
                return
        if is_reading != self._is_reading:
            self._is_reading = is_reading
            if is_reading:
                client.resume_reading()
            else:
                client.pause_reading()

    def _check_login(self, pin: Call | None) -> None:
        """Ask whether the client needs a password, before a pin or the rest of a long request."""
        on_reply = partial(self._login_checked, pin)
        self._inbox.put_back([own_call([b"PING"], self._host.now(), on_reply)])

    def _login_checked(self, pin: Call | None, reply: bytes) -> bytes:
        if not reply.startswith(b"-NOAUTH "):
            self._state.is_logged_in = True
        elif pin is not None:
            pin.kind = UNKNOWN  # the node will only refuse it
        else:
            self._inbox.end_with(errors.NEEDS_LOGIN)
        return b""

    # --- replies ---------------------------------------------------------------------------------

    def _take_frame(self, frame: bytes, now: float) -> None:
        batch, state = self._batch, self._state
        first_bytes = self._streamed or frame
        if first_bytes[0] == ERROR and self._is_failure(frame):
            return
        if self._pinned_by:
            self._idle_at, self._streamed = now, b""
            self._output.append(frame)
        elif not batch.calls or state.is_unsolicited(first_bytes):
            self._streamed = b""
            self._output.append(frame)
        else:
            call = batch.calls[0]
            is_confirmation = call.name in SUBSCRIPTIONS and frame[0] != ERROR
            if is_confirmation and not state.note_confirmation(call, frame):
                self._output.append(b"" if call.is_own else frame)
                return
            batch.calls.popleft()
            if call.role <= WRITE and call.timeout is None and first_bytes[0] != ERROR:
                if call.step >= 0 or not state.may_read_stale:
                    self._nodes.has_served = True
                if call.role == READ:
                    batch.read_bytes = max(len(frame), batch.read_bytes - batch.read_bytes // 16)
            if not batch.calls:
                batch.end_ticket()
            if self._streamed:
                self._output.append(frame)
                self._note_reply(call, self._streamed, now)
                self._streamed = b""
            elif call.timeout is not None and frame in NULLS and batch.is_due_for_renewal(now):
                self._inbox.put_back([call])
            else:
                self._answer(call, frame, now)

    def _is_failure(self, error: bytes) -> bool:
        """Leave the node if an error is not the reply that the client should get."""
        calls = self._batch.calls
        if error.startswith(errors.KILLED):
            self.end(text_of(error))
            return True
        if self._pinned_by or not (errors.is_transient(error) or errors.is_expired(error)):
            return False
        if calls and (calls[0].role == UNKNOWN or self._failures + 1 >= FAILURES_MAX):
            return False
        self._fail(error)  # a script can return any error, but then the seal has it
        return True

    def _stream(self, link: Link) -> None:
        calls = self._batch.calls
        if self._handshake is None and not (calls and calls[0].on_reply is not None):
            part = link.frames.take_held()
            self._streamed = self._streamed or part[:64]
            self._output.append(part)

    def _answer_known(self) -> None:
        """Answer the first calls, as far as their replies are known."""
        inbox = self._inbox
        if inbox.calls and inbox.calls[0].reply:
            while inbox.calls and inbox.calls[0].reply:
                call = inbox.calls.popleft()
                self._answer(call, call.reply, self._host.now())
            if self._state.is_tracking:  # no node tracks the keys of those replies
                self._output.append(INVALIDATE_ALL)
            inbox.parse()

    def _answer(self, call: Call, reply: bytes, now: float) -> None:
        is_late = call.timeout is not None and call.role == WRITE and self._is_late_pop(call, now)
        if is_late and self._push_back(call, reply):
            return
        self._note_reply(call, reply, now)
        self._output.append(reply if call.on_reply is None else call.on_reply(reply))

    def _note_reply(self, call: Call, reply: bytes, now: float) -> None:
        state = self._state
        if not call.is_own:
            self._idle_at = now
            if call.role != QUEUED and not call.reply:
                self._failures = self._losses = 0
        is_ordinary = state.is_logged_in and state.transaction is None and not state.caching
        if not is_ordinary or call.name in STATEFUL:
            state.note_reply(call, reply)
            if call.name == b"MULTI" and state.transaction is None:
                for each in self._batch.calls:  # they have run without a ticket
                    each.role = UNKNOWN if each.role == QUEUED else each.role

    def _is_late_pop(self, call: Call, now: float) -> bool:
        """Return whether a failure has delayed a blocking pop well beyond its timeout."""
        seconds = 0.0 if call.timeout is None else call.timeout.seconds
        began_at, nodes = max(call.arrived_at, self._idle_at), self._nodes
        if not 0 < seconds < now - began_at - LATE_POP_SECONDS:
            return False
        has_failed = nodes.failed_at > 0 or max(self._moved_at, nodes.recovered_at) > began_at
        return has_failed and is_pop(call)

    def _push_back(self, pop: Call, reply: bytes) -> bool:
        """Replace a pop that has taken elements by the push that returns them."""
        argv = push_back(pop, reply)
        if argv:
            push = Call(argv, self._host.now())
            push.pushes_back = True
            push.on_reply = partial(_reply_to_late_pop, reply, self._state.null_array)
            self._inbox.put_back([push])
            self._shared.report.pushed_back += 1
        return bool(argv)

    # --- failures --------------------------------------------------------------------------------

    def _fail(self, refusal: bytes = b"") -> None:
        now, batch = self._host.now(), self._batch
        if batch.calls and self._handshake is None:
            # A call that has long been blocked is not what its nodes fail of.
            if batch.is_blocked and now - batch.sent_at > QUIET_SECONDS:
                self._failures = self._losses = 0
            self._failures += 1
            self._losses += not refusal
            self._refusal = refusal
        self._failed_at = self._failed_at or self._nodes.failed_at or now
        self._leave_node()
        if self._has_given_up():
            self._abandon()
        if self._needs_link():
            self._shared.enqueue(self, has_failed=True)
        self._proceed()

    def _leave_node(self) -> None:
        link, was_attached = self._link, self._handshake is None
        if link is None:
            return
        link.close()
        self._link = self._handshake = None
        self._moved_at = self._host.now()
        self._shared.dequeue(self)
        if was_attached:
            self._batch.prepare_seal()
            self._state.note_lost_connection()
            if self._pinned_by or self._streamed:
                self._abandon()
            elif self._state.is_tracking:
                self._output.append(INVALIDATE_ALL)

    def _take_handshake_reply(self, handshake: Handshake, frame: bytes, now: float) -> None:
        self._shared.dequeue(self)
        if not handshake.add_reply(frame):
            return
        if handshake.may_retry:
            self._fail()
        elif handshake.error:
            self.end(text_of(handshake.error))
        else:
            self._handshake, self._failed_at = None, 0.0
            self._is_ending = self._is_ending or handshake.must_report_gap
            self._settle(handshake.outcome)
            if self._inbox.calls or not self._is_ending:
                replay = [own_call(argv, now) for argv in self._state.take_replay()]
                for call in replay:
                    if call.name in SUBSCRIPTIONS:
                        call.on_reply = self._resubscribed
                self._inbox.put_back(replay)
            if self._moved_at and self._state.is_tracking:
                self._output.append(INVALIDATE_ALL)

    def _resubscribed(self, reply: bytes) -> bytes:
        self._is_ending = self._is_ending or reply[0] == ERROR
        return b""

    def _settle(self, outcome: bytes) -> None:
        """Answer what has run of the interrupted batch, and let the rest wait as new calls."""
        batch, calls = self._batch, list(self._batch.calls)
        refusal, self._refusal = self._refusal, b""
        if outcome.startswith(errors.EXPIRED):
            self._shared.tickets.note_expired(outcome)
            batch.drop_id()
            outcome = seal.NOTHING_RAN if errors.is_expired(refusal) else seal.ALL_MAY_HAVE_RUN
        elif outcome:
            self._nodes.has_served = True
            self._shared.report.seals += 1
        seal.settle(calls, outcome or seal.NOTHING_RAN, self._state.transaction)
        is_hopeless = self._has_failed_too_often()
        batch.calls.clear()
        batch.end_ticket()
        if calls and calls[0].reply == errors.WAS_REFUSED:
            calls[0].reply = refusal or errors.WAS_REFUSED
        if self._client is None:
            self._inbox.put_back([each for each in calls if each.pushes_back and not each.reply])
            for last in [each for each in calls if each.reply][-1:]:
                self._push_back(last, last.reply)
            if is_hopeless:
                self._inbox.calls.clear()
            return
        self._inbox.put_back(calls)
        self._answer_known()
        if all([each.reply for each in calls]):
            self._failures = self._losses = 0
        elif is_hopeless:
            self._give_up(errors.REPEATED_FAILURES)

    def _has_failed_too_often(self) -> bool:
        calls = [*self._batch.calls, *(self._state.transaction or [])]
        if self._losses >= SCRIPT_LOSSES_MAX and any([call.is_script for call in calls]):
            return True
        return self._failures >= FAILURES_MAX

    def _has_given_up(self) -> bool:
        """Return whether the client has closed during a failure, and not merely finished sending."""
        began_at = self._failed_at or self._nodes.failed_at
        oldest = self._oldest_call() if began_at and self._has_eof else None
        if oldest is None or self._client is None:
            return False
        if self._failed_at and self._batch.calls:
            return True
        return self._host.now() - max(began_at, oldest.arrived_at) >= QUIET_SECONDS

    def _is_orphaned(self, now: float) -> bool:
        """Return whether a client that has closed still waits, as WAIT may do for ever."""
        return (
            self._has_eof and now - self._batch.sent_at > ORPHAN_SECONDS and bool(self._batch.calls)
        )

    def _oldest_call(self) -> Call | None:
        for calls in (self._batch.calls, self._inbox.calls):
            for call in calls:
                if not call.is_own:
                    return call
        return None

    def _deadline(self, began_at: float) -> float:
        """Return when to give up, in a failure that began at this time."""
        call, option = self._oldest_call(), self._shared.options.give_up_seconds
        if call is not None:
            is_hopeless = bool(self._nodes.refusal)
            return began_at if is_hopeless else deadline_of(call, self._state, began_at, option)
        is_waiting = bool(self._state.subscriptions) or not self._is_reading
        return began_at + (option or GIVE_UP_SECONDS) if self._failed_at and is_waiting else inf

    def _give_up(self, cause: bytes, reads_on: bool = True) -> None:
        """Answer with errors, and close. After a mere close, many libraries would resend."""
        if self._client is None:
            return
        self._inbox.parse()
        if self._oldest_call() is not None and not (self._streamed or self._pinned_by):
            self._shared.report.note_give_up(cause, self._host.now())
            unknown, not_run = errors.unknown_outcome(cause), errors.not_run(cause)
            self._output += [unknown for call in self._batch.calls if not call.is_own]
            self._output += [call.reply or not_run for call in self._inbox.calls if not call.is_own]
            has_more = self._inbox.has_unparsed_input or not self._is_reading
            if reads_on and has_more and self._state.is_logged_in:
                self._refuse_rest(self._client, not_run)
        self._abandon()

    def _refuse_rest(self, client: Transport, error: bytes) -> None:
        self._flush()
        rest, self._inbox, self._client = self._inbox, Inbox(), None
        self._inbox.put_back(list(rest.calls))
        rest.calls.clear()
        self._refuser = Refuser(self._shared, client, rest, error)
        if not self._is_reading:
            client.resume_reading()

    def _abandon(self) -> None:
        """Close the client. Only the seal and the pushes that undo its pops are still sent."""
        self._close_client()
        inbox, state = self._inbox, self._state
        pushes = [call for call in inbox.calls if call.pushes_back and not call.reply]
        inbox.calls.clear()
        inbox.put_back(pushes)
        inbox.end_with(b"")
        state.take_replay()
        self._pinned_by = self._streamed = b""
        self._is_ending, self._idle_at = True, self._host.now()
        if self._batch.calls and self._handshake is None:
            self._leave_node()
        if not self._batch.sequence:
            self._batch.calls.clear()

    def _close_client(self) -> None:
        self._flush()
        client, self._client, self._is_slow = self._client, None, False
        if client is not None:
            client.close()

    def _close(self) -> None:
        self._close_client()
        if self._link is not None:
            self._link.close(is_orderly=True)
        self._link = self._handshake = None
        self._batch.close()
        self._shared.sessions.pop(self, None)
        self._shared.dequeue(self)


def _reply_to_late_pop(popped: bytes, null: bytes, reply_to_push: bytes) -> bytes:
    """Return null, unless the push was refused: the client is then the elements' only chance."""
    return popped if reply_to_push[0] == ERROR else null
