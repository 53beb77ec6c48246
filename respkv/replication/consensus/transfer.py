"""A leader's transfer of its leadership (thesis 3.10); DESIGN.md has the steps."""

from collections.abc import Callable
from typing import Final

IDLE: Final = 0
CATCHING_UP: Final = 1  # the target lacks entries, a follower has a lease, or the caller prepares
# From here on nothing is appended: the target wins only if its log is not shorter than the others'.
DRAINING: Final = 2  # TIMEOUT_NOW is due, once the entries in flight allow it
ELECTING: Final = 3  # TIMEOUT_NOW is sent

DRAIN_TICKS_MAX: Final = 3  # how long DRAINING waits for the entries in flight


class Transfer:
    """The state of the current transfer, and what the caller requires of each one."""

    def __init__(self) -> None:
        self.state: int = IDLE  # any other only on a leader
        self.target = 0  # set exactly while CATCHING_UP or DRAINING
        self.declined: list[int] = []  # followers that have declined
        self.count = 0  # of the TIMEOUT_NOW messages that this member has sent
        self.last_term = 0  # in which it has sent one
        self._ticks = 0  # since the last progress
        self._prepare: Callable[[], bool] | None = None
        self._awaits_commits = False

    # --- for Raft's caller ---------------------------------------------------------------------

    def prepare_with(self, prepare: Callable[[], bool] | None) -> None:
        """Call `prepare` once a target has caught up, and again until it returns True."""
        self._prepare = prepare

    def await_commits(self, is_wanted: bool) -> None:
        """Set whether the caller must act on its entries before a successor does."""
        self._awaits_commits = is_wanted

    def forget_declines(self) -> None:
        """Empty `declined`."""
        self.declined.clear()

    # --- for Raft ------------------------------------------------------------------------------

    def begin(self, target: int) -> None:
        """IDLE becomes CATCHING_UP, or that state gets another target."""
        if self.state <= CATCHING_UP:
            self.state, self.target, self._ticks = CATCHING_UP, target, 0

    def postpone(self) -> None:
        """Stay in CATCHING_UP for a reason that ends by itself, without timing out."""
        self._ticks = 0

    def drain(self, withholds_notices: bool, has_uncommitted: bool) -> bool:
        """Go on to DRAINING, as the target has caught up; return whether to send TIMEOUT_NOW."""
        prepare = self._prepare
        if self.state == CATCHING_UP and prepare is not None and not prepare():
            self.postpone()
            return False
        self.state = DRAINING
        is_in_flight = withholds_notices or (self._awaits_commits and has_uncommitted)
        return not is_in_flight or self._ticks >= DRAIN_TICKS_MAX

    def begin_election(self, term: int) -> None:
        """DRAINING becomes ELECTING."""
        self.state, self.target, self._ticks = ELECTING, 0, 0
        self.last_term = term
        self.count += 1

    def decline(self, peer: int) -> None:
        """Resume appending. A late refusal of an earlier transfer leaves this one its target."""
        self.state = CATCHING_UP if self.target else IDLE
        self.declined.append(peer)

    def tick(self, timeout_ticks: int) -> None:
        """Abandon a transfer that has made no progress for an election timeout."""
        self._ticks += 1
        if self._ticks >= timeout_ticks:
            self.end()

    def end(self) -> None:
        """Any state becomes IDLE."""
        self.state, self.target = IDLE, 0
