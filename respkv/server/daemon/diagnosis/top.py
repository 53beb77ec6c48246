"""RESPKV.TOP and RESPKV.LARGEST: this node's part of `respkv top`. `http/top` combines them."""

from collections import Counter
from hashlib import sha256
from typing import Final

from respkv.base.steps import Steps
from respkv.base.system import system
from respkv.data.acl.visibility import REDACTED, may_call, may_read, shown_to
from respkv.data.commands.table import CONNECTION, INTERNAL, LOADING, STALE, command
from respkv.data.keyspace.largest import largest_keys
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.data.wire.run import Argv
from respkv.replication.replica.core.blocked_call import BlockedClientCall
from respkv.server.daemon.diagnosis.connections import connection_groups
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.stats.load import command_and_keys

ROWS_MAX: Final = 50


@command(name="RESPKV.TOP", arity=1, flags=CONNECTION | INTERNAL | LOADING | STALE, group="server")
def top(session: ClientSession, argv: Argv) -> Reply:
    """Return a map without the parts that the user may not see, and keep the sampler running."""
    node, user = session.node, session.permissions
    load = node.slow_calls.sample_load()
    selectors = [] if user is None else [user.root, *user.selectors]
    report: dict[bytes, Reply] = {
        b"now-ms": node.runtime.now_ms(),
        b"permissions": sha256(b" ".join([each.describe() for each in selectors])).digest(),
        b"resources": [system.open_files(), system.files_max(), node.memory_limit.limit_bytes],
        b"sampled-ms": load.covered_ms(node.runtime.monotonic_ms()),
        b"commands": load.busiest("commands", ROWS_MAX),
    }
    if may_call(user, b"CLIENT", b"LIST"):
        report[b"clients"] = load.busiest("clients", ROWS_MAX)
        report[b"connections"] = connection_groups(node, ROWS_MAX)
    may_monitor = may_call(user, b"MONITOR")
    if may_monitor or all([may_call(user, b"HOTKEYS", each) for each in (b"START", b"GET")]):
        report[b"keys"] = [row for row in load.busiest("keys", ROWS_MAX) if may_read(user, row[3])]
        report[b"blocked"] = _blocked(session)
    if may_monitor:
        report[b"scripts"] = [
            [calls, usec, *[shown_to(user, [b"EVAL", each, b"0"])[1] for each in name]]
            for calls, usec, *name in load.busiest("scripts", ROWS_MAX)
        ]
    if may_call(user, b"SLOWLOG", b"GET"):
        report |= _slow(session, may_monitor, b"clients" in report)
    return report


@command(name="RESPKV.LARGEST", arity=1, flags=CONNECTION | INTERNAL | STALE, group="server")
def largest(session: ClientSession, argv: Argv) -> Reply:
    """Return the database and the name of the largest keys and queues that this node leads."""
    keyspaces = [replica.keyspace for replica in session.node.replicas() if replica.leads]
    databases = [each for keyspace in keyspaces for each in keyspace.databases.items()]

    def search() -> Steps[Reply]:
        keys = yield from largest_keys(databases, ROWS_MAX)
        return [[each.db, each.key] for each in keys if may_read(session.permissions, each.key)]

    return SteppedReply(search(), [])


def _slow(session: ClientSession, has_arguments: bool, has_clients: bool) -> dict[bytes, Reply]:
    """Return the slow requests and the spans that may explain them, also those in progress.

    SLOWLOG lacks a request that has only waited, so its permission does not cover the details.
    """
    node, recorder = session.node, session.node.slow_calls
    waiting = [
        each
        for each in node.clients.values()
        if each.inbox.timer.is_running and (each.is_waiting or not each.is_answered)
    ]
    waiting.sort(key=lambda each: each.inbox.timer.began_ms)
    requests = [*recorder.slow_requests(), *map(recorder.timed, waiting[:ROWS_MAX])]
    now_ms, now = node.runtime.now_ms(), node.command_stats.clock()
    running = [[now_ms, int(1000 * (now - task.since))] for task in node.script_control.running()]
    members = node.mode.view.nodes
    return {
        b"requests": [
            [
                call.time,
                call.amount,
                call.argv_for(session.permissions)[: None if has_arguments else 1],
                *((call.name, call.peer) if has_clients else (b"", REDACTED)),
                *rest,
            ]
            for call, *rest in filter(None, requests)
        ],
        b"sync-spans": node.runtime.sync_spans.items(),
        b"holder-spans": [
            [members[number].node_id.encode(), waits.spans.items()]
            for number, waits in node.runtime.holder_waits.items()
            if number in members
        ],
        b"script-spans": recorder.script_spans.items() + running,
        b"command-spans": recorder.command_spans.items(),
    }


def _blocked(session: ClientSession) -> Reply:
    """Return the database, the name and the number of blocked clients of the most awaited keys."""
    calls = Counter(
        (each.db, tuple(each.blocked.argv))
        for each in session.node.clients.values()
        if isinstance(each.blocked, BlockedClientCall) and each.blocked.argv
    )
    clients: Counter[tuple[int, bytes]] = Counter()
    for (db, argv), count in calls.most_common(20 * ROWS_MAX):
        keys = command_and_keys(list(argv))[1]
        for key in set(keys[:1] if argv[0].upper() in (b"BLMOVE", b"BRPOPLPUSH") else keys):
            if may_read(session.permissions, key):
                clients[db, key] += count
    return [[*name, count] for name, count in clients.most_common(ROWS_MAX)]
