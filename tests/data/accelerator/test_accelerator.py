"""Scripts cannot tell whether the accelerator runs, and a server says whether it does."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import respkv
from respkv.data.scripts.accelerator import Accelerator
from tests.data.accelerator.comparison import Side, compare
from tests.data.accelerator.library import build
from tests.data.accelerator.memory import FAILING, check_for_leaks, fail_each_allocation

# What would differ if a script could reach a C function, or had one more below it
INTROSPECTION = (
    "return {coroutine.resume(coroutine.create(redis.call), 'PING')}",
    "return coroutine.wrap(bit.band)(6, 3) .. coroutine.wrap(cjson.encode)({})",
    "return loadstring('\\n\\nreturn redis.call(\"nothing\")')()",
    "return loadstring('return bit.band({})')()",
    "local n = 0 local function f() n = n + 1 pcall(f) end f() return n",
    "error('level 3', 3)",
    "error('level 4', 4)",
    "return coroutine.running() == nil",
    "return {pcall(function() return accelerator end)}",
    "return cjson.encode(struct)",
    "local t = {} t[1] = t return t",
)
OTHER_LUA = """
#include <Python.h>
#include <dlfcn.h>
#define dlopen(file, flags) dlopen(NULL, flags)
"""
INFO = """
import respkv
with respkv.Server() as server:
    client = server.connect()
    print(client.info()["lua_accelerator"], client.eval("return redis.call('INCR', 'n')", 0))
    print(server.log())
"""


def test_random_scripts_give_the_same_replies_and_effects(accelerator: Accelerator) -> None:
    compare(accelerator, range(1, 41))


@pytest.mark.slow
def test_many_random_scripts_give_the_same_replies_and_effects(accelerator: Accelerator) -> None:
    compare(accelerator, range(41, 501))


def test_a_script_sees_the_same_functions_and_stack(accelerator: Accelerator) -> None:
    plain, accelerated = Side(None), Side(accelerator)
    for source in INTROSPECTION:
        argv = [b"EVAL", source.encode(), b"0"]
        assert accelerated.call(argv) == plain.call(argv), source


def test_only_a_script_s_own_functions_can_be_dumped(accelerator: Accelerator) -> None:
    for side in (Side(None), Side(accelerator)):
        for function in (b"bit.band", b"coroutine.wrap(function() end)", b"type"):
            reply = side.call([b"EVAL", b"return string.dump(%b)" % function, b"0"])
            assert reply.startswith(b"-ERR user_script:1: unable to dump given function")
        reply = side.call([b"EVAL", b"return string.dump(1)", b"0"])
        assert reply.startswith(b"-ERR user_script:1: bad argument #1 to 'dump' (function expected")
        reply = side.call([b"EVAL", b"return ('x'):dump()", b"0"])
        assert reply.startswith(b"-ERR user_script:1: calling 'dump' on bad self (function")
        reply = side.call([b"EVAL", b"return string.dump(function() end):sub(2, 4)", b"0"])
        assert reply == b"$3\r\nLua\r\n"


def test_an_error_cannot_choose_its_source_and_line(accelerator: Accelerator) -> None:
    for side in (Side(None), Side(accelerator)):
        for place in b"source = {}, line = type", b"source = 'here', line = 7":
            reply = side.call([b"EVAL", b"error({err = 'MINE', %b})" % place, b"0"])
            assert reply.endswith(b", on @user_script:1.\r\n")


@pytest.mark.slow
@pytest.mark.usefixtures("accelerator")
def test_a_failed_allocation_never_gives_a_wrong_reply(tmp_path: Path) -> None:
    outcomes = fail_each_allocation(build(tmp_path, *FAILING))
    assert outcomes.keys() == {"no state", "stopped", "ended", "right"}


@pytest.mark.slow
def test_scripts_leak_nothing(accelerator: Accelerator) -> None:
    check_for_leaks(accelerator, 5_000)


@pytest.mark.system
@pytest.mark.parametrize(
    ("library", "variables", "word"),
    [
        ("built", {}, "on"),
        ("built", {"RESPKV_LUA_ACCELERATOR": "no"}, "off"),
        ("built", {"RESPKV_COMPILED": "no"}, "off"),
        ("missing", {}, "not_built"),
        ("for another Lua", {}, "unusable"),
        ("damaged", {}, "unusable"),
    ],
)
def test_scripts_run_in_any_installation_and_info_says_how(
    library: str, variables: dict[str, str], word: str, accelerator_library: Path, tmp_path: Path
) -> None:
    package = tmp_path / "respkv"
    shutil.copytree(Path(respkv.__file__).parent, package, ignore=shutil.ignore_patterns("*.so"))
    installed = package / "data/scripts" / accelerator_library.name
    if library == "built":
        shutil.copy(accelerator_library, installed)
    elif library == "damaged":
        installed.write_bytes(b"no library")
    elif library == "for another Lua":  # Python's own symbols stand in for a lupa that hides Lua's
        (tmp_path / "other.h").write_text(OTHER_LUA)
        build(installed.parent, "-include", str(tmp_path / "other.h"))
    environment = {name: value for name, value in os.environ.items() if "RESPKV_" not in name}
    output = subprocess.check_output(
        [sys.executable, "-c", INFO],
        env=environment | variables | {"PYTHONPATH": str(tmp_path)},
        cwd=tmp_path,
        text=True,
    )
    assert output.split()[:2] == [word, "1"]
    assert output.count("RESPKV_LUA_ACCELERATOR=no") == (word == "unusable")
