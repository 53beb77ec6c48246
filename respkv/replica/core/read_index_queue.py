"""Reads that wait for a quorum to confirm who leads, in rounds (ReadIndex, thesis section 6.4)."""

from typing import Final

from respkv.replica.batch import Item

LATE_TICKS: Final = 3  # a question to the leader, or its answer, may have been lost


class ReadRound:
    """Reads that share one confirmation."""

    def __init__(self, number: int, items: list[Item], batch_serial: int, since: float) -> None:
        self.number = number
        self.items = items
        self.since = since  # when the first came, by the clock of `Usage`
        self.batch_serial = batch_serial  # the clients' own earlier writes come first
        self.read_index = 0


class WaitingReads:
    """Reads without a round yet, then those of open rounds, then those of confirmed ones."""

    def __init__(self) -> None:
        self.since = 0.0  # when the first without a round came
        self._unasked: list[Item] = []
        self._unasked_after_serial = 0
        self._open: list[ReadRound] = []
        self._ticks = 0  # since a round was begun or confirmed
        self._confirmed: list[ReadRound] = []

    def add(self, item: Item, after_serial: int) -> None:
        """Queue an item for the next round; it also waits for its client's last batch."""
        self._unasked.append(item)
        if after_serial > self._unasked_after_serial:
            self._unasked_after_serial = after_serial

    def any_unasked(self) -> bool:
        """Return whether there are reads that no round was started for."""
        return bool(self._unasked)

    def is_late(self) -> bool:
        """Count a tick; return whether no open round has been confirmed for some ticks."""
        self._ticks = self._ticks + 1 if self._open else 0
        return self._ticks >= LATE_TICKS

    def round_began(self, number: int) -> None:
        """Put all reads queued so far into this round."""
        self._open.append(ReadRound(number, self._unasked, self._unasked_after_serial, self.since))
        self._unasked = []
        self._unasked_after_serial = 0

    def round_confirmed(self, number: int, read_index: int) -> None:
        """The reads of a round, and of all before it, may be served once `read_index` is applied.

        The answer to an earlier round may have been lost, and the reads keep their order.
        """
        while self._open and self._open[0].number <= number:
            confirmed = self._open.pop(0)
            self._ticks = 0
            confirmed.read_index = read_index
            self._confirmed.append(confirmed)

    def take_served(self, applied_index: int, done_serial: int) -> ReadRound | None:
        """Return the next round whose reads may be served now."""
        if not self._confirmed:
            return None
        first = self._confirmed[0]
        if applied_index < first.read_index or done_serial < first.batch_serial:
            return None
        return self._confirmed.pop(0)

    def take_all(self) -> list[Item]:
        """Remove and return all reads, oldest rounds first."""
        rounds = self._confirmed + self._open
        items = [item for round_ in rounds for item in round_.items] + self._unasked
        self._confirmed.clear()
        self._open.clear()
        self._unasked, self._unasked_after_serial = [], 0
        return items
