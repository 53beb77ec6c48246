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
    (b"redis-py(celery", (), 0.0, True),  # its result backend waits 120 s
    (b"redis-py", (8,), 4.5, False),
    (b"go-redis", (9, 22), 4.5, True),
    (b"go-redis", (), 2.7, True),
    (b"redis-client", (), 2.7, True),  # Sidekiq's timeout
)
# kombu, Celery's client, calls itself redis-py, but has no timeout. An error would end a worker,
# and make a producer resend its job. So its commands tell it apart.
_KOMBU_KEYS: Final = frozenset([b"unacked", b"unacked_index", b"unacked_mutex"])
_KOMBU_SEPARATOR: Final = b"\x06\x16"  # between a queue's name and a priority
_KOMBU_EVENTS: Final = b".celeryev/"  # in a channel's name
_KOMBU_FIELD: Final = b'"delivery_tag": "'
_KOMBU_FIELD_BYTES: Final = 256  # at the end of a job, within which that field stands


def deadline_of(call: Call, state: SessionState, failed_at: float, option_seconds: float) -> float:
    """Return when to give up on a client's oldest call, in a failure that began at this time."""
    deadline = max(failed_at, call.arrived_at) + (option_seconds or GIVE_UP_SECONDS)
    seconds, adds_blocking = _limit_of(state.library, state.library_version)
    if not option_seconds and any(map(_is_of_kombu, [*(state.transaction or [])[1:2], call])):
        return deadline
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


def _is_of_kombu(call: Call) -> bool:
    """Return whether a call is one that kombu sends."""
    name, argv = call.name, call.argv
    if name == b"MULTI":
        return call.following is not None and _has_kombu_key(call.following.argv[1:2])
    if name == b"PING":  # its health check, which anybody may repeat
        return call.following is None
    if name == b"BRPOP":
        return any([_KOMBU_SEPARATOR in key for key in argv])
    if name == b"LPUSH":
        return _KOMBU_FIELD in argv[-1][-_KOMBU_FIELD_BYTES:]
    if name == b"PUBLISH":
        return any([_KOMBU_EVENTS in channel for channel in argv[1:2]])
    return _has_kombu_key(argv[3:4] if name == b"EVALSHA" else argv[1:2])


def _has_kombu_key(keys: list[bytes]) -> bool:
    return any([key in _KOMBU_KEYS or key.startswith(b"_kombu.") for key in keys])


def _limit_of(library: bytes, version: bytes) -> tuple[float, bool]:
    """Return the last two columns of a library's row; without one, 0 seconds for no limit."""
    numbers = tuple([int(each[:9]) for each in version.split(b".")[:2] if each.isdigit()])
    for name, first_version, seconds, adds_blocking in _LIMITS:
        if library.lower().startswith(name) and numbers >= first_version:
            return seconds, adds_blocking
    return 0.0, True
