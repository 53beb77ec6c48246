"""What commands do about a lost value; see "Lost values" in replica/snapshots/DESIGN.md."""

from contextlib import suppress

from respkv.base.errors import CommandError, Refused
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.common.blocking import is_blocking
from respkv.data.commands.common.value_keys import value_keys
from respkv.data.commands.table import (
    BLOCKING,
    FREES,
    SCRIPT,
    WRITE,
    Argv,
    Command,
    keys_of,
    resolve_logged,
)
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.storage.damage import DERIVED, RecordLost, shown_key


def lost_error(loss: RecordLost) -> CommandError:
    """Return the reply to a command that needs a lost value."""
    key = "a key whose name is unreadable" if loss.key is None else f"key {shown_key(loss.key)}"
    text = f"DAMAGED The value of {key} is lost; see the server's log. Overwrite or delete the key"
    return CommandError(text.encode())


def refusal_for_loss(
    database: Database, command: Command, argv: Argv, replaced: set[bytes]
) -> CommandError | None:
    """Return the error for a call that must not be logged, because it depends on a lost value.

    `replaced` has the keys that earlier commands of a transaction overwrite, and gets this one's.
    """
    if command.inner is not None:
        return refusal_for_loss(database, command.inner, argv[command.inner_at :], replaced)
    if command.flags & SCRIPT:  # its keys are checked directly before the first effect
        return None
    if not command.flags & WRITE:  # the writes of its transaction may delete what it has not read
        return first_loss(database, value_keys(command, argv), replaced)
    needed = value_keys(command, argv)
    is_unconditional = command.flags & FREES != 0 or command.name == b"MSET"
    for key in keys_of(command, argv):
        loss = None if key in replaced else database.loss_of(key)
        if loss is None:
            continue
        may_be_absent = loss.damage.why == DERIVED and command.has_several_keys
        if key in needed or (may_be_absent and not is_unconditional):
            return lost_error(loss)
        if is_unconditional or command.name == b"SET":
            replaced.add(key)
    return None


def first_loss(database: Database, keys: list[bytes], replaced: set[bytes]) -> Refused | None:
    """Return the error for the first of these keys that is lost, unless it is in `replaced`."""
    for key in keys:
        loss = None if key in replaced else database.loss_of(key)
        if loss is not None:
            return Refused(lost_error(loss).text)
    return None


def spread_loss(keyspace: Keyspace, argv: Argv, may_block: bool = True) -> None:
    """Handle a logged command that has met a lost value.

    At its first run it simply fails. In a replay it may have been acknowledged, so the keys that it
    would have changed become unknown. If it may have blocked, that recurs whenever it could be served.
    A command that has met a lost page of a key that it writes may be half done, so these keys become
    unknown at its first run too.
    """
    if not keyspace.context.is_replayed:
        keyspace.note_failed_write()
        if not _may_be_half_done(keyspace, argv):
            return
        may_block = False
    with suppress(CommandError):
        command = resolve_logged(argv)
        if not command.flags & WRITE:
            return
        for db, key in _written_keys(command, argv, keyspace.db_index):
            if 0 <= db < len(keyspace.databases) and not keyspace.is_feed(key):
                keyspace.make_unknown(db, key)
        if may_block and command.flags & BLOCKING and is_blocking(command, argv):
            is_move = command.name in (b"BLMOVE", b"BRPOPLPUSH")
            awaited = argv[1:2] if is_move else list(dict.fromkeys(keys_of(command, argv)))
            if keyspace.block(awaited, argv):
                call_id = keyspace.context.index, keyspace.context.position
                keyspace.blocked.by_id[call_id].is_doubtful = True


def _may_be_half_done(keyspace: Keyspace, argv: Argv) -> bool:
    with suppress(CommandError):
        written = _written_keys(resolve_logged(argv), argv, keyspace.db_index)
        return any(
            keyspace.databases[db].paged_loss_of(key) is not None
            for db, key in written
            if 0 <= db < len(keyspace.databases)
        )
    return False


def _written_keys(command: Command, argv: Argv, db: int) -> list[tuple[int, bytes]]:
    if command.name == b"MOVE":
        return [(db, argv[1]), (_number(argv[2], db), argv[1])]
    if command.name == b"COPY":
        for word in argv[4:]:  # only the option DB has a number
            db = _number(word, db)
    specs = [spec for spec in command.specs if not spec.access.startswith("RO")]
    specs = specs or list(command.specs)  # XREADGROUP declares its streams as read-only
    return [(db, argv[at]) for spec in specs for at in spec.find(argv)]


def _number(word: bytes, otherwise: int) -> int:
    number = int64_or_none(word)
    return otherwise if number is None else number
