"""The context of the running command: its log entry, its caller, and what it may do."""

from collections.abc import Callable
from typing import Final

from respkv.base.semantics import SEMANTICS
from respkv.data.keyspace.cross_slot import ScriptFinding

# The modes of `CommandContext.enter`. At most one runner; a read that needs no entry has none.
IN_BATCH: Final = 1  # a committed batch, which may include reads, for the clients of this node
IN_REPLAY: Final = 2  # an entry that another process has run, and answered
IN_SPECULATION: Final = 4  # a batch that is not committed yet; handlers test `effects`
IN_FORWARDED_SPECULATION: Final = 8  # the same for a follower, so the entry gets the replies
# What the command is a part of, under any runner: a transaction, a script, or a script in the former.
IN_TRANSACTION: Final = 16
IN_SCRIPT: Final = 32  # it begins READING
IN_LEGACY_SCRIPT: Final = 64  # it must reply as in release 0.1.0
# What it does. READING and WRITING override each other, and may nest in any mode.
READING: Final = 128  # it must not change the state
WRITING: Final = 256  # it is in the log
FINISHING: Final = 512  # it has had an effect: no estimate may stop it, and all else must undo it


class Effects:
    """Records a command before it runs, so that replicas run the command and not the script."""

    growth_refusal: bytes  # the error line for commands that need memory, while it is full

    def add(self, db: int, argv: list[bytes]) -> None:
        """Record a command that is about to run in database `db`.

        Raises:
            Refused: the command does not fit in the log entry, so it must not run.
        """
        raise NotImplementedError

    def entry_bytes(self) -> int:
        """Return the memory that making an entry of the effects so far will take."""
        return 0

    def undo(self, db: int, argv: list[bytes], error_line: bytes) -> None:
        """Have the effects of this call of EVAL or FCALL undone, and of its transaction.

        Raises:
            ScriptUndone: always, unless the call has no batch, and so no keys.
        """


class CommandContext:
    """Set by whoever runs a handler. Snapshots omit it: each entry or read sets what it needs."""

    def __init__(self) -> None:
        # The entry that is being applied, or was applied last; see `Keyspace.begin_entry`.
        self.term: int = 0
        self.index: int = 0
        self.semantics: int = SEMANTICS  # version of the rules by which its commands run
        self.position: int = 0  # of the command in the entry
        self.leader_ms: int = 0  # the leader's clock while it serves a read, else log time
        self.read_picks: int = 0  # reads that have drawn random numbers
        self.user: bytes = b""  # ACL user that a script runs as; empty: unrestricted
        self.client_id: int = 0  # of that user's connection, for ACL LOG; 0 on another node
        self.script_calls: int = 0  # that have yet to be added to their client's commands
        self.cross_slot: list[ScriptFinding] = []  # likewise yet to be counted for their client
        # Set during speculative execution (before the batch is logged), so that scripts may write.
        self.effects: Effects | None = None
        self.on_script_read: Callable[[list[bytes]], None] | None = None  # gets each read's keys
        # Publishes a script's message (True: to a shard channel). Set only while scripts run for
        # this node's own clients.
        self.publish: Callable[[bytes, bytes, bool], None] | None = None
        # The modes, and the same as plain fields for speed. Only `leave` assigns them.
        self._modes = 0
        self.applying = self.in_batch = self.is_replayed = self.logs_replies = False
        self.in_script = self.in_legacy_script = self.must_finish = False
        self.may_block = True

    def enter(self, mode: int) -> int:
        """Add a mode to the current ones; return what `leave` needs."""
        outer = self._modes
        self.leave((outer & ~WRITING if mode & (READING | IN_SCRIPT) else outer) | mode)
        return outer

    def leave(self, outer: int) -> None:
        """End a mode, and all that were entered since."""
        self._modes = outer
        self.applying = outer & WRITING != 0
        self.in_batch = outer & IN_BATCH != 0
        self.is_replayed = outer & IN_REPLAY != 0
        self.logs_replies = outer & IN_FORWARDED_SPECULATION != 0
        self.in_script = outer & IN_SCRIPT != 0
        self.in_legacy_script = outer & IN_LEGACY_SCRIPT != 0
        self.must_finish = outer & FINISHING != 0
        self.may_block = outer & (IN_TRANSACTION | IN_SCRIPT | IN_LEGACY_SCRIPT) == 0
