"""Lua patterns, on Lua's built-in matcher and on respkv's, compared with redis-server."""

from typing import Final

import pytest
from hypothesis import strategies as st

from tests.data.commands.comparison import replies_test, sequences_test
from tests.data.commands.reference import Argv, Ours

# Matches nothing in these strings, and is estimated as too costly for Lua's built-in matcher.
COSTLY: Final = b"[" + b"\x01" * 1001 + b"]?"

ALL: Final = """
local text, pattern, other, number = ARGV[1], ARGV[2], ARGV[3], tonumber(ARGV[4])
local function all(...)
  local values = {...}
  for i = 1, select('#', ...) do values[i] = tostring(values[i]) end
  return values
end
"""
USES: Final = (
    "return all(text:find(pattern))",
    "return all(text:find(pattern, number))",
    "return all(text:find(pattern, number, true))",
    "return all(text:match(pattern))",
    "return all(string.match(text, pattern, number))",
    "return all(text:gsub(pattern, other))",
    "return all(text:gsub(pattern, other, number))",
    "return all(text:gsub(pattern, {a = 'x', b = 1, [1] = 'first', [''] = false}))",
    "return all(text:gsub(pattern, function(...) return table.concat(all(...), '|') end))",
    "return all(text:gsub(pattern, function(x) if x == 'a' then return nil end return x end, number))",
    "return all(pcall(string.find, text, pattern))",
    "return all(pcall(string.gsub, text, pattern, other))",
    """
    local found = {}
    for first, second in text:gmatch(pattern) do
      found[#found + 1] = tostring(first)
      found[#found + 1] = tostring(second)
      if #found > 100 then break end
    end
    return found
    """,
)

ITEMS: Final = (
    b"a", b"b", b".", b"%a", b"%d", b"%s", b"%W", b"%z", b"[ab]", b"[^a]", b"[a-c]", b"[%a_]", b"[]]", b"[^]]", b"[a-]", b"-",
    b"%.", b"%-", b",", b"\xe4", b"*", b"^", b"$", b"]", b"%1",
)  # fmt: skip
MARKS: Final = (
    b"()", b"(", b")", b"%1", b"%2", b"%bab", b"%b()", b"%f[a]", b"%f[%z]", b"%f[^a]", b"%0", b"[", b"%", b"%b", b"%f", b"\0", b"$",
)  # fmt: skip

items: Final = st.builds(
    bytes.__add__, st.sampled_from(ITEMS), st.sampled_from((b"", b"", b"*", b"+", b"-", b"?"))
)
pieces: Final = st.one_of(
    items,
    items,
    items.map(lambda item: b"(" + item + b")"),
    st.sampled_from(MARKS),
)
patterns: Final = st.builds(
    lambda start, body, end: start + b"".join(body) + end,
    st.sampled_from((b"", b"", b"^", COSTLY, b"^" + COSTLY)),
    st.lists(pieces, max_size=5),
    st.sampled_from((b"", b"", b"$", COSTLY)),
)
texts: Final = st.text("aab1 ,(.)-_]\xe4\0", max_size=12).map(lambda text: text.encode("latin-1"))
replacements: Final = st.sampled_from(
    (b"", b"x", b"<%0>", b"%1%1", b"%2", b"%", b"%%", b"a%", b"%x")
)

test_generated_patterns = sequences_test(
    st.lists(
        st.builds(
            lambda use, text, pattern, other, number: [
                b"EVAL", (ALL + use).encode(), b"0", text, pattern, other, b"%d" % number
            ],
            st.sampled_from(USES), texts, patterns, replacements, st.integers(-14, 14),
        ),
        min_size=1, max_size=20,
    )
)  # fmt: skip

ARGUMENTS: Final = "\n".join(
    f"EVAL '{script}' 0"
    for script in (
        'return ("a"):find()', "return string.find()", 'return string.find("a", {})', 'return ("a"):find("a", "x")',
        'return string.match("a", nil)', 'return ("a"):match("a", {})', 'return ("a"):gmatch()', 'return string.gmatch({}, "a")',
        'return ("a"):gsub()', 'return ("a"):gsub("a")', 'return ("a"):gsub("a", true)', 'return ("a"):gsub("a", "b", "c")',
        'return ("a"):gsub("a", function() return {} end)', 'return ("a"):gsub("a", {a = true})', 'return ("a"):gsub("a", {a = {}})',
        'return ("a"):gsub("a", function() error("inside") end)', 'return ("a"):gsub("(", "x")', 'return ("a"):gsub("()(", {"x"})',
        'return {string.find(12345, 34)}', 'return {string.find("a.b", ".", 1, true)}', 'return {string.gsub(121, 1, 3)}',
        'return {("aaa"):find("a", 2.9)}', 'return {("aaa"):find("a", -1.9)}', 'return {("aaa"):find("a", "2")}', 'return {("aaa"):gsub("a", "b", 1.9)}',
        'return {("aaa"):gsub("a", "b", 2^32)}', 'return {("aaa"):gsub("a", "b", -1)}', 'return {("abc"):gsub("%w", "%0%0", 2)}',
        'return ("a"):find(("()"):rep(33))', 'return {("a"):find(("()"):rep(32))}', 'return {("a"):find(("(a?)"):rep(33))}',
        'local f = string.find return f()', 'return pcall(string.find)', 'local ok, e = pcall(string.find, "a", "%") return e',
        'return {("x = 1, y = 2"):gsub("(%w+) = (%w+)", "%2 = %1")}', 'return {("  trim  "):match("^%s*(.-)%s*$")}',
        'return {("THE (quick) fox"):find("%((%a+)%)")}', 'return {("a\\0b"):find("\\0b", 1, true)}', 'return {("a\\0b"):find("\\0b")}',
        'return {("aXb"):gsub("%f[%u]%u", "_%0")}', 'for k in ("a"):gmatch("[") do end', 'return {("^a"):gmatch("^a")()}',
        'return {string.gsub("$name is", "%$(%w+)", {name = "Lua"})}',
        'return #("x"):rep(60):gsub("x*(x*)(x*)y", "")', 'return {(("a"):rep(50) .. "z"):find(("a"):rep(40) .. "z", 1, true)}',
        "return string.rep()", 'return ("x"):rep()', 'return ("x"):rep({})', 'return ("ab"):rep("2")', 'return string.rep(12, 2)', 'return ("x"):rep(-1)',
        "return table.sort()", "return table.sort({1,2}, 3)", 'return table.sort({1,"a"})', 'local t = {} for i = 1, 100 do t[i] = i % 7 end table.sort(t) return t',
        'local t = {} for i = 1, 100 do t[i] = i end t[50] = "x" table.sort(t)', "return table.sort({{},{},{}})", 'table.sort({3,2,1}, function() error("x") end)',
        "local t = {3,1,2} table.sort(t, function(a, b) return a > b end) return t", "table.sort({1,2,3,4,5}, function() return true end)",
        "local t = {3,1,2} return {table.remove(t, 1), t}", "return table.remove()", "return {table.remove({})}", "local t = {1,3} table.insert(t, 2, 2) return t",
        "return table.maxn({1,2,[5.5]=1,a=1})", "return table.maxn()", "return string.sub()", 'return ("x"):sub({})', 'return ("hello"):sub(2, -2)',
        'return ("%d"):format("x")', 'return ("%5.1f|%s|%q"):format(3.14159, "a", "b")', "return table.concat({{}})", 'return table.concat({1,2},",")',
        'return ("aBc"):upper() .. ("aBc"):lower() .. ("aBc"):reverse()', "return string.upper()", 'return pcall(string.rep)',
    )
)  # fmt: skip

test_arguments_of_patterns = replies_test({"arguments": ARGUMENTS})

REPEATED: Final = (
    ALL
    + """
local function outcome(use) return table.concat(all(pcall(use)), '|') end
for _, use in ipairs({
  function() return text:find(pattern, number) end,
  function() return text:find(pattern, number, true) end,
  function() return text:match(pattern, number) end,
  function() return text:gmatch(pattern)() end,
  function() return text:gsub(pattern, other) end,
}) do
  local first, second = outcome(use), outcome(use)
  if first ~= second then return {first, second} end
end
return 1
"""
)


def test_a_repeated_call_gives_the_same_result(handlers: Ours) -> None:
    """The second call on a short text skips the checks of the first."""
    for pattern in (*ITEMS, *MARKS, b"^a", b"(a)(b?)", b"a\0%d", b"%d\0a"):
        for start in (b"1", b"3", b"-2", b"9"):
            argv = [b"EVAL", REPEATED.encode(), b"0", b"ab^a1.(]", pattern, b"x", start]
            assert handlers.call(argv) == b":1\r\n", pattern


@pytest.mark.parametrize(
    "pattern", [b"o", b"%s+", b"quick", b"(%a+) (%d+)", b"[^;]+", b"x*", b"%f[%a]o", b"%d+%.$"]
)
@pytest.mark.parametrize("most", [b"1000000", b"700"])
def test_gsub_of_a_long_text_in_pieces_misses_no_match(
    pattern: bytes, most: bytes, handlers: Ours
) -> None:
    """The long replacement rules out one native call. With COSTLY, the text is not cut."""
    script = b"""
        local text = ('the  quick fox, 42 or quick 7.'):rep(400)
        local result, count = text:gsub(ARGV[1], '%1' .. ('-'):rep(900), tonumber(ARGV[2]))
        return {count, redis.sha1hex(result)}
        """
    expected = handlers.call([b"EVAL", script, b"0", COSTLY + pattern, most])
    assert expected.startswith(b"*2")
    assert handlers.call([b"EVAL", script, b"0", pattern, most]) == expected


def test_gsub_of_a_long_text_calls_a_function_for_every_match(handlers: Ours) -> None:
    script = b"""
        local result, count = ('ab=12; c=3;'):rep(2000):gsub('%a+=(%d+)', function(n) return n + 1 end)
        return {count, result == ('13; 4;'):rep(2000)}
        """
    assert handlers.call([b"EVAL", script, b"0"]) == b"*2\r\n:4000\r\n:1\r\n"


@pytest.mark.parametrize(
    ("unit", "call", "time_checks"),
    [
        ("ab", "text:gsub('a+b', 'x')", 150),
        ("ab", "text:gsub('a-b', 'x')", 200),
        ("a", "text:gsub('(a)%1', 'x')", 300),
        ("(a)", "text:gsub('%b()', 'x')", 250),
        ("<b>x", "text:gsub('<.->', '')", 300),
        ("k=v;", "text:gsub('(%w+)%s*=%s*(%w+)', '%2=%1')", 300),
        ("1.5,22,", "text:gsub('%s*(.-)%s*,', '%1')", 300),
        ("1,2,3,4;", "text:gsub('(.-),(.-),(.-),(.-);', '%4')", 100),
        ("1,", "text:gsub('%s*([^,]*)%s*,', '%1')", 400),
        ("|a| ", "text:gsub('([|/])(.-)%1', '%2')", 150),
        ("a", "text:rep(50):gsub('()', 'x')", 1000),
        ("a b", "text:match('^(.-)%s*;(.-)$')", 400),
        ("k=v;", "for key in text:gmatch('(%w+)=(%w+)') do end", 400),
        ("a,", "for at = 1, #text, 2 do text:find('^([^,]*),', at) end", 1100),
    ],
)
def test_dense_matches_in_a_long_text_take_few_instructions(
    unit: str, call: str, time_checks: int, handlers: Ours
) -> None:
    """Each time check stands for 5,000 Lua instructions, or for as much native work."""
    script = f"local text = ('{unit}'):rep({60_000 // len(unit)}) {call} return 1"
    assert handlers.call_for([b"EVAL", script.encode(), b"0"], time_checks) == b":1\r\n"


def test_gsub_fails_as_soon_as_its_result_cannot_fit(handlers: Ours) -> None:
    script = b"return ('a'):rep(1e5):gsub('a', {a = ('x'):rep(2e6)})"
    reply = handlers.call_for([b"EVAL", script, b"0"], time_checks=30_000)
    assert reply.startswith(b"-ERR not enough memory: a script may use at most 512 MiB")


HOSTILE: Final = (
    'return ("a"):rep(1.3e7):find("^.-%d")',
    'return ("a"):rep(1e5):find("^[" .. ("b"):rep(900) .. "a]*")',
    'return (("a,;"):rep(1000) .. (","):rep(1000)):gsub(("(.-),"):rep(9) .. ".-;", "")',
    'return (("ab"):rep(1000) .. ("a"):rep(99) .. ("cb"):rep(999)):gsub(("a*"):rep(12) .. "b", "")',
    'local text = ("a"):rep(1e6) while true do text:find("^.-b") end',
    'return (("a"):rep(40) .. (" "):rep(20)):rep(1e3):gsub("a*a*b", "")',
    'return ("a"):rep(40):find(("a*"):rep(12) .. "b")',
    'return ("a"):rep(40):match(("a-"):rep(12) .. "b")',
    'return ("a"):rep(40):gsub(("a?"):rep(40) .. ("a"):rep(40) .. "b", "")',
    'for _ in ("a"):rep(40):gmatch(("(a*)"):rep(12) .. "b") do end',
    'local text = ("("):rep(1e6) while true do text:find("%b()") end',
    'local text = ("a"):rep(1e5) while true do text:find("a*b") end',
    'local text = ("a"):rep(30) while true do text:find(".-.-b") end',
    'local text = ("a"):rep(1e6) while true do text:find("b", 1, true) end',
    'return ("a"):rep(2e6):find(("a"):rep(1e6) .. "b", 1, true)',
    'local text = ("a"):rep(1e5) while true do text:gsub("a", "b") end',
    'local text = ("a"):rep(100) while true do text:match("a-b") end',
    'return ("ab "):rep(5e6):gsub("%s+", "")',
    'return ("a"):rep(1e6):gsub("(b*)a", ("%1"):rep(1e6))',
    'return ("a"):rep(1e4):find("(a*)%1%1%1b")',
    'coroutine.wrap(function() return ("a"):rep(40):find(("a*"):rep(12) .. "b") end)()',
    'pcall(string.find, ("a"):rep(40), ("a*"):rep(12) .. "b") return 1',
    'return ("x"):rep(-1e300) .. ("x"):rep("-5") .. (""):rep("9007199254740992") .. (""):rep(2^53) .. ("aa"):rep(40):find(("a*"):rep(20) .. "b")',
    'local text = ("x"):rep(5e7) while true do text:reverse() end',
    'local text = ("x"):rep(5e7) while true do text:sub(2) end',
    "local t = {} for i = 1, 5e5 do t[i] = i end while true do table.sort(t) end",
    "local t = {} for i = 1, 5e5 do t[i] = i end while true do table.insert(t, 1, 0) table.remove(t, 1) end",
    "local t = {} for i = 1, 5e5 do t[i] = i end while true do table.concat(t) end",
    "local t = {} for i = 1, 5e5 do t[i] = i end while true do table.maxn(t) end",
    'local text = "return " .. ("x"):rep(1e6) while true do loadstring(text) end',
)


@pytest.mark.slow
@pytest.mark.parametrize("script", HOSTILE)
def test_killing_a_script_interrupts_a_pattern_match(script: str, handlers: Ours) -> None:
    argv: Argv = [b"EVAL", script.encode(), b"0"]
    assert b"killed by user with SCRIPT KILL" in handlers.call_for(argv, time_checks=20)
    assert b"pattern too complex" in handlers.call(
        [b"EVAL", b'return ("a"):find(("a?"):rep(1e5))', b"0"]
    )
