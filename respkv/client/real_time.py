"""A clock for timeouts that keeps running while a test has frozen the time of its process."""

import time


def real_seconds() -> float:
    """Return monotonic time. freezegun replaces `time.monotonic`, but not `clock_gettime`."""
    if hasattr(time, "clock_gettime"):
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()
