"""How the tools read times, durations and IDs, and how they refuse malformed options."""

import time

import pytest

from respkv.tools.backup.times import format_time, now_ms, parse_duration, parse_time
from tests.tools.backup.tools import run


@pytest.mark.parametrize(
    ("text", "duration_ms"),
    [
        ("90s", 90_000),
        ("1h30m", 5_400_000),
        ("0.5s", 500),
        ("7d", 604_800_000),
        ("1w", 604_800_000),
    ],
)
def test_a_duration_is_a_sum_of_numbers_with_units(text, duration_ms):
    assert parse_duration(text) == duration_ms


@pytest.mark.parametrize("text", ["2026-03-01T14:30:00.250Z", "2026-03-01 16:30:00.2509+02:00"])
def test_a_time_with_a_zone_is_exact_to_the_millisecond(text):
    time_ms, reading = parse_time(text)
    assert format_time(time_ms) == "2026-03-01T14:30:00.250Z"
    assert reading == f"{text} is 2026-03-01T14:30:00.250Z (in the given time zone)"


@pytest.mark.parametrize(
    "text",
    [
        "2026-03-01 14:30:00 UTC", " 2026-03-01t14:30z\r\n", "2026-03-01 15:30:00 +0100",
        "2026-03-01 15:30 UTC+01:00", "2026-03-01 14:30:00 +0000 UTC", "1772375400",
        "@1772375400.000", "1772375400000", "1772375400000000", "Sun Mar  1 14:30:00 UTC 2026",
        "Sun, 01 Mar 2026 14:30:00 GMT", "01 Mar 2026 14:30:00.000 utc", "Sun 2026-03-01 14:30:00 UTC",
    ],
)  # fmt: skip
def test_times_are_read_as_people_and_programs_write_them(text):
    assert format_time(parse_time(text)[0]) == "2026-03-01T14:30:00.000Z"


@pytest.mark.parametrize(
    ("text", "ago_ms"), [("Now", 0), ("now-1s", 1000), ("2 minutes ago", 120_000)]
)
def test_relative_times_may_be_words(text, ago_ms):
    assert now_ms() <= parse_time(text)[0] + ago_ms <= now_ms()


def test_a_time_without_a_zone_is_local():
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "IST-5:30")
            time.tzset()
            reading = parse_time("2026-03-01T14:30")[1]
    finally:
        time.tzset()
    assert "is 2026-03-01T09:00:00.000Z (in this machine's time zone, UTC+05:30)" in reading


def test_a_relative_time_counts_back_from_now():
    before_ms = now_ms()
    time_ms, reading = parse_time("-15m")
    assert before_ms <= time_ms + 900_000 <= now_ms()
    assert "15m before now" in reading


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        *[
            (f"restore url --at {text}", "is not a time; use ISO 8601")
            for text in ("yesterday", "15m", "-15", "2026-13-01", "14:30", "-999999999w")
        ],
        *[(f"restore url --before {text}", "is not the ID") for text in ("7", "0-1", "a-1-0")],
        *[(f"backup prune url --keep {text}", "is not a duration") for text in ("7", "1y", "h")],
        ("backup log url --since noon", "is not a time"),
        ("backup prune url", "state what to keep"),
        ("backup prune url --keep-last 0", "at least 1"),
        ("restore url --at -1m --before 0-1-0", "not allowed with"),
        ("restore", "give either the URL of a backup, or --from-dir"),
        ("restore url --from-dir data", "give either the URL of a backup, or --from-dir"),
        ("restore url --keep-existing", "requires --match"),
        ("restore url --key user:1", "use --match"),
    ],
)
def test_malformed_options_are_named(arguments, message):
    result = run(*arguments.split())
    assert result.status == 2
    assert message in result.err
