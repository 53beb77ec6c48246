"""Injectable clock and random number generator, so that a log replays identically everywhere."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from mypy_extensions import u64  # wraps around when compiled; MASK does that when interpreted

MASK: Final = (1 << 64) - 1
_TIME_MAX_MS: Final = (1 << 63) - 1
GAMMA: Final = 0x9E3779B97F4A7C15
FIRST_MIXER: Final = 0xBF58476D1CE4E5B9
SECOND_MIXER: Final = 0x94D049BB133111EB


class Clock:
    """A node's source of time; the simulator substitutes a virtual clock."""

    def now_ms(self) -> int:
        """Return wall-clock time in Unix milliseconds; it may jump either way."""
        raise NotImplementedError

    def now_us(self) -> int:
        """Like `now_ms`, in microseconds."""
        return 1000 * self.now_ms()

    def monotonic_ms(self) -> int:
        """Return monotonic time in milliseconds, from an arbitrary origin."""
        raise NotImplementedError

    def fast_monotonic_ms(self) -> int:
        """Like `monotonic_ms`, but it may repeat its last result as the wall clock is set back."""
        return self.monotonic_ms()

    def work_ms(self) -> int:
        """Return a time by which to measure work. Unlike the others, it passes in the simulator."""
        return self.fast_monotonic_ms()


class TimeSlice:
    """The time for which some work may keep the event loop."""

    def __init__(self, clock: Clock, length_ms: int) -> None:
        self._clock = clock
        self._length_ms = length_ms
        self._began_ms = 0

    def begin(self) -> None:
        """Begin the slice now."""
        self._began_ms = self._clock.work_ms()

    def used_ms(self) -> int:
        """Return the time since `begin`."""
        return self._clock.work_ms() - self._began_ms

    def is_over(self) -> bool:
        """Return whether the work must pause."""
        return self.used_ms() >= self._length_ms


class RisingClock:
    """A partition's log time in microseconds, for TIME. Each reading is above the one before."""

    def __init__(self) -> None:
        self.source: Callable[[], int] | None = None  # the live time, or 0 if that is unknown
        self.source_ms: Callable[[], int] | None = None  # likewise in milliseconds, at less cost
        self._last_us = 0

    def read_us(self, command_ms: int, is_in_entry: bool) -> int:
        """Return the time of a command. In an entry it has the millisecond that expiry uses."""
        now_us = max(0 if self.source is None else self.source(), 1000 * command_ms)
        if is_in_entry:
            now_us = min(now_us, 1000 * command_ms + 999)
        self._last_us = max(now_us, self._last_us + 1)
        return self._last_us

    def begin_term(self, log_ms: int) -> None:
        """Go past the readings of earlier leaders, whose last entry has ended at `log_ms`."""
        self._last_us = max(self._last_us, 1000 * (log_ms + 2))  # they may spill into the next one


class Rng(Protocol):
    """A source of random integers."""

    def below(self, bound: int) -> int:
        """Return an integer in [0, bound)."""
        ...


class SeededRng:
    """SplitMix64 (Steele, Lea and Flood 2014): small, fast, the same on every machine."""

    def __init__(self, seed: int) -> None:
        self._state: u64 = seed & MASK

    def below(self, bound: int) -> int:
        """Return an integer in [0, bound); the modulo bias is below bound / 2**64."""
        self._state = (self._state + GAMMA) & MASK
        mixed = self._state
        mixed = ((mixed ^ (mixed >> 30)) * FIRST_MIXER) & MASK
        mixed = ((mixed ^ (mixed >> 27)) * SECOND_MIXER) & MASK
        number: int = mixed ^ (mixed >> 31)
        return number % bound


def shifted_ms(time_ms: int, by_ms: int) -> int:
    """Return the sum, clamped to signed 64 bits: clients may pass any time in that range."""
    if not by_ms:
        return time_ms
    return max(-_TIME_MAX_MS - 1, min(_TIME_MAX_MS, time_ms + by_ms))


def seed_of(term: int, index: int, position: int) -> int:
    """Return the RNG seed for the command at `position` of an entry, the same on all replicas."""
    of_term: u64 = term
    of_index: u64 = index
    of_position: u64 = position if position >= 0 else position & MASK
    return (
        of_term * 0xD6E8FEB86659FD93
        + of_index * 0xA0761D6478BD642F
        + of_position * 0xE7037ED1A0B428DB
    ) & MASK
