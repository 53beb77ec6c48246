"""The Lua scripts that simulated clients run, and helpers to call them.

The scripts are nondeterministic: they write values derived from the clock, random numbers,
addresses and other per-node state. The last argument is the length of a busy loop between calls.
"""

from hashlib import sha1

from respkv.data.wire.run import Argv
from tests.simulation.checkers.scripts import AMOUNT_MAX, COUNT_MAX, MANY_CALLS

BUSY_LOOP = b"for _ = 1, ARGV[#ARGV] do end\n"
# The result has a fixed length; otherwise two runs of a seed would diverge.
NONDETERMINISTIC = b"""
local function anything()
  local time, numbers, order = redis.call('TIME'), {}, ''
  for number = 1, 4 do numbers[{}] = number end
  for _, number in pairs(numbers) do order = order .. number end
  return string.format(
    '%09d-%s-%06d-%s-%s-%08d', math.random(1e9) - 1, time[1], time[2], tostring({}):sub(-6), order, gcinfo()
  )
end
"""

RELEASE = b"""
if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0
"""
COUNT_UP = b"""
if tonumber(redis.call('GET', KEYS[1]) or 0) + ARGV[1] > %d then return -1 end
%breturn redis.call('INCRBY', KEYS[1], ARGV[1])
""" % (COUNT_MAX, BUSY_LOOP)
COUNT_ON = (
    b"""
local n = math.random(%d)
return {n, redis.call('INCRBY', KEYS[1], n)}
"""
    % AMOUNT_MAX
)
COUNT_MANY = b"""
local count
for _ = 1, %d do
  count = redis.call('INCR', KEYS[1])
  %bend
return count
""" % (MANY_CALLS, BUSY_LOOP)
MOVE = (
    b"""
local n = math.min(math.random(ARGV[1]), redis.call('GET', KEYS[1]) or 0)
local from = redis.call('DECRBY', KEYS[1], n)
%breturn {from, redis.call('INCRBY', KEYS[2], n)}
"""
    % BUSY_LOOP
)
READ_ACCOUNTS = (
    b"""
local n = redis.call('MGET', KEYS[1], KEYS[2])
%breturn {tonumber(n[1] or 0), tonumber(n[2] or 0)}
"""
    % BUSY_LOOP
)
WRITE = (
    NONDETERMINISTIC
    + b"""
redis.call('SADD', KEYS[2], ARGV[1]:sub(2))
local member, encoding = redis.call('SRANDMEMBER', KEYS[2]), redis.call('OBJECT', 'ENCODING', KEYS[2])
if redis.call('SCARD', KEYS[2]) > 4 then redis.call('SPOP', KEYS[2]) end
%blocal value = table.concat({ARGV[1], anything(), member, encoding}, ':')
redis.call('SET', KEYS[1], value)
return value
"""
    % BUSY_LOOP
)
WRITE_AND_FAIL = (
    b"""
redis.call('SET', KEYS[1], ARGV[1])
%bredis.call('LPUSH', KEYS[1], 'e')
redis.call('SET', KEYS[1], 'never')
"""
    % BUSY_LOOP
)
PUSH = (
    b"""
local side = math.random(2) == 1 and 'L' or 'R'
%breturn {side, redis.call(side .. 'PUSH', KEYS[1], ARGV[1])}
"""
    % BUSY_LOOP
)
TAKE = b"""
local taken = redis.call('BLMPOP', 0, 1, KEYS[1], math.random(2) == 1 and 'LEFT' or 'RIGHT')
return taken and taken[2][1]
"""
MARK = (
    NONDETERMINISTIC
    + b"""
redis.call('SET', KEYS[1], anything())
%bredis.call('PUBLISH', 'marks', KEYS[1])
redis.call('APPEND', KEYS[1], '.')
return redis.call('GET', KEYS[1])
"""
    % BUSY_LOOP
)
SOURCES = (
    *(RELEASE, COUNT_UP, COUNT_ON, COUNT_MANY, MOVE, READ_ACCOUNTS, WRITE, WRITE_AND_FAIL),
    *(PUSH, TAKE, MARK),
)

CALLS_MAX = 30  # the lowered limit on a script's writes; only the next two scripts exceed it
OVER_LIMIT = b"""
redis.call('RPUSH', KEYS[1], ARGV[1])
for at = 2, #KEYS do
  redis.call('DEL', KEYS[at])
  redis.call('RPUSH', KEYS[at], 'undone')
end
%bfor _ = 1, %d do redis.pcall('LSET', KEYS[1], -1, ARGV[1]) end
""" % (BUSY_LOOP, CALLS_MAX)
# It writes once, and then as often as ARGV[2] says, or else once for each element of KEYS[2].
SIZED = b"""
local count = tonumber(ARGV[2]) or redis.call('LLEN', KEYS[2])
redis.call('RPUSH', KEYS[1], ARGV[1])
%bfor _ = 1, count do redis.pcall('LSET', KEYS[1], -1, ARGV[1]) end
return {ARGV[1], count}
""" % (BUSY_LOOP,)
ECHO = BUSY_LOOP + b"return redis.call('ECHO', ARGV[1])"
CALL = BUSY_LOOP + b"return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2, #ARGV - 1))"


def name_of(source: bytes) -> bytes:
    """Return the SHA-1 by which EVALSHA names a script."""
    return sha1(source).hexdigest().encode()


def eval_of(source: bytes, keys: list[bytes], *arguments: bytes, command: bytes = b"EVAL") -> Argv:
    """Return an EVAL command with the script's source."""
    return [command, source, b"%d" % len(keys), *keys, *arguments]


def by_name(argv: Argv) -> Argv:
    """Convert an EVAL command into the equivalent EVALSHA."""
    return [argv[0].replace(b"EVAL", b"EVALSHA"), name_of(argv[1]), *argv[2:]]
