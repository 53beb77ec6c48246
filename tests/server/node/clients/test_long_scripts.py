"""Long-running scripts: BUSY replies and how to kill them, on respkv and redis-server."""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.data.commands.comparison import parse
from tests.data.commands.reference import REDIS_8, Reference, Served, Server
from tests.harness.client import BytesClient
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

FOR_EVER = b"while true do end"
BUSY = (
    b"-BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.\r\n"
)


@pytest.fixture(params=[pytest.param("redis-server", marks=pytest.mark.reference), "respkv"])
def server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Server]:
    """redis-server or respkv: both must pass the same tests."""
    kind = partial(Reference, kind=REDIS_8) if request.param == "redis-server" else Served
    server = kind(tmp_path, "--busy-reply-threshold", "100")
    yield server
    server.close()


BUSY_FUNCTION = BUSY.replace(b"SCRIPT", b"FUNCTION")


def begin(server: Server, script: bytes) -> BytesClient:
    """Start an endless script, and return once other clients get BUSY."""
    connection = server.connect()
    connection.send([b"EVAL", script, b"0"])
    wait_until(lambda: server.call([b"GET", b"key"]) == BUSY)
    return connection


def begin_function(server: Server, body: bytes) -> BytesClient:
    """Start an endless function, and return once other clients get BUSY."""
    code = b"#!lua name=lib\nredis.register_function('f', function(keys) %b end)" % body
    assert server.call([b"FUNCTION", b"LOAD", code]) == b"$3\r\nlib\r\n"
    connection = server.connect()
    connection.send([b"FCALL", b"f", b"1", b"key", b"word"])
    wait_until(lambda: server.call([b"GET", b"key"]) == BUSY_FUNCTION)
    return connection


def test_other_clients_get_busy_and_can_kill_the_script(server: Server) -> None:
    assert server.call([b"SCRIPT", b"KILL"]) == b"-NOTBUSY No scripts in execution right now.\r\n"
    server.call([b"SET", b"key", b"value"])
    script = begin(server, b"pcall(function() %b end) %b" % (FOR_EVER, FOR_EVER))
    assert server.call([b"SET", b"key", b"other"]) == BUSY
    assert server.call([b"LRANGE", b"key", b"0", b"-1"]) == BUSY
    assert server.call([b"SCRIPT", b"KILL"]) == b"+OK\r\n"
    assert re.search(rb"Script killed by user with SCRIPT KILL", script.reply())
    script.close()
    assert server.call([b"GET", b"key"]) == b"$5\r\nvalue\r\n"
    assert server.call([b"SET", b"key", b"other"]) == b"+OK\r\n"


def test_a_script_that_has_written_cannot_be_killed(server: Server) -> None:
    script = begin(server, b"redis.call('SET', 'key', 'half') " + FOR_EVER)
    assert server.call([b"SCRIPT", b"KILL"]).startswith(b"-UNKILLABLE Sorry the script already")
    assert server.call([b"GET", b"key"]) == BUSY
    connection = server.connect()
    connection.send([b"SHUTDOWN", b"NOSAVE"])
    assert script.reply() == b""  # no reply: the outcome is unknown
    connection.close()


def test_functions_have_their_own_stats_and_kill_commands(server: Server) -> None:
    assert server.call([b"FUNCTION", b"KILL"]) == b"-NOTBUSY No scripts in execution right now.\r\n"
    idle = server.call([b"FUNCTION", b"STATS"], resp=3)
    assert idle == (
        b"%2\r\n$14\r\nrunning_script\r\n_\r\n$7\r\nengines\r\n%1\r\n$3\r\nLUA\r\n"
        b"%2\r\n$15\r\nlibraries_count\r\n:0\r\n$15\r\nfunctions_count\r\n:0\r\n"
    )
    function = begin_function(server, FOR_EVER)
    shown = parse(server.call([b"FUNCTION", b"STATS"]))
    assert isinstance(shown, list)
    running = shown[1]
    assert isinstance(running, list)
    assert running[:4] == [
        b"$name",
        b"$f",
        b"$command",
        [b"$FCALL", b"$f", b"$1", b"$key", b"$word"],
    ]
    assert running[4] == b"$duration_ms"
    assert int(bytes(running[5])[1:]) >= 100
    assert shown[2:] == [
        b"$engines",
        [b"$LUA", [b"$libraries_count", b":1", b"$functions_count", b":1"]],
    ]
    assert server.call([b"SCRIPT", b"KILL"]) == BUSY_FUNCTION
    assert server.call([b"FUNCTION", b"KILL"]) == b"+OK\r\n"
    assert function.reply() == (
        b"-ERR Script killed by user with SCRIPT KILL... script: f, on @user_function:2.\r\n"
    )
    function.close()
    script = begin(server, FOR_EVER)
    assert server.call([b"FUNCTION", b"STATS"]) == BUSY
    assert server.call([b"FUNCTION", b"KILL"]) == BUSY
    assert server.call([b"SCRIPT", b"KILL"]) == b"+OK\r\n"
    script.close()


def test_a_function_that_has_written_cannot_be_killed(server: Server) -> None:
    function = begin_function(server, b"redis.call('SET', keys[1], 'half') " + FOR_EVER)
    for command in (b"SCRIPT", b"FUNCTION"):
        assert server.call([command, b"KILL"]).startswith(b"-UNKILLABLE Sorry the script already")
    connection = server.connect()
    connection.send([b"SHUTDOWN", b"NOSAVE"])
    assert function.reply() == b""
    connection.close()


def test_command_queued_while_busy_aborts_its_transaction(server: Server) -> None:
    script, client = begin(server, FOR_EVER), server.connect()
    assert client.call([b"MULTI"]) == b"+OK\r\n"
    assert client.call([b"INCR", b"key"]) == BUSY
    server.call([b"SCRIPT", b"KILL"])
    script.reply()
    assert client.call([b"EXEC"]).startswith(b"-EXECABORT")
    script.close()
    client.close()
