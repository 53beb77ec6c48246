"""Applies a committed entry when no client awaits its replies: on followers and during recovery.

A command costs one dictionary lookup and one call. Building batch
items, as for a client's commands, would double that.
"""

from collections.abc import Callable, Iterator
from operator import length_hint
from typing import Final

from respkv.base.buffers import COMPILED
from respkv.base.clock import TimeSlice
from respkv.base.entry import COMMANDS, CONFIGURATION, FORWARDED, NOOP, Entry
from respkv.base.errors import InvariantViolation
from respkv.base.module_list import load
from respkv.base.semantics import DEFAULT_SEMANTICS, SEMANTICS
from respkv.data.commands.table import CONNECTION, SCRIPT, lookup
from respkv.data.keyspace.context import IN_REPLAY, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.look_ahead import look_ahead_in_run
from respkv.data.scripts import commands as _scripts  # noqa: F401 - declares EVAL
from respkv.data.search import commands as _search  # noqa: F401 - declares FT.*
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Argv, Run
from respkv.data.wire.scan import parse_by_scanning
from respkv.replication.replica.batch import Handler, select_in_transaction
from respkv.replication.replica.execution.call import execute
from respkv.replication.replica.execution.effects_log import (
    CONDITIONS_COMMAND,
    read_conditions,
    read_watched,
)
from respkv.replication.replica.execution.transaction import TICKET_COMMAND, Transaction, checked
from respkv.replication.replica.execution.unblock import finish_write
from respkv.replication.replica.legacy.script_marks import ScriptMarks
from respkv.replication.replica.principal import NODE, PRINCIPAL_COMMAND, read_principal
from respkv.replication.replica.protocol.forward import commands_of, commands_offset

load("commands")

COPIED_BYTES_MAX: Final = 4 << 20  # `RequestParser` makes two more copies of a payload
PART_BYTES: Final = 256 << 10  # of a larger payload, which are parsed at a time
_END_OF_PART: Final[Run] = ([[b""]], b"")

# cache, keyed by the command name as spelled in the log
_handlers: Final[dict[bytes, Handler]] = {}


def parse_entry(entry: Entry) -> list[Run] | None:
    """Return the commands of an entry, perhaps without their bytes; None if its payload is not RESP."""
    if entry.kind not in (COMMANDS, FORWARDED) or not entry.payload:
        return []
    payload = entry.payload
    runs: list[Run] = []
    scans = COMPILED or len(payload) > COPIED_BYTES_MAX
    if scans and parse_by_scanning(payload, runs, False, commands_offset(entry), False) == len(
        payload
    ):
        return runs
    return _parse(commands_of(entry))


def _parse(payload: bytes) -> list[Run] | None:
    # The current request size limit does not apply: the entry may predate a lower limit.
    parser = RequestParser(len(payload))
    runs = parser.feed_logged(payload)
    return None if parser.error is not None or parser.buffered_bytes else runs


def is_parsed_in_parts(entry: Entry) -> bool:
    """Return whether a replay avoids `parse_entry`, whose result has ten times the size of small calls.

    The entries of release 0.1.0 may hold scripts, whose marks need all commands.
    """
    return len(entry.payload) > COPIED_BYTES_MAX and entry.semantics > DEFAULT_SEMANTICS


def _runs_in_parts(entry: Entry) -> Iterator[Run]:
    payload, at = entry.payload, commands_offset(entry)
    while at < len(payload):
        runs: list[Run] = []
        end = parse_by_scanning(payload, runs, False, at, False, at + PART_BYTES)
        if end == at:
            runs, end = _checked(entry, _parse(payload[at:])), len(payload)
        yield from runs
        yield _END_OF_PART
        at = end


def _checked(entry: Entry, runs: list[Run] | None) -> list[Run]:
    if runs is None:
        raise InvariantViolation(f"an entry's payload is not RESP: {commands_of(entry)[:64]!r}")
    return runs


def apply_entry(
    keyspace: Keyspace,
    entry: Entry,
    marks: ScriptMarks | None = None,
) -> None:
    """Apply one committed entry without a pause; see `EntryReplay`."""
    EntryReplay(keyspace, entry, marks, None, None).run()


class EntryReplay:
    """Applies one committed entry, and may pause between its commands, also in a transaction.

    A script's effects are one transaction, which may take as long as the script did.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        entry: Entry,
        marks: ScriptMarks | None,
        runs: list[Run] | None,
        time_slice: TimeSlice | None,
    ) -> None:
        """Begin the entry. `marks` record which of its scripts is running.

        A caller that has the result of `parse_entry` passes it as `runs`.

        Raises:
            InvariantViolation: neither this version nor an older one writes such an entry.
        """
        if entry.semantics > SEMANTICS:
            raise InvariantViolation(f"{entry} was written by a newer version")
        keyspace.begin_entry(entry.term, entry.index, entry.time_ms, entry.semantics)
        if entry.kind in (NOOP, CONFIGURATION):
            keyspace.terms.note(entry.term, entry.index, entry.semantics)
        self._runs: Iterator[Run]
        if runs is None and is_parsed_in_parts(entry) and entry.kind in (COMMANDS, FORWARDED):
            self._all_runs, self._runs, marks = [_END_OF_PART], _runs_in_parts(entry), None
        else:
            self._all_runs = _checked(entry, runs or parse_entry(entry))
            self._runs = iter(self._all_runs)
        self.entry = entry
        self.transactions: list[Transaction] | None = None  # a caller's list for those of the entry
        self.wrap: Callable[[Handler], Handler] | None = None  # a tool's, for each run's handler
        self.user = NODE.name  # as the payload has last named it
        self._keyspace = keyspace
        self._marks = marks
        self._time_slice = time_slice
        self._db, self._principal = 0, NODE  # as the payload has last named them
        self._handler: Handler = select_in_transaction  # of the current run
        self._transaction: Transaction | None = None  # the handler, if it is one
        self._has_more_commands = False  # of that transaction, in later parts
        self._argvs: list[Argv] = []
        self._next = 0  # in `_argvs`
        self._paused_db = 0

    def run(self) -> bool:
        """Apply commands, at least one, until the time slice is over; return whether all are done."""
        if not self._all_runs:
            return True
        keyspace, time_slice = self._keyspace, self._time_slice
        context, may_pause = keyspace.context, False
        outer = context.enter(IN_REPLAY | WRITING)
        if self._argvs:
            context.leader_ms = keyspace.now_ms
            keyspace.select(self._paused_db)
        while self._next < len(self._argvs) or self._begin_run():
            if may_pause and time_slice is not None and time_slice.is_over():
                break
            may_pause, argv = True, self._argvs[self._next]
            keyspace.trim_cache()
            execute(self._handler, keyspace, argv, None)
            if self._transaction is not None:
                if self._transaction.is_paused:
                    break
                if self._has_more_commands:
                    self._read_commands(self._transaction)
                    continue
            finish_write(keyspace)
            self._next += 1
        context.leave(outer)
        self._paused_db = keyspace.db_index
        if self._next < len(self._argvs):
            return False
        keyspace.end_entry()
        return True

    def _begin_run(self) -> bool:
        """Go on to the next run of commands, or transaction; return False at the entry's end."""
        keyspace, runs = self._keyspace, self._runs
        self._transaction = None
        for argvs, _ in runs:
            name = argvs[0][0]
            handler = _handlers.get(name)
            if handler is None:
                if not name:  # `_END_OF_PART`
                    continue
                if name == PRINCIPAL_COMMAND:
                    words = argvs[-1]
                    self.user = words[1]
                    self._principal = read_principal(words[1:]) if len(words) > 2 else NODE
                    continue
                upper = name if name == b"MULTI" else name.upper()
                if upper == b"SELECT":
                    self._db = int(argvs[-1][1])
                    # This log does not record the number of databases
                    if self._db >= len(keyspace.databases):
                        keyspace.resize_databases(self._db + 1)
                    continue
                if upper == b"MULTI":
                    transaction = Transaction()
                    self._read_commands(transaction)
                    transaction.time_slice = self._time_slice
                    handler = self._transaction = transaction
                    if self.transactions is not None:
                        self.transactions.append(transaction)
                else:
                    handler = _handler(name, runs, self.entry, self._all_runs, self._marks)
            if keyspace.db_index != self._db:
                keyspace.select(self._db)
            self._handler = checked(handler, self._principal, keyspace)
            if self.wrap is not None:
                self._handler = self.wrap(self._handler)
            self._argvs, self._next = argvs, 0
            look_ahead_in_run(keyspace.database, argvs)
            return True
        return False

    def _read_commands(self, transaction: Transaction) -> None:
        """Give a transaction its next commands: those up to EXEC, or to the end of a part.

        One with a ticket, watched keys or conditions is decided as a whole, so it gets all at once.
        """
        runs, transaction.commands = self._runs, []
        for argvs, _ in runs:
            name = argvs[0][0]
            handler = _handlers.get(name)
            if handler is None:
                self._has_more_commands = not name
                if name == b"EXEC":
                    return
                if not name:  # `_END_OF_PART`
                    if transaction.commands and not (transaction.ticket or transaction.may_abort):
                        return
                    continue
                if name == TICKET_COMMAND:
                    transaction.ticket = argvs[0]
                    continue
                if name == b"RESPKV.WATCHED":
                    transaction.watches += map(read_watched, argvs)
                    continue
                if name == CONDITIONS_COMMAND:
                    transaction.conditions = read_conditions(argvs[0])
                    continue
                if name.upper() == b"SELECT":
                    handler = select_in_transaction
                else:
                    handler = _handler(name, runs, self.entry, self._all_runs, self._marks)
            for argv in argvs:
                transaction.commands.append((handler, argv, False))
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
        raise InvariantViolation(f"unknown command in a log entry: {name!r}")
    if command.flags & SCRIPT:
        if marks is None:
            return command.handler
        return marks.around(command.handler, entry, all_runs, len(all_runs) - length_hint(runs) - 1)
    if name in (name.upper(), name.lower()):  # mixed-case spellings are too numerous to cache
        _handlers[name] = command.handler
    return command.handler
