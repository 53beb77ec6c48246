"""Runs a committed entry's payload where no client waits for replies: on followers, in recovery.

A command costs one dictionary lookup and one call (python bench/micro/recovery.py). Building the
items of a client's batch would double that.
"""

from collections.abc import Iterator
from operator import length_hint
from typing import Final

from respkv.commands.table import CONNECTION, SCRIPT, lookup
from respkv.entry import COMMANDS, FORWARDED, SEMANTICS, Entry
from respkv.errors import InvariantViolation
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.apply.effects_log import read_watched
from respkv.replica.apply.transaction import Transaction, answer_to, checked
from respkv.replica.apply.unblock import serve_ready
from respkv.replica.batch import Handler, select_in_transaction
from respkv.replica.legacy.script_marks import ScriptMarks
from respkv.replica.principal import AUTHOR, NODE, read_author
from respkv.replica.protocol.forward import commands_of
from respkv.scripts import commands as _scripts  # noqa: F401 - declares EVAL
from respkv.wire.request import RequestParser
from respkv.wire.run import Run

_handlers: Final[dict[bytes, Handler]] = {}  # by the name as it was sent; filled as names turn up


def apply_entry(keyspace: Keyspace, entry: Entry, marks: ScriptMarks | None = None) -> None:
    """Apply one committed entry; `marks` record which of its scripts is running.

    Raises:
        InvariantViolation: the payload is not what this version (or an older one) writes.
    """
    if entry.semantics > SEMANTICS:
        raise InvariantViolation(f"{entry} was written by a newer version")
    keyspace.begin_entry(entry.term, entry.index, entry.time_ms, entry.semantics)
    if entry.kind == COMMANDS:
        if entry.payload:
            _replay(keyspace, entry, entry.payload, marks)
    elif entry.kind == FORWARDED:
        _replay(keyspace, entry, commands_of(entry), marks)


def _replay(keyspace: Keyspace, entry: Entry, text: bytes, marks: ScriptMarks | None) -> None:
    # Today's limit for requests does not apply: the entry may have been written under a higher one.
    parser = RequestParser(len(text))
    all_runs = parser.feed(text)
    if parser.error is not None or parser.buffered_bytes:
        raise InvariantViolation(f"an entry's payload is not RESP: {text[:64]!r}")
    runs = iter(all_runs)
    db, author = 0, NODE
    ready = keyspace.waiters.ready
    keyspace.applying = True
    for argvs, _ in runs:
        name = argvs[0][0]
        handler = _handlers.get(name)
        if handler is None:
            if name == AUTHOR:
                author = read_author(argvs[-1][1:])
                continue
            if name.upper() == b"SELECT":
                db = int(argvs[-1][1])
                if db >= len(keyspace.databases):  # this log does not say how many there are
                    keyspace.keep_databases(db + 1)
                continue
            if name.upper() == b"MULTI":
                handler = _read_transaction(runs, entry, all_runs, marks)
            else:
                handler = _handler(name, runs, entry, all_runs, marks)
        if keyspace.db_index != db:
            keyspace.select(db)
        handler = checked(handler, author, keyspace)
        for argv in argvs:
            try:  # as `execute` does; its call alone would cost 60 ns of some 900
                handler(keyspace, argv)
            except Exception as error:
                answer_to(error, argv)
            if ready:
                serve_ready(keyspace)
            keyspace.position += 1
    keyspace.applying = False


def _read_transaction(
    runs: Iterator[Run], entry: Entry, all_runs: list[Run], marks: ScriptMarks | None
) -> Transaction:
    """Take the commands up to EXEC."""
    transaction = Transaction()
    for argvs, _ in runs:
        name = argvs[0][0].upper()
        if name == b"EXEC":
            return transaction
        if name == b"RESPKV.WATCHED":
            transaction.watches += map(read_watched, argvs)
        else:
            handler: Handler = select_in_transaction
            if name != b"SELECT":
                handler = _handlers.get(name) or _handler(name, runs, entry, all_runs, marks)
            transaction.commands += [(handler, argv, False) for argv in argvs]
    raise InvariantViolation("an entry ends inside a transaction")


def _handler(
    name: bytes,
    runs: Iterator[Run],
    entry: Entry,
    all_runs: list[Run],
    marks: ScriptMarks | None,
) -> Handler:
    """Return the handler for the run of commands that `runs` has yielded last."""
    command = lookup(name)
    if command is None or command.flags & CONNECTION:
        raise InvariantViolation(f"an entry holds a command not known here: {name!r}")
    if command.flags & SCRIPT:
        if marks is None:
            return command.handler
        return marks.around(command.handler, entry, all_runs, len(all_runs) - length_hint(runs) - 1)
    if name in (name.upper(), name.lower()):  # there are too many mixed-case spellings to keep
        _handlers[name] = command.handler
    return command.handler
