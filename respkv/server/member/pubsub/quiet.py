"""Replicated mode: the evidence that a failed node has taken no pub/sub message with it.

A node that has nothing to publish says in its status that it is *quiet*. It withdraws that before it
sends a message, or a log entry for which it will publish one. Its own publishers get no reply until
a peer has confirmed the withdrawal. So if a message was acknowledged or its write can commit, some
other node has seen the withdrawal.

Those other nodes are the *survivors*. Nothing is lost if all of them have moved on to a later term,
last saw the node quiet, and have no more of its messages than this node has.
"""

import struct
from collections.abc import Callable
from typing import Final

from respkv.replication.cluster.view import ClusterView
from respkv.server.pubsub.broker import Publisher
from respkv.server.pubsub.peer_streams import IS_QUIET, IS_SURVIVOR, PeerStreams

SURVIVOR_CHANNEL: Final = b"w" + bytes(33)
# Whether it is an answer, sender, serial of the question, subject, number of the subject's last
# message; and in an answer the sender's term, and whether the subject is quiet at that number.
_BODY: Final = struct.Struct("<?QQQQQ?")
CONFIRM_TICKS_MAX: Final = 15  # pub/sub needs no quorum, so no publisher waits longer for a peer


class Question:
    """Asks the peers whether a node was quiet when they last heard of it."""

    def __init__(self, serial: int, subject: int, number: int, term: int) -> None:
        self.serial = serial
        self.subject = subject
        self.number = number
        self.term = term
        self.answers: dict[int, bool] = {}


class Quiet:
    """Keeps this node's own announcement true, and checks that of a failed node with the survivors."""

    def __init__(
        self,
        view: ClusterView,
        streams: PeerStreams,
        send: Callable[[bytes, bytes, int, bool], None],
        term: Callable[[], int],
        send_status: Callable[[], None],
    ) -> None:
        """`send` is `PeerNetwork.publish`, and `term` returns this node's current term."""
        self.is_quiet = False
        self._view = view
        self._streams = streams
        self._send = send
        self._term = term
        self._send_status = send_status
        self._serial = streams.number  # above every serial of earlier processes
        self._was_active = False  # since the last tick
        self._withdrawal: Question | None = None  # until it is confirmed
        self._waited_ticks = 0
        self._withheld: dict[Publisher, int] = {}  # the last message of each
        self._check: Question | None = None

    # --- this node's announcement ------------------------------------------------------------

    def withdraw(self) -> None:
        """Tell the peers that this node is not quiet, ahead of whatever it sends next."""
        self._was_active = True
        if self.is_quiet:
            self.is_quiet, self._waited_ticks = False, 0
            self._send_status()
            own = self._view.own_number
            self._withdrawal = self._new_question(own, self._streams.number, self._term())

    def withholds(self, publisher: Publisher, message: int) -> bool:
        """Return whether the reply for a message must wait; if so, it is released from here."""
        if self._withdrawal is None:
            return False
        publisher.awaited_message = max(publisher.awaited_message, message)
        self._withheld[publisher] = message
        return True

    def tick(self, owes_messages: bool) -> None:
        """Repeat the open questions, and become quiet after a tick without messages."""
        if self._check is not None:
            self._ask(self._check)
        if self._withdrawal is not None:
            self._waited_ticks += 1
            self._streams.send_status(0)
            self._ask(self._withdrawal)
            if self._waited_ticks >= CONFIRM_TICKS_MAX:
                self._release()
        elif not (self.is_quiet or self._was_active or owes_messages):
            peers = self._streams.peers.values()
            self.is_quiet = any([each.flags & IS_SURVIVOR != 0 for each in peers])
        self._was_active = False

    def _release(self) -> None:
        withheld, self._withheld, self._withdrawal = self._withheld, {}, None
        for publisher, message in withheld.items():
            publisher.release_output(message)

    # --- the announcement of a failed node ---------------------------------------------------

    def was_quiet(self, node: int, number: int, term: int) -> bool | None:
        """Return whether `number` was a node's last message before a term; None: not known yet."""
        survivors = self._survivors(node)
        if not (self._saw_quiet(node, number) and all([self._can_ask(n) for n in survivors])):
            return False
        check = self._check
        if check is None or (check.subject, check.number, check.term) != (node, number, term):
            check = self._check = self._new_question(node, number, term)
        if not all(check.answers.values()):
            return False
        is_complete = self._term() >= term and all([each in check.answers for each in survivors])
        return True if is_complete else None

    def end_check(self) -> None:
        """Stop asking what `was_quiet` has asked."""
        self._check = None

    def _can_ask(self, node: int) -> bool:
        stream = self._streams.peers.get(node)
        return stream is not None and stream.flags & IS_SURVIVOR != 0 and self._view.nodes[node].up

    def _saw_quiet(self, node: int, number: int) -> bool:
        stream = self._streams.of_process(node, number)
        return stream is not None and stream.flags & IS_QUIET != 0 and stream.number <= number

    # --- questions and answers ---------------------------------------------------------------

    def _survivors(self, subject: int) -> list[int]:
        return [each for each in self._view.nodes if each not in (subject, self._view.own_number)]

    def _new_question(self, subject: int, number: int, term: int) -> Question:
        self._serial += 1
        question = Question(self._serial, subject, number, term)
        self._ask(question)
        return question

    def _ask(self, question: Question) -> None:
        own, subject = self._view.own_number, question.subject
        body = _BODY.pack(False, own, question.serial, subject, question.number, 0, False)
        for node in self._survivors(subject):
            if node not in question.answers:
                self._send(SURVIVOR_CHANNEL, body, node, False)

    def receive(self, body: bytes) -> None:
        """Handle a peer's question or answer."""
        is_answer, sender, serial, subject, number, term, is_quiet = _BODY.unpack(body)
        check, withdrawal = self._check, self._withdrawal
        if not is_answer:
            own, is_quiet = self._view.own_number, self._saw_quiet(subject, number)
            answer = _BODY.pack(True, own, serial, subject, number, self._term(), is_quiet)
            self._send(SURVIVOR_CHANNEL, answer, sender, False)
        elif check is not None and serial == check.serial and term >= check.term:
            check.answers[sender] = is_quiet
        elif withdrawal is not None and serial == withdrawal.serial and not is_quiet:
            withdrawal.answers[sender] = False
            # A peer in a later term may have vouched for this node already.
            if term <= withdrawal.term or len(withdrawal.answers) >= len(self._survivors(subject)):
                self._release()
