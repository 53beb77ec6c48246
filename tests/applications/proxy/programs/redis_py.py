"""The driver for redis-py. Unlike `from_url`, its constructor makes a client that resends."""

import sys

import redis

from tests.applications.proxy.programs.driver import serve

host, port = sys.argv[3].split(":")
client = redis.Redis(host, int(port))
push = client.register_script("return redis.call('RPUSH', KEYS[1], ARGV[1])")


def pipeline(key: str, value: str) -> int:
    return client.pipeline(transaction=False).llen(key).rpush(key, value).execute()[0] + 1


serve(
    push=client.rpush,
    pipeline=pipeline,
    transaction=lambda key, value: client.pipeline().rpush(key, value).llen(key).execute()[1],
    script=lambda key, value: push([key], [value]),
    # With BLMOVE, the proxy cannot return the element of a call that redis-py has repeated.
    pop=lambda key, seconds: int(client.blmove(key, "moved", int(seconds)) or 0),
)
