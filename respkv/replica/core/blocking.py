"""Blocking commands: their clients, their cancellation, and their survival of a leader change.

An element goes to whichever call is blocked when the push is applied. So a node must get the end of
a call into the log ahead of later pushes, wherever that call is: blocked (RESPKV.UNPARK), in an
entry that is not applied yet (RESPKV.CANCEL), or in a batch without an entry (it is withdrawn).
"""

from contextlib import suppress
from functools import partial

from respkv.commands.common.blocking import BlockedReply, unblock_reply
from respkv.commands.streams.idle_claims import claimable_keys
from respkv.commands.table import Command, lookup
from respkv.errors import CommandError, InvariantViolation, SlotMoved
from respkv.keyspace.blocked import BlockedCallId
from respkv.replica.batch import LOGGED, PROPOSED, Argv, Batch
from respkv.replica.client import Client, SubmittedCall
from respkv.replica.core.base import ReplicaBase, internal_command
from respkv.replica.core.blocked_call import BlockedClientCall, was_dropped
from respkv.replica.core.proposal_queue import ProposalQueue
from respkv.semantics import CALLER_SEMANTICS
from respkv.storage.damage import RecordDamaged
from respkv.wire.reply import Reply
from respkv.wire.run import encode_command


class BlockedClients:
    """Links the calls that are blocked in the keyspace to this node's clients, and answers them.

    The call of a client that `is_blocked` is in `_calls` while it is blocked in the keyspace, and
    in `_reblocking` from when it is dropped until its resubmitted command is applied; never in
    both, and in neither while it is in `_suspended` or `_kept`.

    Only an applied entry, a refusal or a withdrawal answers a call, never a local timer: otherwise
    a later push could pop an element for a client that already has its reply.

    As the leader, this class also drops the calls of nodes that are unreachable or unresponsive.
    """

    def __init__(self, proposals: ProposalQueue) -> None:
        self.node_starts = 0  # in replicated mode: makes tokens unique across restarts
        self._proposals = proposals
        self._calls: dict[BlockedCallId, BlockedClientCall] = {}
        self._reblocking: dict[Client, BlockedClientCall] = {}
        self._suspended: list[BlockedClientCall] | None = None  # None unless `suspend` is in effect
        self._kept: list[BlockedClientCall] = []  # left suspended by the last `resume`
        self._suspending: set[BlockedCallId] = set()  # the calls whose drop has been logged
        self._closed_calls: list[BlockedCallId] = []  # stay in `_calls` until the next tick
        self._unlogged_unblocks: list[tuple[Command, Argv]] = []  # their batch got no entry
        self._token_count = 0
        self._unreachable: set[int] = set()  # node ids
        self._unresponsive: list[int] = []  # followers, as of the last tick
        self._unblock_command = internal_command(b"RESPKV.UNPARK")
        self._caller_command = internal_command(b"RESPKV.CALLER")
        self._cancel_command = internal_command(b"RESPKV.CANCEL")
        self._wake_command = internal_command(b"RESPKV.WAKE")
        self._wake_serial = 0  # of the last batch with that command

    @property
    def has_calls(self) -> bool:
        """Whether a call of one of this node's clients is blocked in the keyspace."""
        return bool(self._calls)

    def node_changed(self, replica: ReplicaBase, node: int, up: bool) -> None:
        """Handle a peer going down or coming up; in both cases its clients may be gone."""
        if up:
            self._unreachable.discard(node)
        else:
            self._unreachable.add(node)
        self._drop_calls_of(replica, node)

    def tick(self, replica: ReplicaBase) -> None:
        """Forget closed calls, log saved cancellations, check for frozen followers and claims."""
        while self._closed_calls:
            self._calls.pop(self._closed_calls.pop(), None)
        if replica.raft.leader_id:
            self.log_saved_unblocks(replica)
        if replica.routing.forwards_writes:
            self._drop_calls_of_unresponsive(replica)
        if (
            replica.leading_term
            and replica.keyspace.blocked.claiming
            and not replica.keyspace.node.is_paused
        ):
            with suppress(RecordDamaged):  # the read has begun the recovery
                self._wake_claims(replica)

    def _wake_claims(self, replica: ReplicaBase) -> None:
        """Log RESPKV.WAKE where XREADGROUP CLAIM can now be served, unless one is in flight."""
        if self._wake_serial <= self._proposals.done_serial:
            for db, key in claimable_keys(replica.keyspace, replica.log_clock.now_ms()):
                replica.log_internal(self._wake_command, b"%d" % db, key)
                self._wake_serial = self._proposals.current.serial

    def log_saved_unblocks(self, replica: ReplicaBase) -> None:
        """Add the saved cancellations to the current batch, so that they precede later pushes."""
        if self._unlogged_unblocks:
            saved, self._unlogged_unblocks = self._unlogged_unblocks, []
            for command, argv in () if replica.redirects else saved:
                replica.log_internal(command, *argv[1:])

    def save_unblock_commands(self, batch: Batch) -> None:
        """Save the UNPARK and CANCEL commands of a failed batch, to log once there is a leader.

        That may be the same leader in the same term, where the calls are still blocked.
        """
        for _, handler, argvs, *_ in batch.items if batch.origin is None else ():
            for command in (self._unblock_command, self._cancel_command):
                if handler is command.handler:
                    self._unlogged_unblocks.append((command, argvs[0]))

    def _drop_calls_of_unresponsive(self, replica: ReplicaBase) -> None:
        """Drop the calls of a frozen follower: it stays connected, but cannot cancel them."""
        before, self._unresponsive = self._unresponsive, replica.raft.unresponsive_peers()
        for node in self._unresponsive:
            if node not in before:
                self._drop_calls_of(replica, node)

    def record_forwarded(self, replica: ReplicaBase, index: int, node: int) -> None:
        """Record the node of the calls that a just applied, forwarded entry has blocked."""
        replica.keyspace.blocked.set_node(index, node)
        if node in self._unreachable or node in self._unresponsive:
            self._drop_calls_of(replica, node)

    def _drop_calls_of(self, replica: ReplicaBase, node: int) -> None:
        """Unblock the calls of a node that may be gone: elements that they pop would be lost.

        If the node is alive, it blocks its calls again.
        """
        if replica.leading_term:
            for (index, position), blocked_call in replica.keyspace.blocked.by_id.items():
                if blocked_call.node == node:
                    self._log_unblock(replica, index, position, b"LOST")
            for batch in self._proposals.sealed:  # which of their calls will block is not known yet
                origin = batch.origin
                if batch.state == PROPOSED and origin is not None and origin.sender == node:
                    self._log_unblock(replica, batch.index, -1, b"LOST")

    def _log_unblock(self, replica: ReplicaBase, index: int, position: int, reason: bytes) -> None:
        """Log RESPKV.UNPARK for the call at a position of an entry; -1: all calls of the entry."""
        replica.log_internal(self._unblock_command, b"%d" % index, b"%d" % position, reason)

    def record_submitted(
        self, replica: ReplicaBase, client: Client, argvs: list[Argv], raw: bytes, left_ms: int
    ) -> None:
        """Log the cancellation token of a blocking command that has just joined the batch."""
        token = b""
        if replica.raft.semantics >= CALLER_SEMANTICS:
            self._token_count += 1
            token = b"%x.%x.%x" % (replica.raft.node_id, self.node_starts, self._token_count)
            replica.log_internal(self._caller_command, token, b"%d" % left_ms)
        serial, now_ms = self._proposals.current.serial, replica.runtime.monotonic_ms()
        client.submitted_call = SubmittedCall(argvs, raw, serial, token, now_ms)

    def client_closed(self, replica: ReplicaBase, client: Client) -> None:
        """Cancel the client's blocking command if it is not applied yet, and refuse later ones."""
        client.has_closed = True
        self._cancel_submitted(replica, client, b"GONE")

    def _cancel_submitted(self, replica: ReplicaBase, client: Client, reason: bytes) -> None:
        call = client.submitted_call
        if (
            call is None
            or call.serial <= self._proposals.done_serial
            or call.cancelled_for == reason
        ):
            return
        call.cancelled_for = reason
        # A new command in the current batch arrived before the close. As in Redis, it pops an
        # element that is there already: a client that has only half-closed gets the reply.
        batches = list(self._proposals.sealed)
        if client in self._reblocking:
            batches.append(self._proposals.current)
        for batch in batches:
            if not batch.is_in_flight:
                self._withdraw(replica, batch, client, call)
        if call.token and not replica.redirects:
            replica.log_internal(self._cancel_command, call.token, reason)

    def withdraw_cancelled(self, replica: ReplicaBase, batch: Batch) -> None:
        """Withdraw the cancelled calls of a batch whose entry or forwarded copy was lost."""
        for client, *_ in batch.items:
            call = None if client is None else client.submitted_call
            if client is not None and call is not None and call.cancelled_for:
                self._withdraw(replica, batch, client, call)

    def _withdraw(
        self, replica: ReplicaBase, batch: Batch, client: Client, call: SubmittedCall
    ) -> None:
        reply = unblock_reply(call.cancelled_for)
        speculation = replica.state.speculation
        is_running = speculation is not None and speculation.batch is batch
        if not is_running and batch.withdraw(client, call, reply):
            self.finish_reblocking(client, reply)

    def _request_end(self, replica: ReplicaBase, call: BlockedClientCall) -> None:
        """Log the end of a blocked call; on a deposed leader, the next term drops the call."""
        if call.call_id is None:
            self._cancel_submitted(replica, call.client, call.reason)
            return
        if call.reason == b"GONE":
            # If the entry being applied serves it, its client can still be sent the element.
            self._closed_calls.append(call.call_id)
        if not replica.redirects:
            index, position = call.call_id
            self._log_unblock(replica, index, position, call.reason)

    def block(
        self, replica: ReplicaBase, client: Client | None, position: int, blocked: BlockedReply
    ) -> None:
        """Register the client whose call blocked at a position of the entry being applied."""
        call_id = (replica.applied_index + 1, position)
        if client is None:
            return
        call = self._reblocking.pop(client, None)
        if call is not None:
            self._calls[call_id] = call
            call.reblocked(call_id)
            client.block(call)
            return
        blocked_call = replica.keyspace.blocked.by_id.get(call_id)
        argv = [] if blocked_call is None else blocked_call.argv
        submitted = client.submitted_call  # a node that lags applies the call much later
        began_ms = replica.runtime.monotonic_ms() if submitted is None else submitted.began_ms
        call = BlockedClientCall(
            client, call_id, blocked.timeout_ms, partial(self._request_end, replica), argv, began_ms
        )
        self._calls[call_id] = call
        client.is_blocked = True
        client.block(call)

    def answer_unblocked(self, replica: ReplicaBase) -> None:
        """Answer the calls that the keyspace has unblocked, and resubmit those it has dropped."""
        for call_id, reply in replica.keyspace.blocked.answered:
            call = self._calls.pop(call_id, None)
            if call is None:
                if replica.leading_term and replica.routing.forwards_writes:
                    replica.raft.broadcast_commit()  # the call's client waits on a follower
                    replica.log_writer.touch(replica)
                continue
            self._answer_call(replica, call, reply)
        replica.keyspace.blocked.answered.clear()

    def _answer_call(self, replica: ReplicaBase, call: BlockedClientCall, reply: Reply) -> None:
        if was_dropped(reply) and not replica.redirects:
            left_ms = call.deadline_ms - replica.runtime.monotonic_ms() if call.timeout_ms else 0
            if not call.reason and (left_ms > 0 or not call.timeout_ms):
                self._reblock(replica, call, left_ms)
                return
            reply = unblock_reply(call.reason or b"TIMEOUT")
        elif replica.routing.forwards_writes and isinstance(reply, SlotMoved):  # no router yet
            leader = replica.raft.leader_id
            reply = CommandError(replica.peers.redirection(call.client, leader, call.argv))
        self._finish_call(call, reply)
        replica.reply_all(call.client, [reply])

    def suspend(self, replica: ReplicaBase) -> bool:
        """Drop this node's calls from the keyspace until `resume`; their clients go on waiting.

        Call this until it returns True. From then on, no push can serve one of those calls.
        """
        if self._suspended is None:
            self._suspended = []
        for call_id in list(self._calls):
            if call_id not in self._suspending and not replica.redirects:
                self._suspending.add(call_id)
                self._log_unblock(replica, call_id[0], call_id[1], b"LOST")
        return not (self._calls or self._reblocking)

    def resume(self, replica: ReplicaBase, excepted: set[Client]) -> None:
        """Block the suspended calls again, or answer those that have ended meanwhile.

        The calls of the `excepted` clients stay suspended until the next `resume`.
        """
        calls = self._kept + (self._suspended or [])
        self._kept, self._suspended = [], None
        self._suspending.clear()
        for call in calls:
            if call.client in excepted:
                self._kept.append(call)
            else:
                self._answer_call(replica, call, unblock_reply(b"LOST"))

    def _finish_call(self, call: BlockedClientCall, reply: Reply) -> None:
        call.answered(reply)
        call.client.is_blocked = False

    def finish_reblocking(self, client: Client, reply: Reply) -> None:
        """Finish the client's dropped call, if any: it got a reply instead of blocking again."""
        call = self._reblocking.pop(client, None) if self._reblocking else None
        if call is not None:
            self._finish_call(call, reply)

    def _reblock(self, replica: ReplicaBase, call: BlockedClientCall, left_ms: int) -> None:
        """Resubmit a call that was dropped by a leader change or as that of a lost node."""
        call.call_id = None
        if self._suspended is not None:
            self._suspended.append(call)
            return
        self._reblocking[call.client] = call
        argv = call.reblock_argv()
        command = lookup(argv[0])
        if command is None:
            raise InvariantViolation(f"a blocked call has an unknown command: {argv[0]!r}")
        replica.log_client_context(call.client)
        argvs, raw = [argv], encode_command(argv)
        self._proposals.current.log(raw)
        replica.join_batch(call.client, command.handler, argvs, LOGGED)
        self.record_submitted(replica, call.client, argvs, raw, left_ms)

    def abandon_all(self) -> None:
        """Close the clients of all blocked calls, whose outcome this node will not learn."""
        calls = [*self._calls.values(), *self._reblocking.values()]
        self._calls, self._reblocking = {}, {}
        for call in calls:
            call.client.close_unknown()
