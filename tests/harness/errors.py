"""The errors that redis-py raises, as text."""

from collections.abc import Callable

import redis


def error_of(call: Callable[[], object]) -> str:
    """Return the text of the error that a call ends with; empty for none."""
    try:
        call()
    except redis.RedisError as error:
        return str(error) or "?"
    return ""
