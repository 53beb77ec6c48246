"""Blocking commands: their clients, their cancellation, and what a change of leader does to them.

An element goes to whichever call is parked when the push is applied. So a node must get the end of
a call into the log ahead of later pushes, wherever that call is: parked (RESPKV.UNPARK), in an entry
that is not applied yet (RESPKV.CANCEL), or in a batch without an entry (it is withdrawn).
"""

from respkv.commands.common.blocking import Parked, reply_for
from respkv.commands.table import lookup
from respkv.errors import InvariantViolation
from respkv.keyspace.blocked import CALLER_SEMANTICS
from respkv.replica.batch import LOGGED, Argv, Batch
from respkv.replica.client import Client, SubmittedCall
from respkv.replica.core.blocked_call import ParkedCall, is_unparked
from respkv.replica.core.proposals import Collecting
from respkv.wire.reply import Reply
from respkv.wire.run import encode_command


class Waits(Collecting):
    """Parks calls, and answers them."""

    def node_changed(self, node: int, up: bool) -> None:
        """Learn that another node is not reached, or is again: either way its clients may be gone."""
        if up:
            self._gone.discard(node)
        else:
            self._gone.add(node)
        self._drop_waits_of(node)

    def _tick_waits(self) -> None:
        while self._closed_calls:
            self._parked.pop(self._closed_calls.pop(), None)
        if self._unlogged_ends and self.raft.leader_id:
            ends, self._unlogged_ends = self._unlogged_ends, []
            for command, argv in () if self._redirects else ends:
                self._log(command, *argv[1:])
        if self._forwarding is not None:
            self._drop_waits_of_unresponsive()

    def _save_ends(self, batch: Batch) -> None:
        """Keep the ends of calls in a batch that is given up, to log them once there is a leader.

        That may be the same leader in the same term, where the calls are still parked.
        """
        for _, handler, argvs, *_ in batch.items if batch.origin is None else ():
            for command in (self._unpark, self._cancel):
                if handler is command.handler:
                    self._unlogged_ends.append((command, argvs[0]))

    def _drop_waits_of_unresponsive(self) -> None:
        """A frozen follower keeps its connections open, and cannot end its clients' calls."""
        before, self._unresponsive = self._unresponsive, self.raft.unresponsive_peers()
        for node in self._unresponsive:
            if node not in before:
                self._drop_waits_of(node)

    def _note_waits(self, index: int, node: int) -> None:
        """An entry with a follower's commands has been applied: some may wait now."""
        self.keyspace.waiters.note_node(index, node)
        if node in self._gone or node in self._unresponsive:
            self._drop_waits_of(node)

    def _drop_waits_of(self, node: int) -> None:
        """End the calls that wait for clients of a node which may be gone: nobody would get what
        they take. If it lives, it has them parked again.
        """
        if self._leading_term:
            for (index, position), waiter in self.keyspace.waiters.by_id.items():
                if waiter.node == node:
                    self._log(self._unpark, b"%d" % index, b"%d" % position, b"LOST")
            for batch in self._proposed:  # what these park is not known yet
                if batch.index and batch.origin is not None and batch.origin.sender == node:
                    self._log(self._unpark, b"%d" % batch.index, b"-1", b"LOST")

    def _note_submitted(self, client: Client, argvs: list[Argv], raw: bytes, left_ms: int) -> None:
        """A blocking command has just joined the batch: log the token that can cancel it."""
        token = b""
        if self.raft.semantics >= CALLER_SEMANTICS:
            self._tokens_made += 1
            start = 0 if self._forwarding is None else self._forwarding.start
            token = b"%x.%x.%x" % (self.raft.node_id, start, self._tokens_made)
            self._log(self._caller, token, b"%d" % left_ms)
        client.submitted_call = SubmittedCall(argvs, raw, self._batch.serial, token)

    def client_closed(self, client: Client) -> None:
        """Cancel the client's blocking command if that is not applied yet, and refuse later ones."""
        client.has_closed = True
        self._cancel_submitted(client, b"GONE")

    def _cancel_submitted(self, client: Client, reason: bytes) -> None:
        call = client.submitted_call
        if call is None or call.serial <= self._done_serial or call.cancelled_for == reason:
            return
        call.cancelled_for = reason
        # A new command in this turn's batch has arrived before the close. As in Redis, it takes an
        # element that is there already: a client that has only finished sending gets the reply.
        is_again = client in self._unparked
        for batch in [*self._proposed, self._batch] if is_again else self._proposed:
            if not batch.term:
                self._withdraw(batch, client, call)
        if call.token and not self._redirects:
            self._log(self._cancel, call.token, reason)

    def _withdraw_cancelled(self, batch: Batch) -> None:
        """Withdraw the calls of a batch that were cancelled while it had an entry, now lost."""
        for client, *_ in batch.items:
            call = None if client is None else client.submitted_call
            if client is not None and call is not None and call.cancelled_for:
                self._withdraw(batch, client, call)

    def _withdraw(self, batch: Batch, client: Client, call: SubmittedCall) -> None:
        reply = reply_for(call.cancelled_for)
        is_running = self._run is not None and self._run.batch is batch
        if not is_running and batch.withdraw(client, call, reply):
            self._end_unparked(client, reply)

    def answer_after_batch(self, client: Client) -> None:
        """Hold the client's next reply until all that was submitted so far is applied."""
        if self._batch.items:
            client.batch_serial = self._batch.serial

    def _end_wait(self, call: ParkedCall) -> None:
        """Log an entry that ends a parked call; without leadership the next leader's first does."""
        if call.waiter_id is None:
            self._cancel_submitted(call.client, call.reason)
            return
        if call.reason == b"GONE":
            # If the entry being applied serves it, its client can still be sent the element.
            self._closed_calls.append(call.waiter_id)
        if not self._redirects:
            index, position = call.waiter_id
            self._log(self._unpark, b"%d" % index, b"%d" % position, call.reason)

    def _park(self, client: Client | None, position: int, parked: Parked) -> None:
        """Remember which client made the call that was parked at a position."""
        waiter_id = (self.keyspace.index, position)
        if client is None:
            return
        call = self._unparked.pop(client, None)
        if call is not None:
            self._parked[waiter_id] = call
            call.parked_again(waiter_id)
            client.park(call)
            return
        waiter = self.keyspace.waiters.by_id.get(waiter_id)
        argv = [] if waiter is None else waiter.argv
        now_ms = self._runtime.monotonic_ms()
        call = ParkedCall(client, waiter_id, parked.timeout_ms, self._end_wait, argv, now_ms)
        self._parked[waiter_id] = call
        client.is_parked = True
        client.park(call)

    def _answer_parked(self) -> None:
        for waiter_id, reply in self.keyspace.waiters.answered:
            call = self._parked.pop(waiter_id, None)
            if call is None:
                continue
            if is_unparked(reply) and not self._redirects:
                left_ms = call.deadline_ms - self._runtime.monotonic_ms() if call.timeout_ms else 0
                if not call.reason and (left_ms > 0 or not call.timeout_ms):
                    self._park_again(call, left_ms)
                    continue
                reply = reply_for(call.reason or b"TIMEOUT")
            self._end_parked(call, reply)
            self._reply_all(call.client, [reply])
        self.keyspace.waiters.answered.clear()

    def _end_parked(self, call: ParkedCall, reply: Reply) -> None:
        call.answered(reply)
        call.client.is_parked = False

    def _end_unparked(self, client: Client, reply: Reply) -> None:
        """A call that was to be parked again has been answered at once."""
        call = self._unparked.pop(client, None)
        if call is not None:
            self._end_parked(call, reply)

    def _park_again(self, call: ParkedCall, left_ms: int) -> None:
        """Have a call go on waiting that a change of the leader has ended."""
        call.waiter_id = None
        self._unparked[call.client] = call
        argv = call.argv_again()
        command = lookup(argv[0])
        if command is None:
            raise InvariantViolation(f"a parked call that is not known here: {argv[0]!r}")
        self._continue_as(call.client)
        argvs, raw = [argv], encode_command(argv)
        self._batch.log(raw)
        self._join_batch(call.client, command.handler, argvs, LOGGED)
        self._note_submitted(call.client, argvs, raw, left_ms)

    def _abandon_parked(self) -> None:
        parked = [*self._parked.values(), *self._unparked.values()]
        self._parked, self._unparked = {}, {}
        for call in parked:
            call.client.close_unknown()
