"""The memory of Lua follows the running scripts and the loaded libraries."""

from itertools import pairwise

import pytest

from respkv.data.scripts import engine
from tests.data.accelerator.library import using
from tests.data.commands.reference import Ours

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
    handlers.call([b"EVAL", b"ARGV[2] = ('x'):rep(2^23) .. ARGV[1]", b"0", bytes(4 * MIB)])
    assert engine.memory_bytes() > 12 * MIB
    assert idle_bytes(handlers) < 2 * MIB


def test_a_collection_keeps_the_order_of_the_globals(handlers: Ours) -> None:
    source = b"local names = {} for name in pairs(_G) do names[#names + 1] = name end return names"
    first = handlers.call([b"EVAL", source, b"0"])
    for _ in range(3):
        handlers.call([b"EVAL", b"ARGV[1] = ('x'):rep(2^23)", b"0"])
        assert idle_bytes(handlers) < 2 * MIB
        assert handlers.call([b"EVAL", source, b"0"]) == first


def test_coroutines_leave_nothing_behind(handlers: Ours) -> None:
    source = b"""
    local kept = {}
    for i = 1, 2e4 do
      kept[i] = {coroutine.create(function() end), coroutine.wrap(coroutine.yield)}
      pcall(kept[i][2])
    end
    """
    handlers.call([b"EVAL", source, b"0"])
    handlers.call([b"EVAL", b"for _ = 1, 10 do collectgarbage() end", b"0"])
    assert idle_bytes(handlers) < 2 * MIB


MANY_STRINGS = b"local t = {} for i = 1, 2e5 do t[i] = 'element:' .. i end"


def test_many_strings_are_collected_in_small_steps_and_not_by_later_scripts(handlers: Ours) -> None:
    """Where a step ends depends on addresses, by which Lua hashes, so no assertion relies on it."""
    # Stopped until the script ends, the collector is in the same phase then in every run.
    handlers.call([b"EVAL", b"collectgarbage('stop') " + MANY_STRINGS, b"0"])
    sizes = [engine.memory_bytes()]
    for _ in engine.engine().shrinking([]):
        sizes.append(engine.memory_bytes())
        handlers.call([b"EVAL", b"local t = {} for i = 1, 50 do t[i] = {i} end", b"0"])
        assert engine.memory_bytes() >= sizes[-1] or sizes[-1] < 2 * MIB
    assert sizes[0] > 10 * MIB
    assert sizes[-1] < 2 * MIB
    # Three blocks are freed whole: the script's table (4 MiB), and half of Lua's table of strings
    # at the end of each cycle (2 MiB, then 1 MiB).
    large = [before - after for before, after in pairwise(sizes) if before - after >= MIB // 2]
    assert len(large) <= 3
    assert sum(large) < 8 * MIB


@pytest.mark.parametrize("wrap", [b"%b", b"coroutine.wrap(function() %b end)()"])
def test_a_script_may_allocate_much_while_a_collection_is_deferred(
    wrap: bytes, handlers: Ours
) -> None:
    handlers.call([b"EVAL", MANY_STRINGS, b"0"])
    source = wrap % b"for i = 1, 300 do local copy = i .. ARGV[1] end"
    assert handlers.call([b"EVAL", source, b"0", bytes(MIB // 2)]) == b"$-1\r\n"
    assert engine.memory_bytes() < 64 * MIB


def test_variables_live_as_long_as_their_library(handlers: Ours) -> None:
    handlers.call([b"FUNCTION", b"LOAD", LIBRARY])
    for size in (4 * MIB, 8 * MIB):
        assert handlers.call([b"FCALL", b"grow", b"0"]) == b":%d\r\n" % size
        assert idle_bytes(handlers) > size
    handlers.call([b"FUNCTION", b"DELETE", b"library"])
    assert idle_bytes(handlers) < 2 * MIB
