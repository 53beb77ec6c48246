"""Compares cjson.decode through msgspec with the Lua decoder, on generated documents.

python -m tests fuzz-json --documents 1000000 --seed 1
"""

import argparse
import struct
from decimal import Context, Decimal
from math import nextafter
from random import Random
from typing import Final

from tests.data.commands.reference import Ours

# A NUL byte ends the input for the Lua decoder, and makes the native one decline it.
COMPARE: Final = rb"""
local function shown(value)
  if type(value) == 'number' then return string.format('%.17g', value) end
  if type(value) == 'string' then return string.format('%q', value) end
  if type(value) ~= 'table' then return value == cjson.null and 'null' or tostring(value) end
  local parts = {#value}
  for key, item in pairs(value) do parts[#parts + 1] = shown(key) .. '=' .. shown(item) end
  return '{' .. table.concat(parts, ',') .. '}'
end
local json = cjson.new()
json.decode_max_depth(ARGV[2])
json.decode_invalid_numbers(ARGV[3])
local native, lua = shown({pcall(json.decode, ARGV[1])}), shown({pcall(json.decode, ARGV[1] .. '\0')})
return native == lua or {native, lua}
"""
USUAL: Final = b"null true false 0 1 -1 0.0 -0.0 -0e0 0e9 1E+2 1e-400 -1e-400 5e-324 [] {}".split()
UNUSUAL: Final = (
    b"-0 -00 01 +1 1. .5 0x1F 1e 1e400 nan NaN -inf Infinity TRUE nul 9007199254740992 "
    b"9007199254740993 -9223372036854775809 18446744073709551616 1.7976931348623159e308"
).split()
CHARACTERS: Final = (
    r"a b id 1 -0 [ { é € 😀 \" \\ \/ \b\f\n\r\t \u0000 \u0061 \uFFFF \ud83d\uDE00".encode().split()
)
BAD_CHARACTERS: Final = (
    *rb"\ud800 \udc00 \ud800\u0041 \ud800\ud800 \u12 \q".split(),
    *(b"\xff", b"\xc0\x80", b"\xed\xa0\x80", b"\xe2\x82", b"\n", b"\x01", b"\x7f", b"\0"),
)


def _number(rng: Random) -> str:
    kind = rng.randrange(5)
    if kind == 0:
        return repr(struct.unpack("d", rng.randbytes(8))[0])
    if kind == 1:  # halfway between two doubles, or just above
        low, exact = rng.random() * 10.0 ** rng.randint(-20, 15), Context(prec=200)
        middle = exact.divide(exact.add(Decimal(low), Decimal(nextafter(low, 1e99))), 2)
        return f"{middle:f}{rng.choice(['', '1'])}"
    if kind == 2:
        whole, fraction = (rng.getrandbits(rng.randrange(80)) for _ in range(2))
        return f"{whole}{rng.choice(['', f'.{fraction}'])}e{rng.randint(-340, 290)}"
    return str(rng.choice([1, -1]) * rng.getrandbits(rng.randrange(56)))


def _string(rng: Random) -> bytes:
    parts = rng.choices(CHARACTERS, k=rng.choice([0, 1, 1, 1, 2, 9]))  # short keys repeat
    if rng.random() < 0.01:
        parts.insert(rng.randint(0, len(parts)), rng.choice(BAD_CHARACTERS))
    return b'"%b"' % b"".join(parts)


def _value(rng: Random, depth: int) -> bytes:
    if rng.random() < 0.97 / (1 + 4 * depth**2):
        comma = rng.choice([b",", b", ", b"\t,\r\n"])
        items = [_value(rng, depth + 1) for _ in range(rng.choice([1, 2, 3, 5, 18]))]
        if rng.random() < 0.4:
            return b"[%b]" % comma.join(items)
        return b"{%b}" % comma.join(_string(rng) + b":" + item for item in items)
    kind = rng.random()
    if kind < 0.3:
        return rng.choice(UNUSUAL if kind < 0.02 else USUAL)
    return _number(rng).encode() if kind < 0.6 else _string(rng)


def generate(rng: Random) -> bytes:
    """Return a document; some are damaged."""
    nesting = rng.randrange(40) if rng.random() < 0.05 else 0
    document = b"[" * nesting + _value(rng, 0) + b"]" * nesting
    if rng.random() < 0.15:
        at = rng.randrange(len(document) + 1)
        inserted = bytes(rng.choices(b'",:[]{}\\-+.0e \f\v\xef', k=rng.randrange(2)))
        document = document[:at] + inserted + document[at + rng.randrange(2) :]
    return document


def compare(
    handlers: Ours, document: bytes, depth_max: int = 1000, is_strict: bool = False
) -> None:
    """Assert that both decoders give the same error, or the same values in the same order."""
    padded = document.ljust(200)  # a short document would not reach the native decoder
    settings = [b"%d" % depth_max, b"off" if is_strict else b"on"]
    reply = handlers.call([b"EVAL", COMPARE, b"0", padded, *settings])
    assert reply == b":1\r\n", (document, settings, reply)


def search(documents: int, seed: int) -> None:
    """Compare the decoders on this many documents, with varying settings."""
    rng, handlers = Random(seed), Ours(proves=False)
    for _ in range(documents):
        depth_max = rng.randint(1, 4) if rng.random() < 0.1 else 1000
        compare(handlers, generate(rng), depth_max, rng.random() < 0.2)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--documents", type=int, default=100_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    search(options.documents, options.seed)
    print(f"the decoders agree on {options.documents:,} documents")
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
