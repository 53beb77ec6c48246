"""The proposal queue: a replica's batches, from the one being collected to the oldest unanswered."""

from respkv.data.commands.common.blocking import caller
from respkv.replication.replica.batch import (
    COLLECTING,
    COMPOSED,
    PROPOSED,
    QUEUED,
    REFUSED,
    RUNNING,
    Batch,
)
from respkv.replication.replica.client import Client, Item


class ProposalQueue:
    """The batch being collected (`current`), and the FIFO of unanswered batches (`sealed`).

    Invariants, which the simulator checks after every entry that is applied:

    1. `pending_bytes` is the sum of the sealed batches' `payload_bytes`. Backpressure and
       `maxmemory` rely on it, so only this class adds, removes or resizes sealed batches.
    2. Serials never decrease from `done_serial` through `sealed`, and `current` has the highest.
       So one comparison with `done_serial` tells whether a client's batches are answered. The
       parts of a split batch share a serial, and a follower's batch reuses the last sealed one.
    3. The in-flight batches are of one term, and no batch that still needs an entry is ahead of
       one. Entries are matched to batches by order, so otherwise a client would get the replies
       of other commands.
    4. `has_unproposed` is set while a sealed batch still needs an entry. New batches then queue
       behind that batch instead of being proposed, which preserves 3.
    5. On a leader, `has_older_term` is set while batches of an earlier term are in flight. The
       leader then proposes nothing, which also preserves 3.
    """

    def __init__(self) -> None:
        self.current = Batch(1, COLLECTING)
        self.sealed: list[Batch] = []  # short; compiled, a deque is much slower
        self.done_serial = 0  # all batches up to this serial are answered
        self.pending_bytes = 0
        self.postponed_serial = 0  # of the last batch that took over items of earlier ones
        self.has_unproposed = False
        self.has_older_term = False

    @property
    def last_serial(self) -> int:
        """The serial of the last batch that is sealed or has items."""
        return self.current.serial - (0 if self.current.items else 1)

    def start_after(self, serial: int) -> None:
        """In a new queue, continue the serials of a deleted replica, which clients still hold."""
        self.done_serial = serial
        self.current.serial = serial + 1

    def seal(self) -> Batch:
        """Queue the current batch and return it; a new current batch takes its place."""
        batch = self.current
        self.current = Batch(batch.serial + 1, COLLECTING)
        batch.state = QUEUED
        self.append(batch)
        return batch

    def append(self, batch: Batch) -> None:
        """Queue a complete batch behind all sealed ones."""
        self.sealed.append(batch)
        self.pending_bytes += batch.payload_bytes

    def pop(self) -> Batch:
        """Remove and return the oldest batch; call `mark_done` once its clients are answered."""
        batch = self.sealed.pop(0)
        self.pending_bytes -= batch.payload_bytes
        return batch

    def mark_done(self, batch: Batch) -> None:
        """Record that the clients of all batches up to this one are answered.

        The parts of a split batch share a serial, so only the last part completes it.
        """
        if batch.is_part:
            self.release_part(batch.serial, batch.items)
        else:
            self.done_serial = batch.serial

    def release_part(self, serial: int, answered: list[Item]) -> None:
        """Mark the clients of a batch's answered items as idle, unless they have others.

        A wait for earlier replies, as behind BRPOP, ends only if the client is idle at a reply.
        """
        parts = [batch for batch in self.sealed if batch.serial <= serial]
        waiting = {id(item.client) for part in parts for item in part.items}
        for item in answered:
            client = item.client
            if client is not None and client.batch_serial == serial and id(client) not in waiting:
                client.batch_serial = 0
                if client.submitted_call is not None:
                    client.submitted_call.serial = 0

    def resize(self, batch: Batch, payload_bytes: int) -> None:
        """Change the size of a sealed batch, once a speculation has produced its payload."""
        self.pending_bytes += payload_bytes - batch.payload_bytes
        batch.payload_bytes = payload_bytes

    def insert_rest(self, batch: Batch, rest: Batch) -> None:
        """Queue the items that did not fit into a batch's entry directly behind that batch."""
        rest.is_part, batch.is_part, rest.is_rest = batch.is_part, True, True
        self._insert(self.sealed.index(batch) + 1, rest)
        self.has_unproposed = True

    def insert_part(self, batch: Batch, part: Batch) -> None:
        """Queue items that were taken out of an unproposed batch directly ahead of that batch."""
        part.is_part = True
        self._insert(self.sealed.index(batch), part)

    def split_mixed(self) -> None:
        """Split the unproposed batches that mix reads and scripts, before they are forwarded.

        Only a leader collects such batches. The next leader would run the whole of a batch with
        scripts, but most reads are answered on this node.
        """
        mixed = [
            batch
            for batch in self.sealed
            if batch.is_speculative
            and not batch.is_in_flight
            and batch.origin is None
            and batch.has_reads()
        ]
        for batch in mixed:
            parts = batch.split_reads_from_scripts()
            if len(parts) == 1 and parts[0].is_speculative:
                continue
            position = self.sealed.index(batch)
            del self.sealed[position]
            self.pending_bytes -= batch.payload_bytes
            for part in reversed(parts):
                self._insert(position, part)

    def postpone_behind_running(self) -> None:
        """Move queued items back to the current batch, if their client has an item that may run."""
        running = [batch for batch in self.sealed if batch.state in (PROPOSED, RUNNING)]
        clients = {
            item.client for batch in running for item in batch.items if item.client is not None
        }
        current = self.current
        for batch in reversed(self.sealed):
            moved: list[Item] = []
            kept: list[Item] = []
            items = kept
            for item in batch.items:
                if item.handler is not caller:  # which stays with the blocking command before it
                    items = moved if item.client in clients else kept
                items.append(item)
            if batch.state != QUEUED:
                clients -= {item.client for item in moved}  # their earlier items must stay ahead
            elif moved:
                batch.items = kept
                self.postponed_serial = current.serial
                current.items = moved + current.items
                current.is_speculative = True  # its payload lacks them
                current.since, current.began_ms = batch.since, batch.began_ms
        for item in current.items:
            client = item.client
            if client is not None:
                client.batch_serial, call = current.serial, client.submitted_call
                if call is not None and call.argvs is item.argvs:
                    call.serial = current.serial

    def give_back(self, batches: list[Batch]) -> None:
        """Offer each client its last calls, while they are in these batches, which have no entry."""
        last_serials: dict[Client, int] = {}  # of each client's last item that stays
        takers: list[Client] = []
        for batch in reversed([*self.sealed, self.current]):
            is_offered = batch.is_speculative and batch in batches
            kept: list[Item] = []
            for item in reversed(batch.items):
                client = item.client
                if client is not None and client not in last_serials:
                    is_last = client.first_read is None and item.kind == COMPOSED
                    if is_offered and is_last and client.take_back(item):
                        takers.append(client)
                        continue
                    last_serials[client] = batch.serial
                kept.append(item)
            if len(kept) < len(batch.items):
                batch.items = kept[::-1]
                batch.drop_unused_payload()
        for client in takers:
            client.batch_serial = last_serials.get(client, 0)

    def take_refused(self) -> list[Batch]:
        """Take the items that need not wait for the batches ahead, which may run a long script.

        These items will get no entry, and their clients have no earlier item in the queue. The
        caller must answer them, in order. Each batch returned holds those of one sealed batch.
        """
        if not any([batch.state == REFUSED for batch in self.sealed]):
            return []
        taken: list[Batch] = []
        waiting: set[int] = set()  # the ids of the clients that have an item left
        kept: list[Batch] = []
        for batch in self.sealed:
            if not (batch.is_in_flight or batch.needs_entry()):
                part = Batch(batch.serial, batch.state)
                part.refusal = batch.refusal
                part.items = [item for item in batch.items if id(item.client) not in waiting]
                batch.items = [item for item in batch.items if id(item.client) in waiting]
                taken.append(part)
                batch.payload = []
                self.resize(batch, 0)
                # One empty batch completes the serials of those before it, so they cannot pile up.
                if kept and _is_empty(kept[-1]) and _is_empty(batch) and not batch.is_part:
                    kept.pop()
            waiting.update([id(item.client) for item in batch.items if item.client is not None])
            kept.append(batch)
        self.sealed.clear()
        self.sealed.extend(kept)
        return taken

    def release(self, taken: list[Batch]) -> None:
        """Mark the clients of answered `take_refused` items as idle, unless they have others."""
        waiting = {
            id(item.client) for batch in [*self.sealed, self.current] for item in batch.items
        }
        for batch in taken:
            for item in batch.items:
                client = item.client
                if client is not None and id(client) not in waiting:
                    client.batch_serial = 0

    def unproposed(self) -> list[Batch]:
        """Return the sealed batches that still need an entry, oldest first."""
        return [batch for batch in self.sealed if not batch.is_in_flight and batch.needs_entry()]

    def pending_memory(self) -> int:
        """Return the `memory_bytes` of all batches, the current one included."""
        return self.current.memory_bytes + sum([batch.memory_bytes for batch in self.sealed])

    def pending_cost(self) -> int:
        """Return the estimated cost of all batches, the current one included."""
        cost = self.current.cost
        for batch in self.sealed:
            cost += batch.cost
        return cost

    def begin_leading(self) -> None:
        """Start a term as the leader: all batches in flight are of earlier terms."""
        self.has_older_term = any([batch.is_in_flight for batch in self.sealed])

    def recheck_older_term(self, leading_term: int) -> None:
        """Update `has_older_term` after lost batches were requeued."""
        self.has_older_term = any([0 < batch.term < leading_term for batch in self.sealed])

    def _insert(self, position: int, batch: Batch) -> None:
        self.sealed.insert(position, batch)
        self.pending_bytes += batch.payload_bytes


def _is_empty(batch: Batch) -> bool:
    return not (batch.items or batch.is_in_flight or batch.needs_entry())
