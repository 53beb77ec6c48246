"""cjson.decode gives the same results through msgspec as in Lua."""

from random import Random

import pytest
from lupa.lua51 import LuaRuntime

from respkv.data.scripts.native_json import NativeDecoder
from tests.data.commands.reference import Ours
from tests.fuzz.json_decoders import BAD_CHARACTERS, UNUSUAL, USUAL, compare, generate, search


@pytest.mark.slow
def test_the_decoders_agree_on_generated_documents() -> None:
    search(documents=1_000, seed=0)


def test_most_generated_documents_are_decoded_natively() -> None:
    decoder, rng = NativeDecoder(LuaRuntime(encoding=None), b"null"), Random(0)
    assert sum(decoder.decode(generate(rng), 1000) is not None for _ in range(200)) > 100


def test_the_decoders_agree_on_edge_cases(handlers: Ours) -> None:
    for value in [*USUAL, *UNUSUAL, *[b'"%b"' % each for each in BAD_CHARACTERS], b"9" * 5000]:
        for form in (b"%b", b"[%b]", b'{"a":%b,"b":null,"a":1}'):
            compare(handlers, form % value)


def test_a_duplicate_key_does_not_hide_excessive_depth(handlers: Ours) -> None:
    for depth, depth_max in [(2, 2), (2, 3), (999, 1000), (1000, 1000), (5000, 10_000)]:
        compare(handlers, b'{"a":%b,"a":1}' % (b"[" * depth + b"]" * depth), depth_max)


def test_a_coroutine_decodes_into_its_own_tables(handlers: Ours) -> None:
    source = b"""
    return coroutine.wrap(function()
      local lists = cjson.decode(ARGV[1])
      lists[1][1] = 7
      return lists
    end)()
    """
    reply = handlers.call([b"EVAL", source, b"0", b"[[],[]]".ljust(200)])
    assert reply == b"*2\r\n*1\r\n:7\r\n*0\r\n"
