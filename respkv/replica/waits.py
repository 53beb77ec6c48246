"""Calls that wait for a key: their clients, and what becomes of them when the leader changes."""

from respkv.commands.blocking import Parked
from respkv.commands.table import lookup
from respkv.errors import InvariantViolation
from respkv.keyspace.waiters import WaiterId
from respkv.replica.batch import LOGGED
from respkv.replica.client import Client
from respkv.replica.collecting import Collecting
from respkv.replica.parked_calls import ParkedCall, is_unparked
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

    def _note_waits(self, index: int, node: int) -> None:
        """An entry with a follower's commands has been applied: some may wait now."""
        self.keyspace.waiters.note_node(index, node)
        if node in self._gone:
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

    def end_wait(self, waiter_id: WaiterId, reason: bytes) -> None:
        """Log an entry that ends a parked call; without leadership the next leader's first does."""
        call = self._parked.get(waiter_id)
        if call is None:
            return
        if reason == b"GONE":
            del self._parked[waiter_id]
        if not self._redirects:
            index, position = waiter_id
            self._log(self._unpark, b"%d" % index, b"%d" % position, reason)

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
        call = ParkedCall(client, waiter_id, parked.timeout_ms, self.end_wait, argv)
        self._parked[waiter_id] = call
        client.is_parked = True
        client.park(call)

    def _answer_parked(self) -> None:
        for waiter_id, reply in self.keyspace.waiters.answered:
            call = self._parked.pop(waiter_id, None)
            if call is None:
                continue
            if is_unparked(reply) and not self._redirects:
                self._park_again(call)
            else:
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

    def _park_again(self, call: ParkedCall) -> None:
        """Have a call go on waiting that a change of the leader has ended."""
        call.unparked()
        self._unparked[call.client] = call
        argv = call.argv_again()
        command = lookup(argv[0])
        if command is None:
            raise InvariantViolation(f"a parked call that is not known here: {argv[0]!r}")
        self._continue_as(call.client)
        self._batch.log(encode_command(argv))
        self._join_batch(call.client, command.handler, [argv], LOGGED)

    def _abandon_parked(self) -> None:
        parked = [*self._parked.values(), *self._unparked.values()]
        self._parked, self._unparked = {}, {}
        for call in parked:
            call.client.close_unknown()
