"""When to give up: before a library's own timeout makes it send a command a second time."""

from typing import Final

from respkv.proxy.calls import Call
from respkv.proxy.state import SessionState

GIVE_UP_SECONDS: Final = 30.0
# The beginning of LIB-NAME, the first version, a little less than the library's default timeout,
# and whether it adds a blocking call's timeout to that. The first row that applies counts.
#
# ioredis and Lettuce wait longer than the proxy, and Jedis and rueidis resend no write. Redisson
# does after 3 s, except for its locks, but it sends no LIB-NAME, and so needs the option.
_LIMITS: Final[tuple[tuple[bytes, tuple[int, ...], float, bool], ...]] = (
    (b"redis-py", (8,), 4.5, False),
    (b"go-redis", (9, 22), 4.5, True),
    (b"go-redis", (), 2.7, True),
    (b"redis-client", (), 2.7, True),  # Sidekiq's timeout
)


def deadline_of(call: Call, state: SessionState, failed_at: float, option_seconds: float) -> float:
    """Return when to give up on a client's oldest call, in a failure that began at this time."""
    deadline = max(failed_at, call.arrived_at) + (option_seconds or GIVE_UP_SECONDS)
    seconds, adds_blocking = _limit_of(state.library, state.library_version)
    limit = option_seconds or seconds
    if limit and call.timeout is not None and state.transaction is None:
        if call.timeout.seconds <= 0:
            return deadline
        # Whoever blocks for longer than the library's timeout has raised that.
        if adds_blocking or call.timeout.seconds >= limit:
            limit += call.timeout.seconds
    # A client that has already waited longer than its library's default has another timeout.
    if limit and call.arrived_at + limit > failed_at:
        return min(deadline, call.arrived_at + limit)
    return deadline


def _limit_of(library: bytes, version: bytes) -> tuple[float, bool]:
    """Return the last two columns of a library's row; without one, 0 seconds for no limit."""
    numbers = tuple([int(each[:9]) for each in version.split(b".")[:2] if each.isdigit()])
    for name, first_version, seconds, adds_blocking in _LIMITS:
        if library.lower().startswith(name) and numbers >= first_version:
            return seconds, adds_blocking
    return 0.0, True
