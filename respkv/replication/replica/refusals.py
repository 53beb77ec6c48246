"""The conditions and size limits under which a replica refuses commands, and their errors."""

from typing import Final

from respkv.base.errors import CommandError, Discarded
from respkv.data.commands.table import DENYOOM, FREES, WRITE, Argv, lookup
from respkv.data.keyspace.cluster_wide.functions import Function
from respkv.data.scripts.shebang import Program
from respkv.data.wire.request import RequestParser
from respkv.replication.replica.principal import PRINCIPAL_COMMAND

PENDING_BYTES_MAX: Final = 64 << 20  # queued and not yet applied; beyond it, backpressure
# The WAL stores a batch's size in 32 bits, and all pending writes may end up in one WAL batch.
BATCH_BYTES_MAX: Final = 3 << 30

OUT_OF_MEMORY: Final = b"OOM command not allowed when used memory > 'maxmemory'."
TOO_LARGE: Final = b"ERR command exceeds the replication limit of 64 MiB"
TOO_LARGE_TO_LOG: Final = b"ERR command exceeds the WAL limit of 3 GiB"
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

    def error_line_for(self, flags: int) -> bytes:
        """Return the error line for a command with these flags, if any applies."""
        if self.busy:
            return self.busy
        if self.growth and flags & DENYOOM:
            return self.growth
        return self.all_writes

    def _update_flags(self) -> None:
        writes = WRITE if self.all_writes or self.busy else 0
        self.flags = writes | (DENYOOM if self.growth else 0)
