"""FUNCTION and FCALL, compared with redis-server."""

from random import Random
from typing import Final

import pytest
from hypothesis import strategies as st

import respkv.server.daemon.commands  # noqa: F401 - importing it declares the commands
from respkv.data.keyspace.cluster_wide.functions import Code, Function, Libraries, Library
from respkv.data.keyspace.cluster_wide.versioned import ALL, DROP, PUT
from respkv.data.keyspace.rdb.payload import seal
from respkv.data.keyspace.rdb.primitives import pack_string
from tests.data.commands.comparison import call, parse, replies_test, sequences_test
from tests.data.commands.reference import REDIS_8, Ours, Reference, Served

GETS: Final = (
    "redis.register_function('f', function(keys, args) return redis.call('GET', keys[1]) end)"
)


def _load(body: str, first_line: str = "#!lua name=l\\n", *options: str) -> str:
    return " ".join(("FUNCTION LOAD", *options, f'"{first_line}{body}"'))


def _loads(*bodies: str) -> str:
    """Return a case that loads each library, replacing the previous one."""
    lines = [_load(body, "#!lua name=l\\n", "REPLACE") for body in bodies]
    return "\n".join(["FUNCTION FLUSH", *lines, "FUNCTION FLUSH"])


def _calls(*functions: str) -> str:
    """Return a case that calls each function with a key and two arguments."""
    lines = ["FUNCTION FLUSH", "SET key value"]
    for function in functions:
        lines += [
            _load(f"redis.register_function('f', {function})", "#!lua name=l\\n", "REPLACE"),
            "FCALL f 1 key one two",
            "FCALL f 0",
        ]
    return "\n".join([*lines, "FUNCTION FLUSH"])


def _registers(arguments: str) -> str:
    return f"redis.register_function({arguments})"


def _restores(*steps: tuple[str, bytes]) -> str:
    """Return a case that restores one payload for each (option, body) step."""
    lines = ["FUNCTION FLUSH"]
    for option, body in steps:
        payload = "".join(f"\\x{byte:02x}" for byte in seal(body))
        lines += [f'FUNCTION RESTORE "{payload}" {option}', "FCALL f 1 key", "FCALL g 1 key"]
    return "\n".join([*lines, "FUNCTION FLUSH"])


def _dumped(library: str, function: str) -> bytes:
    code = f"#!lua name={library}\nredis.register_function('{function}', function() return 1 end)"
    return b"\xf5" + pack_string(code.encode())


CASES: Final = {
    "first lines": "\n".join([
        "FUNCTION FLUSH",
        *(_load(GETS, line, "REPLACE") for line in (
            "", "#!lua", "#!lua\\n", "#!lua name=\\n", "#!lua name=a-b\\n", "#!lua name=a name=b\\n",
            "#!lua name=a foo=b\\n", "#!LUA NAME=q\\n", "#!js name=a\\n", "#! name=a\\n", "#!lua 'name=a b'\\n",
            "#!lua 'name=a\\n", "#!lua Name=z\\n", "#!lua name=a\\x00b\\n", "#!\\n", "#! \\n", "#!js name=a-b\\n",
        )),
        "FUNCTION FLUSH",
    ]),
    "what is registered": _loads(
        "", "return 1", "x=1", "return x", "local a = = 2", "error('a')", "redis.call('GET','x')",
        *map(_registers, (
            "", "'f'", "1,2,3", "'f',1", "1,function() end", "{},function() end", "'a-b',function() end",
            "'',function() end", "{}", "{function_name='f'}", "{callback=function() end}",
            "{function_name=1,callback=function() end}", "{function_name={},callback=function() end}",
            "{function_name='f',callback=1}", "{function_name='f',callback=function() end,description={}}",
            "{function_name='f',callback=function() end,foo=1}", "{[1]='f',callback=function() end}",
            "{[{}]='f',callback=function() end}", "{function_name='f',callback=function() end,flags=1}",
            "{function_name='f',callback=function() end,flags={1}}",
            "{function_name='f',callback=function() end,flags={'x'}}",
            "{function_name='f',callback=function() end,flags={{}}}",
        )),
        "redis.register_function('f',function() end) redis.register_function('f',function() end)",
        "redis.foo=1", "redis.foo()", "redis.REDIS_VERSION.x.y()",
        "redis.register_function('f',tostring)", "redis.register_function('f',redis.log)",
    ),
    "lists": "\n".join([
        "FUNCTION FLUSH",
        "FUNCTION LIST",
        *(f"{_load(_registers(arguments), '#!lua name=Lib_1' + chr(92) + 'n', 'REPLACE')}\nFUNCTION LIST" for arguments in (
            "{function_name='f',callback=function() end,description=12}",
            "{FUNCTION_NAME='f',Callback=function() end,DESCRIPTION='some words'}",
            "{function_name='f',callback=function() end,flags={'NO-WRITES','allow-oom','allow-stale','no-cluster',"
            "'allow-cross-slot-keys','no-writes'}}",
            "{function_name='f',callback=function() end,flags={}}",
        )),
        "FUNCTION LIST WITHCODE", "FUNCTION LIST withcode libraryname lib*", "FUNCTION LIST LIBRARYNAME x*",
        "FUNCTION LIST LIBRARYNAME LIB_?", "FUNCTION LIST LIBRARYNAME", "FUNCTION LIST x", "FUNCTION LIST WITHCODE WITHCODE",
        "FUNCTION LIST LIBRARYNAME a LIBRARYNAME b",
        "FUNCTION FLUSH",
    ]),
    "what functions see": _calls(
        "function(keys, args) return {keys, args} end", "function(...) return {select('#', ...), ...} end",
        "function() return x end", "function() x = 1 end", "function() return KEYS end", "function() return ARGV end",
        "function() local r = {} for k in pairs(_G) do r[#r+1] = k ~= [[server]] and k or nil end table.sort(r) return r end",
        "function() local r = {} for k in pairs(redis) do r[#r+1] = k ~= [[SERVER_NAME]] and k or nil end table.sort(r) return r end",
        "function() redis.register_function('g', function() end) end", "function() string.x = 1 end",
        "function() _G.x = 1 end", "function() return _G.redis == redis end", "function() rawset(_G, 'x', 1) end",
        "function() return setmetatable(_G, {}) end",
        "function() return loadstring('return KEYS')() end", "function() return cjson.encode({1}) end",
    ),
    "results and errors": _calls(
        "function() end", "function() return 1.9 end", "function() return 1, 2 end", "function() return true end",
        "function() return {ok='fine'} end", "function() return {err='mine'} end", "function() error('x') end",
        "function() error({err='x'}) end", "function() return redis.call('foo') end", "function() return redis.pcall('foo') end",
        "function(k) return redis.call('SET', k[1]) end", "function(k) return redis.call('LPUSH', k[1], 1) end",
        "function(k) return redis.call('GET', k[1]) end", "function(k, a) return redis.call('SET', k[1], a[1]) end",
        "function(k, a) redis.call('RPUSH', 'list', a[1], a[2]) return redis.call('LRANGE', 'list', 0, -1) end",
        "function() redis.setresp(3) return {double=1.5} end", "function() return pcall(redis.call, 'foo') end",
        "function() return redis.call('FCALL', 'f', 0) end", "function() return redis.call('FUNCTION', 'LIST') end",
        "function() return redis.call('FUNCTION', 'FLUSH') end", "function() return redis.call('EVAL', 'return 1', 0) end",
        "function() local f = function() error('deep') end f() end",
    ),
    "what is captured": f"""
        FUNCTION FLUSH
        {_load("local n = 0 redis.register_function('f', function() n = n + 1 return n end)")}
        FCALL f 0
        FCALL f 0
        {_load("local n = 0 redis.register_function('f', function() n = n + 1 return n end)", "#!lua name=l" + chr(92) + "n", "REPLACE")}
        FCALL f 0
        {_load("local r = redis redis.register_function('f', function() return r.call('GET', 'x') end)", "#!lua name=l" + chr(92) + "n", "REPLACE")}
        FCALL f 0
        {_load("local r = redis.register_function r('f', function() r('g', function() end) end)", "#!lua name=l" + chr(92) + "n", "REPLACE")}
        FCALL f 0
        FUNCTION FLUSH
        FCALL f 0
        """,
    "arguments": f"""
        FUNCTION FLUSH
        {_load(GETS)}
        {_load(GETS)}
        {_load(GETS, "#!lua name=m" + chr(92) + "n")}
        {_load(GETS, "#!lua name=m" + chr(92) + "n", "REPLACE")}
        {_load(GETS, "#!lua name=l" + chr(92) + "n", "replace", "REPLACE")}
        {_load(GETS, "#!lua name=l" + chr(92) + "n", "foo")}
        FUNCTION LOAD REPLACE
        SET key value
        FCALL f 1 key
        FCALL F 1 key
        fcall f 1 key
        FCALL none 1 key
        FCALL none x
        FCALL f x
        FCALL f 2 key
        FCALL f -1
        FCALL f 99999999999999999999
        FCALL f 0
        FCALL_RO f 1 key
        FUNCTION DELETE L
        FUNCTION DELETE none
        FUNCTION DELETE l
        FCALL f 1 key
        FUNCTION FLUSH SYNC
        FUNCTION FLUSH async
        FUNCTION FLUSH x
        FUNCTION FLUSH SYNC x
        FUNCTION HELP
        """,
    "unknown subcommands": "FUNCTION\nFUNCTION NONE\nFUNCTION LOAD\nFUNCTION DELETE\nFCALL f\nFUNCTION DUMP x",
    "read only": f"""
        FUNCTION FLUSH
        SET key value
        {_load("redis.register_function{function_name='f', callback=function(k) return redis.call('GET', k[1]) end, flags={'no-writes'}}")}
        FCALL f 1 key
        FCALL_RO f 1 key
        {_load("redis.register_function{function_name='f', callback=function(k) return redis.call('DEL', k[1]) end, flags={'no-writes'}}", "#!lua name=l" + chr(92) + "n", "REPLACE")}
        FCALL f 1 key
        FCALL_RO f 1 key
        GET key
        FUNCTION FLUSH
        """,
    "dump": f"FUNCTION FLUSH\nFUNCTION DUMP\n{_load('redis.register_function(1,function() end)')}\nFUNCTION DUMP\nFUNCTION FLUSH",
    "restore": _restores(
        ("", _dumped("a", "f")), ("", _dumped("a", "f")), ("append", _dumped("a", "f")), ("REPLACE", _dumped("a", "g")),
        ("replace", _dumped("b", "g")), ("flush", _dumped("b", "g")), ("APPEND", _dumped("a", "f") + _dumped("c", "h")),
        ("", _dumped("d", "i") + _dumped("d", "j")), ("", _dumped("d", "i") + _dumped("e", "i")), ("", b""),
        ("foo", b""), ("flush x", b""), ("", b"\xf5\x03foo"), ("", b"\xf5" + pack_string(b"#!lua name=z\nx=1")),
        ("", b"\xf5" + pack_string(b"#!lua name=z\n")), ("", b"\xf5"), ("", b"\xf5\x50"), ("", b"\x00"), ("flush", b""),
    ) + "\nFUNCTION RESTORE x",
}  # fmt: skip

test_replies = replies_test(CASES)
# This ends valkey-server 9.1.0.
test_logging = replies_test(
    {"logs while it loads": _loads("redis.log(redis.LOG_NOTICE,'x')")}, REDIS_8
)

NAMES: Final = st.sampled_from([b"a", b"b", b"A"])
CODES: Final = st.builds(
    lambda library, function: (
        b"#!lua name=%b\nredis.register_function('%b', function(k) return redis.call('INCR', k[1]) end)"
        % (library, function)
    ),
    NAMES,
    NAMES,
)
PAYLOADS: Final = st.lists(CODES, max_size=3).map(
    lambda codes: seal(b"".join([b"\xf5" + pack_string(code) for code in codes]))
)
POLICIES: Final = st.sampled_from([b"APPEND", b"REPLACE", b"FLUSH"])
test_sequences = sequences_test(
    st.lists(
        st.one_of(
            call("FUNCTION", st.just(b"LOAD"), CODES),
            call("FUNCTION", st.just(b"LOAD"), st.just(b"REPLACE"), CODES),
            call("FUNCTION", st.just(b"RESTORE"), PAYLOADS, POLICIES),
            call("FUNCTION", st.just(b"DELETE"), NAMES),
            call("FUNCTION", st.just(b"LIST"), st.just(b"LIBRARYNAME"), st.just(b"b")),
            call("FCALL", NAMES, st.just(b"1"), st.just(b"n")),
        ),
        min_size=5,
        max_size=20,
    ).map(lambda calls: [[b"FUNCTION", b"FLUSH"], *calls, [b"FUNCTION", b"FLUSH"]])
)

LIBRARY: Final = b"#!lua name=%b\n" + b"-- a comment that can be packed\n" * 20
COUNTS: Final = b"redis.register_function('%b', function(k) return redis.call('INCR', k[1]) end)"


def test_dumps_load_in_both_directions(reference: Reference, ours: Ours | Served) -> None:
    for source, target in ((reference, ours), (ours, reference)):
        for server in (source, target):
            server.call([b"FUNCTION", b"FLUSH"])
        for name in (b"one", b"two"):
            source.call([b"FUNCTION", b"LOAD", LIBRARY % name + COUNTS % name])
        payload = parse(source.call([b"FUNCTION", b"DUMP"]))
        assert isinstance(payload, bytes)
        assert target.call([b"FUNCTION", b"RESTORE", payload[1:]]) == b"+OK\r\n"
        assert target.call([b"FCALL", b"two", b"1", b"n"]) == b":1\r\n"
        for server in (source, target):
            server.call([b"DEL", b"n"])
            server.call([b"FUNCTION", b"FLUSH"])


@pytest.mark.parametrize("name", [pytest.param("reference", marks=pytest.mark.reference), "served"])
def test_library_with_an_endless_loop_is_not_loaded(
    name: str, request: pytest.FixtureRequest
) -> None:
    server: Reference | Served = request.getfixturevalue(name)
    reply = server.call([b"FUNCTION", b"LOAD", b"#!lua name=slow\nwhile true do end"])
    assert reply == b"-ERR Error registering functions: ERR FUNCTION LOAD timeout\r\n"
    assert server.call([b"FUNCTION", b"LIST"]) == b"*0\r\n"


@pytest.mark.slow
def test_the_libraries_of_a_cluster_fit_into_one_entry(handlers: Ours) -> None:
    handlers.keyspace.node.in_cluster = True
    comment = b"--" + b"x" * (3 << 20) + b"\n"
    replies = [
        handlers.call(
            [b"FUNCTION", b"LOAD", b"#!lua name=n%d\n" % n + comment + COUNTS % (b"f%d" % n)]
        )
        for n in range(11)
    ]
    assert replies[:10] == [b"$2\r\nn%d\r\n" % n for n in range(10)]
    assert replies[10] == b"-ERR function libraries are limited to 32 MiB in total in a cluster\r\n"
    assert handlers.call([b"FUNCTION", b"DELETE", b"n1"]) == b"+OK\r\n"


def test_the_names_in_a_library_may_differ_only_in_case() -> None:
    twins = "".join([f"redis.register_function('{name}', function() end) " for name in "fF"])
    ours = Ours()
    assert ours.call([b"FUNCTION", b"LOAD", f"#!lua name=l\n{twins}".encode()]) == b"$1\r\nl\r\n"
    assert ours.call([b"FCALL", b"f", b"0"]) == b"$-1\r\n"
    ours.check_replicas()


def test_a_restore_moves_functions_between_the_libraries_that_it_replaces() -> None:
    ours = Ours()
    for first, second in ("f", "g"), ("g", "f"):
        payload = seal(_dumped("a", first) + _dumped("b", second))
        assert ours.call([b"FUNCTION", b"RESTORE", payload, b"REPLACE"]) == b"+OK\r\n"
    assert ours.call([b"FUNCTION", b"DELETE", b"a"]) == b"+OK\r\n"
    assert ours.call([b"FCALL", b"g", b"1", b"key"]) == b"-ERR Function not found\r\n"
    assert not ours.call([b"FCALL", b"f", b"1", b"key"]).startswith(b"-")
    ours.check_replicas()


@pytest.mark.parametrize("changes", [1, 5, 50])
def test_the_copy_of_the_libraries_follows_them_only_when_asked(changes: int) -> None:
    def state(libraries: Libraries) -> object:
        return libraries.dump(), libraries.bytes, sorted(libraries.functions)

    libraries, rng = Libraries(), Random(changes)
    for _ in range(20):
        copy = libraries.updated_copy()
        expected = state(libraries)
        for _ in range(changes):
            name, code = rng.choice([b"a", b"b", b"c"]), Code(b"-" * rng.randrange(9))
            function = Function(code, name + rng.choice([b"F", b"g"]), 0, None)
            action = rng.choice([PUT, DROP] * 9 + [ALL]) if name in libraries.by_name else PUT
            item = name if action == DROP else Library(name, code.source, [function]).pack()
            libraries.change(libraries.version + 1, action, [item])
        assert state(copy) == expected
        rebuilt = Libraries()
        rebuilt.load(libraries.dump())
        assert state(rebuilt) == state(libraries)
