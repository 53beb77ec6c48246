"""Batches of a follower's clients, on their way through the leader's log.

Where every node takes every command, a follower sends what its clients have written in one turn to
the leader. The leader's entry names the batch's *origin*: a node, how often that had been started,
and the batch's number. So the follower knows its own batch when the entry is applied there, and
answers its clients then. Numbers begin at 1 in each term, and the leader takes them in order: it
takes no batch twice, and none that was sent to another leader.
"""

import struct
from typing import Final

from respkv.entry import FORWARDED, Entry

FORWARD: Final = 130  # kinds of messages between replicas; see `peer_codec`
FORWARD_ANSWER: Final = 131

# What the leader tells of a batch while its entry is not committed.
BEGUN: Final = 1  # its scripts run now: if the leader is lost, they may have ended it
ENDED: Final = 2  # they have run
REFUSED: Final = 3  # `text` says why; nothing of the batch was done

UNANSWERED_MAX: Final = 4  # batches under way; what comes meanwhile makes one more
REFUSED_MAX: Final = 10_000  # batches whose refusal is remembered
RESENT_AFTER_TICKS: Final = 3  # without an answer; then twice as long each time
LOST_REFUSAL: Final = b"TRYAGAIN the leader refused this, why was lost, and nothing of it was done"
LOST_WITH_SCRIPT: Final = (
    b"TRYAGAIN the leader was lost while it ran this script, and nothing of it was done"
)

_HEAD: Final = struct.Struct("<BIQQQQQB")  # kind partition sender recipient term start number ...
# Origin of an entry: node, start, number, whether more of the batch follows, bytes of the results.
_ORIGIN: Final = struct.Struct("<QQQBI")


class Forward:
    """A batch on its way to the leader of `term`; `runs_first`: see `batch_run.py`."""

    __slots__ = ("number", "payload", "recipient", "runs_first", "sender", "start", "term")

    def __init__(
        self,
        sender: int,
        recipient: int,
        term: int,
        start: int,
        number: int,
        runs_first: bool,
        payload: bytes,
    ) -> None:
        self.sender = sender
        self.recipient = recipient
        self.term = term
        self.start = start
        self.number = number
        self.runs_first = runs_first
        self.payload = payload


class ForwardAnswer:
    """What the leader of `term` says of a batch before it is committed."""

    __slots__ = ("number", "recipient", "said", "sender", "start", "term", "text")

    def __init__(
        self,
        sender: int,
        recipient: int,
        term: int,
        start: int,
        number: int,
        said: int,
        text: bytes,
    ) -> None:
        self.sender = sender
        self.recipient = recipient
        self.term = term
        self.start = start
        self.number = number
        self.said = said
        self.text = text


def encode_forward(partition: int, message: Forward | ForwardAnswer) -> list[bytes]:
    """Return the message's bytes, in buffers to join."""
    if isinstance(message, Forward):
        kind, last, text = FORWARD, int(message.runs_first), message.payload
    else:
        kind, last, text = FORWARD_ANSWER, message.said, message.text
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
    return [head, text]


def decode_forward(data: bytes, start: int, end: int) -> tuple[int, Forward | ForwardAnswer]:
    """Return (partition, message) of the bytes from `start` to `end`.

    Raises:
        ValueError: there are too few bytes.
    """
    if end - start < _HEAD.size:
        raise ValueError("a forwarded batch is cut short")
    kind, partition, sender, recipient, term, starts, number, last = _HEAD.unpack_from(data, start)
    text = data[start + _HEAD.size : end]
    if kind == FORWARD:
        return partition, Forward(sender, recipient, term, starts, number, last == 1, text)
    return partition, ForwardAnswer(sender, recipient, term, starts, number, last, text)


class Origin:
    """Where an entry's batch comes from, and what its scripts have returned."""

    def __init__(self, payload: bytes) -> None:
        self.node, self.start, self.number, has_rest, size = _ORIGIN.unpack_from(payload)
        self.has_rest = has_rest == 1
        self.results = payload[_ORIGIN.size : _ORIGIN.size + size]


def with_origin(
    node: int,
    start: int,
    number: int,
    commands: bytes,
    results: bytes = b"",
    has_rest: bool = False,
) -> bytes:
    """Return the payload of a FORWARDED entry."""
    return _ORIGIN.pack(node, start, number, has_rest, len(results)) + results + commands


def commands_of(entry: Entry) -> bytes:
    """Return the commands of an entry, without what says where they come from."""
    if entry.kind != FORWARDED:
        return entry.payload
    size = _ORIGIN.unpack_from(entry.payload)[4]
    return entry.payload[_ORIGIN.size + size :]


class Forwarding:
    """Both ends of one node: what it has sent as a follower, and what it has taken as the leader.

    `start`: how often this node has been started.
    """

    def __init__(self, node: int, start: int) -> None:
        self.node = node
        self.start = start
        self.sent = 0  # in this term
        self.unanswered = 0  # of these
        self.given_up: list[int] = []  # numbers that the leader may still wait for
        self.ticks = 0  # since the last answer, or since all were sent again
        self.patience = RESENT_AFTER_TICKS
        self._taken: dict[int, tuple[int, int]] = {}  # by node: its start, and its last number
        self._refused: dict[tuple[int, int, int], bytes] = {}  # (node, start, number) → error line

    @property
    def is_full(self) -> bool:
        """Whether the next batch waits until one is answered."""
        return self.unanswered >= UNANSWERED_MAX

    def begin_term(self) -> None:
        """Another leader counts from 1."""
        self.sent = self.unanswered = self.ticks = 0
        self.given_up = []
        self.patience = RESENT_AFTER_TICKS

    def begin_leading(self) -> None:
        """This node leads in a new term, and has taken nothing in it."""
        self._taken.clear()
        self._refused.clear()

    def next_number(self) -> int:
        """Count one more batch, and return its number."""
        self.sent += 1
        self.unanswered += 1
        return self.sent

    def answered(self) -> None:
        """A batch of this node has been applied, or refused."""
        self._wait_for_one_less()
        if self.given_up:
            self.given_up = []  # the leader is past them

    def give_up(self, number: int) -> None:
        """This node will not learn whether the leader has taken a batch."""
        self._wait_for_one_less()
        self.given_up.append(number)

    def _wait_for_one_less(self) -> None:
        self.unanswered -= 1
        self.ticks = 0
        self.patience = RESENT_AFTER_TICKS

    def is_late(self) -> bool:
        """Count a tick; return whether what was sent may have been lost."""
        if not self.unanswered:
            return False
        self.ticks += 1
        if self.ticks < self.patience:
            return False
        self.ticks = 0
        self.patience *= 2
        return True

    def takes(self, message: Forward) -> bool:
        """Return whether a batch is the next one of its node, and note it as taken."""
        start, last = self._taken.get(message.sender, (0, 0))
        if message.start > start:
            start, last = message.start, 0
        if message.start < start or message.number != last + 1:
            return False
        self._taken[message.sender] = (start, message.number)
        return True

    def refuse(self, message: Forward, text: bytes) -> None:
        """Remember that a batch was refused: its node may not hear that at first."""
        if len(self._refused) >= REFUSED_MAX:
            del self._refused[next(iter(self._refused))]
        self._refused[message.sender, message.start, message.number] = text

    def refusal_of(self, message: Forward) -> bytes:
        """Return the error line with which a batch was refused; empty if it was not."""
        return self._refused.get((message.sender, message.start, message.number), b"")
