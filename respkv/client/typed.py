"""redis-py's synchronous clients, as return types.

redis-py does not annotate `__enter__`, so mypy would see `Any` after `with ... as client`.
"""

from typing import TYPE_CHECKING, Self

import redis

if TYPE_CHECKING:

    class Redis(redis.Redis):
        """A `redis.Redis`."""

        def __enter__(self) -> Self: ...

    class RedisCluster(redis.RedisCluster):
        """A `redis.RedisCluster`."""

        def __enter__(self) -> Self: ...

else:
    Redis, RedisCluster = redis.Redis, redis.RedisCluster
