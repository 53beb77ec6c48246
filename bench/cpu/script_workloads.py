"""Workloads that spend their time in Lua's libraries, modelled on the scripts of real programs."""

import json
from hashlib import sha1
from random import Random
from typing import Final

from bench.applications.workloads import Unit, Workload

SEARCHED_JOBS: Final = 200
SEARCHED_JOB_BYTES: Final = 660

# As Laravel does: count an attempt inside the job's JSON, and reserve that copy.
POP: Final = b"""
local job = redis.call('LPOP', KEYS[1])
local fields = cjson.decode(job)
fields.attempts = fields.attempts + 1
local reserved = cjson.encode(fields)
redis.call('ZADD', KEYS[2], ARGV[1], reserved)
return {job, reserved}
"""
# As sidekiq-unique-jobs does: search a queue for a digest, a page at a time.
SEARCH: Final = b"""
for first = 0, redis.call('LLEN', KEYS[1]) - 1, 50 do
  for position, job in ipairs(redis.call('LRANGE', KEYS[1], first, first + 49)) do
    if string.find(job, ARGV[1]) then return first + position end
  end
end
"""
# As Sentry does: a count-min sketch, with MurmurHash3 in Lua.
SKETCH: Final = b"""
local function times(a, b)
  return bit.tobit(bit.band(a, 0xffff) * b + bit.lshift(bit.band(bit.rshift(a, 16) * b, 0xffff), 16))
end
local function murmur(text, hash)
  for at = 1, #text - 3, 4 do
    local word = times(bit.rol(times(struct.unpack('<I4', text, at), 0xcc9e2d51), 15), 0x1b873593)
    hash = bit.rol(bit.bxor(hash, word), 13) * 5 + 0xe6546b64
  end
  hash = bit.bxor(hash, #text)
  hash = times(bit.bxor(hash, bit.rshift(hash, 16)), 0x85ebca6b)
  hash = times(bit.bxor(hash, bit.rshift(hash, 13)), 0xc2b2ae35)
  return bit.bxor(hash, bit.rshift(hash, 16))
end
local estimates = {}
for position, item in ipairs(ARGV) do
  local least = math.huge
  for row = 1, 3 do
    local cell = struct.pack('>HH', row, murmur(item, row) % 32)
    least = math.min(least, redis.call('HINCRBY', KEYS[1], cell, 1))
  end
  estimates[position] = least
end
return estimates
"""


def _evalsha(source: bytes, *words: bytes) -> list[bytes]:
    return [b"EVALSHA", sha1(source).hexdigest().encode(), *words]


def _hex(rng: Random, digits: int) -> str:
    return rng.randbytes(digits // 2).hex()


def _php_job(rng: Random, size_bytes: int) -> bytes:
    """Return a job whose command is a serialized PHP object, so that its JSON has many escapes."""
    rows = [
        f'i:{number};a:3:{{s:2:"id";i:{rng.randrange(10**6)};s:3:"url";s:44:"https://example.com/'
        f'{_hex(rng, 24)}";s:4:"note";s:40:"Please deliver this order before Friday.";}}'
        for number in range(size_bytes // 165)
    ]
    command = f'O:15:"App\\Jobs\\Export":1:{{s:4:"rows";a:{len(rows)}:{{{"".join(rows)}}}}}'
    job = {
        "uuid": "-".join(_hex(rng, digits) for digits in (8, 4, 4, 4, 12)),
        "job": "Illuminate\\Queue\\CallQueuedHandler@call",
        **dict.fromkeys(["maxTries", "maxExceptions", "backoff", "timeout", "retryUntil"]),
        "data": {"commandName": "App\\Jobs\\Export", "command": command},
        "id": _hex(rng, 32),
        "attempts": 0,
    }
    return json.dumps(job, separators=(",", ":")).replace("/", "\\/").encode()


def _pop(kilobytes: int) -> Workload:
    def unit(rng: Random, number: int) -> Unit:
        return [
            [b"RPUSH", b"queue", _php_job(rng, 1000 * kilobytes)],
            _evalsha(POP, b"2", b"queue", b"reserved", b"%d" % number),
            [b"ZREMRANGEBYRANK", b"reserved", b"0", b"-1"],
        ]

    return Workload(f"pop a JSON job of {kilobytes} KB", unit, [[b"SCRIPT", b"LOAD", POP]])


def _searched_job(rng: Random) -> bytes:
    job = {"class": "Report", "jid": _hex(rng, 24), "lock_digest": f"uniquejobs:{_hex(rng, 32)}"}
    words = " ".join(rng.choices(["monthly", "usage", "report", "for", "account"], k=150))
    return json.dumps(job | {"args": words}).encode()[: SEARCHED_JOB_BYTES - 2] + b'"}'


def _search(rng: Random, _: int) -> Unit:
    return [_evalsha(SEARCH, b"1", b"queue", f"uniquejobs:{_hex(rng, 32)}".encode())]


def _sketch(rng: Random, _: int) -> Unit:
    return [_evalsha(SKETCH, b"1", b"sketch", *[_hex(rng, 32).encode() for _ in range(4)])]


_SEARCHED: Final = [_searched_job(Random(number)) for number in range(SEARCHED_JOBS)]
SCRIPT_WORKLOADS: Final = (
    _pop(5),
    _pop(50),
    Workload(
        f"string.find in {SEARCHED_JOBS} jobs of {SEARCHED_JOB_BYTES} bytes",
        _search,
        [[b"SCRIPT", b"LOAD", SEARCH], [b"RPUSH", b"queue", *_SEARCHED]],
    ),
    Workload("sketch with bit and struct", _sketch, [[b"SCRIPT", b"LOAD", SKETCH]]),
)
