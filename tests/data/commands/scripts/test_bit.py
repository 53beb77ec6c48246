"""Lua's `bit` on numbers that do not fit into 32 bits."""

from tests.data.commands.comparison import replies_test
from tests.data.commands.reference import REDIS_8, VALKEY

FUNCTIONS = "tobit bnot bswap tohex band bor bxor lshift rshift arshift rol ror".split()
NUMBERS = ",".join(
    """
    0 -1 1.5 2.5 -0.5 255 2^31 2^32+7 2^51-1 2^51-0.25 2^51 2^51+0.5 2^51+3 2^52+5 2^53+2 -2^51
    -2^51-0.5 -2^51-1 -2^52-3 -2^52-2^51 -2^52-2^51+1 -2^52-2^51-12345 -2^53-2^52-6 2^63 -2^63
    2^64+2^12 1e30 1.7976931348623157e308 5e-324 1/0 -1/0 0/0 '9007199254740994' '0x10'
    """.split()
)
FNV = """
local hash = 2166136261
for at = 1, #ARGV[1] do hash = bit.tobit(bit.bxor(hash, ARGV[1]:byte(at)) * 16777619) end
return hash
"""


def _on_all_numbers(call: str) -> str:
    loops = "for _, a in ipairs(all) do for _, b in ipairs(all) do"
    return f'EVAL "local all, r = {{{NUMBERS}}}, {{}} {loops} r[#r + 1] = bit.{call} end end return r" 0'


CASES = {name: _on_all_numbers(f"{name}(a, b)") for name in FUNCTIONS}
CASES["one argument"] = "\n".join(_on_all_numbers(f"{name}(a)") for name in FUNCTIONS[:7])
CASES["three arguments"] = "\n".join(_on_all_numbers(f"{n}(a, 77, b)") for n in FUNCTIONS[4:7])
CASES["a hash"] = 'EVAL "{}" 0 user:1'.format(FNV.replace("\n", " "))
test_replies_match_valkey = replies_test(CASES, VALKEY)

ERRORS = """
    EVAL "return bit.tohex(1, nil)" 0
    EVAL "return bit.band(1, {}, true)" 0
    EVAL "return bit.lshift(1)" 0
    EVAL "local both = bit.band return both({}) + 1" 0
    EVAL "return {pcall(bit.band, {})}" 0
    """
test_errors_match_redis = replies_test({"errors": ERRORS}, REDIS_8)
