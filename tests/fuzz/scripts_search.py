"""Fuzzes the Lua API for calls that crash or hang the process.

Scripts generated from a seed call every reachable function, with odd arguments and with the results
of earlier calls. They run in a child process, which kills any script that runs too long.

    python -m tests fuzz-scripts --calls 1000000 --seed 1
"""

import random
import sys
from collections.abc import Iterator
from typing import Final

from tests.data.commands.reference import Ours
from tests.fuzz.crash_search import ChildSearch

CALLS_PER_SCRIPT: Final = 50
TIME_CHECKS_MAX: Final = 200  # a script is killed after this many time checks

LIST_FUNCTIONS: Final = b"""
local names = {}
for name, member in pairs(_G) do
  if type(member) == 'function' then
    names[#names + 1] = name
  elseif type(member) == 'table' and name ~= '_G' and name ~= 'KEYS' and name ~= 'ARGV' then
    for inner, value in pairs(member) do
      if type(value) == 'function' then
        names[#names + 1] = name .. '.' .. inner
      end
    end
  end
end
table.sort(names)
return names
"""
BEGIN: Final = """
local v, n, leaked = {}, 0, nil
local own = {1, 2, 3, x = 'y'}
own.own = own
local deep = {}
for i = 1, 300 do deep = {deep, deep} end
local function keep(ok, ...)
  for i = 1, math.min(select('#', ...), 3) do
    n = n % 30 + 1
    local value = (select(i, ...))
    v[n] = value
    if type(value) == 'userdata' and value ~= cjson.null
      or type(value) == 'string' and #value < 1000 and value:lower():find('python', 1, true) then
      leaked = leaked or tostring(value)
    end
  end
end
local function call(f, ...)
  if f ~= nil then keep(pcall(f, ...)) end
end
"""
VALUES: Final = (
    *("0", "1", "-1", "2", "3", "7", "0.5", "-1.5", "255", "256", "8000", "1e5", "1e7", "2^31", "-2^31", "2^31-1"),
    *("2^32", "2^53", "2^63", "-2^63", "2^64", "1e300", "-1e300", "1/0", "-1/0", "0/0", "-0", "nil", "true", "false"),
    *("''", "'a'", "'abc'", "'\\0'", "'10'", "'0x10'", "' 1 '", "'-5'", "'1e400'", "'\\255\\254'", "('x'):rep(70000)"),
    *("'%'", "'%b'", "'%bxx'", "'%f'", "'[a'", "'(a*)*'", "'(.-)%1'", "'a-'", "'.*'", "'^%s*(.-)%s*$'", "'%s%d%q%x%c'", "'%99.99f'"),
    *("'collect'", "'step'", "'count'", "'setpause'", "'setstepmul'", "'stop'", "'restart'", "'n'", "'#'", "'return 1'"),
    *("'{\"a\":[1,{}]}'", "('['):rep(5000)", "'\\221\\255\\255\\255\\255'", "'\\223\\255\\255\\255\\255'", "'i4s!8bc0'", "'c0'", "'>I8<d'"),
    *("{}", "{1,2,3}", "{3,1,2,x=1}", "{[2^31]=1}", "{[1e15]=1,1}", "{{{}}}", "own", "deep", "{err='x'}", "{ok='x'}", "{map={1}}"),
    *("KEYS", "ARGV", "_G", "string", "cjson.null", "type", "call", "function(...) return ... end", "function() error({}) end"),
    *("coroutine.create(call)", "coroutine.wrap(function() while true do coroutine.yield(1) end end)", "setmetatable({}, {__index=own})"),
    *("setmetatable({}, {__mode='kv'})", "setmetatable({}, {__newindex=call, __call=call, __lt=call})", "'list'", "'key'"),
)  # fmt: skip
COMMANDS: Final = (
    "'set','key'", "'get','key'", "'append','key'", "'setrange','key'", "'getrange','key'", "'rpush','list'", "'lrange','list',0",
    "'lrem','list'", "'sort','list'", "'hset','hash'", "'hgetall','hash'", "'zadd','zset'", "'zrange','zset',0", "'xadd','stream','*'",
    "'xrange','stream','-','+'", "'keys'", "'scan'", "'del'", "'select'", "'flushall'", "'eval'", "'object','encoding'", "'time'", "'mget'",
)  # fmt: skip


def value(rng: random.Random) -> str:
    """Return a random Lua argument."""
    kind = rng.random()
    if kind < 0.65:
        return rng.choice(VALUES)
    if kind < 0.95:
        return f"v[{rng.randrange(1, 31)}]"
    return f"{{{value(rng)}, {value(rng)}, x={value(rng)}}}"


def script(seed: int, functions: list[str]) -> bytes:
    """Return the script of a seed."""
    rng = random.Random(seed)
    lines = [BEGIN]
    for _ in range(CALLS_PER_SCRIPT):
        arguments = ", ".join([value(rng) for _ in range(rng.choice((0, 1, 1, 2, 2, 3, 4)))])
        name = rng.choice(functions)
        if rng.random() < 0.1:
            name = f"v[{rng.randrange(1, 31)}]"
        elif rng.random() < 0.1:
            begin = rng.choice(COMMANDS)
            arguments = f"{begin}, {arguments}" if arguments else begin
            name = rng.choice(("redis.call", "redis.pcall"))
        lines.append(f"call({name}{', ' if arguments else ''}{arguments})")
    lines.append(f"return leaked and 'LEAKED ' .. leaked or {value(rng)}")
    return "\n".join(lines).encode()


def run_scripts(seeds: Iterator[int]) -> None:
    """Run the scripts of the seeds in this process."""
    ours = Ours()
    found = ours.call([b"EVAL", LIST_FUNCTIONS, b"0"]).split(b"\r\n")
    functions = [name.decode() for name in found[2::2]]
    for seed in seeds:
        argv = [b"EVAL", script(seed, functions), b"1", b"key", b"a"]
        reply = ours.call_for(argv, TIME_CHECKS_MAX)
        if b"LEAKED" in reply[:20]:
            sys.exit(f"a Python object leaked into a script: {reply[:500]!r}")
        if seed % 20 == 0:
            ours = Ours()
        if ours.call([b"EVAL", b"return 'fine'", b"0"]) != b"$4\r\nfine\r\n":
            sys.exit("scripts no longer run")


SEARCH: Final = ChildSearch("fuzz-scripts", CALLS_PER_SCRIPT, 120, run_scripts)


def main() -> None:
    SEARCH.main(__doc__)
