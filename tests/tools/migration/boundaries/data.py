"""Keys at every size boundary of the RDB encodings, and a reader of all their elements."""

from hashlib import sha1

from tests.tools.backup.deployment import Deployment

AMBIGUOUS = (16_378, 2_097_146)  # with its header, the string takes 2**14 - 1 or 2**21 - 1 bytes
# Around the limits of string headers, back-lengths, RDB lengths, and ziplists' previous lengths
LENGTHS = (0, 1, 63, 64, 125, 126, 250, 251, 253, 254, 4_095, 4_096, 16_377, 16_379, 16_383, 16_384)
LONG_LENGTHS = (65_535, 65_536, 2_097_145, 2_097_147)
INTEGERS = [
    b"%d" % (sign * 2**bits + offset)
    for bits in (0, 7, 12, 15, 23, 31, 32, 63, 64)
    for sign in (1, -1)
    for offset in (-1, 0, 1)
] + [b"12", b"13", b"-0", b"007", b"+1", b" 1"]
COUNTS = (63, 64, 16_383, 16_384, 65_534, 65_535, 65_536)
ID_PART_MAX = 2**64 - 1


def text(length: int) -> bytes:
    """Return a string of this length."""
    return (b"0123456789abcdefg" * (length // 17 + 1))[10:][:length].rjust(length, b"x")


def add_streams(data: Deployment, length: int) -> list[bytes]:
    """Add streams with an item of this length in each role and position; return their keys."""
    item = text(length)
    streams = {
        b"value": [(b"f", b"a"), (b"f", item), (b"f", b"b"), (b"f", item)],
        b"master": [(item, b"a", b"g", b"1"), (item, b"b", b"g", b"2"), (b"f", b"c")],
        b"field": [(b"f", b"a"), (item, item), (b"f", b"b")],
    }
    keys = []
    for role, entries in streams.items():
        keys.append(b"%b:%d" % (role, length))
        data.run(*[("XADD", keys[-1], f"{at}-1", *each) for at, each in enumerate(entries, 1)])
    return keys


def add_ambiguous(data: Deployment) -> list[bytes]:
    """Add the streams for which servers differ, some with unusual state; return their keys."""
    keys = [key for length in AMBIGUOUS for key in add_streams(data, length)]
    for key in ("groups", "ahead", "lowered"):
        data.run(*[("XADD", key, f"{at}-0", "f", "v") for at in range(1, 250)])
        data.run(("XADD", key, "250-0", "f", text(AMBIGUOUS[0])), f"XADD {key} 251-0 f v")
    data.call("XGROUP", "CREATE", "groups", "g", "0")
    data.call("XREADGROUP", "GROUP", "g", "c", "COUNT", "9", "STREAMS", "groups", ">")
    data.call("XGROUP", "CREATE", "ahead", "g", "999-0", "ENTRIESREAD", "1000")
    data.run("XDEL groups 2-0 251-0", "EXPIRE groups 9999")
    # Redis 7.0 accepts a last ID below a deleted one, so an import does too.
    data.call("RESPKV.IMPORT", "SEEK", "lowered", "source", "", "1")
    data.run("XDEL lowered 251-0", "XSETID lowered 250-0")
    data.call("RESPKV.IMPORT", "SEEK", "lowered", "source", "1", "")
    return [*keys, b"groups", b"ahead", b"lowered"]


def add_collections(data: Deployment, name: str, items: list[bytes]) -> None:
    """Add a key of each type but the stream with these elements."""
    data.run(
        ("RPUSH", f"list:{name}", *items),
        ("SADD", f"set:{name}", *items),
        ("HSET", f"hash:{name}", *[word for item in items for word in (item, item)]),
        ("ZADD", f"zset:{name}", *[word for item in items for word in (b"1", item)]),
    )


def add_unambiguous(data: Deployment) -> None:
    """Add the keys that have one encoding for all servers."""
    for length in (*LENGTHS, *LONG_LENGTHS):
        add_streams(data, length)
    for length in (*LENGTHS, *LONG_LENGTHS, *AMBIGUOUS):
        add_collections(data, str(length), [b"a", text(length), b"z"])
        data.run(("SET", text(length), text(length)))
    add_collections(data, "integers", INTEGERS)
    data.run(*[("SET", each, each) for each in INTEGERS])
    data.run(*[("SADD", b"intset:" + each, "1", each) for each in INTEGERS])
    data.run(*[("XADD", "integers", "1-*", each, each) for each in INTEGERS])
    scores = ("inf", "-inf", "0", "5e-324", "1.7976931348623157e308", "9007199254740993")
    data.run(*[("ZADD", "scores", each, each) for each in scores])
    parts = (0, 1, 127, 128, 4_096, 2**31, 2**32, 2**63 - 1, 2**63, 2**63 + 1, ID_PART_MAX)
    data.run(*[("XADD", "ids", f"{ms}-{at}", "f", "v") for ms in parts for at in parts if ms or at])
    data.run(("XADD", "lookalike", "1-0", "f", b"\xf0\xfa\x3f\0\0" * 4_000))
    data.run("XADD empty MAXLEN 0 1-0 f v")


def add_counts(data: Deployment) -> None:
    """Add keys whose numbers of elements are around the limits of lengths and of listpacks."""
    for count in COUNTS:
        data.run(("RPUSH", f"list:count:{count}", *[b"v"] * count))
    add_collections(data, "count", [b"%d" % number for number in range(65_535)])
    for elements in (65_534, 65_535, 65_536):  # in one listpack, of which its first entry takes 10
        pairs, odd = divmod(elements - 10 - 5, 2)
        key = f"elements:{elements}"
        data.run(*[f"XADD {key} 1-* f v"] * (1 + odd))
        data.run(("XADD", key, "2-0", *["g", "v"] * (pairs - 2 * odd)))


def content(data: Deployment) -> dict:
    """Read all keys, and streams in both directions. Return digests, which keep a failure short."""
    keys = sorted(data.call("KEYS", "*"))
    types = data.run(*[("TYPE", key) for key in keys])
    with data.connect() as client:
        return {
            (key[:30], len(key)): _digest(_value(client, key, kind))
            for key, kind in zip(keys, types, strict=True)
        }


def _value(client, key: bytes, kind: bytes):
    if kind == b"stream":
        forwards = client.call("XRANGE", key, "-", "+")
        is_same_backwards = client.call("XREVRANGE", key, "+", "-")[::-1] == forwards
        groups = [each[:8] for each in client.call("XINFO", "GROUPS", key)]
        info = client.call("XINFO", "STREAM", key)
        counters = [info[info.index(name) + 1] for name in (b"last-generated-id", b"entries-added")]
        return forwards, is_same_backwards, groups, counters, client.call("TTL", key) > 0
    if kind == b"zset":
        items = client.call("ZRANGE", key, "0", "-1", "WITHSCORES")
        return items[::2], list(map(float, items[1::2]))
    if kind == b"hash":
        items = client.call("HGETALL", key)
        return sorted(zip(items[::2], items[1::2], strict=True))
    if kind == b"set":
        return sorted(client.call("SMEMBERS", key))
    return client.call("LRANGE", key, "0", "-1") if kind == b"list" else client.call("GET", key)


def _digest(value) -> str:
    digest = sha1(usedforsecurity=False)

    def add(part) -> None:
        if isinstance(part, list | tuple):
            digest.update(b"[%d" % len(part))
            for each in part:
                add(each)
        else:
            digest.update(b"%d:" % len(part) + part if type(part) is bytes else b"%r" % part)

    add(value)
    return digest.hexdigest()


def check_streams_change(data: Deployment, keys: list[bytes]) -> None:
    """Delete, append and trim, which makes the server walk and rewrite the streams' listpacks."""
    for key in keys:
        entries = data.call("XRANGE", key, "-", "+")
        assert data.call("XDEL", key, entries[-2][0]) == 1
        added = data.call("XADD", key, "*", "f", "v")
        data.call("XTRIM", key, "MAXLEN", "2")
        is_right = data.call("XREVRANGE", key, "+", "-") == [[added, [b"f", b"v"]], entries[-1]]
        assert is_right, key
