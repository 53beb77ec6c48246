"""How far `advance_time` has moved the clocks of a server or cluster."""

from datetime import timedelta
from typing import Final, NamedTuple

YEARS_MAX: Final = 100
_SECONDS_MAX: Final = YEARS_MAX * 366 * 86_400


class TimeShift(NamedTuple):
    """Totals, so that a node which has missed some advances needs only the last value."""

    elapsed_ms: int = 0  # added to log time, so it never decreases
    wall_ms: int = 0  # added to the wall clock; `restore_time` sets it back to 0

    def advanced(self, ms: int) -> "TimeShift":
        """Return the shift after one more advance; raise ValueError if that is too large."""
        if self.wall_ms + ms > 1000 * _SECONDS_MAX:
            raise ValueError(f"time can advance by at most {YEARS_MAX} years in all")
        return TimeShift(self.elapsed_ms + ms, self.wall_ms + ms)


def duration_ms(seconds: float | timedelta) -> int:
    """Check the argument of `advance_time`, and round it to milliseconds."""
    if isinstance(seconds, timedelta):
        seconds = seconds.total_seconds()
    try:
        is_in_range = 0 <= seconds <= _SECONDS_MAX
    except TypeError:
        raise TypeError(f"expected seconds or a timedelta, not {seconds!r}") from None
    if not is_in_range:
        raise ValueError(
            f"cannot advance by {seconds} s: time only moves forward, by at most {YEARS_MAX} years"
        )
    return round(1000 * seconds)
