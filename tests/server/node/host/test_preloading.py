"""A server loads what its commands need at its start, and does not start without it."""

import shlex
import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from hiredis import ReplyError

import respkv
from bench.cliffs.case import expand
from bench.cliffs.commands import fixture_commands, fixtures_of
from bench.cliffs.scenario import CASES
from respkv.data.commands.table import TABLE, WRITE
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.processes.injection.sealed_server import REFUSED

pytestmark = pytest.mark.system

SEALED = ("tests.processes.injection.sealed_server",)
SIZE = 10
LIBRARY = "#!lua name=lib\nredis.register_function('add', function(keys) return redis.call('INCR', keys[1]) end)"
# What the cases of the benchmark leave out. Replicas also run the reads of a transaction that writes.
OTHER_CALLS = rf"""
    JSON.SET doc $ '{{"a":[1,2.5,3],"s":"é","on":true,"o":{{"name":"ann"}}}}'
    JSON.MSET doc $.b 1 doc '$.a[?(@ > 2.6)]' 4
    JSON.MERGE doc $.o '{{"age":3}}'
    JSON.NUMINCRBY doc '$..[?(@.name =~ "(?i)^A\\p{{L}}+")].age' 1
    JSON.NUMMULTBY doc '$.a[0:2]' 2
    JSON.NUMPOWBY doc $.a[1] 0.5
    JSON.STRAPPEND doc '$[?(@ == "\u00e9" || @ == "\ud83d\ude42")]' '"x"'
    JSON.TOGGLE doc $.on
    JSON.ARRAPPEND doc $.a 5
    JSON.ARRINSERT doc $.a 0 6
    JSON.ARRPOP doc $.a
    JSON.ARRTRIM doc $.a 0 2
    JSON.CLEAR doc $.b
    JSON.DEL doc $.b
    BF.INSERT filter CAPACITY 1 ITEMS a b
    JSON.FORGET doc $.on
    MULTI
    JSON.GET doc INDENT ' ' '$..[?search(@, "\\N{{LATIN SMALL LETTER A}}n")]'
    OBJECT HELP
    INCR counter
    EXEC
    FCALL add 1 counter
    EVAL "return redis.call('SET', 'packed', struct.pack('>I', 7) .. redis.sha1hex('a'))" 0
    EVAL "return cjson.decode(ARGV[1])" 0 '["{"long enough for msgspec " * 4}"]'
    RESPKV.ONCE client 1 INCR counter
    ACL SETUSER ann on >secret ~* +@read
    COMMAND DOCS get
    INFO everything
    CLIENT TRACKING ON BCAST PREFIX unused:
"""


def other_calls() -> list[list[str]]:
    return [["FUNCTION", "LOAD", LIBRARY], *map(shlex.split, OTHER_CALLS.strip().splitlines())]


def call(client: Client, argv: list[Any]) -> None:
    if argv[-1][:6] == b"{dump:":
        argv = [*argv[:-1], client.call("DUMP", argv[-1][6:-1])]
    reply = client.call(argv)
    replies = reply if isinstance(reply, list) else [reply]
    assert not any(each == "closed" or isinstance(each, ReplyError) for each in replies), (
        argv,
        reply,
    )


def run_cases(client: Client) -> None:
    created = set()
    for case in CASES:
        for name in fixtures_of(case):
            if name not in created:
                created.add(name)
                for argv in fixture_commands(name, SIZE):
                    call(client, argv)
        for line in *case.before, case.line:
            call(client, expand(line, SIZE))


def refusals(server: ServerProcess) -> list[str]:
    return [line for line in server.log_text().splitlines() if line.startswith(REFUSED)]


def test_the_other_calls_have_every_json_write() -> None:
    writes = {
        name.upper() for name, each in TABLE.items() if each.group == "json" and each.flags & WRITE
    }
    assert writes
    assert writes <= {argv[0].encode() for argv in other_calls()}


def test_commands_replay_and_checkpoints_load_nothing(tmp_path: Path) -> None:
    options = "--appendfsync", "no", "--enable-debug-command", "yes"
    with ServerProcess(tmp_path / "data", *options, program=SEALED) as server:
        with Client(server.port) as client:
            run_cases(client)
            for argv in other_calls():
                call(client, argv)
            assert "maxmemroy" in str(client.call("CONFIG", "SET", "maxmemroy", "0"))
            reads = "DEBUG DIGEST", "GET counter", "JSON.GET doc $.o.age"
            expected = client.pipeline(*reads)
            assert expected[1:] == [b"3", b"[4]"]
        for _ in "from the log", "from a checkpoint":
            server.kill()
            server.start()
            with Client(server.port) as client:
                assert client.pipeline(*reads) == expected
                assert client.call("SAVE") == b"OK"
        assert refusals(server) == []


def test_without_the_search_libraries_searches_fail_and_writes_count(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        with Client(server.port) as client:
            assert client.call("FT.CREATE index SCHEMA n NUMERIC".split()) == b"OK"
        server.stop()
        server.program = SEALED
        server.start()
        with Client(server.port) as client:
            assert client.call("HSET", "key", "n", "1") == 1
            assert "cannot search" in str(client.call("FT.SEARCH", "index", "*"))
        server.kill()
        server.program = ("respkv", "server")
        server.start()
        with Client(server.port) as client:
            assert client.call("FT.SEARCH", "index", "*", "NOCONTENT") == [1, b"key"]


def failed_start(server: ServerProcess) -> str:
    with closing(server):
        server.launch()
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
    assert "Traceback" not in server.log_text()
    assert not list(server.directory.glob("wal-*"))
    return server.log_text()


@pytest.mark.parametrize("library", ["msgspec", "lupa", "jsonpath"])
def test_a_server_does_not_start_without_a_library(library: str, tmp_path: Path) -> None:
    server = ServerProcess(tmp_path / "data")
    server.source = tmp_path
    (tmp_path / "respkv").symlink_to(respkv.__path__[0])
    (tmp_path / f"{library}.py").write_text(f"raise ImportError('{library} is broken')")
    assert f"ImportError: {library} is broken): reinstall respkv" in failed_start(server)


@pytest.mark.parametrize("path", ["lua/struct.lua", "legacy/patterns.lua"])
def test_a_server_does_not_start_without_a_lua_file(path: str, tmp_path: Path) -> None:
    server = ServerProcess(tmp_path / "data")
    server.source = tmp_path
    shutil.copytree(respkv.__path__[0], tmp_path / "respkv")
    (tmp_path / "respkv/data/scripts" / path).unlink()
    log = failed_start(server)
    assert "cannot load the Lua sandbox" in log
    assert path in log
