"""Searches for calls of a script that end the process, or keep it from ever going on.

Scripts made up from a seed call every function that they can reach, with odd arguments and with what
earlier calls returned. They run in a child process, which is told to end each after a while.

python -m tests.fuzz.scripts_search --calls 1000000 --seed 1
"""

import random
import sys
from collections.abc import Iterator
from typing import Final

from tests.commands.reference import Ours
from tests.fuzz.crash_search import ChildSearch

CALLS_OF_SCRIPT: Final = 50
LOOKS_MAX: Final = 200  # of one script, until it is ended

FUNCTIONS_OF: Final = b"""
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


def value(chance: random.Random) -> str:
    """Return a made-up argument."""
    kind = chance.random()
    if kind < 0.65:
        return chance.choice(VALUES)
    if kind < 0.95:
        return f"v[{chance.randrange(1, 31)}]"
    return f"{{{value(chance)}, {value(chance)}, x={value(chance)}}}"


def script(seed: int, functions: list[str]) -> bytes:
    """Return the script of a seed."""
    chance = random.Random(seed)
    lines = [BEGIN]
    for _ in range(CALLS_OF_SCRIPT):
        arguments = ", ".join([value(chance) for _ in range(chance.choice((0, 1, 1, 2, 2, 3, 4)))])
        name = chance.choice(functions)
        if chance.random() < 0.1:
            name = f"v[{chance.randrange(1, 31)}]"
        elif chance.random() < 0.1:
            begin = chance.choice(COMMANDS)
            arguments = f"{begin}, {arguments}" if arguments else begin
            name = chance.choice(("redis.call", "redis.pcall"))
        lines.append(f"call({name}{', ' if arguments else ''}{arguments})")
    lines.append(f"return leaked and 'LEAKED ' .. leaked or {value(chance)}")
    return "\n".join(lines).encode()


def run_scripts(seeds: Iterator[int]) -> None:
    """Run the scripts of some seeds in this process."""
    ours = Ours()
    found = ours.call([b"EVAL", FUNCTIONS_OF, b"0"]).split(b"\r\n")
    functions = [name.decode() for name in found[2::2]]
    for seed in seeds:
        argv = [b"EVAL", script(seed, functions), b"1", b"key", b"a"]
        reply = ours.call_for(argv, LOOKS_MAX)
        if b"LEAKED" in reply[:20]:
            sys.exit(f"a script sees more than Lua: {reply[:500]!r}")
        if seed % 20 == 0:
            ours = Ours()
        if ours.call([b"EVAL", b"return 'fine'", b"0"]) != b"$4\r\nfine\r\n":
            sys.exit("scripts do not run any more")


SEARCH: Final = ChildSearch("tests.fuzz.scripts_search", CALLS_OF_SCRIPT, 120, run_scripts)

if __name__ == "__main__":
    SEARCH.main(__doc__)
