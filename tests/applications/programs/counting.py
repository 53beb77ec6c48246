"""Increments the key "counter" under a lock.

    python -m tests.applications.programs.counting redis-py|django PORT TIMES

Each increment is a read followed by a write, so the total is correct only if the lock excludes the
other instances of this program.
"""

import contextlib
import sys
from typing import Any

import redis
from django.conf import settings
from django.core.cache import cache

LOCK = {"timeout": 20, "sleep": 0.001}  # seconds; far more than an election takes


def plain_key(key: str, *_: object) -> str:
    """Return a Django cache key unchanged, without the usual prefix."""
    return key


def count(client: Any, times: int) -> None:
    """Increment with a redis-py client or Django's cache; both have `lock`, `get` and `set`."""
    for _ in range(times):
        # The leader may fail during the unlock script; the lock then expires.
        with contextlib.suppress(redis.exceptions.TryAgainError), client.lock("lock", **LOCK):
            client.set("counter", int(client.get("counter") or 0) + 1)


if __name__ == "__main__":
    how, port, times = sys.argv[1:]
    url = f"redis://127.0.0.1:{port}/0"
    backend = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url}
    settings.configure(CACHES={"default": {**backend, "KEY_FUNCTION": f"{__name__}.plain_key"}})
    count(cache if how == "django" else redis.Redis.from_url(url), int(times))
