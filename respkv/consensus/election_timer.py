"""The election timer of one voter, and the lease promise that can delay it."""

from typing import Final

from respkv.clock import Chance

TICK_MS: Final = 100
ELECTION_TIMEOUT_TICKS: Final = 6  # the default and the minimum
# How long a voter refuses to elect anybody after it has acknowledged a lease. A leader computes its
# lease from this number, so it must be the same on every node, whatever their election timeouts.
PROMISE_TICKS: Final = 6


class ElectionTimer:
    """Counts ticks since this member heard from a leader; on a leader, since its last check-quorum.

    The timer expires after a random time between `timeout_ticks` and twice that. A voter that knows
    no leader and awaits no election result uses the minimum instead: its next step is a pre-vote,
    which disturbs no live leader, so a longer wait would only prolong an outage.

    `promised`: the voter may have made a promise before a restart and no longer knows of it, so it
    starts out bound.
    """

    def __init__(self, chance: Chance, promised: bool) -> None:
        self.timeout_ticks = ELECTION_TIMEOUT_TICKS
        self._chance = chance
        self._elapsed_ticks = 0
        self._due_ticks = 0
        self._is_leaderless = True
        self._since_promise_ticks = 0 if promised else PROMISE_TICKS
        self.draw(leaderless=True)

    def set_timeout(self, ticks: int) -> None:
        """Change the election timeout; a change restarts the timer."""
        if ticks != self.timeout_ticks:
            self.timeout_ticks = ticks
            self.draw(self._is_leaderless)

    def tick(self) -> None:
        """One heartbeat interval has passed."""
        self._elapsed_ticks += 1
        self._since_promise_ticks += 1

    def restart(self) -> None:
        """Start counting from zero, with the same timeout."""
        self._elapsed_ticks = 0

    def draw(self, leaderless: bool = False) -> None:
        """Start counting from zero, with a new random timeout, which avoids split votes."""
        self._elapsed_ticks = 0
        self._is_leaderless = leaderless
        shortest = ELECTION_TIMEOUT_TICKS if leaderless else self.timeout_ticks
        self._due_ticks = shortest + self._chance.below(shortest + 1)

    def expire_in_turn(self, turn: int) -> None:
        """Let the timeout end soon, later for a higher `turn`; promises stay in force."""
        self._elapsed_ticks = self.timeout_ticks
        self._due_ticks = self.timeout_ticks + 1 + 2 * turn

    def promise(self) -> None:
        """Elect nobody for `PROMISE_TICKS`; a leader's lease may rely on this."""
        self._since_promise_ticks = 0

    def has_promised(self) -> bool:
        """Whether the lease of some leader, of any term, may still rely on this voter."""
        return self._since_promise_ticks < PROMISE_TICKS

    def heard_lately(self) -> bool:
        """Whether less than the election timeout has passed."""
        return self._elapsed_ticks < self.timeout_ticks

    def is_due(self) -> bool:
        """Whether it is time to campaign."""
        return self._elapsed_ticks >= self._due_ticks and not self.has_promised()
