"""SLOWLOG, COMMANDLOG, LATENCY and MONITOR: observe this node's commands and their timing."""

import time
from typing import Final

from respkv.base.config.tokenizer import to_text
from respkv.base.errors import BadSubcommand, CommandError, quoted
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import (
    ADMIN,
    CONNECTION,
    IN_ORDER,
    LOADING,
    NOSCRIPT,
    STALE,
    command,
    container,
)
from respkv.data.keyspace.command_stats import MICROSECOND, SECOND, CommandTimes, bucket_upper_bound
from respkv.data.wire.reply import OK, MapReply, Reply, Verbatim
from respkv.data.wire.run import Argv
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.stats.latency import graph, report
from respkv.server.node.stats.slowlog import SLOW, CommandLog

_SLOWLOG: Final = CONNECTION | ADMIN | LOADING | STALE
_LATENCY: Final = _SLOWLOG | NOSCRIPT
_ALL_NODES: Final = "request_policy:all_nodes"
_EACH_NODE: Final = ("nondeterministic_output", _ALL_NODES, "response_policy:special")
_DEFAULT_COUNT: Final = 10
FIRST_BUCKET_POWER: Final = 10  # log2 of the first histogram bucket's bound, in nanoseconds
LAST_BUCKET_POWER: Final = SECOND.bit_length()

container("SLOWLOG", flags=CONNECTION, group="server")


@command(name="SLOWLOG|GET", arity=-2, flags=_SLOWLOG | IN_ORDER, group="server",
         tips=(_ALL_NODES, "nondeterministic_output"))  # fmt: skip
def slowlog_get(session: ClientSession, argv: Argv) -> Reply:
    """Return the newest slow log entries: id, time, microseconds, command and client."""
    if len(argv) > 3:
        raise BadSubcommand(b"SLOWLOG", argv[1])
    return _entries(session, _DEFAULT_COUNT if len(argv) == 2 else int64_or_none(argv[2]), SLOW)


def _entries(session: ClientSession, count: int | None, kind: bytes) -> Reply:
    if count is None or count < -1:
        raise CommandError(b"ERR count should be greater than or equal to -1")
    user = session.permissions
    return [
        [found.number, found.time, found.amount, found.argv_for(user), found.peer, found.name]
        for found in _log(session, kind).latest(count)
    ]


def _log(session: ClientSession, kind: bytes) -> CommandLog:
    logs = session.node.slow_calls.logs
    if kind.lower() not in logs:
        raise CommandError(b"ERR type should be one of the following: %b" % b", ".join(logs))
    return logs[kind.lower()]


@command(name="SLOWLOG|LEN", arity=2, flags=_SLOWLOG | IN_ORDER, group="server",
         tips=(_ALL_NODES, "response_policy:agg_sum", "nondeterministic_output"))  # fmt: skip
def slowlog_len(session: ClientSession, argv: Argv) -> Reply:
    """Return the number of slow log entries."""
    return len(_log(session, SLOW))


@command(name="SLOWLOG|RESET", arity=2, flags=_SLOWLOG | IN_ORDER, group="server",
         tips=(_ALL_NODES, "response_policy:all_succeeded"))  # fmt: skip
def slowlog_reset(session: ClientSession, argv: Argv) -> Reply:
    """Clear the slow log, and the slow requests of `respkv top`."""
    _log(session, SLOW).clear()
    session.node.slow_calls.clear_requests()
    return OK


declare_help("SLOWLOG", flags=CONNECTION, group="server")
container("COMMANDLOG", flags=CONNECTION, group="server", since=NEWER_COMMANDS_SEMANTICS)


@command(name="COMMANDLOG|GET", arity=4, flags=_SLOWLOG | IN_ORDER, group="server",
         tips=(_ALL_NODES, "nondeterministic_output"))  # fmt: skip
def commandlog_get(session: ClientSession, argv: Argv) -> Reply:
    """Return the newest entries of the log of slow commands, large requests or large replies."""
    return _entries(session, int64_or_none(argv[2]), argv[3])


@command(name="COMMANDLOG|LEN", arity=3, flags=_SLOWLOG | IN_ORDER, group="server",
         tips=(_ALL_NODES, "response_policy:agg_sum", "nondeterministic_output"))  # fmt: skip
def commandlog_len(session: ClientSession, argv: Argv) -> Reply:
    """Return the number of entries in one log."""
    return len(_log(session, argv[2]))


@command(name="COMMANDLOG|RESET", arity=3, flags=_SLOWLOG | IN_ORDER, group="server",
         tips=(_ALL_NODES, "response_policy:all_succeeded"))  # fmt: skip
def commandlog_reset(session: ClientSession, argv: Argv) -> Reply:
    """Clear one log."""
    _log(session, argv[2]).clear()
    return OK


declare_help("COMMANDLOG", flags=CONNECTION, group="server")
container("LATENCY", flags=CONNECTION, group="server")


@command(name="LATENCY|LATEST", arity=2, flags=_LATENCY, group="server", tips=_EACH_NODE)
def latency_latest(session: ClientSession, argv: Argv) -> Reply:
    """Return each latency event's latest and maximum sample."""
    events = session.node.slow_calls.latency.events
    return [[name.encode(), *event.samples[-1], event.longest] for name, event in events.items()]


@command(name="LATENCY|HISTORY", arity=3, flags=_LATENCY, group="server", tips=_EACH_NODE)
def latency_history(session: ClientSession, argv: Argv) -> Reply:
    """Return all samples of a latency event."""
    event = session.node.slow_calls.latency.events.get(to_text(argv[2]))
    return [list(sample) for sample in event.samples] if event is not None else []


@command(name="LATENCY|GRAPH", arity=3, flags=_LATENCY, group="server", tips=_EACH_NODE)
def latency_graph(session: ClientSession, argv: Argv) -> Reply:
    """Draw a latency event's samples as an ASCII graph."""
    event = session.node.slow_calls.latency.events.get(to_text(argv[2]))
    if event is None:
        raise CommandError(b"ERR No samples available for event '%b'" % quoted(argv[2]))
    return Verbatim(graph(to_text(argv[2]), event, int(time.time())).encode())


@command(name="LATENCY|DOCTOR", arity=2, flags=_LATENCY, group="server", tips=_EACH_NODE)
def latency_doctor(session: ClientSession, argv: Argv) -> Reply:
    """Return a readable analysis of the latency events."""
    threshold = session.node.config["latency-monitor-threshold"]
    return Verbatim(report(session.node.slow_calls.latency, threshold).encode())


@command(name="LATENCY|RESET", arity=-2, flags=_LATENCY, group="server",
         tips=(_ALL_NODES, "response_policy:agg_sum"))  # fmt: skip
def latency_reset(session: ClientSession, argv: Argv) -> Reply:
    """Clear the given latency events, or all."""
    return session.node.slow_calls.latency.reset([to_text(name) for name in argv[2:]])


@command(name="LATENCY|HISTOGRAM", arity=-2, flags=_LATENCY, group="server", tips=_EACH_NODE)
def latency_histogram(session: ClientSession, argv: Argv) -> Reply:
    """Return each command's cumulative latency histogram: up to 1, 2, 4, ... microseconds."""
    spent = session.node.command_stats.spent
    wanted = [to_text(name).lower() for name in argv[2:]]
    names = [name for name in spent if spent[name].by_bucket]
    if wanted:
        names = [
            name for each in wanted for name in names if name == each or name.startswith(f"{each}|")
        ]
    return MapReply([name.encode() for name in names], [_histogram(spent[name]) for name in names])


def _histogram(spent: CommandTimes) -> Reply:
    counts: dict[int, int] = {}  # by log2 of the bucket's upper bound in nanoseconds
    for step, calls in spent.durations().items():
        power = max(FIRST_BUCKET_POWER, bucket_upper_bound(step - 1).bit_length())
        counts[power] = counts.get(power, 0) + calls
    total = 0
    cumulated: list[Reply] = []
    powers = sorted(counts)
    for power in powers:
        total += counts[power]
        cumulated.append(total)
    # Redis' bounds, as its histograms round them.
    bounds: list[Reply] = [
        min((1 << power) + (1 << power - 7) - 1, 1 << LAST_BUCKET_POWER) // MICROSECOND
        for power in powers
    ]
    return MapReply([b"calls", b"histogram_usec"], [total, MapReply(bounds, cumulated)])


declare_help("LATENCY", flags=CONNECTION, group="server")


def _monitor_in_transaction(session: ClientSession, argv: Argv) -> Reply:
    raise CommandError(b"ERR MONITOR isn't allowed for DENY BLOCKING client")


@command(arity=1, flags=_LATENCY, group="server", in_transaction=_monitor_in_transaction)
def monitor(session: ClientSession, argv: Argv) -> Reply:
    """Stream the commands that this node receives to the client, until RESET."""
    session.node.monitors.add(session)
    return OK
