"""Limits commands whose results are far larger than the commands themselves.

A pipeline of a hundred SUNIONSTOREs fits into one entry, which would be applied in one go. For a
minute no other client would be served, and `maxmemory` would be checked only afterwards. So the
size of each result is estimated first. Beyond WEIGHT_MAX a command waits until those before it have
been applied, and its client's later commands wait behind it. A command that exceeds the limit by
itself is taken alone.
"""

from typing import Final

from respkv.commands.table import Argv, Command
from respkv.commands.weights import weight_of
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.memory import unpacked_memory_of

WEIGHT_MAX: Final = 2 << 20  # bytes of results: about 20,000 members, some 10 ms of work
NOTED_BYTES: Final = 4_096  # larger writes are noted, as later commands may read their keys
UNPACKED_TIMES: Final = 8  # small members take so many times their RESP size as objects


class Weighing:
    """The sizes that commands under way add to keys, which later commands may read."""

    def __init__(self) -> None:
        self._made: dict[tuple[int, bytes], int] = {}  # by database and key: bytes
        self._last_serial = 0  # of the last batch with a command in `_made`

    def weigh(self, keyspace: Keyspace, db: int, command: Command, argv: Argv) -> tuple[int, bytes]:
        """Return about how many bytes a command's result takes, and its key."""
        values = keyspace.databases[db].values
        made = self._made

        def size_of(key: bytes) -> int:
            value = values.get(key)
            held = 0 if value is None else unpacked_memory_of(key, value)
            return held + made.get((db, key), 0)

        return weight_of(command, argv, size_of)

    def note(self, serial: int, done_serial: int, db: int, key: bytes, weight: int) -> None:
        """Remember the size of a command's result until its batch is done."""
        if self._last_serial <= done_serial:
            self._made.clear()
        self._last_serial = serial
        self._made[db, key] = self._made.get((db, key), 0) + weight
