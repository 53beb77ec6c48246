"""Effects replication: builds an entry's payload from the commands that its scripts call.

A script's commands are logged as one MULTI ... EXEC, or as a single command where that is
equivalent. Random choices and the IDs of blocked calls depend on `keyspace.context.position`, so the
position must advance exactly as it will when the payload is replayed.
"""

from typing import Final

from respkv.base.errors import Refused, ScriptUndone
from respkv.data.commands.generic.once import REPLY_COMMAND
from respkv.data.commands.table import BLOCKING, Argv, lookup
from respkv.data.keyspace.context import FINISHING, Effects
from respkv.data.keyspace.keyspace import Keyspace, Watched
from respkv.data.wire.run import EXEC, MULTI, encode_command
from respkv.replication.replica.principal import NODE, Principal

CONDITIONS_COMMAND: Final = b"RESPKV.IF"  # in a logged transaction, before its commands
COMMANDS_MAX: Final = 1_000_000  # calls of one script; applying this many takes several seconds
JOINED_BYTES: Final = 80  # that joining takes for each command, beside its bytes
TOO_LONG: Final = b"ERR a script may not write more than %d bytes at once"
TOO_MANY: Final = b"ERR a script may not call more than %d commands that write"


class EntryEffects(Effects):
    """Implements `Effects` for the items of one batch."""

    def __init__(
        self,
        keyspace: Keyspace,
        bytes_max: int,
        growth_refusal: bytes,
        may_undo: bool = False,
    ) -> None:
        self.growth_refusal = growth_refusal
        self.is_logged = False  # whether the running item is logged; otherwise it only reads
        self.principal: Principal = NODE  # of the running item
        self.payload: list[bytes] = []
        self.bytes = 0
        self._keyspace = keyspace
        self._bytes_max = bytes_max
        self._may_undo = may_undo
        self._earlier_bytes = 0  # of the entry, before the running script or transaction
        self._db = 0  # the database that the payload's next command runs in
        self._user = NODE.name  # likewise, its user
        self._called: list[bytes] = []  # by the running script or transaction
        self._called_db = 0
        self._is_transaction = False
        self._has_times = False  # the payload begins with RESPKV.LOGTIME

    @property
    def has_called(self) -> bool:
        """Whether the running script or transaction has called a write command."""
        return bool(self._called)

    def log(self, db: int, argv: Argv) -> None:
        """Log a client's command that is about to run."""
        self._log_context(db)
        self._put(encode_command(argv))

    def log_time(self, old_ms: int, now_ms: int) -> None:
        """Log that the next commands run at a later log time than those before."""
        if not self._has_times:
            self._has_times = True
            self.payload.insert(0, encode_command([b"RESPKV.LOGTIME", b"%d" % old_ms]))
            self.bytes += len(self.payload[0])
        self._put(encode_command([b"RESPKV.LOGTIME", b"%d" % now_ms]))

    def begin(self, db: int, watches: list[Watched] | None = None) -> None:
        """Begin a script of a client in database `db`, or its transaction if `watches` is given."""
        self._called.clear()
        self._earlier_bytes = self.bytes
        self._called_db = db
        self._is_transaction = watches is not None
        if watches:
            self._called += map(encode_watched, watches)

    def add(self, db: int, argv: Argv) -> None:
        """Log a command called by the running script or transaction; see `Effects`."""
        raw = encode_command(argv)
        # The reply of a script that has reached a limit must be stored, or it would run again.
        if argv[0] != REPLY_COMMAND:
            if self.bytes - self._earlier_bytes + len(raw) > self._bytes_max:
                raise Refused(TOO_LONG % self._bytes_max)
            if len(self._called) >= COMMANDS_MAX:
                raise Refused(TOO_MANY % COMMANDS_MAX)
        self._keyspace.context.enter(FINISHING)
        self._add(db, argv, raw)

    def entry_bytes(self) -> int:
        """See `Effects`."""
        return self.bytes + JOINED_BYTES * (len(self.payload) + len(self._called))

    def undo(self, db: int, argv: Argv, error_line: bytes) -> None:
        """See `Effects`."""
        if self._may_undo:
            self.payload, self._called = [], []
            raise ScriptUndone(db, argv, error_line)

    def pop_payload(self, head: list[bytes]) -> bytes:
        """Return the entry's payload, which begins with `head`, and free its parts."""
        parts, self.payload = self.payload, []
        return b"".join(head + parts if head else parts)

    def add_queued(self, db: int, argv: Argv) -> None:
        """Log a command that a client has queued. EXEC has checked the size of all of them."""
        self._add(db, argv, encode_command(argv))

    def _add(self, db: int, argv: Argv, raw: bytes) -> None:
        if db != self._called_db:
            self._called_db = db
            self._is_transaction = True
            self._called.append(encode_command([b"SELECT", b"%d" % db]))
            self._keyspace.context.position += 1
        if not self._called and not self._is_transaction:
            command = lookup(argv[0])
            # Outside a transaction, a blocking command would block when replayed.
            self._is_transaction = command is None or command.flags & BLOCKING != 0
        self._called.append(raw)
        self.bytes += len(raw)

    def selected(self, db: int) -> None:
        """Record the current database after a transaction's command, which may be SELECT."""
        self._called_db = db

    def end(self, db: int) -> bool:
        """End the script or transaction; return whether it was logged.

        If so, the caller counts it as one command.
        """
        called, self._called = self._called, []
        if not called and not self._is_transaction:
            return False
        self._log_context(db)
        if len(called) == 1 and not self._is_transaction:
            self.payload.append(called[0])
            self._keyspace.context.position -= (
                1  # the single call has already advanced the position
            )
            return True
        self._put(MULTI)
        self.payload += called
        self._put(EXEC)
        return True

    def _log_context(self, db: int) -> None:
        principal = self.principal
        if principal.name != self._user:
            self._user = principal.name
            self._put(principal.encode_name())
        if db != self._db:
            self._db = db
            self._put(encode_command([b"SELECT", b"%d" % db]))

    def _put(self, raw: bytes) -> None:
        self.payload.append(raw)
        self.bytes += len(raw)


def encode_watched(watched: Watched) -> bytes:
    """Encode a watched key and its version as a RESPKV.WATCHED command."""
    db, key, counter, deadline_ms = watched
    deadline = [b"%d" % deadline_ms] if deadline_ms >= 0 else []
    return encode_command([b"RESPKV.WATCHED", b"%d" % db, key, b"%d" % counter, *deadline])


def logged_conditions(conditions: Argv) -> Argv:
    """Return the RESPKV.IF command for a call of EXEC with conditions."""
    return [CONDITIONS_COMMAND, *conditions[1:]]


def read_conditions(argv: Argv) -> Argv:
    """Reverse `logged_conditions`."""
    return [b"EXEC", *argv[1:]]


def read_watched(argv: Argv) -> Watched:
    """Decode a RESPKV.WATCHED command."""
    _, db, key, counter, *deadline = argv  # the deadline is optional
    return int(db), key, int(counter), int(deadline[0]) if deadline else -1
