"""Decides how long a wave grows, and when the next one begins (see `replica/DESIGN.md`)."""

from typing import Final

from respkv.replica.apply.speculation import Speculation
from respkv.replica.runtime import Runtime

TURN_US_MAX: Final = 20_000  # a wave takes no further batch in this turn
WAVE_BYTES_MAX: Final = 8 << 20  # nor at all, once its entries are this large
PAUSE_DIVISOR: Final = 8  # the pause after a wave is this fraction of the wave's commit time
PAUSE_US_MIN: Final = 250  # the timer that ends a pause may take a millisecond
PAUSE_US_MAX: Final = 25_000


class WaveTiming:
    """The limits of one leader's wave, and the pause after it."""

    def __init__(self, runtime: Runtime) -> None:
        self.is_growing = False  # batches may join the wave in this turn
        self.batches_left = 0  # of those that were waiting when it began
        self._runtime = runtime
        self._grows_until_us = 0
        self._paused_until_us = 0

    def begin_growth(self, wave: list[Speculation]) -> None:
        """Let batches join the wave in this turn, unless it is large enough."""
        self.is_growing = sum([each.batch.payload_bytes for each in wave]) < WAVE_BYTES_MAX
        self._grows_until_us = self._runtime.monotonic_us() + TURN_US_MAX

    def is_turn_over(self) -> bool:
        """Return whether the remaining batches must wait for the next turn."""
        return self.is_growing and self._runtime.monotonic_us() > self._grows_until_us

    def committed(self, proposed_us: int, has_others: bool) -> None:
        """Begin the pause after a wave, unless it served the only client.

        The clients that the wave answers can then send their next commands in time for the next
        wave. Otherwise they would just miss it, and each command would take two commits.
        """
        now_us = self._runtime.monotonic_us()
        pause_us = min((now_us - proposed_us) // PAUSE_DIVISOR, PAUSE_US_MAX)
        self._paused_until_us = now_us + pause_us if has_others and pause_us >= PAUSE_US_MIN else 0

    def is_paused(self) -> bool:
        """Return whether the pause after the last wave still lasts."""
        if self._paused_until_us and self._runtime.monotonic_us() >= self._paused_until_us:
            self._paused_until_us = 0
        return self._paused_until_us != 0
