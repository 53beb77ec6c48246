"""Checks the accelerator's use of memory, with sanitizers, failing allocations and leak counts.

python -m tests accelerator-memory sanitizers   script tests, random scripts, failing allocations
python -m tests accelerator-memory leaks        a million calls, and failing allocations
"""

import argparse
import ctypes
import gc
import os
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Final

import pytest
from lupa.lua51 import LuaError

from respkv.data.scripts.accelerator import Accelerator
from respkv.data.scripts.engine import Engine
from tests.data.accelerator.comparison import compare
from tests.data.accelerator.library import build, load, using
from tests.data.commands.reference import Argv, Ours
from tests.tiers.__main__ import SKIPPED

FAILING: Final = ("-include", str(Path(__file__).with_name("failing_allocations.h")))
SANITIZERS: Final = (
    *("-g", "-O1", "-fsanitize=address,undefined,float-cast-overflow", "-fno-sanitize-recover=all"),
    "--param=asan-stack=0",  # greenlet copies the stack, which would read its poisoned bytes
)
SANITIZED_ENVIRONMENT: Final = {
    "PYTHONMALLOC": "malloc",  # so that each object has its own allocation
    "ASAN_OPTIONS": "detect_leaks=0:allocator_may_return_null=1",  # Python frees little at exit
}
BLOCKS_MAX: Final = 50  # by which the numbers of objects and references may vary

_DOCUMENT: Final = '{"name":"é","list":[1000,2.5,null,true,[]],"nested":{"a":"b"}}'.ljust(80)
# Together, these reach every allocation of the accelerator.
SCRIPTS: Final = (
    "return redis.call('GETRANGE', KEYS[1], 0, 1000)",
    "return {redis.call('MGET', KEYS[1], 'none'), redis.pcall('ECHO', 0.5)}",
    "return {1000, 'one', {redis.call('XRANGE', 'stream', '-', '+')}}",
    "return {redis.pcall('ECHO', {}), redis.call('TYPE', KEYS[1]), 2.5}",
    "local ok, value = pcall(redis.call, 'GET', KEYS[1]) return {ok and 'yes' or 'no', value}",
    "return coroutine.wrap(function() return redis.call('STRLEN', KEYS[1]) + 1000 end)()",
    "local ok, text = pcall(cjson.encode, cjson.decode(ARGV[1]).list) return {ok and text}",
    "return {#cjson.encode({1, x = {}}), cjson.decode('[' .. ARGV[1] .. ',1' .. ('0'):rep(30) .. ']')[2] > 0}",
    "return bit.bxor(bit.lshift(1, 20), 5)",
    "return redis.call('GET')",
)


def _commands(ours: Ours) -> list[Argv]:
    """Fill a keyspace; return the calls of `SCRIPTS`."""
    ours.call([b"SET", b"key", b"value"])
    ours.call([b"XADD", b"stream", b"1-1", b"field", b"value"])
    library = b"#!lua name=l\nredis.register_function('f', function(keys) return {keys, 1000} end)"
    ours.call([b"FUNCTION", b"LOAD", library])
    calls = [[b"EVAL", source.encode()] for source in SCRIPTS] + [[b"FCALL", b"f"]]
    return [[*call, b"1", b"key", _DOCUMENT.encode()] for call in calls]


def fail_each_allocation(library: Path) -> Counter[str]:
    """Count the outcomes: a script is right, is ended with an error of its own, or stops the node."""
    accelerator, outcomes = load(library), Counter[str]()
    countdown = ctypes.c_long.in_dll(ctypes.CDLL(str(library)), "calls_until_failure")
    for position in count():
        countdown.value = position
        try:
            Engine(accelerator).prepare()
            break
        except MemoryError, LuaError:
            outcomes["no state"] += 1
    countdown.value = -1
    with using(Engine(accelerator)):
        ours = Ours(proves=False)
        for argv in _commands(ours):
            wanted = ours.call(argv)
            for position in count():
                countdown.value = position
                try:
                    reply = ours.call(argv)
                except MemoryError:
                    outcomes["stopped"] += 1
                else:
                    is_ended = reply.startswith(b"-ERR not enough memory: a script may use")
                    assert is_ended or reply == wanted, (argv, position, reply)
                    outcomes["ended" if is_ended else "right"] += 1
                has_failed, countdown.value = countdown.value < 0, -1
                assert ours.call(argv) == wanted, (argv, position)
                if not has_failed:
                    break
    return outcomes


def _assert_no_growth(work: Callable[[], object], size_bytes: Callable[[], int] = int) -> None:
    """Do the work twice: the first time fills the caches."""
    counts = []
    # Fewer objects would hide a leak. They are those of earlier tests, so the work is repeated.
    while len(counts) < 2 or counts[-1][0] < counts[-2][0] - BLOCKS_MAX:
        work()
        lua_kib = size_bytes() >> 10
        sys._clear_type_cache()  # it keeps the names of attributes that were looked up
        gc.collect()
        shared = [sys.getrefcount(each) for each in (None, True, False, 0, 1, b"")]
        counts.append([sys.getallocatedblocks(), lua_kib, *shared])
    growth = [after - before for before, after in zip(*counts[-2:], strict=True)]
    assert max(map(abs, growth)) <= BLOCKS_MAX, f"objects, KiB in Lua, references: {growth}"


def check_for_leaks(accelerator: Accelerator, calls: int) -> None:
    """Raise AssertionError if so many scripts leave objects or references, in Python or in Lua."""
    engine = Engine(accelerator)
    with using(engine):
        ours = Ours(proves=False)
        commands = _commands(ours)

        def call_all() -> None:
            for number in range(calls // 2):
                ours.call(commands[number % len(commands)])

        def collected_bytes() -> int:
            ours.call([b"EVAL", b"for _ = 1, 5 do collectgarbage() end", b"0"])
            return engine.memory_bytes()

        _assert_no_growth(call_all, collected_bytes)


def _leaks(folder: Path) -> None:
    accelerator = load(build(folder, "-O2"))
    check_for_leaks(accelerator, 1_000_000)
    _assert_no_growth(lambda: [Engine(accelerator).prepare() for _ in range(200)])
    (folder / "failing").mkdir()
    failing = build(folder / "failing", "-O2", *FAILING)
    _assert_no_growth(lambda: [fail_each_allocation(failing) for _ in range(BLOCKS_MAX + 10)])
    print("no leaks in 1,000,000 scripts, in closed states, or after failed allocations")


def _sanitizers(folder: Path) -> int:
    runtime = subprocess.check_output(["cc", "-print-file-name=libasan.so"], text=True).strip()
    if not os.path.isabs(runtime):
        print("the C compiler has no libasan.so: install gcc's")
        return SKIPPED
    library = build(folder, *SANITIZERS, *FAILING)
    # AddressSanitizer must find the C++ library at its start, or greenlet's exceptions crash it.
    environment = os.environ | SANITIZED_ENVIRONMENT | {"LD_PRELOAD": f"{runtime} libstdc++.so.6"}
    command = [sys.executable, "-m", "tests", "accelerator-memory", "sanitizers"]
    return subprocess.call([*command, "--child", library], env=environment)


def _sanitized_child(library: Path) -> int:
    for name in ("LD_PRELOAD", *SANITIZED_ENVIRONMENT):  # the servers that tests start run as usual
        del os.environ[name]
    print(f"failed allocations: {dict(fail_each_allocation(library))}")
    compare(load(library), range(1, 2_001))
    print("2,000 random scripts: no differences")
    selection = ["tests/data/commands/scripts", "-k", "accelerated", f"--accelerator={library}"]
    return pytest.main(["-q", "--capture=sys", *selection])  # a sanitizer's report must be seen


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("check", choices=["sanitizers", "leaks"])
    parser.add_argument("--child", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.child:
        return _sanitized_child(options.child)
    with tempfile.TemporaryDirectory() as folder:
        if options.check == "sanitizers":
            return _sanitizers(Path(folder))
        _leaks(Path(folder))
    return 0
