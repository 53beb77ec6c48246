"""A wave: its batches, how long it grows, and when the next one begins (see `replica/DESIGN.md`)."""

from collections.abc import Iterable
from typing import Final

from respkv.replication.replica.batch import Batch
from respkv.replication.replica.execution.speculation import Speculation
from respkv.replication.replica.runtime import Runtime

TURN_US_MAX: Final = 20_000  # a wave takes no further batch in this turn
WAVE_BYTES_MAX: Final = 8 << 20  # nor at all, once its entries are this large
PAUSE_DIVISOR: Final = 8  # the pause after a wave is this fraction of the wave's commit time
PAUSE_US_MIN: Final = 250  # the timer that ends a pause may take a millisecond
PAUSE_US_MAX: Final = 25_000


class Wave:
    """The batches that have run as the entries after the last applied one, oldest first.

    Only the last may still be executing. Only the methods of this class change its fields.
    """

    def __init__(self, runtime: Runtime) -> None:
        self.speculations: list[Speculation] = []
        self.is_growing = False  # batches may join the wave in this turn
        self.batches_left = 0  # of those that were waiting when it began
        self.announced: set[Batch] = set()  # BEGUN was sent for these, and ENDED not yet
        self.held_term = 0  # no batch runs in this term, as its leader is about to step down
        self.confirmed_ms = 0  # when the last committed wave was proposed
        self._runtime = runtime
        self._grows_until_us = 0
        self._proposed_us = 0
        self._paused_until_us = 0

    def __bool__(self) -> bool:
        return len(self.speculations) > 0

    def __len__(self) -> int:
        return len(self.speculations)

    def add(self, speculation: Speculation) -> None:
        self.speculations.append(speculation)

    def pop_oldest(self) -> Speculation:
        return self.speculations.pop(0)

    def pop_newest(self) -> None:
        self.speculations.pop()

    def discard(self) -> None:
        self.speculations = []

    def mark_announced(self, batch: Batch) -> None:
        self.announced.add(batch)

    def mark_ended(self, batch: Batch) -> None:
        self.announced.remove(batch)

    def forget_dropped(self, queued: Iterable[Batch]) -> None:
        """Forget the announced batches that have left the queue, as at a change of leader."""
        if self.announced:
            self.announced.intersection_update(queued)

    def begin_growth(self) -> None:
        """Let batches join the wave in this turn, unless it is large enough."""
        size = sum([each.batch.payload_bytes for each in self.speculations])
        self.is_growing = size < WAVE_BYTES_MAX
        self._grows_until_us = self._runtime.monotonic_us() + TURN_US_MAX

    def end_growth(self, batches_left: int) -> None:
        """Take no more batches in this turn, and at most `batches_left` in later ones."""
        self.is_growing, self.batches_left = False, max(batches_left, 0)

    def is_turn_over(self) -> bool:
        """Return whether the remaining batches must wait for the next turn."""
        return self.is_growing and self._runtime.monotonic_us() > self._grows_until_us

    def mark_proposed(self) -> None:
        """Note that the last batch has run: the commit time counts from now."""
        self._proposed_us = self._runtime.monotonic_us()

    def mark_committed(self, has_others: bool) -> None:
        """Begin the pause after a wave, unless it served the only client.

        The clients that the wave answers can then send their next commands in time for the next
        wave. Otherwise they would just miss it, and each command would take two commits.
        """
        now_us, self.confirmed_ms = self._runtime.monotonic_us(), self._proposed_us // 1000
        pause_us = min((now_us - self._proposed_us) // PAUSE_DIVISOR, PAUSE_US_MAX)
        self._paused_until_us = now_us + pause_us if has_others and pause_us >= PAUSE_US_MIN else 0

    def hold(self, term: int) -> None:
        """Let no further batch run in this term; 0 lifts that."""
        self.held_term = term

    def is_paused(self) -> bool:
        """Return whether the pause after the last wave still lasts."""
        if self._paused_until_us and self._runtime.monotonic_us() >= self._paused_until_us:
            self._paused_until_us = 0
        return self._paused_until_us != 0
