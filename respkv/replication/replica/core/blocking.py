"""Blocking commands: their clients, their cancellation, and their survival of a leader change.

An element goes to whichever call is blocked when the push is applied. So a node must get the end of
a call into the log ahead of later pushes, wherever that call is: blocked (RESPKV.UNPARK), in an
entry that is not applied yet (RESPKV.CANCEL), or in a batch without an entry (it is withdrawn).
"""

from collections import deque
from collections.abc import Container
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.base.errors import CommandError, SlotMoved, Unblocked
from respkv.data.commands.common.blocking import POPS, BlockedReply, unblock_reply
from respkv.data.commands.streams.idle_claims import claimable_keys
from respkv.data.commands.table import Command, resolve_logged
from respkv.data.keyspace.blocked import BlockedCallId
from respkv.data.storage.damage import RecordDamaged
from respkv.data.wire.reply import NULL_ARRAY, Reply, is_error, note_call
from respkv.data.wire.run import encode_command
from respkv.replication.replica.batch import LOGGED, PROPOSED, Argv, Batch
from respkv.replication.replica.client import Client, SubmittedCall
from respkv.replication.replica.core.base import ReplicaBase, internal_command
from respkv.replication.replica.core.blocked_call import BlockedClientCall, was_dropped
from respkv.replication.replica.core.confirmations import Confirmations
from respkv.replication.replica.core.deferred_calls import (
    DeferredCalls,
    call_cost,
    deferrable_poll,
    is_quiet,
    is_standalone,
)
from respkv.replication.replica.core.proposal_queue import ProposalQueue

REBLOCKED_COST_MAX: Final = 512 << 10  # of the dropped calls in flight; see `call_cost`
ALIGNED_TIMEOUT_MS_MIN: Final = 1_000
TIMEOUT_STEP_MS: Final = 100  # such timeouts end together, and share their entries and fsyncs


class BlockedClients:
    """Links the calls that are blocked in the keyspace to this node's clients, and answers them.

    The call of a client that `is_blocked` is in exactly one place: in `_calls` while it is blocked
    in the keyspace, in `_deferred`, `_dropped`, `_suspended` or `_kept` while only this node knows of
    it, and in `_reblocking` from when it leaves those until its command is applied.

    Only an applied entry, a refusal or a withdrawal answers a call, never a local timer: otherwise
    a later push could pop an element for a client that already has its reply. The exception is a
    standalone server that `is_quiet`, because it logs the timeout ahead of the next push.

    As the leader, this class also drops the calls of nodes that are unreachable or unresponsive.
    """

    def __init__(self, proposals: ProposalQueue) -> None:
        self.node_starts = 0  # in replicated mode: makes tokens unique across restarts
        self.confirmations = Confirmations()
        self._proposals = proposals
        self._calls: dict[BlockedCallId, BlockedClientCall] = {}
        self._reblocking: dict[Client, BlockedClientCall] = {}
        self._deferred: DeferredCalls | None = None
        self._dropped: deque[BlockedClientCall] = deque()  # wait for their turn to block again
        self._reblocked_cost = 0  # of those in the batches up to `_reblocked_serial`
        self._reblocked_serial = 0
        self._suspended: list[BlockedClientCall] | None = None  # None unless `suspend` is in effect
        self._kept: list[BlockedClientCall] = []  # left suspended by the last `resume`
        self._suspending: set[BlockedCallId] = set()  # the calls whose drop has been logged
        self._closed_calls: list[BlockedCallId] = []  # stay in `_calls` until the next tick
        self._unlogged_unblocks: list[tuple[Command, Argv]] = []  # their batch got no entry
        self._timed_out_ms = 0  # see `_time_out_others`
        self._token_count = 0
        self._unreachable: set[int] = set()  # node ids
        self._unresponsive: list[int] = []  # followers, as of the last tick
        self._unblock_command = internal_command(b"RESPKV.UNPARK")
        self._caller_command = internal_command(b"RESPKV.CALLER")
        self._cancel_command = internal_command(b"RESPKV.CANCEL")
        self._seen_command = internal_command(b"RESPKV.SEEN")
        self._wake_command = internal_command(b"RESPKV.WAKE")
        self._wake_serial = 0  # of the last batch with that command

    @property
    def has_calls(self) -> bool:
        """Whether a call of one of this node's clients is blocked, or waits to be blocked again."""
        return bool(self._calls) or bool(self._dropped)

    def dropped_clients(self) -> list[Client]:
        """Return the clients whose calls wait for their turn to be blocked again."""
        return [call.client for call in self._dropped]

    def node_changed(self, replica: ReplicaBase, node: int, up: bool, is_silent: bool) -> None:
        """Handle a peer going down or coming up; in both cases its clients may be gone."""
        if up:
            self._unreachable.discard(node)
        else:
            self._unreachable.add(node)
        self.confirmations.peer_changed(replica, node, up, is_silent)
        self._drop_calls_of(replica, node)

    def tick(self, replica: ReplicaBase) -> None:
        """Forget closed calls, log saved cancellations, check for frozen followers and claims."""
        while self._closed_calls:
            self._calls.pop(self._closed_calls.pop(), None)
        if replica.raft.leader_id:
            self._log_saved_unblocks(replica)
        if self._deferred is not None and self._deferred.is_due(replica):
            self.log_deferred(replica)
        self.continue_reblocking(replica)
        if replica.routing.forwards_writes:
            self._drop_calls_of_unresponsive(replica)
        self.confirmations.tick(replica, self._unresponsive)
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

    def defers(self, replica: ReplicaBase, client: Client, command: Command, argv: Argv) -> bool:
        """Block a call without an entry if it is an idle poll; return whether that was done."""
        poll = deferrable_poll(replica, client, argv)
        if poll is None:
            return False
        call = self._new_call(replica, client, None, poll.timeout_ms, poll.argv)
        if not self._begin_deferring().add(replica, call, poll):
            return False
        call.keys, call.is_bound = poll.keys, poll.argv[0] == b"XREADGROUP"
        call.wrapped = None if command.inner is None else (command, argv)
        client.submitted_call = None
        client.is_blocked = True
        client.block(call)
        return True

    def _begin_deferring(self) -> DeferredCalls:
        if self._deferred is None:
            self._deferred = DeferredCalls()
        return self._deferred

    def _ends_without_entry(self, replica: ReplicaBase, call: BlockedClientCall) -> bool:
        """End a call that no write in flight can serve; return False if that takes an entry."""
        deferred, call_id, is_gone = self._deferred, call.call_id, call.reason == b"GONE"
        if deferred is not None and deferred.calls.get(call.client) is call:
            if not (call.has_timed_out or is_gone):  # CLIENT UNBLOCK
                self.log_deferred(replica)
                return False
            deferred.remove(call)
            stats, handler = replica.keyspace.node.command_stats, resolve_logged(call.argv).handler
            stats.record_one(handler, call.argv, stats.clock(), call.client)
        elif (
            call.has_timed_out
            and call_id is not None
            and call_id in self._calls
            and is_quiet(replica)
            and self._begin_deferring().add_timeout(call_id, call.argv)
        ):
            del self._calls[call_id]
        else:
            return False
        if not is_gone:
            self._answer_call(replica, call, NULL_ARRAY)
        return True

    def log_deferred(self, replica: ReplicaBase) -> None:
        """Add all that is deferred to the current batch."""
        deferred = self._deferred
        if deferred is None:
            return
        self._deferred = None
        for index, position in deferred.timed_out:
            self._log_unblock(replica, index, position, b"GONE")
        now_ms = replica.runtime.monotonic_ms()
        for call in deferred.calls.values():
            self._reblock(replica, call, max(call.deadline_ms - now_ms, 1))
        for (db, key, group, name), seen_ms in deferred.seen_ms.items():
            replica.log_internal(self._seen_command, b"%d" % db, key, group, name, b"%d" % seen_ms)

    def before_write(self, replica: ReplicaBase) -> None:
        """Log the calls and the ends of calls that a client's write must follow."""
        if self._deferred is not None or self._unlogged_unblocks:
            self.log_deferred(replica)
            self._log_saved_unblocks(replica)

    def _log_saved_unblocks(self, replica: ReplicaBase) -> None:
        """Add the saved cancellations to the current batch, so that they precede later pushes."""
        if self._unlogged_unblocks:
            saved, self._unlogged_unblocks = self._unlogged_unblocks, []
            for command, argv in () if replica.redirects else saved:
                replica.log_internal(command, *argv[1:])

    def save_unblock_commands(self, batch: Batch) -> None:
        """Save the UNPARK and CANCEL commands of a failed batch, to log once there is a leader.

        That may be the same leader in the same term, where the calls are still blocked.
        """
        for item in batch.items if batch.origin is None else ():
            handler, argvs = item.handler, item.argvs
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
        self,
        replica: ReplicaBase,
        client: Client,
        command: Command,
        argvs: list[Argv],
        raw: bytes,
        left_ms: int,
    ) -> None:
        """Log the token of a blocking command that has just joined the batch."""
        raft, confirmations = replica.raft, self.confirmations
        self._token_count += 1
        # A standalone server counts no starts, but each of them begins a term.
        token = b"%d.%d.%d.%d" % (raft.node_id, self.node_starts, raft.term, self._token_count)
        serial, now_ms = self._proposals.current.serial, replica.runtime.monotonic_ms()
        called = command.inner or command
        mask = confirmations.mask_of(client, called, argvs[0][command.inner_at :])
        argv = [self._caller_command.name, token, b"%d" % left_ms]
        if mask:
            confirmations.submitted(replica, client, token)
            argv.append(mask)
            confirmations.carry(serial, argv)
        replica.log_argv(self._caller_command, argv)
        may_lose = b"0" in mask if mask else called.name in POPS
        client.submitted_call = SubmittedCall(command, argvs, raw, serial, token, now_ms, may_lose)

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
        if client in self._reblocking and not is_standalone(replica):  # dropped, not deferred
            batches.append(self._proposals.current)
        for batch in batches:
            if not batch.is_in_flight:
                self._withdraw(replica, batch, client, call)
        if not replica.redirects:
            replica.log_internal(self._cancel_command, call.token, reason)

    def withdraw_cancelled(self, replica: ReplicaBase, batch: Batch) -> None:
        """Withdraw the cancelled calls of a batch whose entry or forwarded copy was lost."""
        for item in batch.items:
            client = item.client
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
        if self._ends_without_entry(replica, call):
            return
        if call.call_id is None:
            self._cancel_submitted(replica, call.client, call.reason)
            return
        if call.reason == b"GONE":
            # If the entry being applied serves it, its client can still be sent the element.
            self._closed_calls.append(call.call_id)
        if not replica.redirects:
            index, position = call.call_id
            self._log_unblock(replica, index, position, call.reason)
            if call.has_timed_out and call.timer_ms > call.timeout_ms:
                self._time_out_others(replica.runtime.monotonic_ms())

    def _time_out_others(self, now_ms: int) -> None:
        """End all calls of a step in one entry; their timers would fire in different turns."""
        if now_ms - self._timed_out_ms >= TIMEOUT_STEP_MS // 2:
            self._timed_out_ms = now_ms
            for call in [each for each in self._calls.values() if 0 < each.deadline_ms < now_ms]:
                call.time_out()

    def block(
        self, replica: ReplicaBase, client: Client | None, position: int, blocked: BlockedReply
    ) -> None:
        """Register the client whose call blocked at a position of the entry being applied."""
        call_id = (replica.applied_index + 1, position)
        if client is None:
            return
        blocked_call = replica.keyspace.blocked.by_id.get(call_id)
        call = self._reblocking.pop(client, None)
        if call is not None:
            call.logged = blocked_call
            self._calls[call_id] = call
            call.reblocked(call_id)
            client.block(call)
            return
        argv = [] if blocked_call is None else blocked_call.argv
        call = self._new_call(replica, client, call_id, blocked.timeout_ms, argv)
        call.logged = blocked_call
        if blocked_call is not None:
            call.keys, call.is_bound = blocked_call.keys, blocked_call.bound
        submitted = client.submitted_call
        if submitted is not None and submitted.command.inner is not None:
            call.wrapped = submitted.command, submitted.argvs[0]
        self._calls[call_id] = call
        client.is_blocked = True
        client.block(call)

    def _new_call(
        self,
        replica: ReplicaBase,
        client: Client,
        call_id: BlockedCallId | None,
        timeout_ms: int,
        argv: Argv,
    ) -> BlockedClientCall:
        end, runtime = partial(self._request_end, replica), replica.runtime
        # A node that lags applies a call long after it has submitted it.
        submitted = None if call_id is None else client.submitted_call
        began_ms = runtime.monotonic_ms() if submitted is None else submitted.began_ms
        call = BlockedClientCall(client, call_id, timeout_ms, end, argv, began_ms)
        if timeout_ms >= ALIGNED_TIMEOUT_MS_MIN and not is_standalone(replica):
            call.timer_ms += -(runtime.now_ms() + timeout_ms) % TIMEOUT_STEP_MS
        return call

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
        replica.keyspace.blocked.answered_nodes.clear()

    def _answer_call(self, replica: ReplicaBase, call: BlockedClientCall, reply: Reply) -> None:
        if was_dropped(reply) and not replica.redirects:
            call.call_id = None
            self._dropped.append(call)
            self._reblock_dropped(replica)
            return
        if call.refusal is not None and isinstance(reply, Unblocked):
            reply = call.refusal
        if replica.routing.forwards_writes and isinstance(reply, SlotMoved):  # no router yet
            leader = replica.raft.leader_id
            reply = CommandError(replica.peers.redirection(call.client, leader, call.argv))
        call.client.written_index = replica.keyspace.context.index  # this entry has served it
        if call.logged is not None:
            stats = replica.keyspace.node.command_stats
            stats.record_served(call.logged.argv, call.logged.serving_seconds, call.client)
            if is_error(reply):
                stats.fail(None, call.logged.argv)
        note_call(reply, call.argv)
        self._finish_call(call, reply)
        self.confirmations.unblocked(call.client)
        replica.reply_all(call.client, [reply])

    def continue_reblocking(self, replica: ReplicaBase) -> None:
        """Resubmit the next dropped calls, once the last ones are applied."""
        if self._reblocked_cost:
            self._reblock_dropped(replica)

    def _reblock_dropped(self, replica: ReplicaBase) -> None:
        """Keep few calls in flight, as other writes wait behind them; but redirect all at once."""
        if min(self._reblocked_serial, self._proposals.last_serial) <= self._proposals.done_serial:
            self._reblocked_cost = 0
        while self._dropped and (self._reblocked_cost < REBLOCKED_COST_MAX or replica.redirects):
            call = self._dropped.popleft()
            if call.reason == b"GONE":  # no reply: it may be this node that closes the client
                continue
            left_ms = call.deadline_ms - replica.runtime.monotonic_ms() if call.timeout_ms else 0
            if call.reason or (call.timeout_ms and left_ms <= 0):
                self._answer_call(replica, call, unblock_reply(call.reason or b"TIMEOUT"))
            elif self._suspended is not None:
                self._suspended.append(call)
            else:
                self._reblock(replica, call, left_ms)
                self._reblocked_cost += call_cost(call.argv)
                self._reblocked_serial = self._proposals.current.serial

    def suspend(self, replica: ReplicaBase) -> bool:
        """Drop this node's calls from the keyspace until `resume`; their clients go on waiting.

        Call this until it returns True. From then on, no push can serve one of those calls.
        """
        self.log_deferred(replica)
        if self._suspended is None:
            self._suspended = []
        for call_id in list(self._calls):
            if call_id not in self._suspending and not replica.redirects:
                self._suspending.add(call_id)
                self._log_unblock(replica, call_id[0], call_id[1], b"LOST")
        return not (self.has_calls or self._reblocking)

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
        """Submit a call whose client is blocked already: it was deferred or dropped."""
        self._reblocking[call.client] = call
        command, argv = call.to_reblock()
        replica.log_client_context(call.client)
        argvs, raw = [argv], encode_command(argv)
        self._proposals.current.log(raw)
        replica.join_batch(call.client, command.handler, argvs, LOGGED)
        self.record_submitted(replica, call.client, command, argvs, raw, left_ms)

    def awaiting_elements(self) -> set[Client]:
        """Return the clients whose pops the leader may have served, and that a close would lose."""
        clients: set[Client] = set()
        for call in self._calls.values():
            submitted = call.client.submitted_call
            if submitted is not None and submitted.may_lose and not call.client.has_closed:
                clients.add(call.client)
        for batch in self._proposals.sealed:
            for item in batch.items if batch.is_in_flight else ():
                client = item.client
                submitted = None if client is None else client.submitted_call
                is_pop = (
                    submitted is not None and submitted.may_lose and submitted.argvs is item.argvs
                )
                if is_pop and client is not None and not client.has_closed:
                    clients.add(client)
        return clients

    def abandon_all(self, excepted: Container[Client] = ()) -> None:
        """Close the clients of all blocked calls, whose outcome this node will not learn."""
        calls = [*self._calls.values(), *self._reblocking.values(), *self._dropped]
        self._dropped.clear()
        if self._deferred is not None:
            for call in list(self._deferred.calls.values()):
                self._deferred.remove(call)
                calls.append(call)
        self._calls = {at: call for at, call in self._calls.items() if call.client in excepted}
        self._reblocking = {at: call for at, call in self._reblocking.items() if at in excepted}
        for call in calls:
            if call.client not in excepted:
                call.client.close_unknown()
