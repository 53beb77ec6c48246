"""The product's replica as simulated nodes have it: its partition's invariants see what it does."""

from typing import TYPE_CHECKING

from respkv.entry import Entry
from respkv.keyspace.keyspace import Keyspace
from respkv.node.routing.reply_order import Stream
from respkv.replica.apply.speculative_run import BatchRun
from respkv.replica.batch import Handler
from respkv.replica.client import Client
from respkv.replica.core.blocked_call import ParkedCall, is_unparked
from respkv.replica.replica import Replica
from respkv.simulation.violation import Violation
from tests.simulation.model.connection import ObservedConnection

if TYPE_CHECKING:
    from tests.simulation.model.invariants import PartitionInvariants
    from tests.simulation.model.node import SimulatedNode

DIGEST_EVERY = 8  # entries: a digest costs as much as applying some ten of them
COMPLETIONS_AFTER_TRUNCATION = 3  # are looked at: the first may belong to what was truncated


class WatchedReplica(Replica):
    """It is watched before it takes part."""

    def watch(self, node: "SimulatedNode", invariants: "PartitionInvariants") -> None:
        """Show them everything from now on."""
        self._host = node
        self._invariants = invariants
        self._truncations = self.raft.truncations
        self._unchecked = 0

    def _apply(self, entry: Entry) -> int:
        self._invariants.check_entry(self._host, self, entry)
        applied = super()._apply(entry)
        self._check_open_batches()
        if entry.index % DIGEST_EVERY == 0:
            self._invariants.state_seen(self._host, entry.index, self.keyspace.digest())
        return applied

    def _check_open_batches(self) -> None:
        """They wait in the order of the log, in one term, and none for what is decided."""
        term = numbered = 0
        has_gap = False
        for batch in self._proposed:
            if not batch.term:
                has_gap = has_gap or batch.needs_entry()
                continue
            term = term or batch.term
            if has_gap or batch.term != term or term < self.applied_term:
                raise Violation(f"node {self._host.id} has a batch of {batch.term} out of turn")
            numbered += batch.number > 0
        if self._forwarding is not None and self._forwarding.unanswered != numbered:
            raise Violation(f"node {self._host.id} miscounts what it has handed on")

    def persisted(self, term: int, index: int) -> bool:
        """What it takes for durable has to be on the disk."""
        has_work = super().persisted(term, index)
        if self.raft.truncations != self._truncations:
            self._truncations = self.raft.truncations
            self._unchecked = COMPLETIONS_AFTER_TRUNCATION
        if self._unchecked:
            self._unchecked -= 1
            self._invariants.check_durable(self._host, self)
        return has_work

    # --- batches that run before they are logged ---------------------------------------------

    def _log_run(self, run: BatchRun) -> bool:
        self._host.simulation.troubles.batch_ran(self._host, bool(self._waiting_reads._open))
        return super()._log_run(run)

    def _read_in_lease(self, client: Client, handler: Handler, argvs: list[list[bytes]]) -> bool:
        is_answered = super()._read_in_lease(client, handler, argvs)
        if is_answered:
            self._check_committed()
        return is_answered

    def _read_now(
        self, client: Client, handler: Handler, argvs: list[list[bytes]], db: int, awaited: bool
    ) -> None:
        self._check_committed()
        super()._read_now(client, handler, argvs, db, awaited)

    def _check_committed(self) -> None:
        """Users notice a dirty read only if the batch is lost, and has written that very key."""
        if self.is_ahead:
            raise Violation(f"node {self._host.id} reads what is not committed")

    def _deliver(self, run: BatchRun) -> None:
        self._host.world.count("batches that ran first")
        self._host.world.count("batches cut in two", run.has_rest)
        super()._deliver(run)

    def _lose_state(self, run: BatchRun) -> None:
        self._host.world.count("states lost")
        super()._lose_state(run)

    def _go_on_from(self, keyspace: Keyspace, index: int, term: int) -> None:
        self._host.world.count("states made anew", self.lost_state)
        super()._go_on_from(keyspace, index, term)

    # --- what the clients of other nodes do not lose with a leader ---------------------------

    def _take_back_lost(self, term: int) -> None:
        lost = [batch for batch in self._proposed if batch.number and batch.term < term]
        self._host.world.count("batches of a lost leader handed on", len(lost))
        super()._take_back_lost(term)

    def _answer_parked(self) -> None:
        """A call that a new leader has dropped is not served until it is parked again.

        That may be never: its timeout may pass before its node learns of the new leader.
        """
        for waiter_id, reply in self.keyspace.waiters.answered:
            call = self._parked.get(waiter_id)
            if call is not None and is_unparked(reply):
                # A Stream in cluster mode, where this node has been elected again.
                client = call.client.connection if isinstance(call.client, Stream) else call.client
                if isinstance(client, ObservedConnection):
                    client.lose_place()
        super()._answer_parked()

    def _park_again(self, call: ParkedCall, left_ms: int) -> None:
        self._host.world.count("waits that another leader took over")
        super()._park_again(call, left_ms)
