"""RESPKV.RESTORE: fences the runs of `respkv restore`; see `respkv/tools/backup/DESIGN.md`.

The first argument of each subcommand is a key of the partition. Every subcommand may be repeated.

UNDO and UNCHANGED take six arguments for each key; see `UndoneKey`.
"""

from typing import Final, NamedTuple
from zlib import crc32

from respkv.base.errors import (
    BadSyntax,
    BusyKey,
    CommandError,
    InvalidDatabase,
    NoSuchKey,
    ReservedForFeed,
    quoted,
)
from respkv.base.semantics import HISTORY_SEMANTICS, RESTORE_SEMANTICS
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.common.tool_commands import ToolCommand
from respkv.data.commands.table import (
    DENYOOM,
    FREES,
    READONLY,
    WRITE,
    Argv,
    resolve,
)
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions.restore import FINISHED, TEMPORARY_PREFIX, RestoreState
from respkv.data.keyspace.type_table.table import MODULE_TYPES
from respkv.data.keyspace.types.streams.groups import GroupDump
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import type_name
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.request import parse_batch

_SUPERSEDED: Final = b"FENCED another respkv restore has taken over the target"
_IMPORTING: Final = (
    b"FENCED the target holds an unfinished import: complete it, or end it with respkv import "
    b"--abort"
)
# The commands of a batch, each with the position of the key that it creates, or 0
_CREATED_AT: Final = {
    b"SET": 1, b"RESTORE": 1, b"HSET": 1, b"SADD": 1, b"ZADD": 1, b"RPUSH": 1, b"RENAME": 2,
    b"RENAMENX": 2, b"APPEND": 0, b"HSETEX": 0, b"XADD": 0, b"XSETID": 0, b"PEXPIREAT": 0, b"DEL": 0,
}  # fmt: skip
# Those of module types, with the semantics from which a batch may have them
_MODULE_COMMANDS: Final = {
    each.piece_command: each.since for each in MODULE_TYPES.values() if each.piece_command
}

KEPT: Final = -1  # as a deadline: the key must be unchanged, but is not written

_subcommand: Final = ToolCommand("RESPKV.RESTORE", RESTORE_SEMANTICS).subcommand


class UndoneKey(NamedTuple):
    """A key, its counter and `groups_checksum` as the tool has last seen them, and its old state."""

    db: int
    key: bytes
    counter: int
    checksum: int
    payload: bytes  # for RESTORE; empty if the key did not exist
    deadline_ms: int  # Unix time, 0 or `KEPT`

    def call(self) -> Argv:
        """Return the command that writes the old state."""
        if not self.payload:
            return [b"DEL", self.key]
        return [b"RESTORE", self.key, b"%d" % self.deadline_ms, self.payload, b"ABSTTL", b"REPLACE"]


@_subcommand("VERSION", 3, READONLY)
def version(keyspace: Keyspace, argv: Argv) -> Reply:
    """VERSION key: return what BEGIN expects."""
    _refuse_during_import(keyspace)
    return keyspace.restore.version()


@_subcommand("BEGIN", 6, WRITE | DENYOOM)
def begin(keyspace: Keyspace, argv: Argv) -> Reply:
    """BEGIN key run version marker: take over, and store any marker at the key.

    The reply is the number of keys in the partition, and of those to which elements may return.
    """
    if keyspace.restore.run != argv[3]:
        _refuse_during_import(keyspace)
        if keyspace.restore.version() != argv[4]:
            raise CommandError(_SUPERSEDED)
        if argv[5]:
            _run_in(keyspace, 0, [[b"SET", argv[2], argv[5]]])
        _delete_temporary(keyspace)
        keyspace.restore = RestoreState(argv[3])
    keys = sum([database.size() for database in keyspace.databases.values()])
    return keys + len(keyspace.deliveries.destinations())


@_subcommand("APPLY", -7, WRITE | DENYOOM)
def apply(keyspace: Keyspace, argv: Argv) -> Reply:
    """APPLY key run serial db piece...: run the commands that the joined pieces encode, once.

    A batch that builds a value names its temporary key. A failed command ends the run.
    """
    state, key = _open_state(keyspace, argv[3]), argv[2]
    serial, db = parse_int64(argv[4]), parse_int64(argv[5])
    if serial <= state.serial:
        return OK
    if not 0 <= db < len(keyspace.databases):
        raise InvalidDatabase
    if serial != state.serial + 1:
        raise BadSyntax
    calls = _checked_calls(b"".join(argv[6:]), keyspace.context.semantics)
    if state.evicted and state.temporary == key and not keyspace.contains_in(db, key):
        raise CommandError(b"OOM a large value was evicted while it was being restored")
    state.serial = serial
    try:
        state.existing += _run_in(keyspace, db, calls)
    except CommandError as error:
        state.close(error.text.removeprefix(b"ERR "))
    if key.startswith(TEMPORARY_PREFIX):
        state.temporary, state.temporary_db = key if keyspace.contains_in(db, key) else b"", db
    _open_state(keyspace, argv[3])
    return OK


@_subcommand("UNDO", -12, WRITE | DENYOOM, HISTORY_SEMANTICS)
def undo(keyspace: Keyspace, argv: Argv) -> Reply:
    """UNDO key run user since keys...: write all old states, unless a key has changed; reply 1 or 0.

    The user and the time only tell a later run which writes this one has undone.
    """
    _open_state(keyspace, argv[3])
    parse_int64(argv[5])
    if not unchanged(keyspace, argv):
        return 0
    for each in undone_keys(argv):
        if each.deadline_ms != KEPT:
            _run_in(keyspace, each.db, [each.call()])
    return 1


@_subcommand("UNCHANGED", -9, READONLY, HISTORY_SEMANTICS)
def unchanged(keyspace: Keyspace, argv: Argv) -> int:
    """UNCHANGED key keys...: return whether UNDO would write. In doubt, a key counts as changed."""
    selected_db = keyspace.db_index
    try:
        return int(all([_is_unchanged(keyspace, each) for each in undone_keys(argv)]))
    finally:
        keyspace.select(selected_db)


def undone_keys(argv: Argv) -> list[UndoneKey]:
    """Return the keys of UNDO or UNCHANGED, or raise CommandError."""
    words, width = argv[6 if argv[1].upper() == b"UNDO" else 3 :], len(UndoneKey._fields)
    if len(words) % width:
        raise BadSyntax
    rows = [words[at : at + width] for at in range(0, len(words), width)]
    number = parse_int64
    return [
        UndoneKey(number(db), key, number(counter), number(checksum), payload, number(deadline))
        for db, key, counter, checksum, payload, deadline in rows
    ]


def groups_checksum(keyspace: Keyspace, db: int, key: bytes) -> int:
    """Return a checksum of what changes in a stream without its counter; 0 for any other key."""
    database, checksum = keyspace.databases[db], 0
    head = database.glance(key)
    stream = database.peek(key) if head is not None and type_name(head) == "stream" else None
    if isinstance(stream, Stream):
        for piece in stream.pieces_of(0, [], [GroupDump(each) for each in stream.groups.values()]):
            checksum = crc32(piece, checksum)
    return checksum


def _is_unchanged(keyspace: Keyspace, undone: UndoneKey) -> bool:
    db, key = undone.db, undone.key
    return (
        0 <= db < len(keyspace.databases)
        and groups_checksum(keyspace, db, key) == undone.checksum
        and not keyspace.has_changed((db, key, undone.counter, -1))
    )


@_subcommand("CHECK", 4, READONLY)
def check(keyspace: Keyspace, argv: Argv) -> Reply:
    """CHECK key run: return the numbers of existing and of evicted keys, if the run is open."""
    state = _open_state(keyspace, argv[3])
    return [state.existing, state.evicted]


@_subcommand("FINISH", 5, WRITE | FREES)
def finish(keyspace: Keyspace, argv: Argv) -> Reply:
    """FINISH key run is-marker: end an open run, and delete the key if `is-marker` is 1."""
    if keyspace.restore.run != argv[3] or keyspace.restore.outcome != FINISHED:
        _open_state(keyspace, argv[3]).close(FINISHED)
        if argv[4] == b"1":
            _run_in(keyspace, 0, [[b"DEL", argv[2]]])
    return OK


@_subcommand("ABORT", 4, WRITE | FREES)
def abort(keyspace: Keyspace, argv: Argv) -> Reply:
    """ABORT key run: end a run in any state, and delete its half-built value."""
    if keyspace.restore.run == argv[3]:
        keyspace.restore.close(b"the restore was interrupted")
        _delete_temporary(keyspace)
    return OK


def _refuse_during_import(keyspace: Keyspace) -> None:
    if keyspace.imports.is_open():
        raise CommandError(_IMPORTING)


def _open_state(keyspace: Keyspace, run: bytes) -> RestoreState:
    state = keyspace.restore
    if not run or state.run != run:
        raise CommandError(_SUPERSEDED)
    if state.outcome:
        raise CommandError(b"FENCED " + state.outcome)
    _refuse_during_import(keyspace)
    return state


def _delete_temporary(keyspace: Keyspace) -> None:
    state = keyspace.restore
    if state.temporary and state.temporary_db < len(keyspace.databases):
        _run_in(keyspace, state.temporary_db, [[b"DEL", state.temporary]])
    state.temporary = b""


def _checked_calls(commands: bytes, semantics: int) -> list[Argv]:
    calls = [argv for run in parse_batch(commands) for argv in run[0]]
    for name in {argv[0] for argv in calls} - _CREATED_AT.keys():
        if name not in _MODULE_COMMANDS or semantics < _MODULE_COMMANDS[name]:
            raise BadSyntax
    return calls


def _run_in(keyspace: Keyspace, db: int, calls: list[Argv]) -> int:
    """Run commands in a database; return how many of the keys that they create existed."""
    selected_db, existing = keyspace.db_index, 0
    keyspace.select(db)
    try:
        for argv in calls:
            existing += _run(keyspace, argv)
    finally:
        keyspace.select(selected_db)
    return existing


def _run(keyspace: Keyspace, argv: Argv) -> int:
    found, at = resolve(argv), _CREATED_AT.get(argv[0], 0)
    key = argv[at or 1]
    existed = at > 0 and keyspace.contains(key) and not key.startswith(TEMPORARY_PREFIX)
    try:
        if keyspace.has_feed and key == keyspace.feed.name:
            raise ReservedForFeed
        found.handler(keyspace, argv)
    except BusyKey, NoSuchKey:  # the key is kept, or the temporary key has expired
        pass
    except CommandError as error:
        raise CommandError(
            b"ERR the key '%b' cannot be restored: %b" % (quoted(key[:64]), error.text)
        ) from None
    return int(existed)
