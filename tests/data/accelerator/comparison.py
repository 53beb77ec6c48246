"""Runs seeded random scripts with and without the accelerator, and compares replies and effects.

The scripts pass usual and odd values to everything that the accelerator covers, and report each
result: its type, its digits, its order of iteration, or its error and line.

    python -m tests fuzz-accelerator --scripts 100000 --seed 1
"""

import argparse
import re
import tempfile
from itertools import zip_longest
from pathlib import Path
from random import Random
from typing import Final

from respkv.data.keyspace.snapshots.state import state_digest_chunks
from respkv.data.scripts.accelerator import Accelerator
from respkv.data.scripts.engine import Engine
from tests.data.accelerator.library import build, load, using
from tests.data.commands.reference import Argv, Ours
from tests.fuzz.json_decoders import generate

NOW_MS: Final = 1_800_000_000_000
SCRIPTS_PER_KEYSPACE: Final = 20
PRELUDE: Final = """
local seen = {}
local function shown(value, depth)
  if type(value) == 'number' then return string.format('%.17g', value) end
  if type(value) == 'string' then return #value .. ':' .. redis.sha1hex(value) .. value:sub(1, 80) end
  if type(value) == 'boolean' then return tostring(value) end
  if type(value) ~= 'table' or depth > 50 then return type(value) end
  local parts = {#value}
  for key, item in pairs(value) do parts[#parts + 1] = shown(key, 0) .. '=' .. shown(item, depth + 1) end
  return '{' .. table.concat(parts, ',') .. '}'
end
local function see(...)
  local values, last = {...}, select(select('#', ...), ...)
  seen[#seen + 1] = select('#', ...) .. shown(values, 0)
  if type(last) == 'table' then -- a table's allocated size shows once it changes
    last[#last + 2], last[2], last.more, last[#last + 5] = 1, nil, 2, 3
    seen[#seen + 1] = shown(last, 0)
  end
end
local function nested(depth) return depth == 0 and {} or {nested(depth - 1)} end
local function many(count, item) local list = {} for i = 1, count do list[i] = item or i end return list end
"""
INTEGERS: Final = (
    "0 -0 1 -1 2 5 31 32 33 255 2^31-1 2^31 -2^31 2^32-1 2^32+7 -2^32-1 1e14-1 1e14 -1e14 "
    "1700000000123 2^51+1 2^53-1 2^53 -2^53 -2^51-1 -2^52-2^51-9"
).split()
OTHER_SCALARS: Final = (
    *"0.5 1.5 -2.5 0.1 1e-7 2^53+2 2^62 2^63 -2^63 1e300 1/0 -1/0 nil true false".split(),
    *("cjson.null", "type", "coroutine.create(see)", "'7'", "' 0x10 '"),
)
STRINGS: Final = (
    *("''", "'a'", "'ok'", "'err'", "'key'", r"'\0\1\8\9\10\11\12\13\31\127\128\255'", r"""'"\\/'"""),
    *("KEYS[1]", "ARGV[1]", "('x'):rep(64)", "('\"'):rep(9000)"),
)  # fmt: skip
LARGE_VALUES: Final = (
    *("('x'):rep(32700)", "('x'):rep(262140)", "('\\1'):rep(43690)", "many(999)", "many(1025)"),
    *("many(2001, 'x')", "many(249, {})", "many(251, {})", "nested(31)", "nested(32)", "nested(33)"),
)  # fmt: skip
ODD_TABLES: Final = (
    *("{1, nil, 3}", "{[2] = 1}", "{[2] = 2, [1] = 1}", "{[0] = 1}", "{[1.5] = 1}", "{[true] = 1}"),
    *("{1, ok = 'x'}", "{err = 'x', 2}", "{double = 1.5}", "{map = {a = 1}}", "{set = {a = true}}"),
    *("setmetatable({1}, {__index = {2, 3}})", "setmetatable({}, {__metatable = 1})", "{[20] = 1}"),
)
COMMANDS: Final = (
    "'SET', 's', %s", "'GET', 's'", "'ECHO', %s", "'INCRBY', 'n', %s", "'INCRBYFLOAT', 'f', %s",
    "'RPUSH', 'l', %s, %s", "'LRANGE', 'l', 0, -1", "'MGET', 's', 'none', 'n'", "'TYPE', 'l'",
    "'HSET', 'h', %s, %s", "'HGETALL', 'h'", "'HMGET', 'h', 'a', 'key'", "'SADD', 't', %s",
    "'SMEMBERS', 't'", "'ZADD', 'z', %s, %s", "'ZRANGE', 'z', 0, -1, 'WITHSCORES'", "'ZPOPMIN', 'z'",
    "'XADD', 'x', '*', %s, %s", "'XRANGE', 'x', '-', '+'", "'LPOP', 'none', 2", "'GET', 'l'", "%s",
    "'RPUSH', 'l', unpack(many(49))", "'RPUSH', 'l', unpack(many(600))", "'SCAN', 0", "'GET'", "",
    "'SET', 'n', '9007199254740993'", "'INCR', 'n'", "'SETRANGE', 's', 2^20, 'x'", "'DEL', 's', 'l'",
)  # fmt: skip
BIT_FUNCTIONS: Final = "tobit bnot bswap tohex band bor bxor lshift rshift arshift rol ror".split()
JSON_SETTINGS: Final = (
    *("encode_number_precision(3)", "encode_max_depth(2)", "encode_sparse_array(nil, 0)"),
    *("encode_invalid_numbers(true)", "encode_max_depth()", "decode_max_depth(2)"),
)


def _scalar(rng: Random) -> str:
    return rng.choice(rng.choices([INTEGERS, STRINGS, OTHER_SCALARS], [5, 5, 1])[0])


def _value(rng: Random, depth: int = 0) -> str:
    kind = rng.random()
    if kind < 0.04:
        return rng.choice(LARGE_VALUES if kind < 0.01 else ODD_TABLES)
    if kind > 0.8 / (1 + depth):
        return _scalar(rng)
    items = [_value(rng, depth + 1) for _ in range(rng.randrange(5))]
    if rng.random() < 0.4:
        items = [f"[{rng.choice(STRINGS)} or 'k'] = {item}" for item in items]
    return "{" + ", ".join(items) + "}"


def _call(rng: Random) -> str:
    kind = rng.randrange(10)
    if kind < 4:
        command = rng.choice(COMMANDS)
        words = [_scalar(rng) for _ in range(command.count("%s"))]
        return f"redis.{rng.choice(['call', 'pcall'])}({command % tuple(words)})"
    if kind < 6:
        numbers = [
            rng.choice([_scalar(rng), rng.choice(INTEGERS), str(rng.getrandbits(34) - (1 << 33))])
            for _ in range(rng.choice([0, 1, 1, 2, 2, 2, 2, 3]))
        ]
        return f"bit.{rng.choice(BIT_FUNCTIONS)}({', '.join(numbers)})"
    if kind < 9:
        return f"json.encode({_value(rng)})"
    return f"json.decode({rng.choice(['ARGV[2]', f'json.encode({_value(rng)})'])})"


def _statement(rng: Random) -> str:
    kind, call = rng.random(), _call(rng)
    if kind < 0.02:
        return f"json = cjson.new() json.{rng.choice(JSON_SETTINGS)}"
    if kind < 0.05:
        return f"redis.setresp({rng.choice([2, 3])})"
    if kind < 0.06:
        return f"see(true, {call})"  # an error ends the script
    if kind < 0.2:
        return f"see(coroutine.resume(coroutine.create(function() return {call} end)))"
    return f"see(pcall(function() return {call} end))"


def commands_of(seed: int) -> list[Argv]:
    """Return the commands that run a seed's script, as EVAL or as FCALL."""
    rng = Random(seed)
    result = rng.choice([_value(rng), _call(rng), f"error({_value(rng)})"])
    lines = [PRELUDE, "local json = cjson", *[_statement(rng) for _ in range(12)]]
    lines += ["see(true, {unpack(KEYS)}) see(true, KEYS) see(true, ARGV)"]
    lines += ["redis.call('SET', 'seen', table.concat(seen, '\\n'))", f"return {result}"]
    body = "\n".join(lines).encode()
    keys = [b"key%d" % number for number in range(rng.choice([0, 1, 1, 2, 7]))]
    more = [b"more"] * rng.choices([0, 3, 1_001], [10, 10, 1])[0]
    words = [b"%d" % len(keys), *keys, rng.randbytes(rng.randrange(9)), generate(rng), *more]
    if rng.random() < 0.7:
        return [[b"EVAL", body, *words], [b"GET", b"seen"]]
    library = b"#!lua name=l\nredis.register_function('f', function(KEYS, ARGV) %b end)" % body
    return [
        [b"FUNCTION", b"LOAD", b"REPLACE", library],
        [b"FCALL", b"f", *words],
        [b"GET", b"seen"],
    ]


class Side:
    """A keyspace with its own engine."""

    def __init__(self, accelerator: Accelerator | None) -> None:
        self._engine, self._ours = Engine(accelerator), Ours(proves=False)
        self._ours.set_log_time(NOW_MS)

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        """Return the encoded reply, without the address that an error may have."""
        with using(self._engine):
            return re.sub(rb"^(-ERR \w+: )0x\w+", rb"\1", self._ours.call(argv, resp))

    def digest(self) -> list[bytes]:
        """Return all data."""
        return list(state_digest_chunks(self._ours.keyspace))


def compare(accelerator: Accelerator, seeds: range) -> None:
    """Raise AssertionError at the first difference."""
    for first in seeds[::SCRIPTS_PER_KEYSPACE]:
        plain, accelerated = Side(None), Side(accelerator)
        for seed in range(first, min(first + SCRIPTS_PER_KEYSPACE, seeds.stop)):
            for argv in commands_of(seed):
                wanted, got = (side.call(argv, 2 + seed % 2) for side in (plain, accelerated))
                where = f"--seed {first} --scripts {seed - first + 1}"
                assert b"Error compiling" not in wanted, f"{where}: {wanted!r}"
                for one, other in zip_longest(wanted.split(b"\n"), got.split(b"\n")):
                    assert one == other, f"{where}: {one!r:.500} became {other!r:.500}"
        assert plain.digest() == accelerated.digest(), f"--seed {first}: the data differs"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scripts", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        accelerator = load(build(Path(folder), "-O2"))
    compare(accelerator, range(options.seed, options.seed + options.scripts))
    print(f"{options.scripts:,} scripts from seed {options.seed}: no differences")
