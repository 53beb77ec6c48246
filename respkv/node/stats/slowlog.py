"""The slow log: records slow commands for SLOWLOG and LATENCY, truncated and redacted."""

from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Final

from respkv.acl.user import User
from respkv.acl.visibility import REDACTED, shown_to
from respkv.commands.table import FAST, INTERNAL, SKIP_SLOWLOG, lookup
from respkv.config import Config
from respkv.keyspace.command_stats import SLOW_NEVER, CommandStats
from respkv.node.clients.session import Session
from respkv.node.routing.reply_order import PartitionClient
from respkv.node.stats.latency import Latency
from respkv.wire.run import Argv

ARGUMENTS_MAX: Final = 32  # the last argument is replaced with the number of omitted ones
ARGUMENT_BYTES_MAX: Final = 128
_SETS_OPTIONS: Final = ((b"CONFIG", b"SET"), (b"RESPKV.CONFIG", b"LOCAL"))
_SECRET_OPTIONS: Final = frozenset(
    (
        *(b"REQUIREPASS", b"MASTERAUTH", b"MASTERUSER"),
        *(b"TLS-KEY-FILE-PASS", b"TLS-CLIENT-KEY-FILE-PASS", b"SENTINEL-PASSWORD"),
    )
)
_AUTH_WORDS: Final = {b"AUTH": 1, b"AUTH2": 2}  # MIGRATE options, and how many secrets follow each


class SlowCommand:
    """One slow log entry. `peer` and `name` are the client's address and name."""

    def __init__(
        self, number: int, time: int, microseconds: int, argv: Argv, peer: bytes, name: bytes
    ) -> None:
        self.number = number
        self.time = time
        self.microseconds = microseconds
        self._argv = shortened(argv)
        self._is_complete = self._argv == argv
        self.peer = peer
        self.name = name

    def argv_for(self, user: User | None) -> Argv:
        """Return the command, redacted according to the reader's permissions."""
        return list(shown_to(user, self._argv, self._is_complete))


class SlowLog:
    """The most recent slow commands, newest first."""

    def __init__(self) -> None:
        self._commands: deque[SlowCommand] = deque()
        self._next_number = 0

    def __len__(self) -> int:
        return len(self._commands)

    def add(
        self, time: int, microseconds: int, argv: Argv, peer: bytes, name: bytes, max_length: int
    ) -> None:
        """Add a command, and drop the oldest entries beyond `max_length`."""
        entry = SlowCommand(self._next_number, time, microseconds, redacted(argv), peer, name)
        self._commands.appendleft(entry)
        self._next_number += 1
        while len(self._commands) > max_length:
            self._commands.pop()

    def latest(self, count: int) -> list[SlowCommand]:
        """Return the newest `count` entries, or all if `count` is negative."""
        return list(islice(self._commands, None if count < 0 else count))

    def clear(self) -> None:
        """Delete all entries. Entry ids are not reset."""
        self._commands.clear()


def shortened(argv: Argv) -> Argv:
    """Return a command truncated in argument count and argument length, to bound its memory."""
    shown = [_shortened_argument(argument) for argument in argv[:ARGUMENTS_MAX]]
    more = len(argv) - ARGUMENTS_MAX + 1
    if more > 1:
        shown[-1] = b"... (%d more arguments)" % more
    return shown


def _shortened_argument(argument: bytes) -> bytes:
    more = len(argument) - ARGUMENT_BYTES_MAX
    if more <= 0:
        return argument
    return b"%b... (%d more bytes)" % (argument[:ARGUMENT_BYTES_MAX], more)


def redacted(argv: Argv) -> Argv:
    """Return a command with its passwords redacted."""
    name = argv[0].upper()
    if name == b"AUTH":
        return _hide(argv, range(1, len(argv)))
    if name == b"HELLO":
        at = next((at for at, word in enumerate(argv) if word.upper() == b"AUTH"), len(argv))
        return _hide(argv, range(at + 1, at + 3))
    if name == b"MIGRATE":
        for at, word in enumerate(argv[6:], 6):
            if word.upper() in _AUTH_WORDS:
                return _hide(argv, range(at + 1, at + 1 + _AUTH_WORDS[word.upper()]))
    if name == b"ACL" and len(argv) > 2 and argv[1].upper() in (b"SETUSER", b"DELUSER"):
        return _hide(argv, range(2, len(argv)))
    if name.endswith(b"CONFIG") and len(argv) > 2 and (name, argv[1].upper()) in _SETS_OPTIONS:
        return _hide(
            argv, [at for at in range(3, len(argv), 2) if argv[at - 1].upper() in _SECRET_OPTIONS]
        )
    return argv


def _hide(argv: Argv, indexes: "range | list[int]") -> Argv:
    return [REDACTED if at in indexes else argument for at, argument in enumerate(argv)]


# --- recording -------------------------------------------------------------------------------


class SlowCommandRecorder:
    """Feeds the slow log and the latency monitor with the timings that `CommandStats` reports."""

    def __init__(self, config: Config, now_ms: Callable[[], int], stats: CommandStats) -> None:
        self.log = SlowLog()
        self.latency = Latency()
        self._config = config
        self._now_ms = now_ms
        self._stats = stats
        stats.on_slow_call = self._record_slow

    def config_changed(self) -> None:
        """Apply the thresholds of the slow log and the latency monitor."""
        config = self._config
        slower, longer = config["slowlog-log-slower-than"], config["latency-monitor-threshold"]
        self._stats.slow_seconds = min(
            slower / 1e6 if slower >= 0 else SLOW_NEVER, longer / 1e3 if longer else SLOW_NEVER
        )
        self._stats.counts_durations = config["latency-tracking"]

    def _record_slow(self, _: object, argv: Argv, seconds: float, client: object) -> None:
        command = lookup(argv[0])
        if command is None or command.flags & (INTERNAL | SKIP_SLOWLOG):
            return
        if isinstance(client, PartitionClient):
            client = client.connection
        peer, name = b"?:0", b""  # a client of another node
        if isinstance(client, Session):
            peer, name = client.peer.encode(), client.name
        elif client is not None:
            return  # an internal subrequest of a client's command
        config, now, microseconds = self._config, self._now_ms() // 1000, int(seconds * 1e6)
        if 0 <= config["slowlog-log-slower-than"] <= microseconds:
            self.log.add(now, microseconds, argv, peer, name, config["slowlog-max-len"])
        if 0 < config["latency-monitor-threshold"] <= microseconds // 1000:
            kind = "fast-command" if command.flags & FAST else "command"
            self.latency.add(kind, now, microseconds // 1000)
