"""The synthetic workloads. A *unit* is what an application sends at once, and then waits for."""

from collections.abc import Callable
from dataclasses import dataclass, field
from hashlib import sha1
from random import Random

from respkv.data.wire.run import Argv

Unit = list[Argv]

USERS = 20_000  # distinct sessions, rate limits and locks
CACHED = 100_000  # distinct cache keys
CACHE_TAGS = 1_000  # distinct hash tags of the cache keys in a cluster
QUEUES = 8
RELEASE = b"""if redis.call('get', KEYS[1]) == ARGV[1] then
    return redis.call('del', KEYS[1])
end
return 0"""
_RELEASE_SHA = sha1(RELEASE).hexdigest().encode()


@dataclass(frozen=True)
class Workload:
    """A kind of work: `unit` returns a client's next unit, given how many it has sent."""

    name: str
    unit: Callable[[Random, int], Unit]
    server_setup: Unit = field(default_factory=list)  # sent once to each server
    client_setup: Unit = field(default_factory=list)  # sent once on each connection
    server_cleanup: Unit = field(default_factory=list)  # undoes `server_setup`
    sharded_unit: Callable[[Random, int], Unit] | None = None  # if `unit` spans several slots


def _words(text: str) -> Unit:
    return [line.encode().split() for line in text.split(";")]


def _token(rng: Random) -> str:
    return f"{rng.getrandbits(128):032x}"


def _session(rng: Random, number: int) -> Unit:
    user = rng.randrange(USERS)
    key = f"session:{user}"
    choice = rng.random()
    if choice < 0.2:
        fields = f"user {user} token {_token(rng)} role member cart 0 seen {number}"
        return _words(f"HSET {key} {fields}; EXPIRE {key} 1800")
    if choice < 0.5:
        return _words(f"HGET {key} token; HSET {key} seen {number}; EXPIRE {key} 1800")
    return _words(f"HGETALL {key}; EXPIRE {key} 1800")


def _cache(rng: Random, _: int) -> Unit:
    return _cache_unit(rng, *[f"cache:{rng.randrange(CACHED)}" for _ in range(3)])


def _tagged_cache(rng: Random, _: int) -> Unit:
    prefix = f"cache:{{{rng.randrange(CACHE_TAGS)}}}"
    return _cache_unit(rng, *[f"{prefix}{rng.randrange(CACHED // CACHE_TAGS)}" for _ in range(3)])


def _cache_unit(rng: Random, one: str, two: str, three: str) -> Unit:
    choice = rng.random()
    if choice < 0.3:
        return _words(f"GET {one}; SET {one} {_token(rng) * 4} EX {rng.randrange(60, 3600)}")
    if choice < 0.5:
        return _words(f"MGET {one} {two} {three}; TTL {one}")
    return _words(f"GET {one}; EXISTS {two}")


def _rate_limit(rng: Random, number: int) -> Unit:
    key, now_ms = f"limit:{rng.randrange(USERS)}", 1_800_000_000_000 + number
    return _words(
        f"MULTI; ZREMRANGEBYSCORE {key} 0 {now_ms - 1000}; ZADD {key} {now_ms} {_token(rng)[:12]};"
        f"ZCARD {key}; PEXPIRE {key} 60000; EXEC"
    )


def _job(rng: Random, number: int) -> Unit:
    queue = f"{{queue{rng.randrange(QUEUES)}}}"
    job = f"{queue}:job:{rng.randrange(USERS // QUEUES)}"
    if number % 2:
        return _words(
            f"LMOVE {queue}:wait {queue}:active RIGHT LEFT; HGETALL {job};"
            f"HINCRBY {job} attempts 1; RPOP {queue}:active"
        )
    return _words(
        f"HSET {job} name send data {_token(rng)} attempts 0; LPUSH {queue}:wait {job};"
        f"XADD {queue}:events MAXLEN ~ 1000 * event added job {job}"
    )


def _redelivered_job(rng: Random, number: int) -> Unit:
    tag = f"{{{number // 2 % QUEUES}}}"
    if number % 2:
        return _words(f"BRPOP queue:{tag}urgent queue:{tag}default 2")
    job = _token(rng) * 6
    return _words(f"MULTI; SADD queues{tag} default; LPUSH queue:{tag}default {job}; EXEC")


def _lock(rng: Random, _: int) -> Unit:
    key, token = f"lock:{rng.randrange(USERS)}", _token(rng)
    return _words(f"SET {key} {token} NX PX 30000; EVALSHA {_RELEASE_SHA.decode()} 1 {key} {token}")


WORKLOADS = (
    Workload("sessions", _session),
    Workload("cache", _cache, sharded_unit=_tagged_cache),
    Workload(
        "cache as a restricted user",
        _cache,
        _words("ACL SETUSER app on >secret ~session:* ~cache:* %R~config:* +@all -@admin"),
        _words("AUTH app secret"),
        _words("ACL DELUSER app"),
        _tagged_cache,
    ),
    Workload("rate limiter", _rate_limit),
    Workload("job queue", _job),
    Workload("redelivered jobs", _redelivered_job),
    Workload("lock", _lock, [[b"SCRIPT", b"LOAD", RELEASE]]),
)
