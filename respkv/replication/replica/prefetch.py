"""Probes the records that commands will read, so that no handler waits for the device."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.base.entry import Entry
from respkv.base.errors import CommandError, DataUnreadable
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.common.value_keys import reads_values
from respkv.data.commands.element_probes import probe_elements
from respkv.data.commands.table import MOVABLE_KEYS, PUBSUB, Command, lookup
from respkv.data.keyspace.database import Database, Databases
from respkv.data.keyspace.keyspace import COUNTED_SINGLY, Keyspace
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.run import Argv, Run
from respkv.replication.replica.client import Item
from respkv.replication.replica.execution.effects_log import CONDITIONS_COMMAND, read_conditions
from respkv.replication.replica.execution.replay import parse_entry
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.runtime import Runtime

LOOKAHEAD_BYTES: Final = 256 << 10  # of the entries behind one that has to wait
_SWEEP: Final = b"RESPKV.SWEEP"
_SPLIT: Final = b"RESPKV.SPLIT"
_FLUSHES: Final = frozenset((b"FLUSHALL", b"FLUSHDB", b"SWAPDB"))


class CommandProbe(Probe):
    """Follows commands in their order. They have not been checked yet, so any may be malformed."""

    def __init__(self, databases: Databases, db: int) -> None:
        super().__init__()
        self.db = db
        self._databases = databases
        self._has_flush = False
        self._command: Command | None = None  # of the current call; see `probe_elements`
        self._argv: Argv = []
        self._calls = 0

    def add_runs(self, runs: list[Run]) -> None:
        """Probe the keys of a client's commands."""
        for argvs, _ in runs:
            self._add_run(argvs)

    def add_logged(self, runs: list[Run]) -> None:
        """Probe the keys of an entry's commands, which include internal ones."""
        self.db = 0
        for argvs, _ in runs:
            if argvs[0][0].startswith(b"RESPKV."):
                for argv in argvs:
                    self._add_internal(argv)
            self._add_run(argvs)

    def add_items(self, items: list[Item]) -> None:
        """Probe the keys of a batch."""
        for item in items:
            handler, argvs, db = item.handler, item.argvs, item.db
            self.db = db
            if isinstance(handler, Transaction):
                for watched in handler.watches:
                    self.add_key(watched[0], watched[1], False)
                if handler.conditions is not None:
                    self._add_run([handler.conditions])
                for _, argv, _ in handler.commands:
                    self._add_run([argv])
            elif argvs[0]:
                self._add_run(argvs)

    def add_key(self, db: int, key: bytes, needs_value: bool) -> None:
        """Probe one key."""
        if 0 <= db < len(self._databases):
            self.add_key_of(self._databases[db], key, needs_value)

    def add_key_of(self, database: Database, key: bytes, needs_value: bool) -> None:
        """Probe a key and, if its value is paged, the elements that the current call needs."""
        paged = database.probe_key(key, self, needs_value)
        if paged is not None and needs_value and self._command is not None:
            probe_elements(paged, self._command, self._argv, self._calls, self)

    def add_sweep(self, keys_max: int, now_ms: int) -> None:
        """Probe the keys that a sweep at this time removes."""
        for database in self._databases.values():
            for position in database.deadlines.next_swept(now_ms, keys_max):
                database.probe_position(position, self)
            if database.size():
                for _, key in database.expiring_hashes().due(now_ms, keys_max):
                    database.probe_key(key, self, True)

    def _add_run(self, argvs: list[Argv]) -> None:
        command = lookup(argvs[0][0])
        if command is None or command.flags & PUBSUB or not command.accepts(len(argvs[0])):
            return
        first, last, _ = command.keys
        is_plain = first == last == 1 and not command.flags & MOVABLE_KEYS
        is_plain = is_plain and command.name != b"MOVE"
        self._command, self._calls = command, len(argvs)
        for argv in argvs:
            self._argv = argv
            if is_plain:
                self.add_key(self.db, argv[1], reads_values(command, argv))
            else:
                self._add_call(command, argv)
            self._calls = 0

    def _add_call(self, command: Command, argv: Argv) -> None:
        name = command.name
        if command.subcommands:
            called = command.subcommands.get(argv[1].upper()) if len(argv) > 1 else None
            if called is not None and called.accepts(len(argv)):
                self._add_call(called, argv)
        elif command.specs:
            self._add_declared(command, argv)
            if name == b"MOVE":
                self.add_key(self._db_named(argv[2]), argv[1], False)
            elif name == b"COPY":
                for word in argv[4:]:  # only the option DB has a number
                    self.add_key(self._db_named(word), argv[2], False)
        elif name == b"SELECT":
            self.db = self._db_named(argv[1])
        elif name == b"RESET":
            self.db = 0
        elif name in _FLUSHES and not self._has_flush:
            self._has_flush = True
            self._add_flush(name, argv)

    def _add_declared(self, command: Command, argv: Argv) -> None:
        reads = reads_values(command, argv)
        # It may be a wrapper of an invalid call, or of many wrappers.
        with suppress(CommandError, RecursionError):
            for spec in command.specs:
                needs_value = reads and spec.reads_value()
                for at in spec.find(argv):
                    self.add_key(self.db, argv[at], needs_value)

    def _add_flush(self, name: bytes, argv: Argv) -> None:
        """Probe all keys of small databases: each of them changes its counter for WATCH."""
        named = [self._db_named(word) for word in argv[1:]] if name == b"SWAPDB" else [self.db]
        for db, database in self._databases.items():
            if (name == b"FLUSHALL" or db in named) and database.size() <= COUNTED_SINGLY:
                for position in range(database.size()):
                    database.probe_position(position, self)

    def _add_internal(self, argv: Argv) -> None:
        keys: list[bytes] = []
        if argv[0] == b"RESPKV.EXPIRE":
            keys = argv[2:]
        elif argv[0] == b"RESPKV.EVICT":
            keys = argv[2::2]
        elif argv[0] == b"RESPKV.WATCHED":
            keys = argv[2:3]
        elif argv[0] == CONDITIONS_COMMAND:
            self._add_run([read_conditions(argv)])
        for key in keys:
            self.add_key(self._db_named(argv[1]), key, False)

    def _db_named(self, word: bytes) -> int:
        db = int64_or_none(word)
        return db if db is not None and 0 <= db < len(self._databases) else self.db


class PrefetchWait:
    """Defers one recurring action. It probes no second time after a wait, so it cannot starve."""

    def __init__(self, runtime: Runtime) -> None:
        self.is_waiting = False
        self._runtime = runtime
        self._has_waited = False

    def needs_probe(self) -> bool:
        """Return whether this attempt must probe, and call `begin`."""
        if self.is_waiting:
            return False
        has_waited, self._has_waited = self._has_waited, False
        return not has_waited and self._runtime.storage.budget.is_partial

    def begin(self, probe: Probe, retry: Callable[[], None]) -> None:
        """If the probe has found cold records, wait for them, and then call `retry`."""
        if probe.cold:
            self.is_waiting = True
            self._runtime.prefetch(probe, partial(self._end, retry))

    def _end(self, retry: Callable[[], None]) -> None:
        self.is_waiting, self._has_waited = False, True
        retry()


def refusal_for_read_error(keyspace: Keyspace, db: int, argv: Argv) -> CommandError | None:
    """Read the records of a command that is not logged yet; return an error if that fails."""
    probe = CommandProbe(keyspace.databases, db)
    try:
        probe.add_runs([([argv], b"")])
        probe.read_cold()
    except RecordDamaged:
        return DataUnreadable()
    return None


def read_swept(keyspace: Keyspace, keys_max: int, now_ms: int) -> None:
    """Read the records of a sweep that is not logged yet; raises `RecordDamaged` if that fails."""
    probe = CommandProbe(keyspace.databases, 0)
    probe.add_sweep(keys_max, now_ms)
    probe.read_cold()


def probe_entry(keyspace: Keyspace, entry: Entry, runs: list[Run]) -> CommandProbe:
    """Probe the next entry to apply, whose commands are `runs`."""
    probe = CommandProbe(keyspace.databases, 0)
    probe.add_logged(runs)
    for argvs, _ in runs:
        if argvs[0][0] == _SWEEP:
            probe.add_sweep(int(argvs[0][1]), max(entry.time_ms, keyspace.now_ms))
        elif argvs[0][0] == _SPLIT and argvs[0][1] == b"COPY":
            halves = keyspace.split.halves
            if halves is not None and halves.source is keyspace.databases[0]:
                halves.plan_step(int(argvs[0][2]), 4 * LOOKAHEAD_BYTES, probe)
    return probe


def look_ahead(probe: CommandProbe, entries: Iterable[Entry]) -> int:
    """Add some of the following entries to a probe, so that they share its wait; count them."""
    count = size = 0
    for entry in entries:
        size += len(entry.payload)
        if size > LOOKAHEAD_BYTES or _SWEEP in entry.payload or _SPLIT in entry.payload:
            break  # the keys of these commands are not known yet
        probe.add_logged(parse_entry(entry) or [])
        count += 1
    return count
