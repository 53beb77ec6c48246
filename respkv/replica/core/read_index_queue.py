"""Reads that wait for a quorum to confirm the leader (ReadIndex, Raft thesis section 6.4)."""

from typing import Final

from respkv.replica.batch import AWAITED_READ, LOCAL, Argv, Handler
from respkv.replica.client import Client
from respkv.replica.pipeline import Pipeline

LATE_TICKS: Final = 3  # after this, a ReadIndex request or its response is presumed lost

# (client, handler, commands, database, kind, pipeline). LOCAL items wait among a pipeline's reads.
WaitingRead = tuple[Client, Handler, list[Argv], int, int, Pipeline | None]


class ReadRound:
    """The reads that share one ReadIndex confirmation."""

    def __init__(
        self, number: int, inputs: int, items: list[WaitingRead], batch_serial: int, since: float
    ) -> None:
        self.number = number
        self.inputs = inputs  # `Runtime.inputs` when the round began
        self.items = items
        self.since = since  # arrival of the first read, by the clock of `CommandStats`
        self.batch_serial = batch_serial  # the clients' own earlier writes come first
        self.read_index = 0

    def count_reads(self) -> int:
        """Return the number of commands that read the keyspace."""
        return sum([len(item[2]) for item in self.items if item[4] != LOCAL])


class ReadIndexQueue:
    """A FIFO of reads in three stages: no round yet, round open, round confirmed."""

    def __init__(self) -> None:
        self.since = 0.0  # arrival of the first read that has no round yet
        self._unassigned: list[WaitingRead] = []
        self._unassigned_after_serial = 0
        self._open: list[ReadRound] = []
        self._ticks = 0  # since a round was last confirmed, while any is open
        self._confirmed: list[ReadRound] = []
        self._served_inputs = 0  # of the last round that was served
        self._served_index = 0

    def add(self, item: WaitingRead, after_serial: int) -> None:
        """Queue an item for the next round; it also waits for its client's last batch."""
        self._unassigned.append(item)
        if after_serial > self._unassigned_after_serial:
            self._unassigned_after_serial = after_serial

    def pop_latest(self, client: Client) -> list[WaitingRead]:
        """Remove and return the last reads without a round, if they are all the client's barriers."""
        first = len(self._unassigned) - client.barriers
        items = self._unassigned[first:]
        if first < 0 or not all(item[0] is client and item[4] != AWAITED_READ for item in items):
            return []
        del self._unassigned[first:]
        if first == 0:
            self._unassigned_after_serial = 0
        return items

    def ends_with(self, pipeline: Pipeline | None) -> bool:
        """Return whether the next round's last item is of this pipeline, and is not awaited."""
        if pipeline is None or not self._unassigned:
            return False
        last = self._unassigned[-1]
        return last[5] is pipeline and last[4] != AWAITED_READ

    def has_unassigned(self) -> bool:
        """Return whether there are reads that no round was started for."""
        return bool(self._unassigned)

    def has_open_round(self) -> bool:
        """Return whether reads wait for a quorum."""
        return bool(self._open)

    def is_late(self) -> bool:
        """Count a tick; return whether no open round has been confirmed for some ticks."""
        self._ticks = self._ticks + 1 if self._open else 0
        return self._ticks >= LATE_TICKS

    def covers(self, input_serial: int, applied_index: int) -> bool:
        """Return whether a round that began after this input arrived has been served."""
        return 0 < input_serial <= self._served_inputs and applied_index >= self._served_index

    def forget_served(self) -> None:
        """Make the served rounds cover nothing, because the replica may apply entries again."""
        self._served_inputs = 0

    def round_began(self, number: int, inputs: int) -> None:
        """Put all reads queued so far into this round."""
        self._open.append(
            ReadRound(number, inputs, self._unassigned, self._unassigned_after_serial, self.since)
        )
        self._unassigned = []
        self._unassigned_after_serial = 0

    def round_confirmed(self, number: int, read_index: int) -> None:
        """Confirm a round and all earlier ones, to be served once `read_index` is applied.

        The response to an earlier round may have been lost, and the reads must keep their order.
        """
        while self._open and self._open[0].number <= number:
            confirmed = self._open.pop(0)
            self._ticks = 0
            confirmed.read_index = read_index
            self._confirmed.append(confirmed)

    def pop_servable(self, applied_index: int, done_serial: int) -> ReadRound | None:
        """Remove and return the next round whose reads may be served now, if any."""
        if not self._confirmed:
            return None
        first = self._confirmed[0]
        if applied_index < first.read_index or done_serial < first.batch_serial:
            return None
        self._served_inputs, self._served_index = first.inputs, first.read_index
        return self._confirmed.pop(0)

    def items(self) -> list[WaitingRead]:
        """Return all reads, oldest rounds first."""
        rounds = self._confirmed + self._open
        return [item for round_ in rounds for item in round_.items] + self._unassigned

    def pop_all(self) -> list[WaitingRead]:
        """Remove and return all `items`."""
        items = self.items()
        self._confirmed.clear()
        self._open.clear()
        self._unassigned, self._unassigned_after_serial = [], 0
        return items
