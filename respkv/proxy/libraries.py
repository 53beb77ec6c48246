"""When to give up: before a library's own timeout makes it send a command a second time."""

from typing import Final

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


def seconds_for(library: bytes, version: bytes) -> float:
    """Return how long after its arrival a command of this library must be answered; 0: no limit."""
    numbers = tuple([int(each[:9]) for each in version.split(b".")[:2] if each.isdigit()])
    for name, first_version, seconds in _LIMITS:
        if library.lower().startswith(name) and numbers >= first_version:
            return seconds
    return 0.0
