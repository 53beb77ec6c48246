"""Commands that copy data: RESPKV.BACKUP (`respkv/tools/backup/DESIGN.md`), RESPKV.EXPORT and SYNC."""

import json
import weakref
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.base.errors import BadSyntax, CommandError
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.table import (
    ADMIN,
    ALLOW_BUSY,
    CONNECTION,
    DIVIDES,
    INTERNAL,
    LOADING,
    NO_ASYNC_LOADING,
    NO_MULTI,
    NOSCRIPT,
    READONLY,
    STALE,
    TABLE,
    Argv,
    command,
)
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import Collection
from respkv.data.keyspace.types.filter_defaults import FILTER_OPTIONS
from respkv.data.keyspace.types.hash import Hash
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.log.damage import LogDamaged
from respkv.data.wire.reply import OK, Reply
from respkv.replication.replica.execution.transaction import DeferredReply
from respkv.replication.replica.replica import Replica
from respkv.server.daemon.commands.cluster_replies import nodes_text
from respkv.server.daemon.rdb_transfer import send_rdb
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.dispatch import NO_REPLY
from respkv.server.node.backup.key_export import KeyExport
from respkv.server.node.backup.service import REPLY_BYTES
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.node.waiting import reasons

CONFIRM_SECONDS: Final = 0.5  # how long STATUS waits for the quorums
EXPORT_SECONDS: Final = 3.0  # how long SNAPSHOT waits for its file; the tool waits for 5
VIEW_IDLE_SECONDS_MAX: Final = 120  # a view keeps compaction from deleting files
HOLDS_MAX: Final = 64
_FLAGS: Final = CONNECTION | INTERNAL | ADMIN | NO_MULTI | NOSCRIPT
_NEEDS_ALL_KEYS: Final = (
    b"NOPERM a backup holds all data, so its user must be able to read all keys"
)
_NO_REPLICAS: Final = (
    b"ERR a Redis replica cannot follow this server: write an RDB file with respkv export, or add "
    b"a respkv node with cluster-join"
)
_EXPORTING: Final = b"EXPORTING the node is still writing the snapshot: raise --timeout"
_SYNC_FLAGS: Final = CONNECTION | ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI


@command(
    arity=-1, flags=CONNECTION | ADMIN | NOSCRIPT | LOADING | STALE | ALLOW_BUSY, group="server"
)
def replconf(session: ClientSession, argv: Argv) -> Reply:
    """Accept the options of `redis-cli --rdb` and `--functions-rdb`."""
    if len(argv) % 2 == 0:
        raise BadSyntax
    words = [word.lower() for word in argv]
    for option in zip(words[1::2], words[2::2], strict=True):
        if option == (b"rdb-only", b"1"):
            session.rdb_content = session.rdb_content or "keys"
        elif option == (b"rdb-filter-only", b"functions"):
            session.rdb_content = "functions"
        elif option[0] not in (b"capa", b"version"):
            raise CommandError(_NO_REPLICAS)
    return OK


@command(arity=1, flags=_SYNC_FLAGS | DIVIDES, group="server")
def sync(session: ClientSession, argv: Argv) -> Any:
    """Send an RDB file to a client that has asked for no replication stream."""
    node = session.node
    # `redis-cli --cluster backup` announces nothing. Unlike a replica, it has sent CLUSTER NODES.
    is_cluster_tool = isinstance(node.router, ClusterRouter) and node.router.has_sent_map(session)
    if not (session.rdb_content or is_cluster_tool):
        raise CommandError(_NO_REPLICAS)
    _check_reads_all_keys(session)
    if node.backups.is_sending_rdb:
        raise CommandError(b"TRYAGAIN another client is receiving an RDB file")
    node.backups.is_sending_rdb = True
    node.process.spawn(send_rdb(session))
    return session.inbox.begin_wait(reasons.COMMAND)


@command(arity=-3, flags=_SYNC_FLAGS, group="server")
def psync(session: ClientSession, argv: Argv) -> Reply:
    """Refuse PSYNC: the log is not a replication stream; see `respkv/tools/migration/DESIGN.md`."""
    raise CommandError(_NO_REPLICAS)


def _check_reads_all_keys(session: ClientSession) -> None:
    user = session.permissions
    if user and not any([each.reads_all_keys() for each in (user.root, *user.selectors)]):
        raise CommandError(_NEEDS_ALL_KEYS)


@command(name="RESPKV.EXPORT", arity=-2, flags=_FLAGS, group="server", keys=(1, 1, 1),
         access="RO access")  # fmt: skip
def export(session: ClientSession, argv: Argv) -> Any:
    """With `key name`, open a view; with `key`, read on. See `respkv/tools/migration/DESIGN.md`."""
    _check_reads_all_keys(session)
    if len(argv) > 3:
        raise BadSyntax
    opened, session.export = session.export, None
    if len(argv) == 3:
        read = TABLE[b"RESPKV.EXPORT"].with_handler(partial(_open_export, session))
        read.flags = READONLY | INTERNAL
        session.node.router.submit_read(session, read, [argv])
        return NO_REPLY
    if not isinstance(opened, KeyExport):
        raise CommandError(b"TRYAGAIN this connection has no open export")
    try:
        part = opened.next_part()
    except OSError as error:
        raise _failure(error) from None
    session.export = opened if part else None
    return part


def _open_export(session: ClientSession, keyspace: Keyspace, argv: Argv) -> Reply:
    """Reply with the type, the length or -1 if fields may expire, and the deadline or 0."""
    value = keyspace.peek(argv[1])
    if not isinstance(value, Collection | Stream):
        return None
    opened = KeyExport(value, argv[2], keyspace.now_ms, keyspace.clock_offset_ms)
    deadline_ms = keyspace.deadline(argv[1])
    reply = [
        value.type_name.encode(),
        -1 if isinstance(value, Hash) and value.deadlines is not None else len(value),
        0 if deadline_ms is None else keyspace.to_unix_ms(deadline_ms),
    ]

    def adopt() -> Reply:
        session.export = opened
        _close_when_unused(session, weakref.ref(opened))
        return reply

    # In a speculation, the view may have writes that are never committed.
    return adopt() if keyspace.context.effects is None else DeferredReply(adopt)


def _close_when_unused(session: ClientSession, reference: Callable[[], KeyExport | None]) -> None:
    opened = reference()
    if opened is None or opened is not session.export:
        return
    opened.idle_seconds += 1
    if session.id in session.node.clients and opened.idle_seconds <= VIEW_IDLE_SECONDS_MAX:
        session.node.call_later(1.0, partial(_close_when_unused, session, reference))
    else:
        session.export = None


@command(name="RESPKV.BACKUP", arity=-2, flags=_FLAGS | DIVIDES, group="server")
def backup(session: ClientSession, argv: Argv) -> Any:
    """Run a subcommand: STATUS, BASE, SNAPSHOT, ENTRIES, HOLD, STORED or RELEASE."""
    _check_reads_all_keys(session)
    handler = _SUBCOMMANDS.get(argv[1].upper())
    if handler is None:
        raise BadSyntax
    try:
        return handler(session, argv[2:])
    except (LogDamaged, OSError) as error:
        raise _failure(error) from None


def _failure(error: Exception) -> CommandError:
    return CommandError(f"ERR {error}".encode(errors="replace"))


def _numbers(words: Argv, count: int) -> list[int]:
    numbers = list(map(parse_int64, words))
    if len(numbers) != count or min(numbers, default=0) < 0:
        raise BadSyntax
    return numbers


def _status(session: ClientSession, words: Argv) -> Any:
    """STATUS [SPLITS]: describe the deployment and the local replicas, as JSON."""
    if [word.upper() for word in words] not in ([], [b"SPLITS"]):
        raise BadSyntax
    request = StatusRequest(session, deployment_ids(session))
    request.start()
    return request.wait


def deployment_ids(session: ClientSession) -> list[str]:
    """Return the deployment's ids; a server that has grown into a cluster has two."""
    cluster, backups = session.node.coordinator, session.node.backups
    if cluster is None:
        return [backups.server_id()]
    return [cluster.initial_cluster.cluster_id, *filter(None, [backups.state.server_id])]


class StatusRequest:
    """Answers STATUS once each replica that can has confirmed its state with a linearizable read.

    A confirmed replica has applied every write that was acknowledged before the request arrived. Its
    `complete_ms` is the log time of that arrival.
    """

    def __init__(self, session: ClientSession, ids: list[str]) -> None:
        self._session = session
        self._ids = ids
        self._began_ms = session.node.runtime.monotonic_ms()
        self._confirmed: dict[int, dict[str, int]] = {}  # by partition
        self._unanswered: set[int] = set()
        self._has_replied = False
        self.wait = session.inbox.begin_wait(reasons.COMMAND)

    def start(self) -> None:
        """Submit the reads."""
        node = self._session.node
        able = [
            replica
            for replica in node.replicas()
            if replica.serving or (replica.routing.forwards_writes and replica.follows)
        ]
        self._unanswered = {replica.partition for replica in able}
        node.call_later(CONFIRM_SECONDS if able else 0, self._reply)
        for replica in able:
            clock = replica.log_clock
            time_ms = clock.now_ms() if clock.is_usable() else replica.keyspace.now_ms
            answered = partial(self._answered, replica, time_ms)
            reader = InternalClient(0, answered, partial(answered, None))
            replica.submit_empty_read(reader)

    def _answered(self, replica: Replica, time_ms: int, reply: Reply) -> None:
        if reply == OK:
            self._confirmed[replica.partition] = self._describe(replica) | {"complete_ms": time_ms}
        self._unanswered.discard(replica.partition)
        if not self._unanswered:
            self._session.node.call_soon(self._reply)

    def _reply(self) -> None:
        if self._has_replied:
            return
        self._has_replied = True
        session, node = self._session, self._session.node
        cluster = node.cluster
        layout = node.mode.view.layout
        count = max([layout.count, *[each.keyspace.split.partitions for each in node.replicas()]])
        databases, wanted = node.config["databases"], count
        if node.coordinator is not None and node.in_cluster_mode:
            # The log may begin in replicated mode.
            databases = node.coordinator.initial_cluster.databases or databases
            wanted = node.coordinator.topology.wanted_partitions
        status = {
            "ids": self._ids,
            "mode": "cluster"
            if node.in_cluster_mode
            else "replicated"
            if cluster
            else "standalone",
            "partitions": count,
            "initial_partitions": layout.initial,
            "is_splitting": wanted > count,
            "databases": databases,
            "module_options": {name: node.config[name] for name in FILTER_OPTIONS},
            "has_password": node.users.requires_password,
            "nodes": nodes_text(cluster, session.endpoint) if cluster else "",
            "waited_ms": node.runtime.monotonic_ms() - self._began_ms,
            "replicas": [
                self._confirmed.get(replica.partition) or self._describe(replica)
                for replica in node.replicas()
                if not replica.state.needs_snapshot
            ],
        }
        node.router.answer(session, json.dumps(status).encode())
        self.wait.end()

    def _describe(self, replica: Replica) -> dict[str, int]:
        return {
            "partition": replica.partition,
            "snapshot_index": replica.snapshot_index,
            "applied_index": replica.applied_index,
            "applied_term": replica.applied_term,
            "semantics": replica.raft.semantics,
        }


def _base(session: ClientSession, words: Argv) -> Reply:
    """BASE name partition: choose the state that a backup downloads; see `begin_base`."""
    (partition,) = _numbers(words[1:], 1)
    return [*session.node.backups.begin_base(partition, words[0].decode(errors="replace"))]


def _snapshot(session: ClientSession, words: Argv) -> Any:
    """SNAPSHOT partition index offset: a piece of a snapshot file, or nil if the state is gone."""
    partition, index, offset = _numbers(words, 3)
    node = session.node
    transfer = node.backups.transfer(partition, index)
    if transfer is None:
        return None
    if not transfer.is_exporting:
        return transfer.read_at(offset, REPLY_BYTES)
    request = object()

    def answer() -> None:
        if transfer.when_exported.pop(request, None) is None:
            return
        reply: Reply = CommandError(_EXPORTING)
        if not transfer.is_exporting:
            try:
                reply = transfer.read_at(offset, REPLY_BYTES)
            except OSError as error:
                reply = _failure(error)
        session.finish(wait, reply)

    wait = session.inbox.begin_wait(reasons.COMMAND)
    transfer.when_exported[request] = answer
    node.call_later(EXPORT_SECONDS, answer)
    return wait


def _entries(session: ClientSession, words: Argv) -> Reply:
    """ENTRIES partition index: a block with the next entries, or nil if they are gone."""
    partition, index = _numbers(words, 2)
    backups = session.node.backups
    replica = backups.replica(partition)
    if replica is None or replica.applied_index <= index or replica.awaits_record:
        raise CommandError(b"TRYAGAIN this node has not applied these entries")
    return backups.block_after(replica, index)


def _hold(session: ClientSession, words: Argv) -> Reply:
    """HOLD name seconds [partition index ...]: keep the entries after these indexes."""
    if not words or len(words) % 2:
        raise BadSyntax
    name, backups = words[0].decode(errors="replace"), session.node.backups
    seconds, *pairs = _numbers(words[1:], len(words) - 1)
    if pairs and name not in backups.state.holds and len(backups.state.holds) >= HOLDS_MAX:
        raise CommandError(b"ERR too many backups hold the log: run respkv backup release")
    backups.hold(name, dict(zip(pairs[::2], pairs[1::2], strict=True)), seconds)
    return OK


def _stored(session: ClientSession, words: Argv) -> Reply:
    """STORED time is-following gap-time: a backup is complete up to this Unix time, in ms."""
    time_ms, is_following, gap_ms = _numbers(words, 3)
    state = session.node.backups.state
    state.stored_ms = time_ms
    if is_following:
        state.followed_ms, state.gap_ms = time_ms, gap_ms or state.gap_ms
    return OK


def _release(session: ClientSession, words: Argv) -> Reply:
    """RELEASE: drop all holds, and forget the times of backups."""
    _numbers(words, 0)
    session.node.backups.release()
    return OK


_SUBCOMMANDS: Final[dict[bytes, Callable[[ClientSession, Argv], Any]]] = {
    b"STATUS": _status,
    b"BASE": _base,
    b"SNAPSHOT": _snapshot,
    b"ENTRIES": _entries,
    b"HOLD": _hold,
    b"STORED": _stored,
    b"RELEASE": _release,
}
