"""Compares the estimated memory of cached data with the growth of the process, per data type.

python -m tests.data.keyspace.memory.growth KIND SIZE ELEMENTS
"""

import sys
from collections.abc import Callable
from pathlib import Path

from respkv.data.commands.table import lookup
from respkv.data.keyspace.cache.cache import CACHED_KEY_BYTES
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.memory_estimate import KEY_BYTES


def rss_bytes() -> int:
    """Return the resident set size of this process, without the code that it has paged in."""
    _, resident, of_files = Path("/proc/self/statm").read_text().split()[:3]
    return (int(resident) - int(of_files)) * 4096


def fresh(value: bytes) -> bytes:
    """Return a distinct bytes object, as the parser would create."""
    return bytes(bytearray(value))


Fill = Callable[[bytes, int], list[bytes]]

FILLS: dict[str, Fill] = {
    "hash": lambda key, at: [b"HSET", key, fresh(b"field:%08d" % at), fresh(b"value:%08d" % at)],
    "list": lambda key, at: [b"RPUSH", key, fresh(b"value:%08d" % at)],
    "set": lambda key, at: [b"SADD", key, fresh(b"value:%08d" % at)],
    "zset": lambda key, at: [b"ZADD", key, b"%d" % at, fresh(b"value:%08d" % at)],
    "flags": lambda key, at: [b"HSET", key, fresh(b"field:%08d" % at), b"1"],
    "documents": lambda key, at: [b"HSET", key, fresh(b"field:%08d" % at), b"%200d" % at],
    "tokens": lambda key, _: [b"RPUSH", key, b"1"],
    "stream": lambda key, at: [
        b"XADD", key, b"%d-1" % (at + 1), b"field", fresh(b"value:%08d" % at)
    ],
}  # fmt: skip


def fill(kind: str, elements: int) -> Keyspace:
    """Return a keyspace with `elements` elements in values of one kind."""
    keyspace = Keyspace()
    keyspace.begin_entry(1, 1, 1_700_000_000_000)
    keyspace.context.enter(WRITING)
    name, _, size = kind.partition(" ")
    if name in ("string", "deadline"):
        options = [b"EX", b"100"] if name == "deadline" else []
        command = lookup(b"SET")
        assert command is not None
        for at in range(elements):
            value = fresh(b"x" * int(size))
            command.handler(keyspace, [b"SET", fresh(b"key:%012d" % at), value, *options])
        return keyspace
    make = FILLS[name]
    for at in range(elements):
        argv = make(fresh(b"key:%012d" % (at // int(size))), at)
        command = lookup(argv[0])
        assert command is not None
        keyspace.begin_entry(1, 1, keyspace.now_ms)
        command.handler(keyspace, argv)
    return keyspace


def main() -> None:
    """Measure one kind, in a process that has done nothing else."""
    kind = " ".join(sys.argv[1:3])
    before = rss_bytes()
    keyspace = fill(kind, int(sys.argv[3]))
    grown, estimate = rss_bytes() - before, keyspace.used_bytes()
    estimate += (CACHED_KEY_BYTES - KEY_BYTES) * keyspace.size()  # as the cache counts keys
    share = 100 * estimate / grown
    print(f"{kind:16} grown {grown:>12,} estimate {estimate:>12,} {share:6.1f} %")


if __name__ == "__main__":
    main()
