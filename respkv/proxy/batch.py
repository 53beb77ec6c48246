"""The commands that one client has in flight, and their ticket."""

from functools import partial
from typing import Final

from respkv.client.blocking import BEFORE_ALL_ENTRIES, LAST_ENTRY, Timeout, dollar_ids
from respkv.data.wire.run import Argv
from respkv.proxy.call_queue import CallQueue
from respkv.proxy.calls import (
    LOOSE,
    PIN,
    PINS_IN_MULTI,
    PLAIN,
    QUEUED,
    READ,
    UNKNOWN,
    WRITE,
    Call,
    own_call,
)
from respkv.proxy.frames import ERROR, items_of, text_of
from respkv.proxy.inbox import CALLS_MAX
from respkv.proxy.pops import DELIVERING_POPS, is_pop
from respkv.proxy.state import SessionState
from respkv.proxy.tickets import Tickets

# A node logs and stores the reply to a read with a ticket. For more than this, a round trip before
# the next write is cheaper, and a failure would find the replies evicted.
STORED_READ_BYTES_MAX: Final = 1 << 20
READ_BYTES_MIN: Final = 16 << 10  # assumed for a reply, unless the client's recent ones are larger
RENEWAL_SECONDS: Final = 60.0  # of a blocked call, so that no node forgets its ticket
_STEPS: Final = [b".%d" % step for step in range(CALLS_MAX)]


class Batch:
    """Calls with a ticket, and then calls without one. A blocking call is always the last."""

    def __init__(self, tickets: Tickets, state: SessionState) -> None:
        self.calls = CallQueue()  # sent, and not answered
        self.client_id = b""
        self.sequence = b""  # empty unless the ticket is in flight, or must be sealed
        self.sent_at = 0.0
        self._read_bytes = READ_BYTES_MIN  # the largest of the recent replies to reads
        self._is_shortened = False
        self._has_popped = False  # so it keeps its id, by which a seal confirms its jobs
        self._tickets = tickets
        self._state = state

    @property
    def is_blocked(self) -> bool:
        """Whether only a blocking call is left."""
        call = self.calls.first
        return call is not None and call.following is None and _blocks(call)

    @property
    def may_have_popped(self) -> bool:
        """Whether a seal could confirm a job, or find an element to push back."""
        return self._has_popped or any([is_pop(call) for call in self.calls.as_list()])

    def is_due_for_renewal(self, now: float) -> bool:
        """Return whether a null reply comes from the proxy's own timeout, not CLIENT UNBLOCK."""
        return self._is_shortened and now - self.sent_at > RENEWAL_SECONDS - 1

    def fill(self, waiting: CallQueue, may_block: bool, now: float, idle_at: float) -> list[Argv]:
        """Move calls here, and return what to send for them. There is none before a pin.

        Args:
            idle_at: when the client got its last reply.
        """
        ticketed = self._take(waiting, may_block)
        if ticketed:
            self.client_id = self.client_id or self._tickets.take_id()
            self.sequence = self._tickets.next_sequence()
        self.sent_at, self._is_shortened = now, False
        has_lost_watch = self._state.has_lost_watch
        requests: list[Argv] = []
        call = self.calls.first
        while call is not None:
            argv, step = call.argv, len(requests)
            if call.timeout is not None and call.role != QUEUED:
                waited = 0.0 if step else now - max(call.arrived_at, idle_at)
                argv = self._with_time_left(call, call.timeout, waited)
                self._has_popped = self._has_popped or call.name in DELIVERING_POPS
            if has_lost_watch and call.name in (b"EXEC", b"DISCARD") and call.role != PLAIN:
                has_lost_watch = False
                argv = [b"DISCARD", *argv[1:]]  # with a ticket, it aborts as after a conflict
            if step < ticketed and call.role <= WRITE:
                call.step = step
                argv = [b"RESPKV.ONCE", self.client_id, self.sequence + _STEPS[step], *argv]
            requests.append(argv)
            call = call.following
        return requests

    def note_read(self, reply_bytes: int) -> None:
        """Record the size of a reply to a read."""
        if reply_bytes > READ_BYTES_MIN or self._read_bytes > READ_BYTES_MIN:
            faded = self._read_bytes - self._read_bytes // 16
            self._read_bytes = max(reply_bytes, faded, READ_BYTES_MIN)

    def prepare_seal(self) -> None:
        """Give an idle client that has popped a ticket, whose seal confirms the jobs that it got."""
        if self._has_popped and not self.sequence:
            self.sequence = self._tickets.next_sequence()

    def note_seal(self) -> None:
        """Forget a sealed ticket. No job of its id is open any more."""
        self._has_popped = False
        self.end_ticket()

    def end_ticket(self) -> None:
        """Forget a ticket whose steps are all answered, or sealed."""
        self.sequence = b""
        if self.client_id and not self._has_popped:
            self._tickets.release_id(self.client_id)
            self.client_id = b""

    def drop_id(self) -> None:
        """Never use the id again."""
        self.client_id, self.sequence, self._has_popped = b"", b"", False

    def close(self) -> None:
        """Release the id, unless a command may still run under it."""
        if self.client_id and not self.sequence:
            self._tickets.release_id(self.client_id)
        self.drop_id()
        self.calls.take_all()

    def _take(self, waiting: CallQueue, may_block: bool) -> int:
        """Move calls here, and give them their roles. Return the position after the last write."""
        calls, transaction = self.calls, self._state.transaction
        is_queued, needs_ticket = transaction is not None, self._state.has_lost_watch
        if transaction is not None:
            needs_ticket = needs_ticket or self._state.has_queued_effect
        ticketed, may_write, reads_left = 0, True, STORED_READ_BYTES_MAX // self._read_bytes
        while calls.count < CALLS_MAX:
            call = waiting.first
            if call is None or call.reply:
                break
            role = call.kind
            if is_queued:
                role = _role_in_transaction(call, needs_ticket)
                needs_ticket = needs_ticket or call.has_effect
                if role != QUEUED or call.name == b"DISCARD":
                    is_queued = needs_ticket = False
            elif role == QUEUED:
                is_queued = True
            elif call.timeout is not None:
                if not may_block:
                    break
                if role == READ and _resolve_dollars(call, waiting):
                    may_block = False
                    continue
            if role == PIN or (role == WRITE and not (may_write and reads_left >= 0)):
                call.role = role
                break
            call.role, call.step = role, -1
            waiting.remove_first()
            calls.append(call)
            if role == WRITE:
                ticketed = calls.count
            elif call.kind == READ:
                reads_left -= 1
            if role > LOOSE:
                may_write = False
            if _blocks(call):
                break
        return ticketed

    def _with_time_left(self, call: Call, timeout: Timeout, waited_seconds: float) -> Argv:
        left = timeout.seconds_left(waited_seconds)
        is_long = timeout.seconds == 0 if left is None else left > RENEWAL_SECONDS
        if is_long and call.role == WRITE:
            self._is_shortened = True
            return timeout.replaced(call.argv, RENEWAL_SECONDS)
        if left is None or waited_seconds < 0.01:
            return call.argv
        return timeout.replaced(call.argv, left)


def _blocks(call: Call) -> bool:
    return call.timeout is not None and call.role != QUEUED


def _role_in_transaction(call: Call, needs_ticket: bool) -> int:
    if call.name == b"EXEC":
        return WRITE if needs_ticket else READ
    return PIN if call.kind == PIN or call.name in PINS_IN_MULTI else QUEUED


def _resolve_dollars(call: Call, waiting: CallQueue) -> bool:
    """Put an XREVRANGE before a blocking XREAD for each `$`; return whether it has any."""
    dollars = dollar_ids(call.argv)
    for at, key in dollars.items():
        call.argv[at] = BEFORE_ALL_ENTRIES
        request = [b"XREVRANGE", key, *LAST_ENTRY]
        waiting.prepend([own_call(request, call.arrived_at, partial(_set_start, call, at))])
    return bool(dollars)


def _set_start(call: Call, at: int, reply: bytes) -> bytes:
    if reply[0] == ERROR:  # a second attempt could skip entries
        call.argv[at], call.kind = b"$", UNKNOWN
    elif entries := items_of(reply):
        call.argv[at] = text_of(items_of(entries[0])[0])
    return b""
