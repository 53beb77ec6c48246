"""The errors that redis-py raises, as text."""

from collections.abc import Callable

import redis


def error_of(call: Callable[[], object]) -> str:
    """Return the message of the redis-py error that a call raises, or an empty string."""
    try:
        call()
    except redis.RedisError as error:
        return str(error) or "?"
    return ""
