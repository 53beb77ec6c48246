"""After an undo, the calls that resemble the undone ones wait, and then run one at a time.

A call resembles them if it has every trait that the recently undone calls of its script share. So
a time or a worker's name stops to count at the second undo, while a queue's name stays. Nothing is
refused here: a wrong guess makes a call wait needlessly, or costs one more undo.
"""

from collections import deque
from itertools import combinations
from typing import Final, NamedTuple

from respkv.data.wire.run import Argv
from respkv.replication.replica.execution.undo import traits_of
from respkv.replication.replica.runtime import Runtime
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait

PAUSE_FACTOR: Final = 4  # so undone calls get a fifth of the time
UNDONE_MAX: Final = 16  # the calls that are remembered
SCRIPTS_MAX: Final = 2  # more count as one script, whose source has its arguments
TURNS_MAX: Final = 32  # without an undo, after which all calls go on
EARLY_FAILURES_MAX: Final = 2  # one may be the undo of a call that was already on its way
POLL_SECONDS: Final = 0.001  # for the end of a turn
PAUSE_POLL_SECONDS: Final = 0.05  # for a call that may have an early turn


class _Waiting(NamedTuple):
    session: Session
    wait: Wait
    traits: set[int]


class UndoPause:
    """The pause of one node. It ends when its time is over and no call waits."""

    def __init__(self, runtime: Runtime) -> None:
        self.patterns: list[set[int]] = []  # a call resembles one if it has all of its traits
        self._runtime = runtime
        self._undone: deque[list[int]] = deque(maxlen=UNDONE_MAX)  # their traits
        self._waiting: list[_Waiting] = []
        self._released: Session | None = None  # it has the turn until it is answered
        self._may_pass = False  # it has yet to pass the gate
        self._until_ms = 0  # the end of the pause
        self._turn_until_ms = 0  # the latest end of the turn
        self._early_below = 0  # a call with a lower likeness has a turn during the pause
        self._had_early_turn = False  # since the last undo
        self._early_failures = 0  # undos after such turns, during this pause
        self._turn_ms = self._turns = 0

    def add(self, cost_ms: int, traits: list[int]) -> None:
        """Begin or extend the pause, for an undone call that has taken this much time."""
        runtime = self._runtime
        if not self.patterns:
            runtime.call_later(POLL_SECONDS, self._advance)
        self._undone.append(traits)
        shared: dict[int, set[int]] = {}
        for each in self._undone:
            shared[each[0]] = shared.get(each[0], set(each)).intersection(each)
        self.patterns = list(shared.values())
        if len(shared) > SCRIPTS_MAX:
            self.patterns = [set(traits).intersection(*self.patterns)]
        # Without the random part, the same node would always have the first turn.
        pause_ms = PAUSE_FACTOR * cost_ms + runtime.rng.below(cost_ms // 2 + 1)
        self._early_failures += self._had_early_turn
        self._had_early_turn = False
        pairs = combinations(self._undone, 2) if self._early_failures < EARLY_FAILURES_MAX else ()
        self._early_below = max([len(set(one).intersection(two)) for one, two in pairs], default=0)
        self._until_ms = max(self._until_ms, runtime.monotonic_ms()) + pause_ms
        self._released, self._turn_until_ms, self._turn_ms, self._turns = None, 0, 2 * cost_ms, 0

    def applies(self, argv: Argv) -> bool:
        """Return whether a call of a script resembles those that were undone."""
        traits = set(traits_of(argv))
        return any([pattern <= traits for pattern in self.patterns])

    def hold(self, session: Session, argv: Argv) -> Wait | None:
        """Make the client of such a call wait, unless its turn has come."""
        if session is self._released and self._may_pass:
            self._may_pass = False
            return None
        wait = session.inbox.begin_wait(reasons.UNDO)
        self._waiting.append(_Waiting(session, wait, set(traits_of(argv))))
        return wait

    def _advance(self) -> None:
        now_ms, released = self._runtime.monotonic_ms(), self._released
        has_run = released and released.is_answered and (released.closing or not self._may_pass)
        if has_run or now_ms >= self._turn_until_ms:
            self._released, is_early = None, now_ms < self._until_ms
            self._waiting = [each for each in self._waiting if each.wait.is_pending]
            if not is_early:
                self._early_failures, self._had_early_turn = 0, False
                if not self._waiting or self._turns >= TURNS_MAX:
                    self._end()
                    return
            self._begin_turn(now_ms, is_early)
        left = min((self._until_ms - now_ms) / 1000, PAUSE_POLL_SECONDS)
        self._runtime.call_later(left if self._released is None else POLL_SECONDS, self._advance)

    def _begin_turn(self, now_ms: int, is_early: bool) -> None:
        """Release the call that is most likely to fit, or else the one that has waited longest."""
        first = min(self._waiting, key=self._likeness, default=None)
        self._turn_until_ms = 0
        if first is None or (is_early and self._likeness(first) >= self._early_below):
            return
        self._turns += not (is_early or first.session.has_closed)
        self._had_early_turn = is_early
        self._released, self._may_pass = first.session, True
        self._turn_until_ms = now_ms + self._turn_ms
        first.wait.end()

    def _likeness(self, waiting: _Waiting) -> int:
        return max([len(waiting.traits.intersection(each)) for each in self._undone])

    def _end(self) -> None:
        waiting, self._waiting, self._released, self.patterns = self._waiting, [], None, []
        self._undone.clear()
        for each in waiting:
            each.wait.end()
