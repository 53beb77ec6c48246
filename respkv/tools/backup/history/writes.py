"""The commands in log entries, and the IDs by which `respkv backup log` and `--before` name them."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

import respkv.server.daemon.commands  # noqa: F401 - declares all commands, which entries and ACL rules name
from respkv.base.entry import COMMANDS, FORWARDED, Entry
from respkv.base.errors import CommandError
from respkv.base.semantics import HISTORY_SEMANTICS
from respkv.data.commands.generic.once import SEAL_COMMAND
from respkv.data.commands.generic.restores import KEPT, undone_keys
from respkv.data.commands.geo.store import GEOSTORE
from respkv.data.commands.table import (
    INTERNAL,
    SCRIPT,
    WRITE,
    keys_of,
    lookup,
    resolve_logged,
)
from respkv.data.keyspace.cluster_wide.functions import unpack
from respkv.data.keyspace.cluster_wide.indexes import IndexDefinitions
from respkv.data.keyspace.cluster_wide.settings import EDIT, MISSED_KILL, REMOVED, RESET, SET
from respkv.data.keyspace.cluster_wide.versioned import ALL, DROP, PUT
from respkv.data.keyspace.positions.requests import unwrapped
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.replica.principal import PRINCIPAL_COMMAND
from respkv.replication.replica.protocol.forward import commands_of
from respkv.tools.backup.history.source import PartitionHistory

FLUSHES: Final = (b"FLUSHALL", b"FLUSHDB")
CONFIGURE: Final = b"RESPKV.CONFIGURE"
# The internal commands that are shown, and their names. `_arguments` hides their passwords.
_SHOWN_AS: Final = {
    b"RESPKV.USERS": b"ACL",
    b"RESPKV.LIBRARIES": b"FUNCTION",
    CONFIGURE: b"CONFIG",
}
IMPORT: Final = b"RESPKV.IMPORT"
POPULATE: Final = b"RESPKV.POPULATE"
DROP_INDEX: Final = b"FT.DROPINDEX"
_SET_INDEXES: Final = b"RESPKV.SETINDEXES"
_DROPPING: Final = b"RESPKV.DROPPING"
RESTORE: Final = b"RESPKV.RESTORE"
EVICT: Final = b"RESPKV.EVICT"
RETURN: Final = b"RESPKV.RETURN"  # it has tokens, whose keys only a replay would find
_LOGGED_SCRIPT: Final = b"RESPKV.EVAL"  # older semantics log a script instead of its effects
_BATCH_AT: Final = 6  # the first argument of APPLY that holds commands
EVENT: Final = -1  # as a step: no command, but what a replay has seen happen to a key before it
_PASSWORD_RULE: Final = re.compile(rb"(?<= )#\w+")
_HIDDEN: Final = b"(hidden)"
_SUBCOMMANDS: Final = {
    b"ACL": {PUT: b"SETUSER", DROP: b"DELUSER", ALL: b"LOAD"},
    b"FUNCTION": {PUT: b"LOAD", DROP: b"DELETE", ALL: b"FLUSH|RESTORE"},
    b"CONFIG": {SET: b"SET", EDIT: b"SET", RESET: b"RESET"},
}


class WriteId(NamedTuple):
    """A command's partition, the index of its entry, and its position in the entry, from 0.

    In a batch of an import or a restore, `step` is the number of commands before it.
    """

    partition: int
    entry: int
    position: int
    step: int = 0

    def __str__(self) -> str:
        return f"{self.partition}-{self.entry}-{self.position}" + (
            f"-{self.step}" if self.step else ""
        )


def parse_id(text: str) -> WriteId:
    """Parse an ID.

    Raises:
        ValueError: the text is no ID.
    """
    if not re.fullmatch(r"\d{1,5}-\d{1,19}-\d{1,10}(-\d{1,10})?", text):
        raise ValueError(f"'{text}' is not the ID of a write; respkv backup log prints them")
    return WriteId(*map(int, text.split("-")))


class Write(NamedTuple):
    """A logged write. It may have failed, or have changed nothing."""

    time_ms: int  # Unix time
    id: WriteId
    db: int
    user: bytes  # empty for a node's own write, or if `is_anonymous`
    name: bytes  # in upper case
    argv: Argv
    subcommand: bytes = b""
    is_anonymous: bool = False  # a client's write that an earlier release logged without its user
    deadlines: tuple[int, ...] = ()  # of `named_keys` after it, if replayed: Unix time, or 0

    def index_name(self) -> bytes | None:
        """Return the name of the search index that the command creates or drops."""
        return self.argv[1] if self.name.startswith(b"FT.") else None

    def named_keys(self) -> list[bytes]:
        """Return the keys that the command names."""
        if self.id.step == EVENT:
            return self.argv[1:2]
        if self.name in _SHOWN_AS.values():
            return []
        if self.name == EVICT:
            return self.argv[2::2]
        if self.name == IMPORT:
            return []  # its key only routes it
        with suppress(CommandError):
            return keys_of(resolve_logged(self.argv), self.argv)
        return []


def parse_command_name(text: str) -> bytes:
    """Return a command's name as `Write` has it.

    Raises:
        ValueError: no write has this name.
    """
    name = text.upper().encode(errors="replace")
    command = lookup(name)
    if command is None:
        raise ValueError(f"'{text}' is not a command; give one name, without a subcommand")
    if command.flags & SCRIPT:
        raise ValueError("a script is logged as the commands that it called; search for those")
    writes = any([each.flags & WRITE for each in (command, *command.subcommands.values())])
    if not writes and name not in _SHOWN_AS.values():
        raise ValueError(f"{text} is not a write, so it is not in the log")
    return name


def commands_in(entry: Entry) -> list[Argv]:
    """Return all commands of an entry, including those that only give context, such as SELECT."""
    if entry.kind not in (COMMANDS, FORWARDED):
        return []
    payload = commands_of(entry)
    return [argv for argvs, _ in RequestParser(len(payload)).feed_logged(payload) for argv in argvs]


def writes_in(partition: PartitionHistory, entry: Entry) -> Iterator[Write]:
    """Yield the writes of an entry. A script appears as the commands that it called."""
    time_ms = partition.log_range.to_unix_ms(entry.time_ms)
    db, outer_db, user = 0, 0, b""
    for position, argv in enumerate(map(unwrapped, commands_in(entry))):
        name = argv[0].upper()
        if name == b"SELECT":
            db = int(argv[1]) if argv[1].isdigit() else db
        elif name == b"MULTI":
            outer_db = db
        elif name == b"EXEC":
            db = outer_db
        elif name == PRINCIPAL_COMMAND:
            user = argv[1]
        else:
            write_id = WriteId(partition.number, entry.index, position)
            is_anonymous = not user and entry.semantics < HISTORY_SEMANTICS
            write = Write(time_ms, write_id, db, user, name, argv, b"", is_anonymous)
            if name in _SHOWN_AS:
                is_note = name == CONFIGURE and argv[3].startswith(MISSED_KILL)
                if partition.number == 0 and not is_note:  # the others only copy its changes
                    name = _SHOWN_AS[name]
                    action = _SUBCOMMANDS[name][argv[2]]
                    call = [name, action, *_arguments(name, argv[2], argv[3:])]
                    yield write._replace(db=0, name=name, argv=call, subcommand=action)
            elif name in (_SET_INDEXES, _DROPPING):
                if name == _DROPPING or (partition.number == 0 and argv[3:]):  # not propagation
                    call = _index_call(argv)
                    yield write._replace(db=0, name=call[0], argv=call)
            elif name == EVICT:
                yield Write(time_ms, write_id, int(argv[1]), b"", name, argv)
            elif name in (RETURN, SEAL_COMMAND):
                yield Write(time_ms, write_id, db, b"", name, [name])
            elif name in (POPULATE, GEOSTORE, _LOGGED_SCRIPT):
                yield write
            elif name in (IMPORT, RESTORE):
                yield from _writes_of_tool(write)
            else:
                yield from _if_write(write)


def _arguments(name: bytes, action: bytes, items: Argv) -> Argv:
    """Return what a change of users, options or libraries has stored, without any password."""
    if action in (DROP, RESET):
        return items
    if name == b"FUNCTION":
        return [unpack(item).code for item in items]
    if name == b"ACL":  # an item without a name is the history of files and passwords
        return [_PASSWORD_RULE.sub(_HIDDEN, item) for item in items if not item.startswith(b" ")]
    pairs = [pair for pair in zip(items[::2], items[1::2], strict=True) if pair[0] != REMOVED]
    return [
        word for at, value in pairs for word in (at, _HIDDEN if at == b"requirepass" else value)
    ]


def _index_call(argv: Argv) -> Argv:
    """Return the client's command for a logged change of an index, without the schema."""
    if argv[0] == _DROPPING:
        return [DROP_INDEX, argv[1], b"DD"]
    if argv[2] == DROP:
        return [DROP_INDEX, argv[3]]
    created = IndexDefinitions()
    created.change(1, PUT, argv[3:])
    return [b"FT.CREATE", *created.by_name]


def _if_write(call: Write) -> Iterator[Write]:
    command = lookup(call.name)
    if command is not None and command.subcommands and len(call.argv) > 1:
        call = call._replace(subcommand=call.argv[1].upper())
        command = command.subcommands.get(call.subcommand)
    if command is not None and command.flags & (WRITE | INTERNAL) == WRITE:
        yield call


def _writes_of_tool(call: Write) -> Iterator[Write]:
    """Yield the writes in a call of RESPKV.IMPORT or RESPKV.RESTORE, which may be malformed."""
    argv, subcommand = call.argv, b"".join(call.argv[1:2]).upper()
    db = _database(argv[5:6])
    if subcommand == b"APPLY":
        db = db if call.name == RESTORE else 0
        for step, inner in enumerate(_batch_of(argv)):
            name = inner[0].upper()
            db = _database(inner[1:]) if name == b"SELECT" else db
            write_id = call.id._replace(step=step)
            yield from _if_write(call._replace(id=write_id, db=db, name=name, argv=inner))
    elif subcommand == b"UNDO":
        with suppress(CommandError):
            written = [each for each in undone_keys(argv) if each.deadline_ms != KEPT]
            for step, each in enumerate(written):
                inner, write_id = each.call(), call.id._replace(step=step)
                yield call._replace(id=write_id, db=each.db, name=inner[0], argv=inner)
    elif subcommand == b"CLEAR":  # its position may hold the source's URL
        yield call._replace(db=db, subcommand=subcommand, argv=argv[:2])
    elif subcommand == b"DEADLINE":
        yield call._replace(name=b"PEXPIREAT", argv=[b"PEXPIREAT", *argv[2:]])
    elif subcommand == b"DELETE":
        yield call._replace(name=b"DEL", argv=[b"DEL", *argv[2:]])


def _database(words: Argv) -> int:
    return int(words[0]) if words and re.fullmatch(rb"\d{1,9}", words[0]) else 0


def _batch_of(argv: Argv) -> list[Argv]:
    batch = b"".join(argv[_BATCH_AT:])
    runs = RequestParser(len(batch)).feed_logged(batch)
    return [call for calls, _ in runs for call in calls if call]


def entry_before(entry: Entry, position: int, step: int = 0) -> Entry:
    """Return an entry without the command at `position` and `step`, and all later ones.

    If that command is in a transaction or a script, all of that is omitted.
    """
    commands, end = commands_in(entry), 0
    is_in_transaction = False
    for number, argv in enumerate(commands[:position], 1):
        name = unwrapped(argv)[0].upper()
        is_in_transaction = name == b"MULTI" or (is_in_transaction and name != b"EXEC")
        if not is_in_transaction:
            end = number
    payload = b"".join(map(encode_command, commands[:end]))
    if step and commands[position][1].upper() == b"APPLY":
        batch = b"".join(map(encode_command, _batch_of(commands[position])[:step]))
        payload += encode_command([*commands[position][:_BATCH_AT], batch])
    return Entry(entry.term, entry.index, entry.time_ms, payload, COMMANDS, entry.semantics)
