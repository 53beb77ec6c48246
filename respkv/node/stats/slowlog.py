"""Records slow and large commands for SLOWLOG, COMMANDLOG and LATENCY, truncated and redacted."""

from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Final

from respkv.acl.user import User
from respkv.acl.visibility import REDACTED, shown_to
from respkv.commands.common.blocking import BlockedReply
from respkv.commands.table import FAST, INTERNAL, SKIP_SLOWLOG, lookup
from respkv.config import Config
from respkv.keyspace.command_stats import SLOW_NEVER, CommandStats
from respkv.node.clients.session import Session
from respkv.node.routing.reply_order import PartitionClient
from respkv.node.stats.latency import Latency
from respkv.replica.apply.transaction import DeferredReply
from respkv.wire.reply import Reply, encode_into
from respkv.wire.run import Argv
from respkv.wire.streamed_reply import is_long

SLOW: Final = b"slow"
LARGE_REQUEST: Final = b"large-request"
LARGE_REPLY: Final = b"large-reply"
_OPTIONS: Final = {  # each log's threshold and maximum length
    SLOW: ("slowlog-log-slower-than", "slowlog-max-len"),
    LARGE_REQUEST: ("commandlog-request-larger-than", "commandlog-large-request-max-len"),
    LARGE_REPLY: ("commandlog-reply-larger-than", "commandlog-large-reply-max-len"),
}
STREAMED_COMMANDS_MAX: Final = 64  # of one client; muted replies are never sent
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


class LoggedCommand:
    """One entry: `amount` is in microseconds or bytes; `peer` and `name` are the client's."""

    def __init__(
        self, number: int, time: int, amount: int, argv: Argv, peer: bytes, name: bytes
    ) -> None:
        self.number = number
        self.time = time
        self.amount = amount
        self._argv = shortened(argv)
        self._is_complete = self._argv == argv
        self.peer = peer
        self.name = name

    def argv_for(self, user: User | None) -> Argv:
        """Return the command, redacted according to the reader's permissions."""
        return list(shown_to(user, self._argv, self._is_complete))


class CommandLog:
    """The most recent slow or large commands, newest first."""

    def __init__(self) -> None:
        self._commands: deque[LoggedCommand] = deque()
        self._next_number = 0

    def __len__(self) -> int:
        return len(self._commands)

    def add(
        self, time: int, amount: int, argv: Argv, peer: bytes, name: bytes, max_length: int
    ) -> None:
        """Add a command, and drop the oldest entries beyond `max_length`."""
        entry = LoggedCommand(self._next_number, time, amount, redacted(argv), peer, name)
        self._commands.appendleft(entry)
        self._next_number += 1
        while len(self._commands) > max_length:
            self._commands.pop()

    def latest(self, count: int) -> list[LoggedCommand]:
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
    """Feeds the command logs and the latency monitor."""

    def __init__(self, config: Config, now_ms: Callable[[], int], stats: CommandStats) -> None:
        self.logs = {kind: CommandLog() for kind in _OPTIONS}
        self.latency = Latency()
        self._config = config
        self._now_ms = now_ms
        self._stats = stats

    def config_changed(self) -> None:
        """Apply the thresholds of the slow log and the latency monitor."""
        config = self._config
        slower, longer = config["slowlog-log-slower-than"], config["latency-monitor-threshold"]
        seconds = min(
            slower / 1e6 if slower >= 0 else SLOW_NEVER, longer / 1e3 if longer else SLOW_NEVER
        )
        self._stats.report_slow_calls(seconds, self._record_slow)
        self._stats.counts_durations = config["latency-tracking"]
        measures_replies = config["commandlog-reply-larger-than"] >= 0
        self._stats.on_replies = self._record_replies if measures_replies else None

    def _record_slow(self, _: object, argv: Argv, seconds: float, client: object) -> None:
        command = lookup(argv[0])
        if command is None or command.flags & (INTERNAL | SKIP_SLOWLOG):
            return
        if client is not None and _session_of(client) is None:
            return  # an internal subrequest of a client's command
        config, now, microseconds = self._config, self._now_ms() // 1000, int(seconds * 1e6)
        self._add(SLOW, microseconds, argv, _session_of(client))
        if 0 < config["latency-monitor-threshold"] <= microseconds // 1000:
            kind = "fast-command" if command.flags & FAST else "command"
            self.latency.add(kind, now, microseconds // 1000)

    def record_request(self, client: Session, argv: Argv, size: int) -> None:
        """Log a request of `size` bytes if it is large."""
        self._add(LARGE_REQUEST, size, argv, client)

    def _record_replies(self, argvs: list[Argv], replies: list[Reply], client: object) -> None:
        session = _session_of(client)
        if session is None:
            return
        for argv, reply in zip(argvs, replies, strict=False):
            if isinstance(reply, BlockedReply | DeferredReply):
                continue
            if is_long(reply):
                del session.details.streamed_commands[:-STREAMED_COMMANDS_MAX]
                session.details.streamed_commands.append(argv)
                continue
            parts: list[bytes] = []
            encode_into(reply, session.resp, parts)
            self._add(LARGE_REPLY, sum(map(len, parts)), argv, session)

    def record_streamed(self, client: Session, size: int) -> None:
        """Log a streamed reply if it was large; its size is known only once it has been sent."""
        if client.details.streamed_commands:
            self._add(LARGE_REPLY, size, client.details.streamed_commands.pop(0), client)

    def _add(self, kind: bytes, amount: int, argv: Argv, client: Session | None) -> None:
        """Log a command that reaches the log's threshold. `client` is None on another node."""
        threshold, max_length = _OPTIONS[kind]
        if not (argv and 0 <= self._config[threshold] <= amount):
            return
        command = lookup(argv[0])
        if command is None or command.flags & INTERNAL:
            return
        peer, name = (b"?:0", b"") if client is None else (client.peer.encode(), client.name)
        now = self._now_ms() // 1000
        self.logs[kind].add(now, amount, argv, peer, name, self._config[max_length])


def _session_of(client: object) -> Session | None:
    if isinstance(client, PartitionClient):
        return client.connection
    return client if isinstance(client, Session) else None
