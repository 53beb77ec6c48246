"""Parses and formats the times and durations that the backup tools accept and print."""

import re
import time
from datetime import UTC, datetime, timedelta
from typing import Final

_UNIT_SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}
_TERM: Final = r"(\d{1,9}(?:\.\d+)?)([smhdw])"
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)


def now_ms() -> int:
    """Return this machine's Unix time."""
    return time.time_ns() // 1_000_000


def parse_duration(text: str) -> int:
    """Return the milliseconds of a duration such as `90s`, `1h30m` or `7d`.

    Raises:
        ValueError: the text is no duration.
    """
    if not re.fullmatch(f"(?:{_TERM})+", text):
        raise ValueError(f"'{text}' is not a duration; use s, m, h, d or w, as in 90m or 7d")
    terms = re.findall(_TERM, text)
    return round(1000 * sum([float(number) * _UNIT_SECONDS[unit] for number, unit in terms]))


def parse_time(text: str) -> tuple[int, str]:
    """Return the Unix milliseconds of an ISO 8601 or relative time, and how it was interpreted.

    Raises:
        ValueError: the text is no time.
    """
    try:
        if text.startswith("-"):
            time_ms, how = now_ms() - parse_duration(text[1:]), f"{text[1:]} before now"
        else:
            moment, how = datetime.fromisoformat(text), "in the given time zone"
            if moment.tzinfo is None:
                moment = moment.astimezone()
                how = f"in this machine's time zone, UTC{moment.isoformat()[-6:]}"
            time_ms = (moment - _EPOCH) // _MILLISECOND
        return time_ms, f"{text} is {format_time(time_ms)} ({how})"
    except (ValueError, OverflowError, OSError):
        raise ValueError(
            f"'{text}' is not a time; use ISO 8601, as in 2026-03-01T14:30:00Z, or a relative time, "
            "as in -15m"
        ) from None


def format_time(time_ms: int) -> str:
    """Return Unix milliseconds in ISO 8601, in UTC."""
    moment = _EPOCH + time_ms * _MILLISECOND
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def format_duration(duration_ms: int) -> str:
    """Return a duration in its largest fitting unit, such as `1.5 s` or `3.0 h`."""
    for unit, name in (("d", "days"), ("h", "h"), ("m", "min")):
        if duration_ms >= 2000 * _UNIT_SECONDS[unit]:
            return f"{duration_ms / 1000 / _UNIT_SECONDS[unit]:.1f} {name}"
    return f"{duration_ms / 1000:.1f} s"
