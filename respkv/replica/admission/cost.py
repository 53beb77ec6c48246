"""Cost estimation: backpressure for commands whose results are far larger than their arguments.

A pipeline of a hundred SUNIONSTOREs fits into one entry, which is applied without yielding. No
other client would be served for a minute, and `maxmemory` would be checked only afterwards. So
the size of each result is estimated first. Beyond COST_MAX a command waits until those before it
are applied, and its client's later commands wait behind it. A command that exceeds the limit by
itself runs alone.
"""

from typing import Final

from respkv.commands.cost import estimate_cost, renamed_key
from respkv.commands.table import Argv, Command, keys_of
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.memory_estimate import unpacked_memory_of
from respkv.storage.damage import RecordDamaged

Call = tuple[int, Command, Argv]  # with the number of its database

COST_MAX: Final = 2 << 20  # bytes of results: about 20,000 members, or 10 ms of work
RECORDED_WRITE_BYTES: Final = 4_096  # larger writes are recorded: later commands may read them
UNPACKED_FACTOR: Final = 8  # small members take this multiple of their RESP size as objects


def held_bytes(keyspace: Keyspace, db: int, key: bytes) -> int:
    """Return the memory of a key as objects; 0 if it does not exist."""
    try:
        value = keyspace.databases[db].glance(key)
    except RecordDamaged:
        return 0  # the command will run on a repaired state
    return 0 if value is None else unpacked_memory_of(key, value)


def has_all_keys(keyspace: Keyspace, db: int, command: Command, argv: Argv) -> bool:
    """Return whether a call names keys, all of which exist."""
    keys = keys_of(command, argv)
    return bool(keys) and all([held_bytes(keyspace, db, key) for key in keys])


def written_bytes(command: Command, argv: Argv, size: int) -> int:
    """Return what a request of this size may add to its first key; 0 if that is too little to count."""
    has_key = len(argv) > command.inner_at + 1
    return UNPACKED_FACTOR * size if size > RECORDED_WRITE_BYTES and has_key else 0


class CostEstimator:
    """Estimates result sizes, including what commands in flight will add to the keys read."""

    def __init__(self) -> None:
        self._result_bytes: dict[tuple[int, bytes], int] = {}  # by database and key
        self._last_serial = 0  # the last batch with a command in `_result_bytes`

    def estimate(
        self,
        keyspace: Keyspace,
        db: int,
        command: Command,
        argv: Argv,
        planned: dict[tuple[int, bytes], int],
    ) -> tuple[int, bytes]:
        """Return the estimated size of a command's result in bytes, and its destination key.

        `planned` has the results of earlier commands that are not submitted yet.
        """
        database = keyspace.databases[db]
        renamed = renamed_key(command, argv)
        if renamed is not None:
            return database.rewrite_bytes(renamed), renamed
        return estimate_cost(
            command, argv, lambda key: self._size_of(keyspace, db, key) + planned.get((db, key), 0)
        )

    def _size_of(self, keyspace: Keyspace, db: int, key: bytes) -> int:
        return held_bytes(keyspace, db, key) + self._result_bytes.get((db, key), 0)

    def record(self, serial: int, done_serial: int, db: int, key: bytes, cost: int) -> None:
        """Record the size of a command's result, until no recorded batch is pending."""
        if self._last_serial <= done_serial:
            self._result_bytes.clear()
        self._last_serial = serial
        self._result_bytes[db, key] = self._result_bytes.get((db, key), 0) + cost
