"""RESPKV.IMPORT: applies another server's writes exactly once; see `respkv/tools/migration/DESIGN.md`.

The first argument of each subcommand is any key of the partition. It only routes the command.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from respkv.base.errors import BadSyntax, CommandError, InvalidDatabase, ReservedForFeed, quoted
from respkv.base.semantics import (
    FENCING_SEMANTICS,
    JSON_REPLAY_SEMANTICS,
    JSON_SEMANTICS,
    NEWER_COMMANDS_SEMANTICS,
    READ_ONLY_IMPORT_SEMANTICS,
    SPLIT_SEMANTICS,
)
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.common.import_guard import is_read_only, refuse_blocked_calls
from respkv.data.commands.common.tool_commands import ToolCommand
from respkv.data.commands.table import (
    CONNECTION,
    DENYOOM,
    FREES,
    INTERNAL,
    READONLY,
    SPECULATIVE,
    WRITE,
    Argv,
    Command,
    keys_of,
    resolve,
)
from respkv.data.keyspace.context import IN_TRANSACTION
from respkv.data.keyspace.iteration import scan_range
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.positions.imports import FAILED, REFUSE, REOPENED, REPORT, Imports
from respkv.data.keyspace.slots import SLOTS, slot_of
from respkv.data.keyspace.type_table.table import MODULE_TYPES
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.request import parse_batch
from respkv.data.wire.run import Run

CLEARED_KEYS: Final = 10_000  # that one CLEAR visits, in about 20 ms
POSITION_ERROR: Final = b"POSITION the import is at another position"
_NOT_EMPTY: Final = b"NOTEMPTY an import cannot begin in a partition that has keys"
_OLD_TOOL: Final = b"ERR this partition has split: upgrade this tool to respkv 0.4.0"
_DOCUMENT: Final = MODULE_TYPES["json"].value_class

_subcommand: Final = ToolCommand("RESPKV.IMPORT", NEWER_COMMANDS_SEMANTICS).subcommand


@_subcommand("STATE", 3, READONLY)
def state(keyspace: Keyspace, argv: Argv) -> Reply:
    """STATE key: return the partition's outcome and positions."""
    return keyspace.imports.dump_positions()


@_subcommand("PARTITIONS", 3, READONLY, SPLIT_SEMANTICS)
def partitions(keyspace: Keyspace, argv: Argv) -> Reply:
    """PARTITIONS key: return their number just after this one's last split, or 0."""
    return keyspace.split.partitions


@_subcommand("DOCUMENT", 3, READONLY, JSON_SEMANTICS)
def document(keyspace: Keyspace, argv: Argv) -> Reply:
    """DOCUMENT key: return its JSON text as a batch would see it, which ignores the deadline."""
    value = keyspace.database.get(argv[2]) if keyspace.imports.is_open() else None
    return value.dump() if isinstance(value, _DOCUMENT) else None


@_subcommand("OPEN", 7, WRITE | FREES, FENCING_SEMANTICS)
def open_(keyspace: Keyspace, argv: Argv) -> Reply:
    """OPEN key source old new policy: like SEEK, but never begin an import over other data.

    The policy REFUSE lasts until the import ends, whatever a later run asks for.
    """
    imports = keyspace.imports
    if argv[6] not in (REPORT, REFUSE) or not argv[5]:
        raise BadSyntax
    is_first = not (imports.is_open() or argv[4] or imports.outcome == REOPENED)
    has_keys = any([database.size() for database in keyspace.databases.values()])
    if is_first and (has_keys or keyspace.deliveries.by_token):  # a return would change the copy
        raise CommandError(_NOT_EMPTY)
    _seek(keyspace, argv[:6])
    if imports.write_policy != REFUSE:
        imports.write_policy = argv[6]
    keyspace.watches_writes = True
    if is_read_only(keyspace):
        refuse_blocked_calls(keyspace)
    return OK


@_subcommand("SEEK", 6, WRITE | FREES)
def seek(keyspace: Keyspace, argv: Argv) -> Reply:
    """SEEK key source old new: change a position; an empty one is none."""
    if argv[5] and not argv[4] and keyspace.split.partitions > 1:
        raise CommandError(_OLD_TOOL)  # a tool that knows the slots of the halves uses OPEN
    _seek(keyspace, argv)
    return OK


def _seek(keyspace: Keyspace, argv: Argv) -> None:
    name, old, new = argv[3:]
    if not _is_repeat(keyspace, name, old, new):
        keyspace.imports.positions[name] = new
        keyspace.imports.outcome = b""
        if not new:
            del keyspace.imports.positions[name]
            if not keyspace.imports.is_open():
                end(keyspace, [*argv[:3], b""])


@_subcommand("APPLY", 7, WRITE | DENYOOM)
def apply(keyspace: Keyspace, argv: Argv) -> Reply:
    """APPLY key source old new commands: change a position, and run the commands between the two.

    As in a script, the commands before a failed one keep their effect. The position then says so.
    """
    name, old, new, commands = argv[3:]
    if _is_repeat(keyspace, name, old, new):
        return OK
    runs = parse_batch(commands)
    imports, db, now_ms = keyspace.imports, keyspace.db_index, keyspace.now_ms
    outer = keyspace.context.enter(IN_TRANSACTION)
    imports.positions[name] = old + FAILED
    try:
        keyspace.select(0)
        with _own_writes(keyspace):
            for run in runs:
                _apply_run(keyspace, run, now_ms)
    finally:
        keyspace.context.leave(outer)
        keyspace.now_ms = keyspace.context.leader_ms = now_ms
        keyspace.select(db)
    imports.positions[name] = new
    return OK


@_subcommand("CLEAR", 8, WRITE | FREES)
def clear(keyspace: Keyspace, argv: Argv) -> Reply:
    """CLEAR key source position db cursor slots: delete a source's keys, expired ones too.

    `slots` has a byte for each slot, which is 1 if the source serves it. The reply is the next
    cursor, as with SCAN.
    """
    name, position, slots = argv[3], argv[4], argv[7]
    db, cursor = _database(keyspace, argv[5]), parse_int64(argv[6])
    imports = keyspace.imports
    if len(slots) != SLOTS or cursor < 0:
        raise BadSyntax
    if imports.positions.get(name) != position:
        raise CommandError(POSITION_ERROR)
    if all(slots):
        with _own_writes(keyspace):
            keyspace.flush(db)
            keyspace.imports = imports  # any other flush cancels the import
        return 0
    selected_db = keyspace.db_index
    keyspace.select(db)
    keyspace.context.leader_ms = keyspace.now_ms  # a read in this entry may have advanced it
    cursor, end = scan_range(keyspace, cursor, CLEARED_KEYS)
    keys = keyspace.database.page_keys(cursor, end)
    with _own_writes(keyspace):
        for key in keys:
            if slots[slot_of(key)] and keyspace.delete(key):
                keyspace.record_change(b"del", key)
    keyspace.select(selected_db)
    return cursor


@_subcommand("END", 4, WRITE | FREES)
def end(keyspace: Keyspace, argv: Argv) -> Reply:
    """END key outcome: forget all positions, so that keys expire again."""
    keyspace.imports, keyspace.watches_writes = Imports(), False
    keyspace.imports.outcome = argv[3]
    return OK


@_subcommand("CLOSE", 5, WRITE | FREES, FENCING_SEMANTICS)
def close(keyspace: Keyspace, argv: Argv) -> Reply:
    """CLOSE key outcome state: like END, if STATE is still `state`; if that is empty, if open."""
    imports = keyspace.imports
    if not (argv[4] == imports.dump_positions() if argv[4] else imports.is_open()):
        raise CommandError(POSITION_ERROR)
    return end(keyspace, argv)


@_subcommand("DEADLINE", 4, WRITE | FREES, FENCING_SEMANTICS)
def deadline(keyspace: Keyspace, argv: Argv) -> Reply:
    """DEADLINE key unix-ms: PEXPIREAT for the cut-over, which has no effect after the import."""
    if keyspace.imports.is_open():
        call = [b"PEXPIREAT", *argv[2:]]
        with _own_writes(keyspace):
            resolve(call).handler(keyspace, call)
    return OK


@_subcommand("CORRECT", 5, WRITE | DENYOOM, JSON_REPLAY_SEMANTICS)
def correct(keyspace: Keyspace, argv: Argv) -> Reply:
    """CORRECT key old new: replace a JSON document that still has the text `old`, like DEADLINE."""
    value = keyspace.lookup(argv[2]) if keyspace.imports.is_open() else None
    if isinstance(value, _DOCUMENT) and value.dump() == argv[3]:
        call = [b"JSON.SET", argv[2], b"$", argv[4]]
        with _own_writes(keyspace):
            resolve(call).handler(keyspace, call)
    return OK


@_subcommand("DELETE", -3, WRITE | FREES, READ_ONLY_IMPORT_SEMANTICS)
def delete(keyspace: Keyspace, argv: Argv) -> Reply:
    """DELETE key...: DEL, which the leader logs for the tool's FT.DROPINDEX DD."""
    call = [b"DEL", *argv[2:]]
    with _own_writes(keyspace):
        return resolve(call).handler(keyspace, call)


@_subcommand("FORGET", -4, WRITE | FREES)
def forget(keyspace: Keyspace, argv: Argv) -> Reply:
    """FORGET key chunk...: refuse repeats of the RESPKV.ONCE requests that a restored source ran."""
    for chunk in argv[3:]:
        keyspace.requests.forgotten.merge(chunk)
    return OK


def is_importable(found: Command) -> bool:
    """Return whether APPLY runs this command: a write that every replica can run for itself."""
    if found.is_deterministic is not None:
        return True  # its handler refuses the calls that cannot be logged as they are
    return found.flags & (WRITE | CONNECTION | INTERNAL | SPECULATIVE) == WRITE


@contextmanager
def _own_writes(keyspace: Keyspace) -> Iterator[None]:
    """Keep the import's changes from being counted as those of a client."""
    keyspace.watches_writes = False
    try:
        yield
    finally:
        keyspace.watches_writes = bool(keyspace.imports.write_policy)


def _is_repeat(keyspace: Keyspace, name: bytes, old: bytes, new: bytes) -> bool:
    """Return whether the position is `new` already; raise unless it is that or `old`."""
    position = keyspace.imports.positions.get(name, b"")
    if position not in (old, new):
        raise CommandError(POSITION_ERROR)
    return position == new


def _database(keyspace: Keyspace, word: bytes) -> int:
    db = parse_int64(word)
    if not 0 <= db < len(keyspace.databases):
        raise InvalidDatabase
    return db


def _apply_run(keyspace: Keyspace, run: Run, now_ms: int) -> None:
    argvs = run[0]
    argv = argvs[-1]
    try:
        if argv[0] == b"SELECT" and len(argv) == 2:
            keyspace.select(_database(keyspace, argv[1]))
            return
        found: Command | None = None
        for argv in argvs:
            if found is None or found.is_subcommand:
                found = resolve(argv)
                if not is_importable(found) or found.since > keyspace.context.semantics:
                    raise CommandError(b"ERR it cannot be imported")
                # At time 0, no deadline has passed. Stream commands set none, and record the time.
                keyspace.now_ms = keyspace.context.leader_ms = (
                    now_ms if found.group == "stream" else 0
                )
            if keyspace.has_feed and keyspace.feed.name in keys_of(found, argv):
                raise ReservedForFeed
            found.handler(keyspace, argv)
    except CommandError as error:
        shown = b" ".join([quoted(word[:64]) for word in argv[:2]])
        raise CommandError(b"ERR the imported '%b' failed: %b" % (shown, error.text)) from None
