"""The memory of Lua follows the running scripts and the loaded libraries."""

import pytest

from respkv.scripts import engine
from tests.accelerator.library import using
from tests.commands.reference import Ours

MIB = 1 << 20
LIBRARY = b"""#!lua name=library
local squares, large
redis.register_function{function_name='count', flags={'no-writes'}, callback=function()
  if not squares then
    squares = {}
    for i = 1, 100000 do squares[i] = i * i end
  end
  return #squares
end}
redis.register_function('grow', function() large = (large or '') .. ('x'):rep(2^22) return #large end)
"""


@pytest.fixture(autouse=True)
def own_engine(used_accelerator):
    with using(engine.Engine(used_accelerator)):
        yield


def idle_bytes(handlers: Ours) -> int:
    list(engine.engine().shrinking([handlers.keyspace.libraries]))
    return engine.memory_bytes()


def test_a_restarted_read_finds_no_half_built_variable(handlers: Ours) -> None:
    handlers.call([b"FUNCTION", b"LOAD", LIBRARY])
    assert handlers.call([b"FCALL_RO", b"count", b"0"]) == b":100000\r\n"


def test_an_idle_state_shrinks(handlers: Ours) -> None:
    handlers.call([b"EVAL", b"return #(('x'):rep(2^23) .. ARGV[1])", b"0", bytes(4 * MIB)])
    assert engine.memory_bytes() > 12 * MIB
    assert idle_bytes(handlers) < 2 * MIB


def test_variables_live_as_long_as_their_library(handlers: Ours) -> None:
    handlers.call([b"FUNCTION", b"LOAD", LIBRARY])
    for size in (4 * MIB, 8 * MIB):
        assert handlers.call([b"FCALL", b"grow", b"0"]) == b":%d\r\n" % size
        assert idle_bytes(handlers) > size
    handlers.call([b"FUNCTION", b"DELETE", b"library"])
    assert idle_bytes(handlers) < 2 * MIB
