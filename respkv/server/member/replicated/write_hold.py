"""Holds the writes of a leader's own clients around a planned leadership transfer.

At +switch-master, Sentinel clients close their connections to the old leader, and resend their
unanswered commands. So none of those may take effect through the old leader. No node can announce
a successor before Raft sends TIMEOUT_NOW, which therefore waits for the writes in flight. The
scripts of followers are then held too, and their nodes send them to the successor.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.steps import Waits
from respkv.replication.consensus.restrictions import DISK_FAILED
from respkv.replication.replica.replica import Replica
from respkv.server.member.multiraft.leadership_transfer import awaits_scripts
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.waiting.drain import DONE, Drain

logger = logging.getLogger("respkv")

POLL_MS: Final = 5
DRAIN_MS: Final = 2_000  # for the writes in flight; after this the transfer goes ahead
READING_MS: Final = 50  # for clients to read their last replies
ELECTION_MS: Final = 2_000  # for a successor to take over
CLOSING_MS: Final = 500  # for clients to learn of the successor, and close
CLOSING_WITHOUT_SENTINEL_MS: Final = 100  # if no node publishes +switch-master
# The whole hold, for a client that polls Sentinel. Redisson asks once a second, connects to the
# successor, and then closes. After 3 s it would time out, and resend a write that is still held.
POLLING_HOLD_MS: Final = 2_500
HOLD_MS_MAX: Final = 60_000  # of the pause, which the phases above end much sooner


class WriteHold:
    """Pauses writes and blocked calls from before a transfer until clients have seen its result."""

    def __init__(self, node: Node, replica: Replica) -> None:
        self._node = node
        self._replica = replica
        self._term = 0  # the term that the transfer is to end; 0: nothing is held
        self._is_drained = False
        self._closed_before: set[int] = set()
        replica.raft.leader_transfer.prepare_with(self._prepare)

    def stop(self) -> None:
        """Release everything, as the node leaves replicated mode."""
        self._replica.raft.leader_transfer.prepare_with(None)
        self._replica.state.wave.hold(0)
        if self._term:
            self._term = 0
            self._replica.resume_blocked()
            self._node.call_soon(self._node.pauses.transfer.end)  # once there is a router

    def _prepare(self) -> bool:
        """Begin to hold writes if necessary, and return whether the transfer may go ahead."""
        node, raft = self._node, self._replica.raft
        if raft.restrictions & DISK_FAILED or self._replica.poison.halted_before:
            return True  # this node has failed, and cannot answer its writes
        if self._term != raft.term:
            self._term, self._is_drained = raft.term, False
            node.pauses.transfer.begin(HOLD_MS_MAX, everything=False)
            node.runtime.run_waits(self._holding(raft.term))
        return self._is_drained

    def _holding(self, term: int) -> Waits:
        for seconds in self._phases(term):
            yield seconds
            if self._term != term:
                return  # stopped, or replaced by the hold of a later term
        self._release()

    def _phases(self, term: int) -> Waits:
        node, replica, raft = self._node, self._replica, self._replica.raft
        began_ms = node.runtime.monotonic_ms()
        yield 0  # leave Raft's call first
        if node.clients:
            is_answered = partial(
                self._is_answered, node.drain(DRAIN_MS), list(node.clients.values())
            )
            yield from self._waiting(DRAIN_MS, lambda: is_answered() or not replica.leads)
            if replica.leads and not is_answered():
                logger.warning(
                    "transferring the leadership although some replies are still outstanding: "
                    "a client that resends its commands may apply them twice"
                )
        replica.state.wave.hold(term)
        yield from self._waiting(HOLD_MS_MAX, lambda: not awaits_scripts(replica))
        yield from self._waiting(DRAIN_MS, lambda: not (replica.is_ahead and replica.leads))
        if node.clients:
            yield READING_MS / 1000
        # A client that has closed by now does not react to the successor, and resends nothing.
        self._closed_before = {each.id for each in node.clients.values() if each.poll_closed()}
        self._is_drained = True
        replica.log_writer.touch(replica)
        yield from self._waiting(
            ELECTION_MS,
            lambda: replica.applied_term > term or (raft.term == term and not raft.has_transfer),
        )
        if raft.term != term:
            yield self._closing_ms() / 1000
            yield from self._dropping_closed()
            yield from self._holding_pollers(began_ms + POLLING_HOLD_MS)

    def _is_answered(self, drain: Drain, clients: list[Session]) -> bool:
        """Return whether all replies are sent, and no blocked call can be served any more."""
        if not self._replica.suspend_blocked():
            return False
        # The drain also awaits the batches of followers, which the successor can run.
        if drain.poll() != DONE and any(map(self._has_command_in_flight, clients)):
            return False
        clients[:] = filter(_has_unsent_replies, clients)  # the others may go on reading
        return not clients

    def _has_command_in_flight(self, client: Session) -> bool:
        wait = client.inbox.wait
        return (
            client.first_read is not None
            or client.batch_serial > self._replica.proposals.done_serial
            or (wait is not None and wait.is_pending and wait.reason.writes)
        )

    def _dropping_closed(self) -> Waits:
        yield POLL_MS / 1000  # after a stall, timers run before the sockets are read
        for client in list(self._node.clients.values()):
            if (
                self._node.pauses.transfer.is_waiting(client)
                and client.id not in self._closed_before
                and client.poll_closed()
            ):
                client.close_now()

    def _holding_pollers(self, ends_ms: int) -> Waits:
        """Release all clients but those that may be polling Sentinel, and so close later."""
        node = self._node
        hosts, left_ms = node.polling_hosts(), ends_ms - node.runtime.monotonic_ms()
        if hosts and left_ms > 0 and not node.pauses.stop.active:
            may_poll = partial(_is_unnamed_client_of, hosts)
            self._replica.resume_blocked(excepted=filter(may_poll, node.clients.values()))
            node.pauses.transfer.limit_to(may_poll)
            yield left_ms / 1000
            yield from self._dropping_closed()

    def _waiting(self, limit_ms: int, is_over: Callable[[], bool]) -> Waits:
        now_ms = self._node.runtime.monotonic_ms
        deadline_ms = now_ms() + limit_ms
        while not is_over() and now_ms() < deadline_ms:
            yield POLL_MS / 1000

    def _closing_ms(self) -> int:
        cluster = self._node.cluster
        has_sentinel = self._node.config["sentinel-port"] or (
            cluster is not None and any(map(cluster.sentinel_port, cluster.view.reachable_peers()))
        )
        return CLOSING_MS if has_sentinel else CLOSING_WITHOUT_SENTINEL_MS

    def _release(self) -> None:
        self._term = 0
        self._replica.state.wave.hold(0)
        self._replica.log_writer.touch(self._replica)
        if not self._node.pauses.stop.active:
            self._replica.resume_blocked()
        self._node.pauses.transfer.end()


def _is_unnamed_client_of(hosts: set[str], client: Session) -> bool:
    return not client.library.name and client.host in hosts


def _has_unsent_replies(client: Session) -> bool:
    has_unsent = client.awaited_message or (client.written_index and client.output_bytes())
    return bool(has_unsent) and not client.closing
