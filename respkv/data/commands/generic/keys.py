"""Commands for keys of any type: DEL, UNLINK, EXISTS, TOUCH, TYPE, RENAME, COPY and MOVE."""

from typing import Final

from respkv.base.errors import (
    BadSyntax,
    CommandError,
    InvalidDatabase,
    NoSuchKey,
    SameObject,
    WrongArity,
)
from respkv.base.semantics import VALKEY_9_2_SEMANTICS
from respkv.data.commands.arguments import INT32_MAX, INT32_MIN, parse_range
from respkv.data.commands.common.semantics import accepts_newer_option
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.long_reads import index_bytes
from respkv.data.commands.sizes.rules import CREATES, LITTLE, Keys, SizeRule, Work
from respkv.data.commands.sizes.strings import stored_bytes
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.table import (
    DENYOOM,
    FAST,
    FREES,
    KEY_ONLY,
    READONLY,
    WRITE,
    Argv,
    command,
)
from respkv.data.keyspace.event_classes import GENERIC, NEW
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Container, type_name
from respkv.data.wire.reply import OK

CLUSTER_COPY_DATABASES: Final = 16  # Redis' default `databases`; higher indexes get a range error


@command(arity=-2, flags=WRITE | FREES, group="generic", keys=(1, -1, 1), access="RM delete",
         tips=("request_policy:multi_shard", "response_policy:agg_sum"), size=LITTLE)  # fmt: skip
def del_(keyspace: Keyspace, argv: Argv) -> int:
    removed = 0
    for key in argv[1:]:
        if keyspace.exists_or_lost(key):
            keyspace.delete(key)
            keyspace.notify(GENERIC, b"del", key)
            removed += 1
    return removed


@command(arity=-2, flags=WRITE | FAST | FREES, group="generic", keys=(1, -1, 1), access="RM delete",
         tips=("request_policy:multi_shard", "response_policy:agg_sum"), size=LITTLE)  # fmt: skip
def unlink(keyspace: Keyspace, argv: Argv) -> int:
    return del_(keyspace, argv)


@command(arity=-2, flags=READONLY | FAST | KEY_ONLY, group="generic", keys=(1, -1, 1), access="RO",
         tips=("request_policy:multi_shard", "response_policy:agg_sum"), size=LITTLE)  # fmt: skip
def exists(keyspace: Keyspace, argv: Argv) -> int:
    """Count the keys that exist; a key that is named twice counts twice."""
    found = 0
    for at in range(1, len(argv)):
        if keyspace.contains(argv[at]):
            found += 1
    return found


@command(arity=-2, flags=READONLY | FAST | KEY_ONLY, group="generic", keys=(1, -1, 1), access="RO",
         tips=("request_policy:multi_shard", "response_policy:agg_sum"), size=LITTLE)  # fmt: skip
def touch(keyspace: Keyspace, argv: Argv) -> int:
    """Record an access to each key for LRU and LFU; see `respkv.data.keyspace.lru_lfu`."""
    found = 0
    for key in argv[1:]:
        if keyspace.glance(key) is not None:
            found += 1
    return found


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="generic", keys=(1, 1, 1), access="RO",
         size=LITTLE)  # fmt: skip
def type_(keyspace: Keyspace, argv: Argv) -> str:
    value = keyspace.glance(argv[1], False)
    return "none" if value is None else type_name(value)


def _renamed(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    """It creates no data, but needs a new record."""
    work = Work().storing(keys[-1], sizes.of(keys[0]))
    work.cost_bytes = sizes.keyspace.databases[sizes.db].rewrite_bytes(keys[0])
    work.disk_bytes, work.replaces = 0, False
    return work


def _copied(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    size = sizes.of(keys[0])
    value, work = size.value, Work(0, stored_bytes(size)).storing(keys[1], size)
    if isinstance(value, Container):
        work.cost_bytes = work.disk_bytes = value.unpacked_bytes()
        work.kept_bytes = index_bytes(value) if value.is_paged() else work.kept_bytes
        work.reserved_bytes = work.kept_bytes if value.reserves_memory else 0
    return work


_RENAMES: Final = SizeRule(flags=CREATES, work=_renamed)


@command(arity=3, flags=WRITE, group="generic",
         specs=(KeySpec("RW access delete", (1, 1, 1)), KeySpec("OW update", (2, 2, 1))),
         size=_RENAMES)  # fmt: skip
def rename(keyspace: Keyspace, argv: Argv) -> str:
    _rename(keyspace, argv[1], argv[2], replace=True)
    return OK


@command(arity=3, flags=WRITE | FAST, group="generic",
         specs=(KeySpec("RW access delete", (1, 1, 1)), KeySpec("OW insert", (2, 2, 1))),
         size=_RENAMES)  # fmt: skip
def renamenx(keyspace: Keyspace, argv: Argv) -> int:
    return int(_rename(keyspace, argv[1], argv[2], replace=False))


@command(arity=-3, flags=WRITE | DENYOOM, group="generic",
         specs=(KeySpec("RO access", (1, 1, 1)), KeySpec("OW update", (2, 2, 1))),
         size=SizeRule(None, b"Delete other keys", CREATES, work=_copied))  # fmt: skip
def copy(keyspace: Keyspace, argv: Argv) -> int:
    db, replace = _parse_copy_options(keyspace, argv)
    key, new_key = argv[1], argv[2]
    if db == keyspace.db_index and key == new_key:
        raise SameObject
    value = keyspace.peek(key, is_access=True)
    if value is None:
        return 0
    if keyspace.contains_in(db, new_key):
        if not replace:
            return 0
        keyspace.notify(NEW, b"new", new_key, db)  # `store` notifies only if the key is absent
    keyspace.copy(key, value, db, new_key)
    keyspace.notify(GENERIC, b"copy_to", new_key, db)
    return 1


@command(arity=-3, flags=WRITE | FAST, group="generic", keys=(1, 1, 1), access="RW access update",
         since=VALKEY_9_2_SEMANTICS, former_arity=3, size=_RENAMES)  # fmt: skip
def move(keyspace: Keyspace, argv: Argv) -> int:
    key, replace = argv[1], len(argv) > 3
    # The dispatcher does not see the commands in a batch of an import.
    if replace and not accepts_newer_option(keyspace, VALKEY_9_2_SEMANTICS):
        raise WrongArity(b"move")
    if replace and (len(argv) > 4 or argv[3].upper() != b"REPLACE"):
        raise BadSyntax
    if in_cluster(keyspace):
        raise CommandError(b"ERR MOVE is not allowed in cluster mode")
    db = parse_range(argv[2], INT32_MIN, INT32_MAX)
    if not 0 <= db < len(keyspace.databases):
        raise InvalidDatabase
    if db == keyspace.db_index:
        raise SameObject
    if keyspace.glance(key) is None or (not replace and keyspace.contains_in(db, key)):
        return 0
    keyspace.move(key, db, key)
    keyspace.notify(GENERIC, b"move_from", key)
    keyspace.notify(GENERIC, b"move_to", key, db)
    return 1


def in_cluster(keyspace: Keyspace) -> bool:
    """Return whether this is cluster mode, which has one database; other modes have at least 2."""
    return len(keyspace.databases) == 1


def _rename(keyspace: Keyspace, key: bytes, new_key: bytes, replace: bool) -> bool:
    if keyspace.glance(key) is None:
        raise NoSuchKey
    if key == new_key:
        return replace
    if not replace and keyspace.contains(new_key):
        return False
    keyspace.move(key, keyspace.db_index, new_key)
    keyspace.notify(GENERIC, b"rename_from", key)
    keyspace.notify(GENERIC, b"rename_to", new_key)
    return True


def _parse_copy_options(keyspace: Keyspace, argv: Argv) -> tuple[int, bool]:
    db = keyspace.db_index
    databases = CLUSTER_COPY_DATABASES if in_cluster(keyspace) else len(keyspace.databases)
    replace = False
    position = 3
    while position < len(argv):
        option = argv[position].upper()
        position += 1
        if option == b"REPLACE":
            replace = True
        elif option == b"DB" and position < len(argv):
            db = parse_range(argv[position], INT32_MIN, INT32_MAX)
            if not 0 <= db < databases:
                raise InvalidDatabase
            position += 1
        else:
            raise BadSyntax
    if db >= len(keyspace.databases):
        raise CommandError(b"ERR Copying to another database is not allowed in cluster mode")
    return db, replace
