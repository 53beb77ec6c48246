"""Geo search commands: GEOSEARCH, GEOSEARCHSTORE and the older GEORADIUS family."""

from functools import partial
from typing import Final

from respkv.data.commands.geo.query import SMALLER_AREA, Search
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import MEASURED, Keys, SizeRule, Work
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.table import DENYOOM, HOST_DEPENDENT, READONLY, WRITE, Argv, command
from respkv.data.commands.zsets.basic import lookup_zset
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.zset import ZSet
from respkv.data.wire.reply import Reply


def _searched(source_at: int, radius_at: int, sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    """`radius_at` is 0 for a command with clauses."""
    size = sizes.loaded(argv[source_at])
    if not isinstance(size.value, ZSet):
        return Work(size.total_bytes, size.total_bytes // 4)
    search = Search(size.value, argv)
    if radius_at:
        (search.read_point if radius_at == 4 else search.read_member)(2)
        search.read_radius(radius_at)
        search.read_options(radius_at + 2, True)
    else:
        search.read_clauses(sizes.keyspace, source_at + 1, source_at == 2)
    need_bytes = search.need_bytes()
    return Work(need_bytes, need_bytes // 4)


def _searches(source_at: int, radius_at: int) -> SizeRule:
    return SizeRule(None, SMALLER_AREA, MEASURED, work=partial(_searched, source_at, radius_at))


def _target_after(keyword: bytes, options_at: int, argv: Argv) -> list[int]:
    """Find the key of the last such option, which is the one that counts."""
    found: list[int] = []
    at = options_at
    while at + 1 < len(argv):
        option = argv[at].upper()
        if option == keyword:
            found = [at + 1]
        at += 2 if option in (b"STORE", b"STOREDIST") else 1
    return found


def _storing_specs(at: int) -> tuple[KeySpec, ...]:
    targets = [
        KeySpec("OW update", (at, 0, 1), word, finder=partial(_target_after, word.encode(), at))
        for word in ("STORE", "STOREDIST")
    ]
    return KeySpec("RO access", (1, 1, 1)), *targets


_AROUND_POINT: Final = _searches(1, 4)
_AROUND_MEMBER: Final = _searches(1, 3)


@command(arity=-6, flags=WRITE | DENYOOM | HOST_DEPENDENT, group="geo",
         specs=_storing_specs(6),
         size=_AROUND_POINT)  # fmt: skip
def georadius(keyspace: Keyspace, argv: Argv) -> Reply:
    return _around_point(keyspace, argv, True)


@command(arity=-6, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access",
         size=_AROUND_POINT)  # fmt: skip
def georadius_ro(keyspace: Keyspace, argv: Argv) -> Reply:
    return _around_point(keyspace, argv, False)


@command(arity=-5, flags=WRITE | DENYOOM | HOST_DEPENDENT, group="geo",
         specs=_storing_specs(5),
         size=_AROUND_MEMBER)  # fmt: skip
def georadiusbymember(keyspace: Keyspace, argv: Argv) -> Reply:
    return _around_member(keyspace, argv, True)


@command(arity=-5, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access",
         size=_AROUND_MEMBER)  # fmt: skip
def georadiusbymember_ro(keyspace: Keyspace, argv: Argv) -> Reply:
    return _around_member(keyspace, argv, False)


@command(arity=-7, flags=READONLY, group="geo", keys=(1, 1, 1), access="RO access",
         size=_searches(1, 0))  # fmt: skip
def geosearch(keyspace: Keyspace, argv: Argv) -> Reply:
    search = Search(lookup_zset(keyspace, argv[1]), argv)
    search.read_clauses(keyspace, 2, False)
    return search.run(keyspace)


@command(arity=-8, flags=WRITE | DENYOOM | HOST_DEPENDENT, group="geo",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 2, 1))),
         size=_searches(2, 0))  # fmt: skip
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
