"""Matches a node's frames with the calls of a batch, and collects what the client gets."""

from functools import partial
from typing import Final

from respkv.proxy.attempts import Attempts
from respkv.proxy.batch import Batch
from respkv.proxy.calls import QUEUED, READ, STATEFUL, SUBSCRIPTIONS, UNKNOWN, WRITE, Call
from respkv.proxy.frames import ERROR, NULLS, Frames
from respkv.proxy.inbox import Inbox
from respkv.proxy.pops import is_pop, push_back
from respkv.proxy.shared import Shared
from respkv.proxy.state import SessionState

LATE_POP_SECONDS: Final = 1.0  # after its own timeout, a pop's client may no longer be reading
INVALIDATE_ALL: Final = b">2\r\n$10\r\ninvalidate\r\n_\r\n"


class Replies:
    """One session's replies, in the order of its commands."""

    def __init__(
        self, shared: Shared, state: SessionState, inbox: Inbox, batch: Batch, attempts: Attempts
    ) -> None:
        self.output: list[bytes] = []
        self.idle_at = 0.0  # when the client last got a reply
        self.moved_at = 0.0  # when the session last lost a link
        self._nodes = shared.nodes
        self._report = shared.report
        self._state = state
        self._inbox = inbox
        self._batch = batch
        self._attempts = attempts

    def take(self, frame: bytes, streamed: bytes, now: float) -> None:
        """Take a whole frame, or the rest of one whose first bytes were `streamed`."""
        batch, state, first_bytes = self._batch, self._state, streamed or frame
        call = batch.calls.first
        if call is None or state.is_unsolicited(first_bytes):
            self.output.append(frame)
            return
        is_error = first_bytes[0] == ERROR
        is_confirmation = call.role > WRITE and not is_error and call.name in SUBSCRIPTIONS
        if is_confirmation and not state.note_confirmation(call, frame):
            self.output.append(b"" if call.is_own else frame)
            return
        batch.calls.remove_first()
        if call.role <= WRITE and call.timeout is None and not is_error:
            if call.step >= 0 or not (state.may_read_stale or self._nodes.current.reads_stale):
                self._nodes.has_served = True
            if call.role == READ:
                batch.note_read(len(frame))
        if not batch.calls.count:
            batch.end_ticket()
        if streamed:
            self.output.append(frame)
            self._note_reply(call, streamed, now)
        elif call.timeout is not None and frame in NULLS and batch.is_due_for_renewal(now):
            self._inbox.calls.prepend([call])
        else:
            self._answer(call, frame, now)

    def stream(self, frames: Frames) -> None:
        """Forward what has arrived of a long frame, unless the proxy itself needs that reply."""
        call = self._batch.calls.first
        if call is None or call.on_reply is None:
            self.output.append(frames.take_long_part())

    def answer_known(self, now: float) -> None:
        """Answer the first waiting calls, as far as their replies are known."""
        calls = self._inbox.calls
        call = calls.first
        if call is not None and call.reply:
            while call is not None and call.reply:
                calls.remove_first()
                self._answer(call, call.reply, now)
                call = calls.first
            self.invalidate()  # no node tracks the keys of those replies
            self._inbox.parse()

    def invalidate(self) -> None:
        """Make a tracking client empty its cache."""
        if self._state.is_tracking:
            self.output.append(INVALIDATE_ALL)

    def is_late_pop(self, call: Call, now: float) -> bool:
        """Return whether a failure has delayed a blocking pop well beyond its timeout."""
        seconds = 0.0 if call.timeout is None else call.timeout.seconds
        began_at, nodes = max(call.arrived_at, self.idle_at), self._nodes
        if not 0 < seconds < now - began_at - LATE_POP_SECONDS:
            return False
        has_failed = nodes.failed_at > 0 or max(self.moved_at, nodes.recovered_at) > began_at
        return has_failed and is_pop(call)

    def push_back(self, pop: Call, reply: bytes, now: float) -> bool:
        """Replace a pop that has taken elements by the push that returns them."""
        argv = push_back(pop, reply)
        if argv:
            push = Call(argv, now)
            push.pushes_back = True
            push.on_reply = partial(_reply_to_late_pop, reply, self._state.null_array)
            self._inbox.calls.prepend([push])
            self._report.pushed_back += 1
        return bool(argv)

    def _answer(self, call: Call, reply: bytes, now: float) -> None:
        is_late = call.timeout is not None and call.role == WRITE and self.is_late_pop(call, now)
        if is_late and self.push_back(call, reply, now):
            return
        self._note_reply(call, reply, now)
        self.output.append(reply if call.on_reply is None else call.on_reply(reply))

    def _note_reply(self, call: Call, reply: bytes, now: float) -> None:
        state = self._state
        if not call.is_own:
            self.idle_at = now
            if call.role != QUEUED and not call.reply:
                self._attempts.reset()
        is_ordinary = state.is_logged_in and state.transaction is None and not state.caching
        if not is_ordinary or (call.kind > WRITE and call.name in STATEFUL):
            state.note_reply(call, reply)
            if call.name == b"MULTI" and state.transaction is None:
                for each in self._batch.calls.as_list():  # they have run without a ticket
                    each.role = UNKNOWN if each.role == QUEUED else each.role


def _reply_to_late_pop(popped: bytes, null: bytes, reply_to_push: bytes) -> bytes:
    """Return null, unless the push was refused: the client is then the elements' only chance."""
    return popped if reply_to_push[0] == ERROR else null
