"""Reads that wait for a quorum to confirm the leader (ReadIndex, Raft thesis section 6.4)."""

from typing import Final

from respkv.replication.replica.client import Item

LATE_TICKS: Final = 3  # after this, a ReadIndex request or its response is presumed lost


class ReadRound:
    """The reads that share one ReadIndex confirmation."""

    def __init__(
        self, number: int, inputs: int, items: list[Item], batch_serial: int, since: float
    ) -> None:
        self.number = number
        self.inputs = inputs  # `Runtime.inputs` when the round began
        self.items = items
        self.since = since  # arrival of the first read, by the clock of `CommandStats`
        self.batch_serial = batch_serial  # the clients' own earlier writes come first
        self.read_index = 0

    def count_reads(self) -> int:
        """Return the number of commands that read the keyspace."""
        return sum([len(item.argvs) for item in self.items if item.awaits_round])


class ReadIndexQueue:
    """A FIFO of reads in three stages: no round yet, round open, round confirmed.

    A read that has moved into a batch stays in its round, where it is skipped.
    """

    def __init__(self) -> None:
        self.since = 0.0  # arrival of the first read that has no round yet
        self._unassigned: list[Item] = []
        self._unassigned_after_serial = 0
        self._open: list[ReadRound] = []
        self._ticks = 0  # since a round was last confirmed, while any is open
        self._confirmed: list[ReadRound] = []
        self._served_inputs = 0  # of the last round that was served
        self._served_index = 0

    def add(self, item: Item, after_serial: int) -> None:
        """Queue an item for the next round; it also waits for its client's last batch."""
        self._unassigned.append(item)
        if after_serial > self._unassigned_after_serial:
            self._unassigned_after_serial = after_serial

    def drop_moved(self) -> None:
        """Forget the last reads without a round if they have moved, so that none starts for them."""
        unassigned = self._unassigned
        while unassigned and not unassigned[-1].awaits_round:
            unassigned.pop()
        if not unassigned:
            self._unassigned_after_serial = 0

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

    def items(self) -> list[Item]:
        """Return all reads, oldest rounds first."""
        items = [item for round_ in self._confirmed + self._open for item in round_.items]
        return [item for item in items + self._unassigned if item.awaits_round]

    def pop_all(self) -> list[Item]:
        """Remove and return all `items`."""
        items = self.items()
        self._confirmed.clear()
        self._open.clear()
        self._unassigned, self._unassigned_after_serial = [], 0
        return items
