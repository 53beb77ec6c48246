"""Records slow and large commands for SLOWLOG, COMMANDLOG and LATENCY, truncated and redacted."""

from collections import deque
from itertools import chain, islice
from typing import Final

from respkv.base.config import Config
from respkv.data.acl.user import User
from respkv.data.acl.visibility import REDACTED, shown_to
from respkv.data.commands.common.blocking import BlockedReply
from respkv.data.commands.table import (
    CONNECTION,
    FAST,
    INTERNAL,
    SCRIPT,
    SKIP_SLOWLOG,
    WRITE,
    lookup,
)
from respkv.data.keyspace.command_stats import SLOW_NEVER, CommandStats
from respkv.data.wire.reply import Reply, encode_into
from respkv.data.wire.run import Argv
from respkv.data.wire.streamed_reply import is_long
from respkv.replication.cluster.client_ids import OWN_CLIENT_NAMES, TOP_CLIENT_NAME
from respkv.replication.replica.execution.transaction import DeferredReply
from respkv.replication.replica.runtime import Runtime
from respkv.server.node.clients.session import Session
from respkv.server.node.routing.fan_out import PartitionCall
from respkv.server.node.routing.reply_order import PartitionClient
from respkv.server.node.stats.latency import Latency
from respkv.server.node.stats.load import (
    LEASE_MS,
    HotKeys,
    LoadSampler,
    command_and_keys,
    wire_bytes,
)
from respkv.server.runtime.history import SPAN_SECONDS_MIN, SPANS_MAX, History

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
_NAMES_USERS: Final = (b"SETUSER", b"GETUSER", b"DELUSER")
_SECRET_OPTIONS: Final = frozenset(
    (
        *(b"REQUIREPASS", b"MASTERAUTH", b"MASTERUSER", b"PRIMARYAUTH", b"PRIMARYUSER"),
        *(b"TLS-KEY-FILE-PASS", b"TLS-CLIENT-KEY-FILE-PASS", b"SENTINEL-PASSWORD"),
    )
)
_AUTH_WORDS: Final = {b"AUTH": 1, b"AUTH2": 2}  # MIGRATE options, and how many secrets follow each
REQUESTS_MAX: Final = 16  # slow requests of each magnitude
WORST_MINUTES: Final = 61  # that an hour touches
_EVENTS: Final = {
    b"RESPKV.SWEEP": "expire-cycle",
    b"RESPKV.EXPIRE": "expire-cycle",
    b"RESPKV.EVICT": "eviction-del",
}
# What the HTTP process and `respkv top` ask all the time, and what the latter's scan adds.
_POLLS: Final = frozenset(
    b"""HELLO INFO COMMAND PING ACL|GETUSER CLIENT|LIST CLUSTER|INFO CLUSTER|SLOTS CONFIG|GET
    LATENCY|LATEST SLOWLOG|GET SLOWLOG|LEN""".split()
)
_SCANS: Final = frozenset(
    b"CLIENT|NO-TOUCH SELECT SCAN TYPE PTTL MEMORY|USAGE LLEN ZCARD XLEN XINFO|GROUPS".split()
)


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


# Its main command, the time for which batches have run meanwhile, and its waits, in milliseconds
TimedRequest = tuple[LoggedCommand, int, list[Reply]]


class CommandLog:
    """The most recent slow or large commands, newest first."""

    def __init__(self) -> None:
        self._commands: deque[LoggedCommand] = deque()
        self._next_number = 0

    def __len__(self) -> int:
        return len(self._commands)

    def add(
        self, time: int, amount: int, argv: Argv, peer: bytes, name: bytes, max_length: int
    ) -> LoggedCommand:
        """Add a command, and drop the oldest entries beyond `max_length`."""
        entry = LoggedCommand(self._next_number, time, amount, redacted(argv), peer, name)
        self._commands.appendleft(entry)
        self._next_number += 1
        while len(self._commands) > max_length:
            self._commands.pop()
        return entry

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
    if name == b"ACL" and len(argv) > 2 and argv[1].upper() in _NAMES_USERS:
        return _hide(argv, range(2, len(argv)))
    if name.endswith(b"CONFIG") and len(argv) > 2 and (name, argv[1].upper()) in _SETS_OPTIONS:
        return _hide(
            argv, [at for at in range(3, len(argv), 2) if argv[at - 1].upper() in _SECRET_OPTIONS]
        )
    return argv


def _hide(argv: Argv, indexes: range | list[int]) -> Argv:
    return [REDACTED if at in indexes else argument for at, argument in enumerate(argv)]


# --- recording -------------------------------------------------------------------------------


class SlowCommandRecorder:
    """Feeds the command logs, the latency monitor and the samplers; see "Diagnosis" in DESIGN.md."""

    def __init__(self, config: Config, runtime: Runtime, stats: CommandStats) -> None:
        self.logs = {kind: CommandLog() for kind in _OPTIONS}
        self.latency = Latency()
        self._requests = History(REQUESTS_MAX)
        self._worst: deque[TimedRequest] = deque(maxlen=WORST_MINUTES)  # one for each minute
        self.script_spans, self.command_spans = History(SPANS_MAX), History(SPANS_MAX)
        self.hot_keys: HotKeys | None = None
        self._load: LoadSampler | None = None
        self._config = config
        self._runtime = runtime
        runtime.on_spike = self._record_spike
        self._stats = stats

    def config_changed(self) -> None:
        """Apply the thresholds of the slow log and the latency monitor."""
        config = self._config
        slower, longer = config["slowlog-log-slower-than"], config["latency-monitor-threshold"]
        runtime = self._runtime
        runtime.spike_seconds = longer / 1e3 if longer else SLOW_NEVER
        runtime.slow_request_ms = max(slower // 1000, 1) if slower >= 0 else 1 << 60
        seconds = min(slower / 1e6, SPAN_SECONDS_MIN) if slower >= 0 else SLOW_NEVER
        seconds = min(seconds, runtime.spike_seconds)
        self._stats.report_slow_calls(seconds, self._record_slow)
        self._stats.counts_durations = config["latency-tracking"]
        measures_replies = config["commandlog-reply-larger-than"] >= 0
        self._stats.on_replies = self._record_replies if measures_replies else None

    def _record_spike(self, event: str, seconds: float) -> None:
        self.latency.add(event, self._runtime.now_ms() // 1000, round(seconds * 1000))

    def _record_slow(self, argv: Argv, seconds: float, client: object, is_span: bool) -> None:
        if isinstance(client, PartitionCall):
            argv, client = client.fan_out.argv, client.fan_out.client
        command, session, runtime = lookup(argv[0]), _session_of(client), self._runtime
        if command is None or command.flags & SKIP_SLOWLOG:
            return
        for call, spent in self._stats.pop_script_calls(argv) if command.flags & SCRIPT else []:
            if session is not None:
                self._add(SLOW, int(spent * 1e6), call, session)
        if is_span and seconds >= SPAN_SECONDS_MIN:
            spans = self.script_spans if command.flags & SCRIPT else self.command_spans
            spans.add(int(seconds * 1000), [runtime.now_ms(), int(seconds * 1000)])
        if command.name in _EVENTS:
            runtime.note_latency(_EVENTS[command.name], seconds)
        if command.flags & INTERNAL or (client is not None and session is None):
            return
        runtime.note_latency("fast-command" if command.flags & FAST else "command", seconds)
        if session is None:  # its client's node logs it
            return
        if session.blocked is not None:
            self._add(SLOW, int(seconds * 1e6), argv, session)
            return
        timer = session.inbox.timer
        entry = timer.slow_entry
        if not timer.is_running:
            began_ms = runtime.monotonic_ms() - int(seconds * 1000)
            timer.start(began_ms, runtime.clients_work_ms, session.input_serial, [])
        timer.add("execution", seconds * 1000)
        if timer.slow_call is argv and isinstance(entry, LoggedCommand):
            entry.amount += int(seconds * 1e6)  # its later slices, or another partition's part
        else:
            timer.slow_entry = self._add(SLOW, int(seconds * 1e6), argv, session)
        timer.slow_call = argv

    def record_slices(self, client: Session, argv: Argv, seconds: float, size: int) -> None:
        """Record the time and the bytes of a reply that was computed incrementally."""
        argv = self._stats.call_of(argv)
        if (command := command_and_keys(argv)[0]) is None:
            return
        self._stats.record_slices(command.display_name, argv, seconds, client)
        if self._load is not None and not _is_poll(client, argv):
            self._load.add(client, [argv], 0, seconds)
        if (hot_keys := self.active_hot_keys()) is not None:
            hot_keys.add(argv, seconds, size)

    # --- whole requests ----------------------------------------------------------------------

    def record_timed(self, client: Session) -> None:
        """Record the requests whose timer is about to stop."""
        if (request := self.timed(client)) is None:
            return
        call, worst = request[0], self._worst
        self._requests.add(call.amount, request)
        if not worst or worst[-1][0].time // 60_000 != call.time // 60_000:
            worst.append(request)
        elif call.amount > worst[-1][0].amount:
            worst[-1] = request

    def slow_requests(self) -> list[TimedRequest]:
        """Return the latest requests of each magnitude, and the slowest of each recent minute."""
        return list({id(each): each for each in [*self._requests.items(), *self._worst]}.values())

    def clear_requests(self) -> None:
        """Forget the slow requests."""
        self._requests.clear()
        self._worst.clear()

    def timed(self, client: Session) -> TimedRequest | None:
        """Describe the timed requests if they are slow."""
        runtime, timer, wait = self._runtime, client.inbox.timer, client.inbox.wait
        now_ms, parts = runtime.monotonic_ms(), dict(timer.parts or {})
        calls = [
            self._stats.call_of(argvs[0])
            for argvs, _ in islice(chain(timer.runs, client.inbox.runs), ARGUMENTS_MAX)
        ]
        argv = timer.slow_call or max(calls, key=_importance, default=[b""])
        duration_ms = now_ms - timer.began_ms
        if duration_ms < runtime.slow_request_ms or not _importance(argv) or _is_poll(client, argv):
            return None
        if wait is not None and wait.is_pending and wait.reason.is_cause:
            parts[wait.reason.name] = parts.get(wait.reason.name, 0) + now_ms - wait.began_ms
        argv = argv[:1] if argv[0] == b"RESPKV.PIPELINE" else redacted(argv)
        peer = client.peer.encode()
        return (
            LoggedCommand(0, runtime.now_ms(), duration_ms, argv, peer, client.name),
            runtime.clients_work_ms - timer.began_work_ms,
            [[reason.encode(), round(waited_ms)] for reason, waited_ms in parts.items()],
        )

    # --- sampling ----------------------------------------------------------------------------

    def active_hot_keys(self) -> HotKeys | None:
        """Return the session of HOTKEYS, unless it has ended."""
        return self.hot_keys if self.hot_keys is not None and self.hot_keys.is_active else None

    def sample_load(self) -> LoadSampler:
        """Start the sampler of `respkv top`, or keep it running."""
        now_ms = self._runtime.monotonic_ms()
        load = self._load = self._load or LoadSampler(now_ms)
        load.deadline_ms = now_ms + LEASE_MS
        self.update_samplers()
        return load

    def update_samplers(self) -> None:
        """Stop the samplers whose time is over, and pass calls only to those that run."""
        now_ms, hot_keys = self._runtime.monotonic_ms(), self.active_hot_keys()
        if hot_keys is not None and now_ms >= hot_keys.deadline_ms:
            hot_keys.stop()
        if self._load is not None:
            self._load.tick(now_ms)
            if now_ms >= self._load.deadline_ms:
                self._load = None
        self._stats.on_calls = self._sample if self._load or hot_keys else None

    def _sample(
        self, argvs: list[Argv], replies: list[Reply], client: object, seconds: float
    ) -> None:
        load, hot_keys, calls = self._load, self.active_hot_keys(), len(argvs)
        weight = 0 if load is None else load.weight_of_next(seconds)
        if not (weight or hot_keys):
            return
        if isinstance(client, PartitionCall):  # only the first part counts as a call
            calls *= client is next(iter(client.fan_out.parts.values()), None)
            client = client.fan_out.client
        session = _session_of(client)
        if session is None or _is_poll(session, argvs[0]):
            return
        if load is not None and weight:
            load.add(session, argvs, calls * weight, seconds * weight)
        if hot_keys is not None:
            began = self._stats.clock()
            for at, argv in enumerate(argvs):
                size = wire_bytes(argv) + (wire_bytes(replies[at]) if at < len(replies) else 0)
                hot_keys.add(argv, seconds / len(argvs), size)
            hot_keys.own_seconds += self._stats.clock() - began

    # --- large requests and replies ----------------------------------------------------------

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
                del session.streamed_commands[:-STREAMED_COMMANDS_MAX]
                session.streamed_commands.append(argv)
                continue
            parts: list[bytes] = []
            encode_into(reply, session.resp, parts)
            self._add(LARGE_REPLY, sum(map(len, parts)), argv, session)

    def record_streamed(self, client: Session, size: int) -> None:
        """Log a streamed reply if it was large; its size is known only once it has been sent."""
        if client.streamed_commands:
            self._add(LARGE_REPLY, size, client.streamed_commands.pop(0), client)

    def _add(self, kind: bytes, amount: int, argv: Argv, client: Session) -> LoggedCommand | None:
        """Log a command that reaches the log's threshold."""
        threshold, max_length = _OPTIONS[kind]
        if not (argv and 0 <= self._config[threshold] <= amount):
            return None
        command = lookup(argv[0])
        if command is None or command.flags & INTERNAL or _is_poll(client, argv):
            return None
        peer, name = client.peer.encode(), client.name
        now = self._runtime.now_ms() // 1000
        return self.logs[kind].add(now, amount, argv, peer, name, self._config[max_length])


def _is_poll(client: Session, argv: Argv) -> bool:
    command = command_and_keys(argv)[0] if client.name in OWN_CLIENT_NAMES else None
    return command is not None and (
        command.name in _POLLS
        or (command.name in _SCANS and client.name == TOP_CLIENT_NAME.encode())
    )


def _importance(argv: Argv) -> int:
    """Rank a call as the name of its pipeline; 0 if it must not be shown."""
    command = command_and_keys(argv)[0]
    if command is None:
        return int(argv[0] == b"RESPKV.PIPELINE")
    return 3 if command.flags & (WRITE | SCRIPT) else 1 if command.flags & CONNECTION else 2


def _session_of(client: object) -> Session | None:
    if isinstance(client, PartitionClient):
        return client.connection
    return client if isinstance(client, Session) else None
