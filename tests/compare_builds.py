"""Checks that the interpreted and the compiled build reach the same state from the same log.

`python -m tests.compare_builds` replays random commands with both installed builds. It also checks
that a keyspace leaves no memory behind.
"""

import os
import subprocess
import sys

PROGRAM = r"""
import gc, os, tracemalloc
import respkv
assert respkv.is_compiled == (os.environ["RESPKV_COMPILED"] == "yes"), "nothing is compiled here"
from respkv.base.clock import SeededRng
from respkv.base.entry import Entry
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.replication.replica.execution.replay import apply_entry
from respkv.data.wire.run import encode_command

def commands(rng):
    key = b"key:%d" % rng.below(200)
    value = b"v" * rng.below(100) + b"%d" % rng.below(1000)
    return (
        [b"SET", key, value], [b"SET", key, value, b"PX", b"%d" % (1 + rng.below(5000))],
        [b"INCR", b"n" + key], [b"DEL", key], [b"APPEND", key, value], [b"GETDEL", key],
        [b"SETRANGE", key, b"%d" % rng.below(50), value], [b"RENAME", key, b"other"],
        [b"EXPIRE", key, b"3"], [b"PERSIST", key], [b"RESPKV.SWEEP", b"50"], [b"COPY", key, b"c"],
        [b"INCRBYFLOAT", b"f" + key, b"0.1"], [b"MSET", key, value, b"m" + key, value],
        [b"HSET", b"h" + key, value, value], [b"HINCRBYFLOAT", b"h" + key, b"f", b"0.1"],
        [b"HDEL", b"h" + key, value], [b"RPUSH", b"l" + key, value, key], [b"LPOP", b"l" + key],
        [b"BLPOP", b"l" + key, b"0"], [b"LMOVE", b"l" + key, b"l", b"LEFT", b"RIGHT"],
        [b"SADD", b"s" + key, value, key], [b"SPOP", b"s" + key], [b"SUNIONSTORE", b"s", b"s" + key, b"s"],
        [b"ZADD", b"z" + key, b"%d" % rng.below(9), value], [b"ZINCRBY", b"z" + key, b"0.1", value],
        [b"ZPOPMIN", b"z" + key], [b"ZUNIONSTORE", b"z", b"2", b"z" + key, b"s" + key],
        [b"XADD", b"x" + key, b"MAXLEN", b"~", b"200", b"*", value, key], [b"XTRIM", b"x" + key, b"MAXLEN", b"3"],
        [b"PFADD", b"p" + key, value], [b"PFCOUNT", b"p" + key], [b"PFMERGE", b"p", b"p" + key],
        [b"SETBIT", b"b" + key, b"%d" % rng.below(99), b"1"],
        [b"BITFIELD", b"b" + key, b"INCRBY", b"i7", b"%d" % rng.below(99), b"33"],
        [b"GEOADD", b"g" + key, b"13.%d" % rng.below(999), b"38.%d" % rng.below(999), value],
        [b"GEOSEARCHSTORE", b"g", b"g" + key, b"FROMLONLAT", b"13.5", b"38.5", b"BYRADIUS", b"40", b"km", b"STOREDIST"],
        [b"SORT", b"l" + key, b"ALPHA", b"STORE", b"o"],
    )

def replay(entries):
    rng = SeededRng(2026)
    keyspace = Keyspace(16)
    for index in range(1, entries + 1):
        chosen = commands(rng)
        payload = b"".join(encode_command(chosen[rng.below(len(chosen))]) for _ in range(3))
        apply_entry(keyspace, Entry(1, index, 1_700_000_000_000 + 20 * index, payload))
    copy = load_state(dump_state(keyspace))
    assert state_digest(copy) == state_digest(keyspace)
    return state_digest(keyspace).hex()

def memory_after_replays():
    for _ in range(4):
        replay(100)
    gc.collect()
    return tracemalloc.get_traced_memory()[0]

digest = replay(20_000)
tracemalloc.start()
before, after = memory_after_replays(), memory_after_replays()
assert after - before < 16_000, f"{after - before} bytes have leaked"
print(digest)
"""


def main() -> int:
    """Print both digests; return 1 if they differ."""
    digests = []
    for use_compiled in ("no", "yes"):
        run = subprocess.run(
            [sys.executable, "-I", "-c", PROGRAM],
            env={**os.environ, "RESPKV_COMPILED": use_compiled},
            capture_output=True,
            text=True,
            check=False,
        )
        print(f"{run.stdout.strip() or run.stderr.strip()}")
        digests.append(run.stdout)
    print("equal" if digests[0] == digests[1] != "" else "DIFFERENT")
    return 0 if digests[0] == digests[1] != "" else 1


if __name__ == "__main__":
    sys.exit(main())
