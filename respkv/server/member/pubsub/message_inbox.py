"""Replicated mode: delivers the pub/sub messages that leaders have ordered to local subscribers."""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Final

from respkv.replication.consensus.raft import LEADER
from respkv.replication.replica.replica import Replica
from respkv.server.member.pubsub.term_changes import TermChanges
from respkv.server.pubsub.broker import PubSub
from respkv.server.pubsub.peer_streams import START_SHIFT

HOLD_TICKS_MAX: Final = 10  # a replica that lags for longer no longer holds messages back


class PubSubMessage:
    """A published message. `number` counts the messages of `origin`, the publisher's node."""

    __slots__ = ("channel", "number", "origin", "text", "to_shard")

    def __init__(
        self, origin: int, number: int, to_shard: bool, channel: bytes, text: bytes
    ) -> None:
        self.origin = origin
        self.number = number
        self.to_shard = to_shard
        self.channel = channel
        self.text = text


class MessageInbox:
    """Delivers each message at most once, by term and then in order of arrival.

    A message is held in two cases:

    - The replica has yet to apply `index`, the last that a node may have acknowledged when the
      leader ordered the message.
      Keyspace notifications and invalidations of earlier writes then come first, and so does the
      reply to a subscriber's forwarded command that has published it. Without these nothing waits.
    - Its term is not open yet. The previous leader's last messages come over another link. Those
      that arrive even later are dropped.

    A node's messages have consecutive numbers, so one that is dropped or overtaken shows as a gap.
    """

    def __init__(
        self, pubsub: PubSub, replica: Replica, terms: TermChanges, on_gap: Callable[[], None]
    ) -> None:
        self._terms = terms
        self._on_gap = on_gap
        self._pubsub = pubsub
        self._replica = replica
        # A heap of (term, arrival, index, tick of the arrival, message or barrier).
        self._held: list[tuple[int, int, int, int, PubSubMessage | Callable[[], None]]] = []
        self._arrivals = 0
        self._ticks = 0
        self._newest_term = 0
        self._delivered_term = 0
        self._delivered: dict[int, int] = {}  # by origin: the number of its last message
        self._continuous: set[int] = set()  # the origins that were heard since the last gap
        self._awaited_index = 0

    def add(self, term: int, index: int, message: PubSubMessage) -> None:
        """Deliver a message that the leader of `term` has ordered, now or when it is due."""
        if self.is_due(term, index):
            self._deliver(term, message)
        else:
            self.hold(term, index, message)

    def is_due(self, term: int, index: int) -> bool:
        """Return whether a message that arrives now need not wait."""
        return not self._held and term <= self._terms.open_term and self._has_notified(index)

    def hold(self, term: int, index: int, message: PubSubMessage | Callable[[], None]) -> None:
        """Deliver a message, or invoke a barrier's call, when it is due."""
        self._newest_term = max(self._newest_term, term)
        self._arrivals += 1
        heappush(self._held, (term, self._arrivals, index, self._ticks, message))
        self.release()

    def add_unordered(self, message: PubSubMessage) -> None:
        """Deliver a message that no leader has ordered, after all that have arrived."""
        self.add(max(self._newest_term, self._terms.open_term), 0, message)

    def tick(self) -> None:
        """Release the messages that were held for too long."""
        self._ticks += 1
        self.release()

    def forgive_gaps(self) -> None:
        """Accept any next number of each origin: the subscribers have just been disconnected."""
        self._continuous.clear()

    def deliver(self, channel: bytes, text: bytes, to_shard: bool) -> None:
        """Deliver a message at once."""
        if to_shard:
            self._pubsub.deliver_to_shard(channel, text)
        else:
            self._pubsub.deliver(channel, text)

    def _has_notified(self, index: int) -> bool:
        replica = self._replica
        if index <= replica.applied_index:
            return True
        owes_reply = self._pubsub.subscriber_batch > replica.proposals.done_serial
        return not (replica.watches_changes or (owes_reply and replica.raft.role != LEADER))

    def release(self) -> None:
        """Deliver the held messages that are due."""
        while self._held:
            term, _, index, tick, message = self._held[0]
            if term > self._terms.open_term:
                return
            if not self._has_notified(index) and self._ticks - tick < HOLD_TICKS_MAX:
                if self._awaited_index <= self._replica.applied_index:
                    self._awaited_index = index
                    self._replica.call_when_applied(index, self.release)
                return
            heappop(self._held)
            if isinstance(message, PubSubMessage):
                self._deliver(term, message)
            else:
                message()

    def _deliver(self, term: int, message: PubSubMessage) -> None:
        origin, last = message.origin, self._delivered.get(message.origin, 0)
        if message.number <= last:
            return
        if term < self._delivered_term:
            self._report_gap()
            return
        is_same_process = message.number >> START_SHIFT == last >> START_SHIFT
        if message.number != last + 1 and is_same_process and origin in self._continuous:
            self._report_gap()
        self._continuous.add(origin)
        self._delivered_term = term
        self._delivered[origin] = message.number
        self.deliver(message.channel, message.text, message.to_shard)

    def _report_gap(self) -> None:
        self.forgive_gaps()
        self._on_gap()
