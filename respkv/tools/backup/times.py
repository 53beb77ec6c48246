"""Parses and formats the times and durations that the backup tools accept and print."""

import re
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Final

_UNIT_SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}
_TERM: Final = r"(\d{1,9}(?:\.\d+)?)([smhdw])"
# Seconds, milliseconds, microseconds or nanoseconds, since 2001. Other lengths may be dates.
_UNIX: Final = r"@?(\d{10}(?:\d{3}){0,3})(\.\d+)?"
_LAYOUTS: Final = (
    "%d %b %Y %H:%M:%S.%f",  # a server's log
    "%d %b %Y %H:%M:%S",
    "%a, %d %b %Y %H:%M:%S",  # HTTP, and date -R
    "%a %b %d %H:%M:%S %Y",  # date
    "%a %Y-%m-%d %H:%M:%S",  # systemd
    "%Y/%m/%d %H:%M:%S",
)
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_LAST_TIME_MS: Final = 253_402_300_799_999  # in the year 9999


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


def means_now(text: str) -> bool:
    """Return whether a time is the word for the present."""
    return text.strip().lower() == "now"


def parse_time(text: str) -> tuple[int, str]:
    """Return the Unix milliseconds of an absolute or relative time, and how it was interpreted.

    Raises:
        ValueError: the text is no time.
    """
    text = " ".join(text.split())
    try:
        if means_now(text):
            time_ms, how = now_ms(), "by this machine's clock"
        elif relative := re.fullmatch(r"(?:now ?)?-(.+)|(.+) ago", text):
            words = (relative[1] or relative[2]).replace(" ", "")
            span = re.sub(
                r"(second|sec|minute|min|hour|day|week)s?", lambda unit: unit[0][0], words
            )
            time_ms, how = now_ms() - parse_duration(span), f"{span} before now"
        elif unix := re.fullmatch(_UNIX, text):
            time_ms, how = int(Decimal(text.lstrip("@")).scaleb(13 - len(unix[1]))), "Unix time"
        else:
            moment, how = _parse_date(text), "in the given time zone"
            if moment.tzinfo is None:
                moment = moment.astimezone()
                how = f"in this machine's time zone, UTC{moment.isoformat()[-6:]}"
            time_ms = (moment - _EPOCH) // _MILLISECOND
        return time_ms, f"{text} is {format_time(time_ms)} ({how})"
    except ValueError, OverflowError, OSError:
        raise ValueError(
            f"'{text}' is not a time; use ISO 8601, as in 2026-03-01T14:30:00Z, a Unix time, now, or "
            "a relative time, as in -15m. A time zone must be UTC or an offset, as in +01:00"
        ) from None


def _parse_date(text: str) -> datetime:
    """Parse a date with a time. Zone names other than UTC and GMT are ambiguous, and refused."""
    text, names_utc = re.subn(r" ?\(?(?:UTC|GMT)\)?| Z$", "", text.upper())
    text = re.sub(r" (?=[+-]\d)", "", text)
    for layout in _LAYOUTS:
        for zone in ("", "%z"):
            with suppress(ValueError):
                text = datetime.strptime(text, layout + zone).isoformat()
    moment = datetime.fromisoformat(text)
    return moment.replace(tzinfo=UTC) if names_utc and moment.tzinfo is None else moment


def format_time(time_ms: int) -> str:
    """Return Unix milliseconds in ISO 8601, in UTC."""
    moment = _EPOCH + time_ms * _MILLISECOND
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def format_deadline(time_ms: int) -> str:
    """Like `format_time`, for a deadline, which may be too late for that."""
    return format_time(time_ms) if time_ms <= _LAST_TIME_MS else f"@{time_ms}"


def format_duration(duration_ms: int) -> str:
    """Return a duration in its largest fitting unit, such as `1.5 s` or `3.0 h`."""
    for unit, name in (("d", "days"), ("h", "h"), ("m", "min")):
        if duration_ms >= 2000 * _UNIT_SECONDS[unit]:
            return f"{duration_ms / 1000 / _UNIT_SECONDS[unit]:.1f} {name}"
    return f"{duration_ms / 1000:.1f} s"


def format_exact_duration(duration_ms: int) -> str:
    """Return a duration as `parse_duration` reads it, such as `90d` or `36h`."""
    for unit in "dhm":
        count, rest = divmod(duration_ms, 1000 * _UNIT_SECONDS[unit])
        if count and not rest:
            return f"{count}{unit}"
    return f"{Decimal(duration_ms) / 1000}s"
