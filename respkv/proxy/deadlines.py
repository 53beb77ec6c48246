"""When to give up: before a library's own timeout makes it send a command a second time."""

from typing import Final

from respkv.proxy.calls import Call
from respkv.proxy.state import SessionState

GIVE_UP_SECONDS: Final = 30.0
# The beginning of LIB-NAME, the first version, and a little less than the library's default
# timeout; 0 if it has none. The first row that applies counts.
_LIMITS: Final[tuple[tuple[bytes, tuple[int, ...], float], ...]] = (
    (b"redis-py", (8,), 4.5),
    (b"go-redis", (9, 22), 4.5),
    (b"go-redis", (), 2.7),
    (b"redis-client", (), 2.7),  # Sidekiq's timeout
    (b"redisson", (), 2.7),
)


def deadline_of(call: Call, state: SessionState, failed_at: float, option_seconds: float) -> float:
    """Return when to give up on a client's oldest call, in a failure that began at this time."""
    deadline = max(failed_at, call.arrived_at) + (option_seconds or GIVE_UP_SECONDS)
    limit = option_seconds or _seconds_for(state.library, state.library_version)
    if call.timeout is not None and state.transaction is None:
        limit = limit + call.timeout.seconds if limit and call.timeout.seconds > 0 else 0.0
    # A client that has already waited longer than its library's default has another timeout.
    if limit and call.arrived_at + limit > failed_at:
        return min(deadline, call.arrived_at + limit)
    return deadline


def _seconds_for(library: bytes, version: bytes) -> float:
    """Return how long after its arrival a command of this library must be answered; 0: no limit."""
    numbers = tuple([int(each[:9]) for each in version.split(b".")[:2] if each.isdigit()])
    for name, first_version, seconds in _LIMITS:
        if library.lower().startswith(name) and numbers >= first_version:
            return seconds
    return 0.0
