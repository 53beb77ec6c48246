"""Resource limits of scripts: no script crashes the process or starves other clients.

Endless scripts are killed after a few time checks. A script that never checked would hang the test.
"""

import logging
from itertools import count
from typing import Final

import pytest

from respkv.base.errors import ScriptTooSlow
from respkv.data.commands.table import lookup
from tests.data.commands.reference import Ours

TIME_CHECKS: Final = 30
KILLED: Final = b"-ERR Script killed by user with SCRIPT KILL..."

ENDLESS: Final = (
    "while true do end",
    "local i = 0 while true do i = i + 1 local s = 'a' .. i end",
    "while true do redis.call('incr', KEYS[1]) end",
    "while true do pcall(error) end",
    "pcall(function() while true do end end) return 'went on'",
    "xpcall(function() while true do end end, function() while true do end end) return 'went on'",
    "while true do coroutine.wrap(function() pcall(function() while true do end end) end)() end",
    "coroutine.resume(coroutine.create(function() while true do end end)) return 'went on'",
    "local f = coroutine.wrap(function() coroutine.yield() while true do end end) f() f()",
    "local f = coroutine.wrap(function() while true do coroutine.yield() end end) while true do f() end",
    "coroutine.wrap(function() coroutine.resume(coroutine.running()) while true do end end)()",
    "load(function() while true do end end) return 'went on'",
    "table.sort({3, 2, 1}, function() while true do end end) return 'went on'",
    "return (('x'):gsub('x', function() while true do end end))",
    # Single instructions that do a lot of work.
    "local t = {} for i = 1, 5e5 do t[i] = {} end while true do collectgarbage() end",
    "local t = {} for i = 1, 40 do t = {t, t} end return cjson.encode(t)",
    "local t = {} for i = 1, 40 do t = {t, t} end return cmsgpack.pack(t, t, t) .. cjson.encode(t)",
    "local t = {} for i = 1, 40 do t = {t, t} end return t",
    "cjson.encode_sparse_array(true, 0) return cjson.encode({1, [2^40] = 1})",
    "local a, b, t = ('x'):rep(500), ('y'):rep(500), {} for i = 1, 1e9 do t[i] = a .. ('%09d'):format(i) .. b end",
    "table.insert({}, -2^31, 1)",
    "local t = {} for i = 1, 1e5 do t[i] = i end while true do table.sort(t) end",
    "local t = {} for i = 1, 1e5 do t[i] = i end while true do table.insert(t, 1, 0) table.remove(t, 1) end",
    "local t = {} for i = 1, 1e5 do t[i] = i end while true do table.concat(t) end",
    "local t = {} for i = 1, 1e5 do t[i] = i end while true do table.maxn(t) end",
    "local text = ('x'):rep(1e7) while true do text:reverse() end",
    "local text = ('x'):rep(1e7) while true do text:upper() end",
    "local text = 'return ' .. ('x'):rep(1e6) while true do loadstring(text) end",
)  # fmt: skip

TERMINATING: Final = {
    "return unpack({1, 2, 3}, -2, 2147483647)": b"too many results to unpack",
    "return unpack({}, 1, 1e8)": b"too many results to unpack",
    "return #{unpack({}, 1, 7000)}": b":0\r\n",
    "local t = {} for i = 1, 60 do t[i] = ('x'):rep(1e6) .. i end return #t": b":60\r\n",
    "local s, t = ('x'):rep(6e7), {} for i = 1, 100 do t[i] = s end return t": b"-ERR the result is too large",
    "local s = 'x' while true do s = s .. s end": b"-ERR not enough memory: a script may use at most 512 MiB",
    "return #('x'):rep(1e9)": b"not enough memory: a script may use at most 512 MiB",
    "local s = 'x' pcall(function() while true do s = s .. s end end) return 'went on'": b"-ERR not enough memory",
    "redis.call('setrange', KEYS[1], 7e7, 'x') return #redis.call('get', KEYS[1])": b":70000001\r\n",
    "return loadstring('return {' .. ('1,'):rep(1e6) .. '}') and 'yes'": b"$3\r\nyes",
    "return string.format('%2000000000d', 1)": b"invalid format",
    "return ('x'):rep(-1e300) .. ('x'):rep(0/0) .. ('x'):rep(2^53)": b"$0\r\n",
    "return select(-2^31, 1)": b"index out of range",
    "local t = {} t[1] = t return t": b"-ERR reached lua stack limit",
    "local t = {} t[1] = t return cjson.encode(t)": b"excessive nesting",
    "local function f() return f() end local n = 0 local function g() n = n + 1 if n < 1e5 then return g() end return n end return g()": b":100000\r\n",
}  # fmt: skip


@pytest.mark.parametrize("script", ENDLESS)
def test_endless_script_can_be_killed(script: str, handlers: Ours) -> None:
    reply = handlers.call_for([b"EVAL", script.encode(), b"1", b"key"], TIME_CHECKS)
    assert reply.startswith(KILLED)
    assert reply.endswith(
        (b", on @user_script:1.\r\n", b"KILL...\r\n")
    )  # the kill may also come while the result is converted
    assert handlers.call([b"EVAL", b"return 'fine'", b"0"]) == b"$4\r\nfine\r\n"


@pytest.mark.parametrize("script", TERMINATING)
def test_script_resources_are_bounded(script: str, handlers: Ours) -> None:
    assert TERMINATING[script] in handlers.call([b"EVAL", script.encode(), b"1", b"key"])
    assert handlers.call([b"EVAL", b"return 'fine'", b"0"]) == b"$4\r\nfine\r\n"


@pytest.mark.slow
def test_script_receives_large_replies_and_arguments(handlers: Ours) -> None:
    for first in range(0, 100_000, 5_000):
        handlers.call([b"RPUSH", b"list", *(b"%d" % n for n in range(first, first + 5_000))])
    source = b"local t = redis.call('lrange', 'list', 0, -1) return {#t, t[1], t[77777], t[#t]}"
    reply = b"*4\r\n:100000\r\n$1\r\n0\r\n$5\r\n77776\r\n$5\r\n99999\r\n"
    assert handlers.call([b"EVAL", source, b"0"]) == reply
    source = b"return redis.call('lrange', 'list', 0, -1)"
    assert handlers.call([b"EVAL", source, b"0"]) == handlers.call(
        [b"LRANGE", b"list", b"0", b"-1"]
    )
    assert handlers.call([b"EVAL", b"return #ARGV[1]", b"0", b"x" * 90_000_000]) == b":90000000\r\n"
    many = [b"%d" % number for number in range(20_000)]
    source = b"return {#KEYS, #ARGV, KEYS[9999], ARGV[10001]}"
    reply = b"*4\r\n:9999\r\n:10001\r\n$4\r\n9998\r\n$5\r\n19999\r\n"
    assert handlers.call([b"EVAL", source, b"9999", *many]) == reply


@pytest.mark.slow
def test_many_large_scripts_run(handlers: Ours) -> None:
    for number in range(120):
        source = f"local id = {number} local t = {{{'1.5,' * 40_000}}} return #t"
        assert handlers.call([b"EVAL", source.encode(), b"0"]) == b":40000\r\n"


def test_script_log_line_is_truncated(handlers: Ours, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        handlers.call([b"EVAL", b"redis.log(3, 'begin', ('x'):rep(1e6), 'end')", b"0"])
    (line,) = caplog.messages
    assert line.startswith("begin xxx")
    assert len(line) <= 8_192


def test_slow_read_only_script_restarts_where_it_can_yield(handlers: Ours) -> None:
    command = lookup(b"EVAL_RO")
    assert command is not None
    argv = [b"EVAL_RO", b"for i = 1, 1e6 do end return 'done'", b"0"]
    with pytest.raises(ScriptTooSlow):
        command.handler(handlers.keyspace, argv)
    assert handlers.call(argv) == b"$4\r\ndone\r\n"


def test_read_only_script_with_few_but_slow_steps_restarts_too() -> None:
    handlers, command = Ours(), lookup(b"EVAL_RO")
    assert command is not None
    argv = [b"EVAL_RO", b"for i = 1, 50000 do end return 'done'", b"0"]
    assert command.handler(handlers.keyspace, argv) == b"done"
    handlers.keyspace.node.command_stats.clock = count(step=0.1).__next__
    with pytest.raises(ScriptTooSlow):
        command.handler(handlers.keyspace, argv)
    assert handlers.call(argv) == b"$4\r\ndone\r\n"


def test_a_script_can_pause_between_any_two_slow_commands() -> None:
    script = b"for _ = 1, 10 do redis.call('GET', 'k') end return 'done'"
    handlers = Ours()
    handlers.keyspace.node.command_stats.clock = count(step=0.1).__next__
    assert handlers.call_for([b"EVAL", script, b"0"], 5).startswith(KILLED)
    with pytest.raises(ScriptTooSlow):
        lookup(b"EVAL_RO").handler(handlers.keyspace, [b"EVAL_RO", script, b"0"])


def test_scripts_run_while_another_script_is_paused(handlers: Ours) -> None:
    """Each script has its own Lua state."""
    other = Ours()
    replies = []

    def is_time_up() -> bool:
        replies.append(other.call([b"EVAL", b"return KEYS[1]", b"1", b"other"]))
        return False

    source = b"for i = 1, 1e5 do end return KEYS[1]"
    assert handlers.call_while([b"EVAL", source, b"1", b"own"], is_time_up) == b"$3\r\nown\r\n"
    assert set(replies) == {b"$5\r\nother\r\n"}
