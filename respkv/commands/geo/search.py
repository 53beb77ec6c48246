"""Geo search commands: GEOSEARCH, GEOSEARCHSTORE and the older GEORADIUS family."""

from respkv.commands.geo.query import SMALLER_AREA, Search
from respkv.commands.key_specs import KeySpec
from respkv.commands.memory.needs import BUILDS, RULES, Rule
from respkv.commands.memory.sizes import Size, Sizes
from respkv.commands.table import DENYOOM, HOST_DEPENDENT, READONLY, WRITE, Argv, command
from respkv.commands.zsets.basic import lookup_zset
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.zset import ZSet
from respkv.wire.reply import Reply


@command(arity=-6, flags=WRITE | DENYOOM | HOST_DEPENDENT, group="geo",
         specs=(KeySpec("RO access", (1, 1, 1)), KeySpec("OW update", (6, 0, 1), keyword="STORE"),
                KeySpec("OW update", (6, 0, 1), keyword="STOREDIST")))  # fmt: skip
def georadius(keyspace: Keyspace, argv: Argv) -> Reply:
    return _around_point(keyspace, argv, True)


@command(arity=-6, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access")
def georadius_ro(keyspace: Keyspace, argv: Argv) -> Reply:
    return _around_point(keyspace, argv, False)


@command(arity=-5, flags=WRITE | DENYOOM | HOST_DEPENDENT, group="geo",
         specs=(KeySpec("RO access", (1, 1, 1)), KeySpec("OW update", (5, 0, 1), keyword="STORE"),
                KeySpec("OW update", (5, 0, 1), keyword="STOREDIST")))  # fmt: skip
def georadiusbymember(keyspace: Keyspace, argv: Argv) -> Reply:
    return _around_member(keyspace, argv, True)


@command(arity=-5, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access")
def georadiusbymember_ro(keyspace: Keyspace, argv: Argv) -> Reply:
    return _around_member(keyspace, argv, False)


@command(arity=-7, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access")
def geosearch(keyspace: Keyspace, argv: Argv) -> Reply:
    search = Search(lookup_zset(keyspace, argv[1]), argv)
    search.read_clauses(keyspace, 2, False)
    return search.run(keyspace)


@command(arity=-8, flags=WRITE | DENYOOM | HOST_DEPENDENT, group="geo",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 2, 1))))  # fmt: skip
def geosearchstore(keyspace: Keyspace, argv: Argv) -> Reply:
    search = _search_in(keyspace, argv[2], argv, True)
    search.target = argv[1]
    search.read_clauses(keyspace, 3, True)
    return search.run(keyspace)


def _search_in(keyspace: Keyspace, key: bytes, argv: Argv, always_stores: bool) -> Search:
    """Begin a search. During an import, one that stores finds an expired key, as all writes do."""
    times_ms = keyspace.now_ms, keyspace.context.leader_ms
    if keyspace.imports.is_open() and (
        always_stores or any([word.upper() in (b"STORE", b"STOREDIST") for word in argv[5:]])
    ):
        keyspace.now_ms = keyspace.context.leader_ms = 0
    try:
        return Search(lookup_zset(keyspace, key), argv)
    finally:
        keyspace.now_ms, keyspace.context.leader_ms = times_ms


def _around_point(keyspace: Keyspace, argv: Argv, may_store: bool) -> Reply:
    search = _search_in(keyspace, argv[1], argv, False)
    search.read_point(2)
    search.read_radius(4)
    search.read_options(6, may_store)
    return search.run(keyspace)


def _around_member(keyspace: Keyspace, argv: Argv, may_store: bool) -> Reply:
    """Run GEORADIUSBYMEMBER, which does not validate the radius if the key is missing."""
    search = _search_in(keyspace, argv[1], argv, False)
    search.read_member(2)
    if search.zset is None:
        search.width = 0.0
    else:
        search.read_radius(3)
    search.read_options(5, may_store)
    return search.run(keyspace)


def _searched(sizes: Sizes, keys: list[bytes], argv: Argv) -> Size:
    """Return the memory of a search."""
    name = argv[0].upper()
    source_at = 2 if name == b"GEOSEARCHSTORE" else 1
    size = sizes.of(argv[source_at])
    if not isinstance(size.value, ZSet):
        return size
    search = Search(size.value, argv)
    if name.startswith(b"GEOSEARCH"):
        search.read_clauses(sizes.keyspace, source_at + 1, source_at == 2)
    else:
        radius_at = 3 if b"MEMBER" in name else 4
        (search.read_point if radius_at == 4 else search.read_member)(2)
        search.read_radius(radius_at)
        search.read_options(radius_at + 2, not name.endswith(b"_RO"))
    return Size(size.count, search.need_bytes())


for _name in (
    b"GEOSEARCH GEOSEARCHSTORE GEORADIUS GEORADIUS_RO GEORADIUSBYMEMBER GEORADIUSBYMEMBER_RO"
).split():
    RULES[_name] = Rule(_searched, BUILDS, SMALLER_AREA, 0, 1)
