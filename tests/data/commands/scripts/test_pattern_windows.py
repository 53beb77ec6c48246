"""Searches in windows, compared with Lua's native functions.

The pattern files are loaded with tiny limits, so that a text of 60 bytes has many windows.
"""

import random
import re
from importlib.resources import files
from typing import Any, Final

import pytest
from lupa.lua51 import LuaRuntime

COMPARE: Final = b"""
local items, matcher, search, patterns = ...
local function charge(steps) assert(steps == steps) end
items = items()
local ours = patterns(charge, items, search(charge, items, matcher(charge, items)), math.huge)

local function shown(...)
  local values = {...}
  for i = 1, select('#', ...) do values[i] = type(values[i]) .. ' ' .. tostring(values[i]) end
  return table.concat(values, '|')
end

local function outcomes(library, text, pattern, template, most)
  local out = {}
  local function try(...) out[#out + 1] = shown(pcall(...)) end
  for _, replacement in ipairs({template, shown, {a = 'x', b = 1, [9] = '', ab = {}}}) do
    try(library.gsub, text, pattern, replacement)
    try(library.gsub, text, pattern, replacement, most)
  end
  local next_match = library.gmatch(text, pattern)
  repeat try(next_match) until not out[#out]:find('^boolean true|')
  for init = -2, #text + 2, 1 + most % 5 do
    try(init % 2 == 0 and library.find or library.match, text, pattern, init, init % 7 == 0)
  end
  return table.concat(out, '\\n')
end

return function(...) return outcomes(ours, ...), outcomes(string, ...) end
"""
CLASSES: Final = b"a a b b , . . %a %A %s %S [ab] [^a] [^,] %z %( %) []^-] %%".split()
OTHERS: Final = b"() %1 %1 %2 %b() %bab %b,, %f[a] %f[%A] %f[%z] .- .-".split()
FIELDS: Final = b"(.-) .- , , a b %s* %s* (%a*) [^,]- a? %a+ ([a,]) (a+) %1 ()".split()
MALFORMED: Final = (b"(", b")", b"[", b"%", b"%f", b"\0")
ALPHABETS: Final = (b"ab", b"ab, ", b"aaab,", b"(a)b", b"ab, ()\0%]^-\xff")
TEMPLATES: Final = (b"", b"x", b"<%0>", b"%1%1", b"%2-%1", b"%%%", 7)


def comparison(window_bytes: int) -> Any:
    """Return a function that gives our results and Lua's for a text and a pattern."""
    limits = {
        b"WINDOW_MIN": window_bytes,
        b"WINDOW_MAX": 2 * window_bytes,
        b"CHARGED_BYTES_MAX": window_bytes,
        b"MATCHER_BYTES": 3,
        b"SHORTCUT_BYTES": window_bytes,
        b"LINEAR_WORK_MAX": 50,
        b"OTHER_WORK_MAX": 50,
        b"SCAN_WORK_MAX": 300,
        b"SCAN_PIECE_MIN": 2,
        b"SHORT_MAX": 4,
        b"JOINED_MAX": 6,
        b"JOINED_BYTES_MAX": 40,
        b"ANCHORED_WORK_MAX": 150,
        b"WINDOW_WORK_MAX": 20 * window_bytes**2,
        b"INSPECTED_MAX": 2 * window_bytes,
        b"COUNTED_BYTES": window_bytes,
        b"RECOUNT_MATCHES": 1,
    }
    sources = {
        name: (files("respkv.data.scripts") / "lua" / f"{name}.lua").read_bytes()
        for name in ("pattern_items", "pattern_matcher", "pattern_search", "patterns")
    }
    for constant, value in limits.items():
        old, new = rb"local %b = \w+" % constant, b"local %b = %d" % (constant, value)
        (name,) = (name for name, source in sources.items() if re.search(old, source))
        sources[name] = re.sub(old, new, sources[name])
    load: Any = LuaRuntime(encoding=None).eval(b"loadstring")
    return load(COMPARE)(*(load(source, f"={name}".encode()) for name, source in sources.items()))


def random_items(rng: random.Random, count: int) -> bytes:
    pattern = b""
    for _ in range(count):
        draw = rng.random()
        if draw < 0.6:
            pattern += rng.choice(CLASSES) + rng.choice((b"", b"", b"+", b"*", b"-", b"?"))
        elif draw < 0.78:
            pattern += b"(" + random_items(rng, rng.randint(1, 2)) + b")"
        else:
            pattern += rng.choice(OTHERS if draw < 0.99 else MALFORMED)
    return pattern


@pytest.mark.slow
@pytest.mark.parametrize("cases", [250])
@pytest.mark.parametrize("window_bytes", [4, 7, 12])
def test_windows_give_the_results_and_errors_of_lua(window_bytes: int, cases: int) -> None:
    compare, rng = comparison(window_bytes), random.Random(window_bytes)
    for _ in range(cases):
        pattern = random_items(rng, rng.randint(1, 4))
        if rng.random() < 0.25:
            pattern = b"".join(rng.sample(FIELDS, rng.randint(2, 5)))
        pattern = b"^" * (rng.random() < 0.1) + pattern + b"$" * (rng.random() < 0.1)
        letters = rng.choices(rng.choice(ALPHABETS), k=rng.randrange(60))
        text = b"".join(bytes([each]) * (12 if rng.random() < 0.02 else 1) for each in letters)
        case = text, pattern, rng.choice(TEMPLATES), rng.randint(-1, 25)
        ours, native = compare(*case)
        assert ours == native, case
