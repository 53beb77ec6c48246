"""cjson and cmsgpack on inputs that pass between their short and their general paths."""

import json
from typing import Any, Final

import pytest

from tests.data.commands.reference import Ours

VALUES: Final[list[Any]] = [
    [*range(250, 270), 70_000, *range(300, 311), -1, 2.5],
    [number / 4 for number in range(-9, 9)],
    [-1, -2, -3, -4, -5, -6, 1e21, 1_700_000_000_123, 9_999, 10_000],
    ['say "hi"', "a/b", "ends in \\", "next", "é\n", 'long "' * 40, "x" * 40, ""],
    {'k"': {"": [True, False, [], "}"], "n": 0, "k" * 50: 0.1}, "id": "a\\", "z": 300},
    {"byte": 200, "word": 4_000_000_000, "long": 10**14 - 1, "tiny": 1e-306, "huge": 1e307},
]
LAYOUTS: Final[list[dict[str, Any]]] = [{"separators": (",", ":")}, {}, {"indent": 1}]


def evaluated(handlers: Ours, source: str, argument: str = "") -> bytes:
    reply = handlers.call([b"EVAL", source.encode(), b"0", argument.encode()])
    return reply.split(b"\r\n")[1] if reply.startswith(b"$") else reply


@pytest.mark.parametrize("layout", LAYOUTS, ids=["compact", "spaced", "indented"])
def test_values_survive_both_codecs(layout: dict[str, Any], handlers: Ours) -> None:
    source = "return cjson.encode(cmsgpack.unpack(cmsgpack.pack(cjson.decode(ARGV[1]))))"
    for value in VALUES * 2:  # the second time, keys and small numbers are cached
        text = json.dumps(value, **layout)
        expected = json.loads(json.dumps(value).replace("[]", "{}"))  # as Lua has one empty table
        assert json.loads(evaluated(handlers, source, text)) == expected


def test_cached_numbers_follow_the_precision(handlers: Ours) -> None:
    source = """
    local json = cjson.new()
    local before = json.encode({1234})
    json.encode_number_precision(2)
    return before .. json.encode({1234})
    """
    assert evaluated(handlers, source) == b"[1234][1.2e+03]"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("[1,2,3,4,5,6,]", b"Expected value but found T_ARR_END at character 14"),
        ('["a\\/b\\q"]', b"Expected value but found invalid escape code at character 7"),
        ('["a\\"b]', b"Expected value but found unexpected end of string at character 8"),
        ('{"a":"b\0"}', b"Expected value but found unexpected end of string at character 8"),
        ('{"a":1]', b"Expected comma or object end but found T_ARR_END at character 7"),
    ],
)
def test_json_errors_name_their_place(text: str, problem: bytes, handlers: Ours) -> None:
    assert problem in evaluated(handlers, "return cjson.decode(ARGV[1])", text)


def test_every_prefix_of_a_packed_value_is_refused(handlers: Ours) -> None:
    source = """
    local packed = cmsgpack.pack(cjson.decode(ARGV[1]))
    for size = 1, #packed - 1 do
      local ok, problem = pcall(cmsgpack.unpack, packed:sub(1, size))
      if ok or not problem:find('Missing bytes in input.', 1, true) then return size end
    end
    return 'refused'
    """
    assert evaluated(handlers, source, json.dumps(VALUES)) == b"refused"


@pytest.mark.parametrize("form", ["<bBhHi4I4", ">bBhHi4I4", "<i1I2 >i2I1 <iI", ">H", " "])
def test_a_short_format_of_integers_equals_the_general_path(form: str, handlers: Ours) -> None:
    source = """
    local short, general = ARGV[1], ARGV[1] .. (' '):rep(40)
    local function shown(...)
      local values = {...}
      values[1] = tostring(values[1])
      return table.concat(values, ',')
    end
    for _, n in ipairs({0, 1, -1, 127, 128, -129, 32768, 2^31, -2^31, 2^32 + 258, -2^53, 2^63, 1.5, '7', 'x'}) do
      local ok, packed = pcall(struct.pack, short, n, n, n, n, n, n)
      if shown(ok, packed) ~= shown(pcall(struct.pack, general, n, n, n, n, n, n)) then return n end
      for _, start in ipairs({0, 1, 2, 2.5, 3, '2', 1/0}) do
        local data = '-' .. packed
        if shown(pcall(struct.unpack, short, data, start)) ~= shown(pcall(struct.unpack, general, data, start)) then
          return n .. ' at ' .. start
        end
      end
    end
    return 'equal'
    """
    assert evaluated(handlers, source, form) == b"equal"
