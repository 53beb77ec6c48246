"""Replicated mode: the leader puts all pub/sub messages into one order, without logging them.

A follower sends a message to the leader, which sends it to every node. Each link keeps the order,
so no node waits for any other than the leader. A publisher gets its reply only when its message has
come back, so whatever it publishes next, through any node, is ordered later.
"""

import struct
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.replication.cluster.view import ClusterView
from respkv.replication.consensus.raft import LEADER
from respkv.replication.replica.replica import Replica
from respkv.server.member.pubsub.message_barrier import MessageBarriers
from respkv.server.member.pubsub.message_inbox import MessageInbox, PubSubMessage
from respkv.server.member.pubsub.quiet import Quiet
from respkv.server.member.pubsub.term_changes import TermChanges
from respkv.server.node.node import Node
from respkv.server.pubsub.broker import Publisher, PubSub
from respkv.server.pubsub.peer_streams import START_SHIFT

# Between nodes, a channel has a prefix. Its first byte is one of these kinds.
REQUEST: Final = b"r"  # to the leader; the last field is the sender's oldest pending message
ORDERED: Final = b"o"  # from the leader; the last field is its `Raft.commit_bound`
UNORDERED: Final = b"u"  # from a node that has waited too long for a leader, to all
BARRIER_REQUEST: Final = b"b"  # to the leader; see `message_barrier.py`
BARRIER: Final = b"a"  # its answer, whose fields are those of ORDERED
CHANNEL_MARK: Final = b"c"  # the whole prefix, after sharding
_PREFIX: Final = struct.Struct("<c?QQQQ")  # kind, to a shard channel, origin, number, term, ...

OVERDUE_TICKS: Final = 5
WAIT_TICKS_MAX: Final = 15  # long enough for an election at the default timeout


class MessageSequencer:
    """Sends this node's messages to the leader, and orders all messages while this node leads.

    Messages are *pending* until the leader has ordered them, and are sent again to each new leader.
    If none answers, they go directly to all nodes until one does: pub/sub needs no quorum.
    """

    def __init__(
        self,
        node: Node,
        view: ClusterView,
        replica: Replica,
        send: Callable[[bytes, bytes, int], None],
        terms: TermChanges,
        quiet: Quiet,
        starts: int,
    ) -> None:
        """`send` takes a channel, a message, and a node or 0 for all peers."""
        self._config = node.config
        self._clock = node.runtime
        self._view = view
        self._raft = replica.raft
        self._send = send
        self._replica = replica
        self._messages_lost = node.messages_lost
        self._terms = terms
        self._quiet = quiet
        self.inbox = MessageInbox(node.pubsub, replica, terms, node.gaps.messages_missed)
        self.reported_term = 0  # this node has sent all messages of the terms before it
        self._completing = (0, 0)  # the next such term, and this node's last message before it
        self._number = starts << START_SHIFT  # above every number of earlier processes
        self._pending: deque[tuple[PubSubMessage, Publisher | None]] = deque()
        self._pending_bytes = 0
        self._barriers = MessageBarriers(self._request_barrier, node.call_soon, self._number)
        self._stalled_term = 0  # in which this leader has published for an entry, but not ordered
        self._pending_bytes_max: int = node.config["cluster-peer-queue-bytes"]
        self._leader = (0, 0)  # the node and term that the pending messages were sent to
        self._waited_ticks = 0  # without a leader, or without its answer
        # Without a tick by then, this node has stalled, and may have missed an election.
        self._stalled_at_ms = 0
        self._is_prompt = False  # whether the last tick came in time
        self._accepted: dict[int, int] = {}  # as the leader: the last number of each origin

    @property
    def has_pending(self) -> bool:
        """Whether a message of this node has yet to be ordered."""
        return len(self._pending) > 0

    def publish(
        self, channel: bytes, text: bytes, to_shard: bool, publisher: Publisher | None
    ) -> None:
        """Publish a message on all nodes; the publisher's output waits until it is ordered."""
        self._number += 1
        message = PubSubMessage(self._view.own_number, self._number, to_shard, channel, text)
        self._follow_leader()
        if not self._pending and self._leads():
            self._order(message)
            if publisher is not None:
                self._quiet.withholds(publisher, message.number)
            return
        is_full = self._pending_bytes > self._pending_bytes_max
        self._pending.append((message, publisher))
        self._pending_bytes += _size_of(message)
        if publisher is not None:
            publisher.awaited_message = message.number
        elif self._raft.role == LEADER and not self._leads():
            self._stalled_term = self._raft.term
        if is_full or self._waited_ticks >= WAIT_TICKS_MAX:
            self.send_unordered()
        else:
            self._request(message)

    def await_messages(self, call: Callable[[], None]) -> bool:
        """Return whether messages or events may be in flight; if so, `call` runs after them."""
        raft = self._raft
        if self._waited_ticks >= WAIT_TICKS_MAX:
            return False
        if self._leads() and not self._pending and self.inbox.is_due(raft.term, raft.commit_bound):
            return False
        self._barriers.add(call)
        return True

    def _request_barrier(self, number: int) -> None:
        barrier = PubSubMessage(self._view.own_number, number, False, b"", b"")
        if self._raft.leader_id in (0, barrier.origin):
            self._answer_barrier(barrier)
        else:
            self._transmit(BARRIER_REQUEST, barrier, 0, self._raft.leader_id)

    def _answer_barrier(self, barrier: PubSubMessage) -> None:
        if not self._leads() or self._pending:
            return  # the origin asks again
        if barrier.origin == self._view.own_number:
            self._hold_barrier(self._raft.term, self._raft.commit_bound, barrier.number)
        else:
            self._transmit(BARRIER, barrier, self._raft.commit_bound, barrier.origin)

    def _hold_barrier(self, term: int, index: int, number: int) -> None:
        if term >= self._raft.term:
            self.inbox.hold(term, index, partial(self._barriers.passed, number))

    def receive(self, sender: int, prefixed: bytes, text: bytes) -> None:
        """Handle a message from a peer. `sender` is 0 if the message has no number."""
        kind = prefixed[:1]
        if kind == CHANNEL_MARK:
            self.inbox.deliver(prefixed[1:], text, False)
            return
        _, to_shard, origin, number, term, last = _PREFIX.unpack_from(prefixed)
        message = PubSubMessage(origin, number, to_shard, prefixed[_PREFIX.size :], text)
        if kind == ORDERED and term > self._terms.open_term:
            self._terms.note_leader(term, sender)
        if kind == REQUEST:
            accepted = self._accepted.get(origin, 0)
            # After a gap the origin sends all its pending messages again.
            if term == self._raft.term and self._leads() and number <= max(accepted + 1, last):
                self._accepted[origin] = max(accepted, number)
                self._order(message)
        elif kind == BARRIER_REQUEST:
            self._answer_barrier(message)
        elif kind == BARRIER:
            self._hold_barrier(term, last, number)
        elif kind == UNORDERED:
            if self._leads():
                self._order(message)  # which shows the origin that there is a leader again
            else:
                self.inbox.add_unordered(message)
        elif origin != self._view.own_number:
            self.inbox.add(term, last, message)
        elif term >= self._raft.term:  # otherwise the next leader gets it
            self._waited_ticks = 0
            while self._pending and self._pending[0][0].number <= number:
                self.inbox.add(term, last, self._pop_pending())

    def tick(self) -> None:
        """Ask after overdue messages, or give up on the leader."""
        timeout_ms: int = self._config["cluster-election-timeout-ms"]
        now_ms = self._clock.monotonic_ms()
        self._is_prompt, self._stalled_at_ms = now_ms < self._stalled_at_ms, now_ms + timeout_ms
        if self._raft.confirmed_leader:
            self._terms.note_leader(self._raft.term, self._raft.confirmed_leader)
        self._terms.tick()
        self.inbox.tick()
        self._complete_terms()
        self._follow_leader()
        if self._leads():
            self._waited_ticks = 0
            self._submit_pending()
        elif self._pending or not self._raft.leader_id:
            self._waited_ticks += 1
            if self._waited_ticks >= WAIT_TICKS_MAX:
                self.send_unordered()
            elif self._pending and self._waited_ticks % OVERDUE_TICKS == 0:
                self._ask_after(self._pending[0][0].number)
        self._barriers.tick()

    def _ask_after(self, number: int) -> None:
        """Send a barrier behind a message, which is lost only if that barrier returns first."""
        self._barriers.add(partial(self._resend_if_oldest, number))

    def _resend_if_oldest(self, number: int) -> None:
        if self._pending and self._pending[0][0].number == number:
            self._submit_pending()

    def _complete_terms(self) -> None:
        """Raise `reported_term`. A former leader may have yet to publish for its last entries."""
        wave, term = self._replica.state.wave.speculations, self._raft.term
        if term > self._completing[0] and not (
            (wave and wave[0].term < term) or self._replica.owes_messages(term)
        ):
            self._completing = term, self._number
        if not self._pending or self._pending[0][0].number > self._completing[1]:
            self.reported_term = self._completing[0]

    def _leads(self) -> bool:
        """Return whether this node orders messages. After a stall it first reads its peers' news."""
        return (
            self._raft.role == LEADER
            and self._is_prompt
            and self._clock.monotonic_ms() < self._stalled_at_ms
        )

    def _follow_leader(self) -> None:
        leader = self._raft.leader_id, self._raft.term
        if leader != self._leader:
            self._leader = leader
            if self._stalled_term not in (0, self._raft.term, self._raft.leader_transfer.last_term):
                self._drop_late()
            if self._raft.leader_id:
                self._waited_ticks = 0
                self._submit_pending()

    def _drop_late(self) -> None:
        """Drop what this node has published for its last entries, after it was replaced unawares.

        Other nodes have answered those clients, and may have published their later messages.
        """
        self._stalled_term = 0
        self._pending = deque([each for each in self._pending if each[1] is not None])
        self._pending_bytes = sum([_size_of(message) for message, _ in self._pending])
        self._messages_lost()

    def _submit_pending(self) -> None:
        if self._leads():
            self._stalled_term = 0
            while self._pending:
                self._quiet.withdraw()
                self._order(self._pop_pending())
        for message, _ in self._pending:
            self._request(message)

    def _pop_pending(self) -> PubSubMessage:
        message, publisher = self._pending.popleft()
        self._pending_bytes -= _size_of(message)
        if publisher is not None and not self._quiet.withholds(publisher, message.number):
            publisher.release_output(message.number)
        return message

    def _request(self, message: PubSubMessage) -> None:
        leader = self._raft.leader_id
        if leader not in (0, self._view.own_number):
            self._transmit(REQUEST, message, self._pending[0][0].number, leader)

    def _order(self, message: PubSubMessage) -> None:
        index = self._raft.commit_bound
        self._quiet.withdraw()
        self._terms.note_leader(self._raft.term, self._view.own_number)
        self._transmit(ORDERED, message, index, 0)
        self.inbox.add(self._raft.term, index, message)

    def send_unordered(self) -> None:
        """Send the pending messages to all nodes, without waiting for a leader."""
        while self._pending:
            message = self._pop_pending()
            self._transmit(UNORDERED, message, 0, 0)
            self.inbox.add_unordered(message)

    def _transmit(self, kind: bytes, message: PubSubMessage, last: int, recipient: int) -> None:
        prefix = _PREFIX.pack(
            kind, message.to_shard, message.origin, message.number, self._raft.term, last
        )
        self._send(prefix + message.channel, message.text, recipient)


def deliver_at_once(pubsub: PubSub, prefixed: bytes, text: bytes) -> None:
    """Handle a peer's message after `cluster shard`. A lagging peer may still use any prefix."""
    if prefixed[:1] == CHANNEL_MARK:
        pubsub.deliver(prefixed[1:], text)
    elif prefixed[:1] == UNORDERED and not _PREFIX.unpack_from(prefixed)[1]:
        pubsub.deliver(prefixed[_PREFIX.size :], text)


def _size_of(message: PubSubMessage) -> int:
    return _PREFIX.size + len(message.channel) + len(message.text)
