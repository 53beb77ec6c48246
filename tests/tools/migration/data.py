"""Data of every type and encoding, and a way to read it that shares no code with the tools."""

from collections import defaultdict
from random import Random

from tests.tools.backup.deployment import Deployment
from tests.tools.migration.sources import REDIS_6, REDIS_8, VALKEY

FAR_MS = 4_102_444_800_000  # in the year 2100
LIBRARY = "#!lua name=shop\nredis.register_function('price', function() return 7 end)"
_LONG = "x" * 100
_COMMON = (
    *("SET text hello", "SET byte 12", "SET short -300", "SET int 70000", "SET long 5000000000"),
    *(f"SET compressed {_LONG}", ("SET", b"\xff\r\n", b"\0"), ("SET", "", ""), "SETBIT bits 99 1"),
    *("SET expiring 1", f"PEXPIREAT expiring {FAR_MS}", "PFADD visits a b c"),
    *("RPUSH list a 1 -4096 b", f"RPUSH long-list {_LONG} 2", f"PEXPIREAT list {FAR_MS + 1}"),
    *("SADD numbers 1 70000", "SADD set a b 3", f"SADD table-set a {_LONG}"),
    *("HSET hash a 1 b two", f"HSET table-hash a {_LONG} b 2", "GEOADD places 13.4 52.5 Berlin"),
    *("ZADD zset 1 a 0.1 b inf c", f"ZADD skiplist -inf a 2.5 {_LONG}"),
    *("XADD {s} 1-1 a 1", "XADD {s} 2-1 b 2", "XADD {s} 3-1 b 3", "XADD {s} 4-1 b 4", "XDEL {s} 2-1"),
)  # fmt: skip
_READS = {
    b"string": ("GET",),
    b"hash": ("HGETALL",),
    b"list": ("LRANGE", "0", "-1"),
    b"set": ("SMEMBERS",),
    b"zset": ("ZRANGE", "0", "-1", "WITHSCORES"),
    b"stream": ("XRANGE", "-", "+"),
}


def fill(data: Deployment, kind: str) -> None:
    """Write small values in all encodings that a server of this kind has."""
    data.run(*_COMMON)
    data.run("XGROUP CREATE {s} g 0", "XGROUP CREATE {s}empty g $ MKSTREAM", key_at=2)
    data.run("XREADGROUP GROUP g ann COUNT 2 STREAMS {s} >", key_at=7)
    if kind != REDIS_6:
        for port in data.ports:
            data.call("FUNCTION", "LOAD", "REPLACE", LIBRARY, port=port)
    if kind in (REDIS_8, VALKEY):
        data.run("HSET fields a 1 b 2", f"HSET table-fields a 1 b {_LONG}")
        data.run(*[f"HPEXPIREAT {key} {FAR_MS} FIELDS 1 a" for key in ("fields", "table-fields")])
    if kind == REDIS_8:
        data.run("XADD {s} IDMP producer 1 * c 5")


def fill_large(data: Deployment) -> None:
    """Write values that take several commands, batches, and windows of the file reader."""
    items = [f"item-{number * 7919 % 10007}" for number in range(4_500)]
    pairs = [word for number, item in enumerate(items) for word in (str(number), item)]
    data.run(
        ("SET", "large-string", Random(1).randbytes(2_500_000)),
        *(("RPUSH", "large-list", *items), ("SADD", "large-set", *items)),
        *(("HSET", "large-hash", *pairs), ("ZADD", "large-zset", *pairs)),
        f"PEXPIREAT large-list {FAR_MS}",
        *[("XADD", "large-stream", "*", "a", Random(at).randbytes(200)) for at in range(120)],
    )


def content(data: Deployment, kind: str) -> dict:
    """Return what clients see, as far as a server of this kind shows it. Nothing may change."""
    by_db, found = defaultdict(list), {}
    for db, key in data.all_keys():
        by_db[db].append(key)
    for db, keys in by_db.items():
        types = data.run(*[("TYPE", key) for key in keys], db=db)
        reads = [_READS.get(name, ("TYPE",)) for name in types]
        values = data.run(*[(a, key, *b) for key, (a, *b) in zip(keys, reads, strict=True)], db=db)
        times = data.run(*[("PTTL" if kind == REDIS_6 else "PEXPIRETIME", k) for k in keys], db=db)
        for key, name, value, time in zip(keys, types, values, times, strict=True):
            deadline = time > 0 if kind == REDIS_6 else time
            found[db, key] = name, _comparable(data, kind, db, key, name, value), deadline
    if kind != REDIS_6:
        found["functions"] = sorted(
            [each[-1] for each in data.call("FUNCTION", "LIST", "WITHCODE")]
        )
    return found


def _comparable(data, kind, db, key, name, value):
    if name == b"set":
        return set(value)
    if name == b"zset":
        return list(zip(value[::2], map(float, value[1::2]), strict=True))
    if name == b"hash":
        columns = [value[::2], value[1::2]]
        if kind in (REDIS_8, VALKEY) and value:
            fields = "FIELDS", str(len(value) // 2), *value[::2]
            columns += data.run(("HPEXPIRETIME", key, *fields), db=db)
        return set(zip(*columns, strict=True))
    if name == b"stream":
        (groups,) = data.run(("XINFO", "GROUPS", key), db=db, key_at=2)
        pending = data.run(
            *[("XPENDING", key, each[1], "-", "+", "9999") for each in groups], db=db
        )
        if kind == REDIS_6:  # its claims keep the IDs of deleted entries pending
            pending = [[each for each in group if each[0] in dict(value)] for group in pending]
        owners = [[(each[0], each[1], each[3]) for each in group] for group in pending]
        return value, [(each[1], each[7]) for each in groups], owners
    return value
