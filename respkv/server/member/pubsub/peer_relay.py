"""Carries pub/sub messages between nodes, and disconnects subscribers that may have missed one.

It serves cluster mode too, because `cluster shard` changes the mode while messages are in flight.
"""

from collections.abc import Callable
from typing import Final

from respkv.base.steps import Waits
from respkv.replication.replica.replica import Replica
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.member.pubsub.message_sequencer import (
    CHANNEL_MARK,
    MessageSequencer,
    deliver_at_once,
)
from respkv.server.member.pubsub.quiet import SURVIVOR_CHANNEL, Quiet
from respkv.server.member.pubsub.term_changes import TermChanges
from respkv.server.node.cluster_service import PublishCounters
from respkv.server.node.node import Node
from respkv.server.pubsub.broker import Publisher
from respkv.server.pubsub.peer_streams import (
    AWAITS_CHANGES,
    HAS_STOPPED,
    IS_QUIET,
    IS_SURVIVOR,
    OWES_MESSAGES,
    PeerStreams,
)
from respkv.server.pubsub.shard_streams import ShardStreams

LAST_MESSAGES_MS: Final = 1_000  # how long a stopping node waits for the messages that it owes
STOPPING_POLL_SECONDS: Final = 0.002


class PeerRelay:
    """One node's end of the pub/sub traffic between nodes."""

    def __init__(self, node: Node, partitions: Partitions, starts: int) -> None:
        """`starts` is this node's start count."""
        self._node = node
        self._partitions = partitions
        self._starts = starts
        self._streams = PeerStreams(
            partitions.view, starts, self._transmit, self._handle_gap, self._handle_restart
        )
        self._shards = ShardStreams(
            partitions.view,
            starts,
            self._transmit,
            node.pubsub.deliver_to_shard,
            node.gaps.shard_messages_missed,
        )
        self._quiet = Quiet(
            partitions.view, self._streams, self._transmit, self._term, self.update_status
        )
        self._terms = TermChanges(partitions.view, self._streams, self._quiet, self._handle_gap)
        self._sequencer: MessageSequencer | None = None  # outlives replicated mode
        self._is_ordering = False
        self._has_stopped = False
        # The clients whose transaction this node publishes for, once it has applied it.
        self._publishers: dict[Publisher, None] = {}

    def begin_ordering(self) -> None:
        """Have the leader order the messages, as replicated mode does."""
        partitions = self._partitions
        self._sequencer = MessageSequencer(
            self._node,
            partitions.view,
            partitions.replicas[0],
            self._streams.send,
            self._terms,
            self._quiet,
            self._starts,
        )
        self._is_ordering = True
        partitions.before_entries = self._before_entries

    def end_ordering(self) -> None:
        """Send messages directly to all nodes from now on, as cluster mode does."""
        self._is_ordering, self._terms.has_ended = False, True
        self._partitions.before_entries = None
        raft = self._partitions.replicas[0].raft
        raft.end_awaiting(list(raft.awaiting_followers))
        raft.leader_transfer.await_commits(False)
        if self._sequencer is not None:
            self._sequencer.send_unordered()
        self.update_status()

    @property
    def counters(self) -> PublishCounters:
        """The numbers of messages sent to peers, received and dropped since startup."""
        counters = self._partitions.network.counters
        statuses = self._streams.statuses_received + self._shards.statuses_received
        return PublishCounters(
            counters.publications_sent,
            max(0, counters.publications_received - statuses),
            counters.publications_dropped,
        )

    # --- messages ----------------------------------------------------------------------------

    def send(
        self, channel: bytes, text: bytes, to_shard: bool, publisher: Publisher | None
    ) -> None:
        """Send a client's message to the peers."""
        if self._is_ordering and self._sequencer is not None:
            self._sequencer.publish(channel, text, to_shard, publisher)
        elif to_shard:
            router = self._partitions.router
            if router is not None:
                self._shards.send(channel, text, router.shard_nodes(channel))
        else:
            # Nodes leave replicated mode one by one, so such a cluster keeps that mode's format.
            mark = CHANNEL_MARK if self._partitions.initial_databases else b""
            self._streams.send(mark + channel, text, 0)

    def await_messages(self, call: Callable[[], None]) -> bool:
        """Wait for the messages in flight; see `Relay`."""
        return self._sequencer is not None and self._sequencer.await_messages(call)

    def _transmit(self, channel: bytes, text: bytes, recipient: int, is_counted: bool) -> None:
        self._partitions.network.publish(channel, text, recipient, is_counted)
        self._node.runtime.request_end_of_turn()

    def receive(self, numbered: bytes, text: bytes) -> None:
        """Handle a peer's message or status."""
        if self._shards.receive(numbered, text):
            return
        if self._sequencer is not None and numbered == SURVIVOR_CHANNEL:
            self._streams.statuses_received += 1
            self._quiet.receive(text)
            self._open_terms()
            return
        sender, channel = self._streams.receive(numbered, text)
        if channel is None:
            self._handle_status(sender)
        elif self._sequencer is not None:
            self._sequencer.receive(sender, channel, text)
        elif self._partitions.initial_databases:
            deliver_at_once(self._node.pubsub, channel, text)
        else:
            self._node.pubsub.deliver(channel, text)

    # --- gaps --------------------------------------------------------------------------------

    def _handle_gap(self) -> None:
        self._node.gaps.messages_missed()
        if self._sequencer is not None:
            self._sequencer.inbox.forgive_gaps()

    def _handle_restart(self, node: int) -> None:
        self._terms.note_restart(node)

    def _term(self) -> int:
        replica = self._partitions.replicas.get(0)
        return 0 if replica is None else replica.raft.term

    def _open_terms(self) -> None:
        if self._sequencer is not None:
            self._terms.advance()
            self._sequencer.inbox.release()

    def _before_entries(self) -> None:
        """An entry may commit without this node, so the peers first learn that it has messages."""
        if self._quiet.is_quiet and (self._publishers or _will_publish(self._node.replica)):
            self._quiet.withdraw()

    def messages_lost(self) -> None:
        """Make the peers disconnect their subscribers; see `Relay`."""
        self._streams.skip()
        if not self._is_ordering:
            self._shards.skip()

    def expect_message(self, publisher: Publisher) -> None:
        """Tell the peers that a message would be lost with this node; see `Relay`."""
        self._publishers[publisher] = None
        if len(self._publishers) == 1:
            self.update_status()

    def is_expected(self, publisher: Publisher) -> bool:
        """Return whether a client's transaction may have yet to publish."""
        return publisher in self._publishers

    # --- statuses ----------------------------------------------------------------------------

    def update_status(self) -> None:
        """Send this node's status to the peers if it has changed."""
        if self._has_stopped:
            return
        if self._is_ordering and self._sequencer is not None:
            self._partitions.replicas[0].raft.leader_transfer.await_commits(bool(self._publishers))
            flags = OWES_MESSAGES if self._publishers else 0
            flags |= AWAITS_CHANGES if self._node.tracking.has_listeners else 0
            flags |= IS_QUIET if self._quiet.is_quiet else 0
            self._streams.set_status(flags | IS_SURVIVOR, self._sequencer.reported_term)
        else:
            self._streams.set_status(0, 0)  # as in Redis Cluster, a failure disconnects nobody else

    def peer_reached(self, node: int) -> None:
        """Tell a peer at once whether it has missed anything."""
        self.update_status()
        self._streams.send_status(node)
        self._shards.send_status(node)

    def _handle_status(self, sender: int) -> None:
        if not self._is_ordering or self._sequencer is None:
            return
        self._terms.note_status(sender)
        self._open_terms()
        replica = self._partitions.replicas[0]
        if not self._streams.peers[sender].flags & AWAITS_CHANGES:
            replica.raft.end_awaiting([sender])
        elif replica.raft.await_all_commits(sender) and replica.leads:
            replica.raft.broadcast_commit()
            replica.log_writer.touch(replica)

    def tick(self) -> None:
        """Advance the timers by one heartbeat interval."""
        if self._sequencer is not None:
            self._sequencer.tick()
            self._quiet.tick(not self._is_ordering or self._owes_messages())
        self._forget_answered()
        self.update_status()
        self._streams.tick()
        self._shards.tick()

    def _forget_answered(self) -> None:
        for publisher in [each for each in self._publishers if each.is_answered or each.is_blocked]:
            del self._publishers[publisher]

    def before_stop(self) -> Waits:
        """Once the clients are closed, send the last messages, and tell the peers so.

        If a message is still outstanding after `LAST_MESSAGES_MS`, the peers see a failed node.
        """
        now_ms = self._node.runtime.monotonic_ms
        deadline_ms = now_ms() + LAST_MESSAGES_MS
        while self._owes_messages():
            if now_ms() >= deadline_ms:
                return
            yield STOPPING_POLL_SECONDS
        self._has_stopped = True
        self._streams.set_status(HAS_STOPPED, 0)
        yield STOPPING_POLL_SECONDS  # the turn that sends it

    def _owes_messages(self) -> bool:
        self._forget_answered()
        return (
            bool(self._publishers)
            or (self._sequencer is not None and self._sequencer.has_pending)
            or any([_will_publish(replica) for replica in self._node.replicas()])
        )


def _will_publish(replica: Replica) -> bool:
    """Return whether a replica has messages of scripts or followers, which wait for a commit."""
    return replica.owes_messages(replica.raft.term + 1) or replica.state.has_withheld_messages
