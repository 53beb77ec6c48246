"""Which writes are refused before they are logged, and in which words."""

from typing import Final

from respkv.commands.cost import weight_of
from respkv.commands.table import DENYOOM, FREES, WRITE, Argv, Command
from respkv.keyspace.cluster_wide.functions import Function
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.memory_estimate import unpacked_memory_of
from respkv.scripts.shebang import Program

PENDING_BYTES_MAX: Final = 64 << 20  # proposed and not yet applied; beyond it writes wait
# The log counts the bytes of a batch in 32 bits, and all writes that wait may become one batch.
BATCH_BYTES_MAX: Final = 3 << 30

OUT_OF_MEMORY: Final = b"OOM command not allowed when used memory > 'maxmemory'."
TOO_LARGE: Final = b"ERR a cluster does not replicate more than 64 MiB in one command"
TOO_LARGE_TO_LOG: Final = b"ERR the log does not take more than 3 GiB in one command"
_BUSY: Final = b"BUSY Redis is busy running a script. You can only call %b KILL or SHUTDOWN NOSAVE."


def busy_text(program: Program | None) -> bytes:
    """Return the error line while a script or function takes long: it says how to end that."""
    return _BUSY % (b"FUNCTION" if isinstance(program, Function) else b"SCRIPT")


class Refusals:
    """A command with any of `flags` is refused; `all_writes`: the error line if all writes are."""

    def __init__(self) -> None:
        self.flags = 0
        self.all_writes = b""
        self.takes_freeing = False  # writes that free room are taken while all others are refused
        self.growth = False  # commands that may need memory are refused
        self.busy = b""  # the error line while a script takes long, or a follower's disk hangs

    def refuse_writes(self, error_line: bytes, takes_freeing: bool = False) -> None:
        """Answer writes with this error line, until it is set to an empty one.

        With `takes_freeing`, writes that free room are still taken.
        """
        self.all_writes = error_line
        self.takes_freeing = takes_freeing
        self._note_flags()

    def refuse_growth(self, refuses: bool) -> None:
        """Refuse commands that may need memory, or take them again."""
        self.growth = refuses
        self._note_flags()

    def refuse_all(self, error_line: bytes) -> None:
        """Answer commands that need the keyspace with this error line, until it is empty."""
        self.busy = error_line
        self._note_flags()

    def excepts(self, flags: int) -> bool:
        """Return whether a command with these flags is taken though writes are refused."""
        return self.takes_freeing and flags & FREES != 0 and not self.busy

    def text(self, flags: int, otherwise: bytes) -> bytes:
        """Return the error line for a command with these flags; `otherwise` if none applies."""
        if self.busy:
            return self.busy
        if self.growth and flags & DENYOOM:
            return OUT_OF_MEMORY
        return self.all_writes or otherwise

    def _note_flags(self) -> None:
        writes = WRITE if self.all_writes or self.busy else 0
        self.flags = writes | (DENYOOM if self.growth else 0)


# Limits commands whose results are far larger than the commands themselves.
#
# A pipeline of a hundred SUNIONSTOREs fits into one entry, which would be applied in one go. For a
# minute no other client would be served, and `maxmemory` would be checked only afterwards. So the
# size of each result is estimated first. Beyond WEIGHT_MAX a command waits until those before it have
# been applied, and its client's later commands wait behind it. A command that exceeds the limit by
# itself is taken alone.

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
