"""A leader's read rounds: one exchange of heartbeats proves that it still leads (thesis 6.4)."""


class ReadRounds:
    """Rounds are numbered; when a quorum acknowledges one, all earlier ones are confirmed too."""

    def __init__(self) -> None:
        self.last = 0  # number of the latest round
        # Start of the latest round whose quorum has promised to elect nobody else for now; 0: none.
        self.lease_from_ms = 0
        self.may_lease = True  # False: in this term an election may come at any time
        self._open: list[tuple[int, int, int]] = []  # (round, read index, when it began)

    def begin_term(self) -> None:
        """This member has been elected."""
        self._open = []
        self.may_lease = True

    def end_term(self) -> None:
        """This member no longer leads."""
        self._open = []
        self.lease_from_ms = 0

    def give_lease_up(self) -> None:
        """Have no lease for the rest of the term: a follower was told to stand for election."""
        self.may_lease = False
        self.lease_from_ms = 0

    def begin(self, read_index: int, now_ms: int) -> int:
        """Open a round and return its number; `now_ms` 0: it renews no lease."""
        self.last += 1
        self._open.append((self.last, read_index, now_ms))
        return self.last

    def any_open(self) -> bool:
        """Return whether a round waits for its quorum."""
        return bool(self._open)

    def closes(self, confirmed: int) -> bool:
        """Return whether a round up to `confirmed` is still open."""
        return bool(self._open) and self._open[0][0] <= confirmed

    def close(self, confirmed: int, leased: int) -> list[tuple[int, int]]:
        """Return (round, read index) up to `confirmed`; rounds up to `leased` renew the lease."""
        closed: list[tuple[int, int]] = []
        while self.closes(confirmed):
            number, read_index, began_ms = self._open.pop(0)
            closed.append((number, read_index))
            if number <= leased and began_ms:
                self.lease_from_ms = began_ms
        return closed
