"""Admission control: which commands are refused before they are logged, and backpressure limits."""

from functools import partial
from typing import Final

from respkv.commands.common.value_keys import value_keys
from respkv.commands.cost import estimate_cost, padded_length, renamed_key
from respkv.commands.table import DENYOOM, EXPANDS, FREES, WRITE, Argv, Command, keys_of, lookup
from respkv.errors import CommandError, Discarded
from respkv.keyspace.cluster_wide.functions import Function
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.memory_estimate import unpacked_memory_of
from respkv.replica.principal import PRINCIPAL_COMMAND
from respkv.scripts.shebang import Program
from respkv.storage.damage import RecordDamaged
from respkv.wire.request import RequestParser

Call = tuple[int, Command, Argv]  # with the number of its database

PENDING_BYTES_MAX: Final = 64 << 20  # queued and not yet applied; beyond it, backpressure
# The WAL stores a batch's size in 32 bits, and all pending writes may end up in one WAL batch.
BATCH_BYTES_MAX: Final = 3 << 30

OUT_OF_MEMORY: Final = b"OOM command not allowed when used memory > 'maxmemory'."
TOO_LARGE: Final = b"ERR command exceeds the replication limit of 64 MiB"
TOO_LARGE_TO_LOG: Final = b"ERR command exceeds the WAL limit of 3 GiB"
NO_ROOM: Final = (
    b"MISCONF No disk space is left for this write. It needs about %d KiB, because changed values are "
    b"written whole, and %d KiB can be spared. Free some disk space, delete keys, or write fewer at once."
)
_ABORTING: Final = (b"BUSY ", b"DAMAGED ", b"MISCONF ", b"NOREPLICAS ", b"OOM ")
_BUSY: Final = b"BUSY Redis is busy running a script. You can only call %b KILL or SHUTDOWN NOSAVE."


def busy_error_line(program: Program | None) -> bytes:
    """Return the BUSY error line, which names SCRIPT KILL or FUNCTION KILL as appropriate."""
    return _BUSY % (b"FUNCTION" if isinstance(program, Function) else b"SCRIPT")


def refusal_of(argv: Argv, error_line: bytes) -> CommandError:
    """Return the reply to a refused command. As in Redis, EXEC says that its queue is discarded."""
    if error_line.startswith(_ABORTING) and argv and argv[0].upper() == b"EXEC":
        return Discarded(error_line)
    return CommandError(error_line)


def only_frees(payload: bytes) -> bool:
    """Return whether all commands in the payload of an entry delete data."""
    for argvs, _ in RequestParser(len(payload)).feed_logged(payload):
        name = argvs[0][0].upper()
        command = lookup(name)
        if name not in (b"SELECT", PRINCIPAL_COMMAND) and not (command and command.flags & FREES):
            return False
    return True


class Refusals:
    """The conditions under which a replica refuses commands: disk full, maxmemory, BUSY.

    `flags` summarizes them for the hot path: a command with any of these flags is refused.
    """

    def __init__(self) -> None:
        self.flags = 0
        # The error line while all writes are refused.
        self.all_writes = b""
        self.allows_freeing = False  # exempts writes that free space from `all_writes`
        self.growth = b""  # the error line while commands that may allocate memory are refused
        self.allows_updates = False  # exempts commands whose keys all exist from `growth`
        self.busy = b""  # the error line while a script runs long or a follower's disk hangs

    def refuse_writes(self, error_line: bytes, allows_freeing: bool = False) -> None:
        """Refuse writes with this error line; an empty line accepts them again.

        With `allows_freeing`, writes that free space are still accepted.
        """
        self.all_writes = error_line
        self.allows_freeing = allows_freeing
        self._update_flags()

    def refuse_growth(self, error_line: bytes, allows_updates: bool) -> None:
        """Refuse DENYOOM commands with this error line; an empty line accepts them again."""
        self.growth = error_line
        self.allows_updates = allows_updates
        self._update_flags()

    def refuse_all(self, error_line: bytes) -> None:
        """Refuse all keyspace commands with this error line; an empty line accepts them again."""
        self.busy = error_line
        self._update_flags()

    def exempts(self, flags: int) -> bool:
        """Return whether a command with these flags is accepted although writes are refused."""
        return self.allows_freeing and flags & FREES != 0 and not self.busy

    def refuses_only_new_keys(self) -> bool:
        """Return whether a command whose keys all exist is accepted, and no other that grows."""
        return self.allows_updates and self.flags == DENYOOM

    def error_line_for(self, flags: int, otherwise: bytes) -> bytes:
        """Return the error line for a command with these flags, or `otherwise` if none applies."""
        if self.busy:
            return self.busy
        if self.growth and flags & DENYOOM:
            return self.growth
        return self.all_writes or otherwise

    def _update_flags(self) -> None:
        writes = WRITE if self.all_writes or self.busy else 0
        self.flags = writes | (DENYOOM if self.growth else 0)


# Cost estimation: backpressure for commands whose results are far larger than their arguments.
#
# A pipeline of a hundred SUNIONSTOREs fits into one entry, which is applied without yielding. No
# other client would be served for a minute, and `maxmemory` would be checked only afterwards. So
# the size of each result is estimated first. Beyond COST_MAX a command waits until those before it
# are applied, and its client's later commands wait behind it. A command that exceeds the limit by
# itself runs alone.

COST_MAX: Final = 2 << 20  # bytes of results: about 20,000 members, or 10 ms of work
RECORDED_WRITE_BYTES: Final = 4_096  # larger writes are recorded: later commands may read them
UNPACKED_FACTOR: Final = 8  # small members take this multiple of their RESP size as objects


def _held_bytes(keyspace: Keyspace, db: int, key: bytes) -> int:
    try:
        value = keyspace.databases[db].glance(key)
    except RecordDamaged:
        return 0  # the command will run on a repaired state
    return 0 if value is None else unpacked_memory_of(key, value)


def has_all_keys(keyspace: Keyspace, db: int, command: Command, argv: Argv) -> bool:
    """Return whether a call names keys, all of which exist."""
    keys = keys_of(command, argv)
    return bool(keys) and all([_held_bytes(keyspace, db, key) for key in keys])


class CostEstimator:
    """Estimates result sizes, including what commands in flight will add to the keys read."""

    def __init__(self) -> None:
        self._result_bytes: dict[tuple[int, bytes], int] = {}  # by database and key
        self._last_serial = 0  # the last batch with a command in `_result_bytes`

    def estimate(
        self, keyspace: Keyspace, db: int, command: Command, argv: Argv
    ) -> tuple[int, bytes]:
        """Return the estimated size of a command's result in bytes, and its destination key."""
        database = keyspace.databases[db]
        renamed = renamed_key(command, argv)
        if renamed is not None:
            return database.rewrite_bytes(renamed), renamed
        return estimate_cost(command, argv, lambda key: self._size_of(keyspace, db, key))

    def _size_of(self, keyspace: Keyspace, db: int, key: bytes) -> int:
        return _held_bytes(keyspace, db, key) + self._result_bytes.get((db, key), 0)

    def record(self, serial: int, done_serial: int, db: int, key: bytes, cost: int) -> None:
        """Record the size of a command's result, until no recorded batch is pending."""
        if self._last_serial <= done_serial:
            self._result_bytes.clear()
        self._last_serial = serial
        self._result_bytes[db, key] = self._result_bytes.get((db, key), 0) + cost


def disk_bytes(keyspace: Keyspace, calls: list[Call]) -> int:
    """Estimate what these writes add to the disk.

    Each value that they look up gets a new record, however little of it changes.
    """
    padded: dict[tuple[int, bytes], int] = {}  # by each key whose value is used
    total = 0
    for db, command, argv in calls:
        if command.flags & FREES:
            continue
        total += sum([len(word) for word in argv])
        for key in value_keys(command, argv):
            padded[db, key] = max(padded.get((db, key), 0), padded_length(command, argv))
        if command.flags & EXPANDS and renamed_key(command, argv) is None:
            total += estimate_cost(command, argv, partial(_held_bytes, keyspace, db))[0]
    for (db, key), length in padded.items():
        total += keyspace.databases[db].disk_bytes(key)
        total += max(length - _held_bytes(keyspace, db, key), 0) if length else 0
    return total
