"""The commands that create, change, list and drop indexes. They need no index, and so not the extra."""

from functools import lru_cache
from typing import Final

from respkv.base.errors import BadSyntax, CommandError, NeedsUpgrade, quoted
from respkv.base.semantics import AGGREGATE_SEMANTICS, CLUSTER_SEARCH_SEMANTICS, SEARCH_SEMANTICS
from respkv.data.acl import selector
from respkv.data.acl.denial import KEY, Denial
from respkv.data.acl.user import User
from respkv.data.commands.common.effects import run_logged
from respkv.data.commands.common.import_guard import is_read_only
from respkv.data.commands.common.semantics import semantics_in_use
from respkv.data.commands.generic.once import remember, revived
from respkv.data.commands.sizes.rules import LITTLE, UNPREDICTABLE
from respkv.data.commands.table import (
    DENYOOM,
    HOST_DEPENDENT,
    INDEXED,
    INTERNAL,
    READONLY,
    UNORDERED,
    WRITE,
    Argv,
    command,
    resolve,
)
from respkv.data.keyspace.cluster_wide.versioned import DROP, PUT
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.strings.packed import pack_counted
from respkv.data.scripts.as_user import permissions_in
from respkv.data.search.arguments import invalid, unsupported
from respkv.data.search.documents import has_type
from respkv.data.search.schema import Schema, parse_schema
from respkv.data.wire.reply import OK, Reply, SetReply

INDEXES_MAX: Final = 1_000
NAME_BYTES_MAX: Final = 1_024
DROP_STEP_KEYS: Final = 1_000  # that FT.DROPINDEX DD examines for one log entry
FROM_THE_END: Final = 1 << 62  # the cursor of its first step
DROP_AT_ONCE_KEYS: Final = 50_000  # that it examines in a transaction or a script

OTHER_DATABASE: Final = b"ERR indexes cover only database 0; send SELECT 0 first"
NOT_AT_ONCE: Final = (
    b"ERR the database has too many keys for DD in a transaction or a script; send FT.DROPINDEX by "
    b"itself"
)
DENIED: Final = b"NOPERM this user may not access all keys of the index. It needs %b"
_CHANGES: Final = WRITE | HOST_DEPENDENT | INDEXED


@command(name="FT.CREATE", arity=-5, flags=_CHANGES | DENYOOM, group="search",
         since=SEARCH_SEMANTICS, size=LITTLE)  # fmt: skip
def create(keyspace: Keyspace, argv: Argv) -> Reply:
    _check_database(keyspace)
    if argv[1] in keyspace.indexes.by_name:
        raise CommandError(b"Index already exists")
    if len(keyspace.indexes.by_name) >= INDEXES_MAX:
        raise CommandError(b"ERR there can be at most %d indexes; drop one first" % INDEXES_MAX)
    if len(argv[1]) > NAME_BYTES_MAX:
        raise CommandError(b"ERR the name of an index may have at most %d bytes" % NAME_BYTES_MAX)
    _check_access(keyspace, argv, _new_schema(keyspace, argv[2:]), selector.READ)
    return _change(keyspace, PUT, pack_counted(argv[1:]))


@command(name="FT.ALTER", arity=-6, flags=_CHANGES | DENYOOM, group="search",
         since=AGGREGATE_SEMANTICS, size=LITTLE)  # fmt: skip
def alter(keyspace: Keyspace, argv: Argv) -> Reply:
    """Append fields to the definition. Each node then builds a new index beside the old one."""
    before = checked_schema(keyspace, argv, selector.READ)
    if argv[2].upper() == b"SKIPINITIALSCAN":
        raise unsupported("the option SKIPINITIALSCAN of FT.ALTER")
    if [word.upper() for word in argv[2:4]] != [b"SCHEMA", b"ADD"]:
        raise invalid("FT.ALTER needs SCHEMA ADD and at least one field")
    arguments = [*keyspace.indexes.by_name[argv[1]], *argv[4:]]
    if not _new_schema(keyspace, arguments).extends(before):
        raise invalid("the first added field may not have the name of a field's option")
    return _change(keyspace, PUT, pack_counted([argv[1], *arguments]))


@command(name="FT.DROPINDEX", arity=-2, flags=_CHANGES, group="search", categories=("dangerous",),
         since=SEARCH_SEMANTICS, size=LITTLE)  # fmt: skip
def drop_index(keyspace: Keyspace, argv: Argv) -> Reply:
    if deletes_documents(argv):
        schema = checked_schema(keyspace, argv, selector.READ | selector.WRITE)
        if keyspace.size() > DROP_AT_ONCE_KEYS:
            raise CommandError(NOT_AT_ONCE)
        run_logged(keyspace, [b"RESPKV.DROPPING", argv[1]])
        _delete_documents(keyspace, schema, 0, keyspace.database.scan_end())
    elif argv[2:] in ([], [b""]):  # older versions of redis-py send the empty argument
        checked_schema(keyspace, argv, selector.READ)
    else:
        raise BadSyntax
    return _change(keyspace, DROP, argv[1])


@command(name="RESPKV.DROPSTEP", arity=-3, flags=_CHANGES | INTERNAL, group="internal")
def drop_step(keyspace: Keyspace, argv: Argv) -> Reply:
    """Run one step of FT.DROPINDEX DD; return the next cursor, or the command's own reply.

    Arguments: index, cursor, and the client, ticket and checksum of any RESPKV.ONCE. As in SCAN,
    the cursor is a position that goes down, so no key that exists all along is missed.
    """
    ticket = argv[3:]
    if ticket and (result := keyspace.requests.find(ticket[0], ticket[1], int(ticket[2]))):
        return revived(result.reply)
    if cursor := delete_some(keyspace, argv[1], int(argv[2])):
        return cursor
    _change(keyspace, DROP, argv[1])
    if ticket:
        remember(keyspace, argv[2:], int(ticket[2]), OK, False)
    return OK


def delete_some(keyspace: Keyspace, name: bytes, cursor: int) -> int:
    """Delete an index's documents among the keys just below a cursor; return the next one, or 0."""
    schema = checked_schema(
        keyspace, [b"FT.DROPINDEX", name, b"DD"], selector.READ | selector.WRITE
    )
    if cursor == FROM_THE_END:
        run_logged(keyspace, [b"RESPKV.DROPPING", name])
    end = min(cursor, keyspace.database.scan_end())
    start = max(0, end - DROP_STEP_KEYS)
    _delete_documents(keyspace, schema, start, end)
    return start


@command(name="FT._LIST", arity=1, flags=READONLY, group="search", tips=UNORDERED,
         since=SEARCH_SEMANTICS, size=UNPREDICTABLE)  # fmt: skip
def list_indexes(keyspace: Keyspace, argv: Argv) -> Reply:
    return SetReply(list(keyspace.indexes.by_name))


@command(name="RESPKV.INDEXES", arity=1, flags=READONLY, group="search", since=SEARCH_SEMANTICS,
         size=UNPREDICTABLE)  # fmt: skip
def list_definitions(keyspace: Keyspace, argv: Argv) -> Reply:
    return [[name, *arguments] for name, arguments in keyspace.indexes.by_name.items()]


def index_name(argv: Argv) -> bytes:
    """Return the name of the index that a call uses."""
    return argv[2 if argv[0].upper() == b"FT.CURSOR" else 1]


def deletes_documents(argv: Argv) -> bool:
    """Return whether a call of FT.DROPINDEX has the option DD."""
    return len(argv) == 3 and argv[2].upper() == b"DD"


def checked_schema(keyspace: Keyspace, argv: Argv, access: int) -> Schema:
    """Return the schema of a call's index, if the caller has this access to all its keys.

    Raises:
        CommandError: otherwise.
    """
    _check_database(keyspace)
    arguments = keyspace.indexes.by_name.get(name := index_name(argv))
    if arguments is None:
        # Clients look for one of three phrases. After FT.DROPINDEX, some compare the whole text.
        more = b": no such index; '%b' not found" % quoted(name[:128])
        raise CommandError(b"Unknown index name" + more * (argv[0].upper() != b"FT.DROPINDEX"))
    schema = schema_of(*arguments)
    _check_access(keyspace, argv, schema, access)
    return schema


def index_denial(keyspace: Keyspace, user: User, argv: Argv) -> Denial | None:
    """Return why a user may not use a call's existing index, for ACL LOG and ACL DRYRUN."""
    arguments = keyspace.indexes.by_name.get(index_name(argv))
    if arguments is None:
        return None
    deletes = argv[0].upper() == b"FT.DROPINDEX" and deletes_documents(argv)
    schema, access = schema_of(*arguments), selector.READ | (selector.WRITE if deletes else 0)
    if _has_access(user, argv, schema, access):
        return None
    lacking = [each for each in schema.prefixes if not user.root.allows_prefix(each, access)]
    return Denial(KEY, 1, (lacking or schema.prefixes)[0] + b"*")


@lru_cache(maxsize=INDEXES_MAX)
def schema_of(*arguments: bytes) -> Schema:
    """Return the schema of a definition, which the caller must not change."""
    return parse_schema(list(arguments))


def _new_schema(keyspace: Keyspace, arguments: list[bytes]) -> Schema:
    schema = parse_schema(arguments)
    needed = CLUSTER_SEARCH_SEMANTICS if keyspace.node.in_cluster else 0
    if max(needed, schema.needed_semantics()) > semantics_in_use(keyspace):
        raise NeedsUpgrade
    return schema


def _check_database(keyspace: Keyspace) -> None:
    if keyspace.db_index:
        raise CommandError(OTHER_DATABASE)


def _check_access(keyspace: Keyspace, argv: Argv, schema: Schema, access: int) -> None:
    user = permissions_in(keyspace, keyspace.context.user)
    if user is not None and not _has_access(user, argv, schema, access):
        rule = b"%R~" if access == selector.READ else b"~"
        rules = b" ".join([rule + prefix + b"*" for prefix in schema.prefixes])
        raise CommandError(DENIED % quoted(rules[:256]))


def _has_access(user: User, argv: Argv, schema: Schema, access: int) -> bool:
    """Require all keys, since totals and scores would reveal documents that were filtered out."""
    return any(
        each.denial(resolve(argv), argv) is None
        and all(each.allows_prefix(prefix, access) for prefix in schema.prefixes)
        for each in (user.root, *user.selectors)
    )


def _change(keyspace: Keyspace, action: bytes, item: bytes) -> Reply:
    version = b"%d" % (keyspace.indexes.version + 1)
    return run_logged(keyspace, [b"RESPKV.SETINDEXES", version, action, item])


def _delete_documents(keyspace: Keyspace, schema: Schema, start: int, end: int) -> None:
    database = keyspace.databases[0]
    keys = [
        key
        for key in database.page_keys(start, end)
        if key.startswith(schema.prefixes)
        and database.loss_of(key) is None
        and has_type(schema, database.glance(key))
    ]
    if keys:
        delete = [b"RESPKV.IMPORT", b"DELETE"] if is_read_only(keyspace) else [b"DEL"]
        run_logged(keyspace, [*delete, *keys])
