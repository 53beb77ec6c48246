"""Blocking commands: their clients, their cancellation, and their survival of a leader change.

An element goes to whichever call is blocked when the push is applied. So a node must get the end of
a call into the log ahead of later pushes, wherever that call is: blocked (RESPKV.UNPARK), in an
entry that is not applied yet (RESPKV.CANCEL), or in a batch without an entry (it is withdrawn).
"""

from respkv.commands.common.blocking import Parked, reply_for
from respkv.commands.table import lookup
from respkv.errors import InvariantViolation
from respkv.keyspace.blocked import CALLER_SEMANTICS
from respkv.replica.batch import LOGGED, PROPOSED, Argv, Batch
from respkv.replica.client import Client, SubmittedCall
from respkv.replica.core.blocked_call import BlockedClientCall, was_dropped
from respkv.replica.core.proposals import Proposals
from respkv.wire.reply import Reply
from respkv.wire.run import encode_command


class BlockingCalls(Proposals):
    """Tracks the blocked calls of this node's clients, and answers them."""

    def node_changed(self, node: int, up: bool) -> None:
        """Handle a peer going down or coming up; in both cases its clients may be gone."""
        if up:
            self._unreachable.discard(node)
        else:
            self._unreachable.add(node)
        self._drop_calls_of(node)

    def _tick_blocked_calls(self) -> None:
        while self._closed_calls:
            self._blocked.pop(self._closed_calls.pop(), None)
        if self._unlogged_unblocks and self.raft.leader_id:
            ends, self._unlogged_unblocks = self._unlogged_unblocks, []
            for command, argv in () if self._redirects else ends:
                self._log(command, *argv[1:])
        if self._forwarding is not None:
            self._drop_calls_of_unresponsive()

    def _save_unblock_commands(self, batch: Batch) -> None:
        """Save the UNPARK and CANCEL commands of a failed batch, to log once there is a leader.

        That may be the same leader in the same term, where the calls are still blocked.
        """
        for _, handler, argvs, *_ in batch.items if batch.origin is None else ():
            for command in (self._unblock_command, self._cancel_command):
                if handler is command.handler:
                    self._unlogged_unblocks.append((command, argvs[0]))

    def _drop_calls_of_unresponsive(self) -> None:
        """Drop the calls of a frozen follower: it stays connected, but cannot cancel them."""
        before, self._unresponsive = self._unresponsive, self.raft.unresponsive_peers()
        for node in self._unresponsive:
            if node not in before:
                self._drop_calls_of(node)

    def _record_blocked_calls(self, index: int, node: int) -> None:
        """Record the node of the calls that a just applied, forwarded entry has blocked."""
        self.keyspace.waiters.note_node(index, node)
        if node in self._unreachable or node in self._unresponsive:
            self._drop_calls_of(node)

    def _drop_calls_of(self, node: int) -> None:
        """Unblock the calls of a node that may be gone: elements that they pop would be lost.

        If the node is alive, it blocks its calls again.
        """
        if self._leading_term:
            for (index, position), waiter in self.keyspace.waiters.by_id.items():
                if waiter.node == node:
                    self._log(self._unblock_command, b"%d" % index, b"%d" % position, b"LOST")
            for batch in self.proposals.sealed:  # which of their calls will block is not known yet
                origin = batch.origin
                if batch.state == PROPOSED and origin is not None and origin.sender == node:
                    self._log(self._unblock_command, b"%d" % batch.index, b"-1", b"LOST")

    def _record_submitted(
        self, client: Client, argvs: list[Argv], raw: bytes, left_ms: int
    ) -> None:
        """Log the cancellation token of a blocking command that has just joined the batch."""
        token = b""
        if self.raft.semantics >= CALLER_SEMANTICS:
            self._token_count += 1
            start = 0 if self._forwarding is None else self._forwarding.start
            token = b"%x.%x.%x" % (self.raft.node_id, start, self._token_count)
            self._log(self._caller_command, token, b"%d" % left_ms)
        client.submitted_call = SubmittedCall(argvs, raw, self.proposals.current.serial, token)

    def client_closed(self, client: Client) -> None:
        """Cancel the client's blocking command if it is not applied yet, and refuse later ones."""
        client.has_closed = True
        self._cancel_submitted(client, b"GONE")

    def _cancel_submitted(self, client: Client, reason: bytes) -> None:
        call = client.submitted_call
        if (
            call is None
            or call.serial <= self.proposals.done_serial
            or call.cancelled_for == reason
        ):
            return
        call.cancelled_for = reason
        # A new command in the current batch arrived before the close. As in Redis, it pops an
        # element that is there already: a client that has only half-closed gets the reply.
        is_reblocking = client in self._reblocking
        for batch in (
            [*self.proposals.sealed, self.proposals.current]
            if is_reblocking
            else self.proposals.sealed
        ):
            if not batch.is_in_flight:
                self._withdraw(batch, client, call)
        if call.token and not self._redirects:
            self._log(self._cancel_command, call.token, reason)

    def _withdraw_cancelled(self, batch: Batch) -> None:
        """Withdraw the calls that were cancelled while the batch had its now lost entry."""
        for client, *_ in batch.items:
            call = None if client is None else client.submitted_call
            if client is not None and call is not None and call.cancelled_for:
                self._withdraw(batch, client, call)

    def _withdraw(self, batch: Batch, client: Client, call: SubmittedCall) -> None:
        reply = reply_for(call.cancelled_for)
        is_running = self._run is not None and self._run.batch is batch
        if not is_running and batch.withdraw(client, call, reply):
            self._finish_reblocking(client, reply)

    def answer_after_batch(self, client: Client) -> None:
        """Hold the client's next reply until everything submitted so far is applied."""
        if self.proposals.current.items:
            client.batch_serial = self.proposals.current.serial

    def _log_unblock(self, call: BlockedClientCall) -> None:
        """Log the end of a blocked call; on a deposed leader, the next term drops the call."""
        if call.waiter_id is None:
            self._cancel_submitted(call.client, call.reason)
            return
        if call.reason == b"GONE":
            # If the entry being applied serves it, its client can still be sent the element.
            self._closed_calls.append(call.waiter_id)
        if not self._redirects:
            index, position = call.waiter_id
            self._log(self._unblock_command, b"%d" % index, b"%d" % position, call.reason)

    def _block(self, client: Client | None, position: int, parked: Parked) -> None:
        """Register the client whose call blocked at a position of the entry being applied."""
        waiter_id = (self.keyspace.index, position)
        if client is None:
            return
        call = self._reblocking.pop(client, None)
        if call is not None:
            self._blocked[waiter_id] = call
            call.reblocked(waiter_id)
            client.park(call)
            return
        waiter = self.keyspace.waiters.by_id.get(waiter_id)
        argv = [] if waiter is None else waiter.argv
        now_ms = self._runtime.monotonic_ms()
        call = BlockedClientCall(
            client, waiter_id, parked.timeout_ms, self._log_unblock, argv, now_ms
        )
        self._blocked[waiter_id] = call
        client.is_blocked = True
        client.park(call)

    def _answer_blocked(self) -> None:
        for waiter_id, reply in self.keyspace.waiters.answered:
            call = self._blocked.pop(waiter_id, None)
            if call is None:
                continue
            if was_dropped(reply) and not self._redirects:
                left_ms = call.deadline_ms - self._runtime.monotonic_ms() if call.timeout_ms else 0
                if not call.reason and (left_ms > 0 or not call.timeout_ms):
                    self._reblock(call, left_ms)
                    continue
                reply = reply_for(call.reason or b"TIMEOUT")
            self._finish_call(call, reply)
            self._reply_all(call.client, [reply])
        self.keyspace.waiters.answered.clear()

    def _finish_call(self, call: BlockedClientCall, reply: Reply) -> None:
        call.answered(reply)
        call.client.is_blocked = False

    def _finish_reblocking(self, client: Client, reply: Reply) -> None:
        """Finish the client's dropped call, if any: it got a reply instead of blocking again."""
        call = self._reblocking.pop(client, None)
        if call is not None:
            self._finish_call(call, reply)

    def _reblock(self, call: BlockedClientCall, left_ms: int) -> None:
        """Resubmit a call that was dropped by a leader change or as that of a lost node."""
        call.waiter_id = None
        self._reblocking[call.client] = call
        argv = call.reblock_argv()
        command = lookup(argv[0])
        if command is None:
            raise InvariantViolation(f"a blocked call has an unknown command: {argv[0]!r}")
        self._log_client_context(call.client)
        argvs, raw = [argv], encode_command(argv)
        self.proposals.current.log(raw)
        self._join_batch(call.client, command.handler, argvs, LOGGED)
        self._record_submitted(call.client, argvs, raw, left_ms)

    def _abandon_blocked(self) -> None:
        calls = [*self._blocked.values(), *self._reblocking.values()]
        self._blocked, self._reblocking = {}, {}
        for call in calls:
            call.client.close_unknown()
