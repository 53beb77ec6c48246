"""The write forwarding protocol: a follower sends its clients' batches to the leader.

In replicated mode every node accepts every command, and a follower forwards each turn's writes as
one batch. The leader's entry records the batch's *origin*: the node, its start count and the batch
number. The follower therefore recognizes its own batch when it applies the entry, and replies to
its clients then. Numbers start at 1 in each term and the leader accepts them only in order, so it
never accepts a batch twice, nor one that was sent to another leader.

The leader ignores a batch that misses its deadline, and begins a new *epoch* for its sender. It then
accepts nothing of the earlier epochs, so the follower may drop late writes before it sends again.
A leader that is busy with a long script returns the batches behind it in the same way, and so does
one that has undone a script.
"""

import struct
from typing import Final

from librt.strings import read_u32_le

from respkv.base.entry import FORWARDED, Entry
from respkv.base.errors import NOTHING_CHANGED
from respkv.replication.replica.protocol.script_sources import ScriptSources

FORWARD: Final = 130  # message kinds; see `codec.py`
FORWARD_ANSWER: Final = 131

# The status that the leader reports for a batch before its entry is committed.
BEGUN: Final = 1  # its scripts are running: if the leader fails now, they may be the cause
ENDED: Final = 2  # its scripts have finished
REFUSED: Final = 3  # nothing was executed; the answer carries the error
MISSING: Final = 4  # this batch and all later ones must be sent again, in the answer's epoch
LATE: Final = 5  # likewise, because it has missed its deadline
BUSY: Final = 6  # likewise, without the commands that get the answer's error
UNDONE: Final = 7  # likewise, without the calls that wait after an undo; the error is an `Undo`

PROBE: Final = -1  # the deadline of a message that only asks whether its batch has arrived

UNPACED_MAX: Final = 4  # batches in flight, beyond which commands accumulate for a while
UNANSWERED_MAX: Final = 256  # beyond these, they accumulate until an answer comes
REFUSED_MAX: Final = 10_000  # batches whose refusal is remembered
RESENT_AFTER_TICKS: Final = 3  # initial retransmission timeout; it doubles with each retry
RESENT_AFTER_TICKS_MAX: Final = 24  # bounds the wait for writes after a network partition heals
LOST_REFUSAL: Final = (
    b"TRYAGAIN the leader refused this command and the reason was lost; " + NOTHING_CHANGED
)
LOST_WITH_SCRIPT: Final = (
    b"TRYAGAIN the leader was lost while running this script; " + NOTHING_CHANGED
)

_HEAD: Final = struct.Struct("<BIQQQQQB")  # kind partition sender recipient term start number ...
_SPECULATIVE: Final = 1  # flags in the last field of a batch's head
_HAS_MESSAGES: Final = 2  # their length and the messages precede the payload
_HAS_DEADLINE: Final = 4  # the epoch and the deadline follow the head
_HAS_SCRIPTS: Final = 8  # their length and their list follow the messages
_WAITS: Final = 16
_DEADLINE: Final = struct.Struct("<Iq")
_LENGTH: Final = struct.Struct("<I")
# An entry's origin: node, start count, number, whether the batch continues, length of the results.
_ORIGIN: Final = struct.Struct("<QQQBI")
_RESULTS_LENGTH_AT: Final = 25


class Forward:
    """A batch forwarded to the leader of `term`; `is_speculative`: see `speculation.py`."""

    __slots__ = (
        "deadline_ms",
        "epoch",
        "is_speculative",
        "messages",
        "number",
        "payload",
        "recipient",
        "scripts",
        "sender",
        "sources",
        "start",
        "term",
        "waits",
    )

    def __init__(
        self,
        sender: int,
        recipient: int,
        term: int,
        start: int,
        number: int,
        is_speculative: bool,
        payload: bytes,
        messages: bytes = b"",
    ) -> None:
        self.sender = sender
        self.recipient = recipient
        self.term = term
        self.start = start
        self.number = number
        self.is_speculative = is_speculative
        self.payload = payload
        self.messages = messages  # see `forwarded_messages.py`
        self.scripts = b""  # see `script_sources.py`
        self.sources: list[bytes] | None = None  # of those, once the leader has accepted the batch
        self.waits = False  # for a long script: it has only what is left after a BUSY answer
        self.epoch = 0
        self.deadline_ms = 0  # by the recipient's monotonic clock; 0: none


class ForwardAnswer:
    """The leader's status report for a forwarded batch that is not committed yet."""

    __slots__ = (
        "epoch",
        "error",
        "last_index",
        "number",
        "recipient",
        "sender",
        "start",
        "status",
        "term",
    )

    def __init__(
        self,
        sender: int,
        recipient: int,
        term: int,
        start: int,
        number: int,
        status: int,
        error: bytes,
    ) -> None:
        self.sender = sender
        self.recipient = recipient
        self.term = term
        self.start = start
        self.number = number
        self.status = status
        self.error = error
        self.epoch = 0  # of MISSING, LATE, BUSY and UNDONE
        self.last_index = 0  # of the leader's log; sent only with the last two


class Undo:
    """What an undo has cost, and which call it was for; see `execution/undo.py`."""

    def __init__(self, cost_ms: int, traits: list[int], call: int, error_line: bytes) -> None:
        self.cost_ms = cost_ms
        self.traits = traits
        self.call = call  # for `Batch.fail_call`
        self.error_line = error_line

    def encode(self, with_error: bool) -> bytes:
        """Return its form in an answer; `with_error`: the call is in the answer's batch."""
        numbers = [b"%d" % number for number in [self.cost_ms, self.call, *self.traits]]
        return b",".join(numbers) + b" " + (self.error_line if with_error else b"")


def decode_undo(data: bytes) -> Undo:
    """Undo `Undo.encode`."""
    numbers, _, error_line = data.partition(b" ")
    cost_ms, call, *traits = [int(number) for number in numbers.split(b",")]
    return Undo(cost_ms, traits, call, error_line)


def encode_forward(partition: int, message: Forward | ForwardAnswer) -> list[bytes]:
    """Encode a message as a list of buffers."""
    deadline = b""
    parts = [b""]  # begins with the head
    if isinstance(message, Forward):
        kind, last, body = FORWARD, int(message.is_speculative), message.payload
        if message.messages:
            last |= _HAS_MESSAGES
            parts += (_LENGTH.pack(len(message.messages)), message.messages)
        if message.scripts:
            last |= _HAS_SCRIPTS
            parts += (_LENGTH.pack(len(message.scripts)), message.scripts)
        if message.waits:
            last |= _WAITS
        if message.epoch or message.deadline_ms:
            last |= _HAS_DEADLINE
            deadline = _DEADLINE.pack(message.epoch, message.deadline_ms)
    elif message.epoch:
        kind, last, body = FORWARD_ANSWER, message.status, b"%d" % message.epoch
        if message.status in (BUSY, UNDONE):
            body += b" %d %b" % (message.last_index, message.error)
    else:
        kind, last, body = FORWARD_ANSWER, message.status, message.error
    head: bytes = _HEAD.pack(
        kind,
        partition,
        message.sender,
        message.recipient,
        message.term,
        message.start,
        message.number,
        last,
    )
    parts[0] = head + deadline
    parts.append(body)
    return parts


def decode_forward(data: bytes, start: int, end: int) -> tuple[int, Forward | ForwardAnswer]:
    """Decode `data[start:end]` and return (partition, message).

    Raises:
        ValueError: the message is truncated.
    """
    if end - start < _HEAD.size:
        raise ValueError("a forwarded batch is truncated")
    kind, partition, sender, recipient, term, starts, number, last = _HEAD.unpack_from(data, start)
    start += _HEAD.size
    epoch = deadline_ms = 0
    if kind == FORWARD and last & _HAS_DEADLINE:
        if end - start < _DEADLINE.size:
            raise ValueError("a forwarded batch is truncated")
        epoch, deadline_ms = _DEADLINE.unpack_from(data, start)
        start += _DEADLINE.size
    messages = scripts = b""
    if kind == FORWARD and last & _HAS_MESSAGES:
        messages, start = _read_section(data, start, end)
    if kind == FORWARD and last & _HAS_SCRIPTS:
        scripts, start = _read_section(data, start, end)
    body = data[start:end]
    if kind == FORWARD:
        is_speculative = last & _SPECULATIVE != 0
        message = Forward(sender, recipient, term, starts, number, is_speculative, body, messages)
        message.epoch, message.deadline_ms, message.scripts = epoch, deadline_ms, scripts
        message.waits = last & _WAITS != 0
        return partition, message
    answer = ForwardAnswer(sender, recipient, term, starts, number, last, body)
    if last in (BUSY, UNDONE):
        epoch_text, index_text, answer.error = body.split(b" ", 2)
        answer.epoch, answer.last_index = int(epoch_text), int(index_text)
    elif last in (MISSING, LATE):
        answer.epoch, answer.error = int(body), b""
    return partition, answer


def _read_section(data: bytes, start: int, end: int) -> tuple[bytes, int]:
    """Return the bytes that follow a length, and where they end."""
    first: int = start + _LENGTH.size
    stop = first + int.from_bytes(data[start:first], "little")
    if stop > end:
        raise ValueError("a forwarded batch is truncated")
    return data[first:stop], stop


class Origin:
    """The header of a FORWARDED entry: the batch's origin, and the results of its scripts."""

    def __init__(self, payload: bytes) -> None:
        self.node, self.start, self.number, has_rest, size = _ORIGIN.unpack_from(payload)
        self.has_rest = has_rest == 1
        self.results = payload[_ORIGIN.size : _ORIGIN.size + size]


def with_origin(node: int, start: int, number: int, commands: bytes) -> bytes:
    """Return the payload of a FORWARDED entry without scripts."""
    return _ORIGIN.pack(node, start, number, False, 0) + commands


def origin_parts(message: Forward, results: bytes, has_rest: bool) -> list[bytes]:
    """Return what precedes the commands in the payload of a FORWARDED entry with scripts."""
    head = _ORIGIN.pack(message.sender, message.start, message.number, has_rest, len(results))
    return [head, results]


def has_results(entry: Entry) -> bool:
    """Return whether an entry is a forwarded batch that the leader has run, as it does scripts."""
    return entry.kind == FORWARDED and read_u32_le(entry.payload, _RESULTS_LENGTH_AT) != 0


def commands_of(entry: Entry) -> bytes:
    """Return an entry's commands, without the origin header of a forwarded entry."""
    offset = commands_offset(entry)
    return entry.payload[offset:] if offset else entry.payload


def commands_offset(entry: Entry) -> int:
    """Return where `commands_of` begins in the payload."""
    if entry.kind != FORWARDED:
        return 0
    return _ORIGIN.size + int(read_u32_le(entry.payload, _RESULTS_LENGTH_AT))


class Sender:
    """What the leader expects next from one process of a follower."""

    def __init__(self, start: int) -> None:
        self.start = start
        self.epoch = 0
        self.number = 1
        self.sources = ScriptSources()

    def resolve_scripts(self, message: Forward) -> bool:
        """Look up the sources of the next batch; return False if one is unknown."""
        message.sources = self.sources.decode(message.scripts)
        return message.sources is not None

    def end_epoch(self) -> None:
        """Accept nothing more of what the follower has sent so far."""
        self.epoch += 1
        self.sources = ScriptSources()


class ForwardingState:
    """Sequence numbers for write forwarding: batches sent as follower, and accepted as leader.

    `start` is the number of times this node has been started.
    """

    def __init__(self, node: int, start: int) -> None:
        self.node = node
        self.start = start
        self.term = 0
        self.epoch = 0
        self.sources = ScriptSources()  # sent in that epoch
        self.sent = 0  # batches sent in that term
        self.unanswered = 0  # of those, the ones still in flight
        # Abandoned batch numbers that the leader may still be waiting for
        self.given_up: list[int] = []
        self.ticks = 0  # since the last answer or retransmission
        self.timeout_ticks = RESENT_AFTER_TICKS
        self.senders: dict[int, Sender] = {}  # by node
        self._refused: dict[tuple[int, int, int], bytes] = {}  # (node, start, number) → error line

    @property
    def is_full(self) -> bool:
        """Whether the window is full, so that the next batch must wait for an answer."""
        return self.unanswered >= UNANSWERED_MAX

    def begin_term(self, term: int) -> None:
        """Restart the numbering at 1 for a new term, but not when a rebuild replays its start."""
        if term <= self.term:
            return
        self.term = term
        self.sent = self.unanswered = 0
        self.given_up = []
        self.begin_epoch(0)

    def begin_epoch(self, epoch: int) -> None:
        """Enter an epoch, in which the leader has accepted nothing yet."""
        self.epoch = epoch
        self.sources = ScriptSources()
        self.reset_timeout()

    def begin_leading(self) -> None:
        """Clear the accepted and refused batches when this node becomes leader."""
        self.senders.clear()
        self._refused.clear()

    def drop_accepted_sources(self) -> None:
        """Free the followers' scripts, when this node stops leading."""
        for sender in self.senders.values():
            sender.sources = ScriptSources()

    def next_number(self) -> int:
        """Allocate the next batch number, and count that batch as in flight."""
        self.sent += 1
        self.unanswered += 1
        return self.sent

    def continue_after(self, number: int) -> None:
        """Take back the numbers above this one, of which the leader has accepted none."""
        self.sent = number
        self.given_up = []

    def answered(self) -> None:
        """Record that one of this node's batches has been applied or refused."""
        self._finish_one()
        if self.given_up:
            self.given_up = []  # the leader has moved past these numbers

    def give_up(self, number: int) -> None:
        """Abandon a batch whose outcome this node cannot learn."""
        self._finish_one()
        self.given_up.append(number)

    def _finish_one(self) -> None:
        self.unanswered -= 1
        self.reset_timeout()

    def reset_timeout(self) -> None:
        """Restart the wait for an answer, because the leader has responded."""
        self.ticks = 0
        self.timeout_ticks = RESENT_AFTER_TICKS

    def is_late(self) -> bool:
        """Advance one tick; return whether the batches in flight must be retransmitted."""
        if not self.unanswered:
            return False
        self.ticks += 1
        if self.ticks < self.timeout_ticks:
            return False
        self.ticks = 0
        self.timeout_ticks = min(2 * self.timeout_ticks, RESENT_AFTER_TICKS_MAX)
        return True

    def sender_of(self, message: Forward) -> Sender | None:
        """Return the state of a batch's sender, or None if that node has restarted since."""
        sender = self.senders.get(message.sender)
        if sender is None or message.start > sender.start:
            sender = self.senders[message.sender] = Sender(message.start)
        return sender if message.start == sender.start else None

    def refuse(self, message: Forward, error: bytes) -> None:
        """Remember a batch's refusal, so that it can be resent if the answer is lost."""
        if len(self._refused) >= REFUSED_MAX:
            del self._refused[next(iter(self._refused))]
        self._refused[message.sender, message.start, message.number] = error

    def refusal_of(self, message: Forward) -> bytes:
        """Return the error with which a batch was refused, or empty bytes if it was not."""
        return self._refused.get((message.sender, message.start, message.number), b"")
