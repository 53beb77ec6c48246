"""The cases of the Lua libraries: scripts that call one library function `size` times."""

import shlex

from bench.cliffs.case import Case

_CALLS = (400,)
_JOB = """
local job = {
  id = 'job:48213', name = 'resize-image', attempts = 3, delay = 0, priority = 2.5, done = false,
  timestamp = 1700000000123, tags = {'images', 'batch', 'eu-west'},
  data = {url = 'https://example.com/a/b.png', width = 1024, height = 768, note = 'say "hi"'},
}
"""
_NUMBERS = "local numbers = {} for i = 1, 100 do numbers[i] = i * 37 end "
_LINE = "local line = 'user:1042:session=9f8e7d6c; path=/shop/cart; lang=en-GB; visits=17' "
_LONG = "local long = string.rep('the quick brown fox, 42 times. ', tonumber(ARGV[1]) / 31) "


def _script(title: str, source: str, sizes: tuple[int, ...]) -> Case:
    line = f"EVAL {shlex.quote(source)} 0 {{n}}"
    return Case(line, sizes=sizes, title=f"Lua {title}")


def _loop(title: str, setup: str, call: str, sizes: tuple[int, ...] = _CALLS) -> Case:
    return _script(title, f"{setup} for i = 1, tonumber(ARGV[1]) do {call} end", sizes)


def _bit(call: str) -> Case:
    return _loop(f"bit.{call}", "local x = 0x12345678", f"local y = bit.{call}", (10_000,))


def _pattern(call: str) -> Case:
    return _loop(call, _LINE, f"local found = string.{call}", (4_000,))


def _long(call: str) -> Case:
    return _script(call, f"{_LONG} return #string.{call}", (8_000_000,))


def _dense(unit: str, statement: str) -> Case:
    setup = f"local text = string.rep('{unit}', tonumber(ARGV[1]) / {len(unit)})"
    return _script(f"dense '{unit}': {statement}", f"{setup} {statement}", (1_000_000,))


def _codec(library: str, encode: str, decode: str) -> list[Case]:
    cases = []
    for name, setup in (("job", _JOB), ("numbers", _NUMBERS)):
        encoding = f"{library}.{encode}({name})"
        cases.append(_loop(encoding, setup, encoding))
        setup += f"local encoded = {encoding}"
        cases.append(_loop(f"{library}.{decode}({name})", setup, f"{library}.{decode}(encoded)"))
    return cases


LIBRARIES = [
    *_codec("cjson", "encode", "decode"),
    *_codec("cmsgpack", "pack", "unpack"),
    *map(_bit, ["band(i, 0xff)", "band(x, i * 40503)", "bor(x, i)", "bxor(x, i * 40503)"]),
    *map(_bit, ["lshift(i, 5)", "rshift(x, 7)", "tohex(i)"]),
    _pattern("find(line, 'path', 1, true)"),
    _pattern("find(line, '%d+')"),
    _pattern("match(line, '^user:(%d+):')"),
    _pattern("match(line, 'lang=(.-);')"),
    _pattern("match(line, '(%w+)=(%w+)$')"),
    _pattern("gsub(line, '%s+', '')"),
    _pattern("gsub(line, '%d+', function(digits) return #digits end)"),
    _loop("gmatch(line, '[^;]+')", _LINE, "for part in string.gmatch(line, '[^;]+') do end"),
    _loop("gmatch(line, '(%w+)=(%w+)')", _LINE, "for k, v in line:gmatch('(%w+)=(%w+)') do end"),
    _long("gsub(long, 'o', '0')"),
    _long("gsub(long, '%s+', '_')"),
    _long("gsub(long, 'quick', 'slow')"),
    _long("gsub(long, '(%a+) (%d+)', '%2 %1')"),
    _long("gsub(long, '%a+', {fox = 'dog'})"),
    _dense("ab", "text:gsub('a+b', 'x')"),
    _dense("aa", "text:gsub('(a)%1', '%1')"),
    _dense("(a)", "text:gsub('%b()', '')"),
    _dense("<b>x", "text:gsub('<.->', '')"),
    _dense("a ", "text:gsub('%w*', {a = 'b'})"),
    _dense("k = v;", "text:gsub('(%w+)%s*=%s*(%w+)', '%2=%1')"),
    _dense("12,ab,x;", "for a, b, c in text:gmatch('(.-),(.-),(.-);') do end"),
    _dense("12,", "for at = 1, #text, 3 do text:find('(.-),', at) end"),
]
