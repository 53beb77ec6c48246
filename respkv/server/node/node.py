"""Server state shared by connections and commands: configuration, clients, counters, services."""

import logging
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from typing import Final

from librt.strings import BytesWriter

from respkv.base.config import BufferLimit, Config
from respkv.base.config.tokenizer import to_bytes
from respkv.base.errors import CommandError, RelayedError
from respkv.data.acl.commands import upgrade_error
from respkv.data.commands.table import (
    Command,
    fast_handlers,
    names_by_handler,
)
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.command_stats import CommandStats
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import Change, KeyStats, NodeEnvironment
from respkv.data.keyspace.lru_lfu import AccessTracker
from respkv.data.scripts.cache import ScriptCache
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.replication.replica.client import Client
from respkv.replication.replica.cluster_time import ClusterTime
from respkv.replication.replica.core.base import internal_command
from respkv.replication.replica.maxmemory import MemoryGuard
from respkv.replication.replica.outages import LATE_MS
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.server.network.descriptors import TOO_MANY_CLIENTS, DescriptorBudget
from respkv.server.network.peer.fault_hook import FaultHook
from respkv.server.node.acl.access_control import AccessControl
from respkv.server.node.acl.conditional import ConditionalCommands
from respkv.server.node.admission.connections import ConnectionGroups
from respkv.server.node.admission.queue import AdmissionQueue
from respkv.server.node.backup.service import BackupService
from respkv.server.node.clients.client_filters import ClientFilters
from respkv.server.node.clients.gaps import Gaps
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.clients.library_warnings import LibraryWarnings
from respkv.server.node.clients.login import LOGIN_ENDED
from respkv.server.node.clients.memory import ClientMemory
from respkv.server.node.clients.pause import Pause, Pauses
from respkv.server.node.clients.room_queue import RoomQueues
from respkv.server.node.clients.script_calls import ScriptCalls
from respkv.server.node.clients.session import Session
from respkv.server.node.clients.stalls import Stalls
from respkv.server.node.clients.streamed_replies import StreamedReplyScheduler
from respkv.server.node.clients.totals import ClientTotals
from respkv.server.node.clients.tracking import TrackingTable
from respkv.server.node.clients.undo_pause import UndoPause
from respkv.server.node.clients.wait import ReplicationWaits
from respkv.server.node.clients.wait_aof import FsyncChecks
from respkv.server.node.cluster_service import ClusterService, Coordinator
from respkv.server.node.host.certificates import Certificates
from respkv.server.node.host.loading_progress import LoadingProgress
from respkv.server.node.host.memory_limit import MemoryLimit
from respkv.server.node.mode import Mode
from respkv.server.node.process_service import ProcessService
from respkv.server.node.routing.keyless_scripts import KeylessScripts
from respkv.server.node.routing.reply_order import PartitionClient
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.node.script_control import ScriptControl
from respkv.server.node.search_service import SearchService
from respkv.server.node.shared_settings import SharedSettings
from respkv.server.node.stats.counters import NodeStats
from respkv.server.node.stats.monitor import Monitors
from respkv.server.node.stats.readiness import Readiness
from respkv.server.node.stats.slowlog import SlowCommandRecorder
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.drain import Drain
from respkv.server.node.waiting.inbox import ReadyList
from respkv.server.pubsub.broker import Notifier, PubSub
from respkv.server.pubsub.keyspace_notifications import Notifications
from respkv.server.runtime.alarms import Alarms
from respkv.server.runtime.checkpoint_scheduler import CheckpointScheduler
from respkv.server.runtime.loop import Loop, Timer
from respkv.server.runtime.node_runtime import NodeRuntime

logger = logging.getLogger("respkv")

BROWSER_WARNING_MS: Final = 60_000
_LIMIT_WARNING: Final = "closed the client %s, which exceeded %s%s"
LIMIT_WARNING_MS: Final = 10_000
PROTECTED_MODE_ERROR: Final = (
    b"DENIED Redis is running in protected mode because protected mode is enabled and no password "
    b"is set for the default user. In this mode connections are only accepted from the loopback "
    b"interface. If you want to connect from external computers, set a password (requirepass), "
    b"bind to loopback only, or turn protected mode off (protected-mode no) if you know that "
    b"nobody else can reach this port."
)
DEBUG_REFUSED_ERROR: Final = (
    b'ERR DEBUG command not allowed. If the enable-debug-command option is set to "local", you can '
    b"run it from a local connection, otherwise you need to set this option in the configuration "
    b"file, and then restart the server."
)


class Node:
    """The state of one server, which command handlers reach as `session.node`.

    `process` has the operations that need the operating system, and `mode` those that depend on
    whether the node has peers.
    """

    # Set by `LifeCycle`, because they need the node.
    search: SearchService
    mode: Mode
    # `enter` copies these from the mode: compiled code would look them up there by name.
    replica: Replica
    router: Replica | ClusterRouter
    has_peers: bool  # False only in standalone mode; a member may be the only one

    def __init__(
        self,
        config: Config,
        process: ProcessService,
        loop: Loop,
        runtime: NodeRuntime,
        run_id: str,
        clock: Callable[[], float],
        memory_limit: MemoryLimit,
    ) -> None:
        """`run_id` identifies this process. `clock` returns seconds, and times commands."""
        self.config = config
        self.process = process
        self.runtime = runtime
        self.cluster_time = ClusterTime(runtime)
        self._access_settings = ("", 0, 0)
        self.on_new_tracker: Callable[[], None] | None = None  # see `ReadReports`
        self.sweeps = True
        self.started = self.turn_time = runtime.now_ms() / 1000
        self.loading = True
        self.guarded = True  # commands must take the checked path; see `update_guard`
        self.throttles_indexed = False  # writers wait for indexing to catch up
        self.run_id = run_id
        self.clients: dict[int, Session] = {}
        self.client_totals = ClientTotals(self.clients)
        self.stats = NodeStats()
        self.short_replies = BytesWriter()  # empty, except within `Output.reply_all`
        self.stats_reset_ms = runtime.monotonic_ms()
        self.client_memory = ClientMemory(self.clients, memory_limit.has_free, self._count_eviction)
        self.loaded_keys = 0  # at startup
        self.cache_advice_bytes = 0  # a `cache-memory` to try; see `cache_watch.py`
        self.write_refusal = b""  # the error for writes while the disk or the WAL is full
        self.progress: LoadingProgress | None = None
        self.recovered_index = 0
        self._browser_warning_ms = 0
        self._limits_logged_ms: dict[str, int] = {}  # see `log_limit`
        self.client_ids: Iterator[int] = count(1)
        self._closing_when_answered: dict[int, Session] = {}  # by client id
        self.loop = loop
        self.alarms = Alarms()
        self.library_warnings = LibraryWarnings(
            config, self.hides_role, self.clients, runtime.monotonic_ms, self._call_peers
        )
        self.readiness = Readiness(self.alarms, self._indexing_progress)
        self.fault_hook = FaultHook()
        self.pubsub = PubSub(lambda: self.mode)
        self.scripts = ScriptCache(runtime.now_ms)
        self.certificates = Certificates(config)
        self.command_stats = CommandStats(
            names_by_handler() | self.scripts.handlers, clock, fast_handlers()
        )
        self.environment = NodeEnvironment(self.command_stats, self)
        self.slow_calls = SlowCommandRecorder(config, runtime, self.command_stats)
        self.monitors = Monitors(loop, runtime.monotonic_ms, self._is_idle, self._monitors_changed)
        self.pause = Pause(reasons.PAUSE, loop, runtime.monotonic_ms, self._pause_changed)
        self.pauses = Pauses(self.pause, loop, runtime.monotonic_ms)
        self.ready = ReadyList(loop, runtime)
        self.room_queues = RoomQueues()
        self.tracks_idle_times = False
        self.environment.track_idle_times = self.track_idle_times
        self.undo_pause = UndoPause(runtime)
        runtime.on_undo = self.undo_pause.add
        self.stalls = Stalls(runtime, self.clients)
        self.polling_hosts: Callable[[], set[str]] = lambda: set()  # see SentinelPort
        self.replication_waits = ReplicationWaits(
            loop,
            self.clients,
            self._written_indexes,
            self._count_acks,
            self._ask_for_acks,
            self._answer,
        )
        self.fsync_checks = FsyncChecks(
            runtime, loop, self.replicas, self._reachable_peers, self._call_peers
        )
        self.notifications = Notifications(self.pubsub, self._notifies_for)
        self.tracking = TrackingTable(
            config,
            runtime,
            self.clients,
            self.replicas,
            self._push_in_order,
            self.notifications,
        )
        self.gaps = Gaps(
            config, self.clients, self.pubsub, self.tracking, self.notifications, self.call_soon
        )
        self.settings = SharedSettings(
            config, self.replicas, process.persist_settings, self._settings_changed
        )
        self.users = AccessControl(
            config,
            self.settings,
            self.clients,
            self.replicas,
            loop,
            runtime.now_ms,
            self._confirm_acl,
            self.change_users,
            self.semantics_in_use,
            process.persist_users,
            self._end_login,
            self._acl_in_effect_changed,
        )
        self.conditional = ConditionalCommands(self.clients, loop, runtime, self.drain)
        self._barrier_command = internal_command(b"RESPKV.USERS").with_handler(_read_nothing)
        self.script_calls = ScriptCalls(self)
        keyless = KeylessScripts(
            runtime,
            self.cluster_time,
            self.environment,
            self._answer,
            self._call_in_order,
            self.libraries,
            lambda: self.users.rules,
        )
        self.script_control = ScriptControl(runtime, self.replicas, keyless)
        self.long_replies = StreamedReplyScheduler(runtime)
        self.memory_limit, memory_limit.replicas = memory_limit, self.replicas
        self.memory = MemoryGuard(self.replicas, runtime.rng, runtime)
        self.admission = AdmissionQueue(
            runtime, self.replicas, self.memory, self.command_stats, self.ready, self._is_paused
        )
        self.descriptors = DescriptorBudget(self._count_refusal)
        self.descriptors.sessions.append(self.clients)
        self.connection_groups = ConnectionGroups(
            runtime, self.admission, self.stalls, self.replicas, self.command_stats, self.clients
        )
        runtime.on_behind, runtime.check_stall = self.admission.note_behind, self.check_stall
        self.backups = BackupService(config, runtime, self.replicas, self.snapshot_managers)
        self.checkpoints = CheckpointScheduler(config, runtime, self.snapshot_managers)
        runtime.notifier = Notifier(
            self.pubsub, self._keys_changed, self.gaps.changes_missed, self.messages_lost
        )
        runtime.send_messages, runtime.on_end_of_turn = self._send_messages, self._end_turn

    def enter(self, mode: Mode) -> None:
        """Change the mode. Nothing else assigns it or one of its parts."""
        self.mode, self.replica, self.router = mode, mode.replica, mode.router
        self.has_peers = mode.cluster is not None

    @property
    def cluster(self) -> ClusterService | None:
        """What the node knows of its peers, or None in standalone mode."""
        return self.mode.cluster

    @property
    def coordinator(self) -> Coordinator | None:
        """None in standalone mode, and until a member's replicas have started."""
        return self.mode.coordinator

    @property
    def in_cluster_mode(self) -> bool:
        """Whether the node is in cluster mode, or will be once its replicas have started."""
        return bool(self.config["cluster-enabled"])

    @property
    def in_replicated_mode(self) -> bool:
        """Whether the node is in replicated mode, or will be once its replicas have started."""
        return self.has_peers and not self.in_cluster_mode

    @property
    def reads_followers_by_default(self) -> bool:
        """Whether a connection may read stale data without READONLY."""
        return bool(self.config["replica-reads"]) and not self.in_cluster_mode

    def replicas(self) -> list[Replica]:
        """Return the local data replicas."""
        return self.mode.replicas()

    def reported_replicas(self) -> list[Replica]:
        """Return the replicas whose keys INFO counts: in cluster mode, only the leaders."""
        return [each for each in self.replicas() if each.leads or not self.in_cluster_mode]

    def has_sentinel(self) -> bool:
        """Return whether any member serves Sentinel clients, as far as this node knows."""
        cluster = self.cluster
        ports = [] if cluster is None else map(cluster.sentinel_port, cluster.view.nodes)
        return bool(self.config["sentinel-port"]) or any(ports)

    def hides_role(self) -> bool:
        """Return whether the node presents itself as a lone master, whether it leads or follows."""
        role: str = self.config["report-role"]
        is_master = not self.has_sentinel() if role == "auto" else role == "master"
        return is_master and not self.in_cluster_mode

    def key_count(self) -> int:
        """Return the number of keys in all local replicas."""
        return sum([keys for each in self.replicas() for _, keys, *_ in each.committed_sizes])

    def snapshot_managers(self) -> list[SnapshotManager]:
        """Return the snapshot manager of each local replica."""
        return self.mode.snapshot_managers()

    def _indexing_progress(self) -> str:
        return self.search.startup_progress()

    def _send_messages(self) -> None:
        if self.has_peers and not self.runtime.has_failed:
            self.mode.send_messages()

    def _end_turn(self) -> None:
        if self.has_peers:
            self.mode.end_turn()
        if self.memory.limit_bytes:
            self.memory.end_turn()
            if self.memory.is_behind:
                self.admission.activate()
        if self.room_queues.by_replica:
            self.room_queues.advance(False)
            self.ready.run()
        self.admission.burst_bytes = 0
        if self.admission.is_active:
            self.admission.advance()

    def _is_paused(self) -> bool:
        return self.pauses.is_active

    def _reachable_peers(self) -> list[int]:
        return self.mode.view.reachable_peers()

    def _call_peers(
        self, peers: list[int], argv: Argv, done: Callable[[dict[int, Reply]], None]
    ) -> None:
        self.mode.call_peers(peers, argv, done)

    # --- services for keyspaces: `NodeServices` ----------------------------------------------

    def users_changed(self) -> None:
        self.users.changed()

    def child_backing(self, partition: int) -> Backing | None:
        return self.mode.child_backing(partition)

    def indexer_of(self, keyspace: Keyspace) -> object:
        return self.search.indexer_of(keyspace)

    def run_for_script(self, command: Command, keyspace: Keyspace, argv: Argv) -> Reply:
        return self.script_calls.run(command, keyspace, argv)

    def script_denied(self, client_id: int, user: bytes, kind: int, target: bytes) -> None:
        self.users.log_script_denial(client_id, user, kind, target)

    def script_call_failed(self, error_line: bytes) -> None:
        self.stats.count_error(RelayedError(error_line))

    # --- services for connections ------------------------------------------------------------

    def next_client_id(self) -> int:
        """Return a new unique client id."""
        return next(self.client_ids)

    def accept_client(self, client: Session, is_local: bool) -> bytes:
        """Register a new connection and return b"", or return the error that refuses it."""
        self.stats.connections_received += 1
        if (
            len(self.clients) >= self.config["maxclients"]
            or not self.descriptors.has_room_for_session()
        ):
            self.stats.connections_rejected += 1
            limit = self.config["maxclients"]
            name = f"maxclients ({limit})" if len(self.clients) >= limit else "the open file limit"
            if self._may_log_limit(name):
                logger.warning(_LIMIT_WARNING, client.peer, name, self._busiest_host())
            return TOO_MANY_CLIENTS
        if self.protected_mode_refuses(is_local):
            if not self.config["cluster-secret"]:
                self.stats.connections_rejected += 1
                return PROTECTED_MODE_ERROR
            client.login.is_peer_only = True
            client.login.authenticated = client.inbox.parser.authenticated = False
        client.reads_followers = self.reads_followers_by_default
        self.clients[client.id] = client
        self.client_totals.add(client)
        self.users.assign_default_user(client)  # from now on, ACL changes apply to this client
        return b""

    def make_remote(self, client: Session) -> None:
        """Count a client as one of another host from now on.

        Raises:
            CommandError: protected mode refuses it, so it is closed after this reply.
        """
        client.socket.is_local = False
        if self.protected_mode_refuses(False):
            self.stats.connections_rejected += 1
            client.kill_after_reply(b"protected mode refuses it")
            raise CommandError(PROTECTED_MODE_ERROR)

    def _busiest_host(self) -> str:
        """Describe who holds the connections, because no tool can connect to ask."""
        hosts = Counter([each.host for each in self.clients.values()])
        for host, held in hosts.most_common(1):
            names = Counter([each.name for each in self.clients.values() if each.host == host])
            name, named = names.most_common(1)[0]
            return f"; {host} holds {held} connections, {named} of them with name={name.decode()}"
        return ""

    def _count_refusal(self) -> None:
        self.stats.connections_received += 1
        self.stats.connections_rejected += 1

    def protected_mode_refuses(self, is_local: bool) -> bool:
        """Return whether protected mode refuses a client. The rule holds for every port."""
        return not (is_local or self.users.requires_password or not self.config["protected-mode"])

    def warn_cross_protocol(self, client: Session) -> None:
        """Log that a client was closed for sending an HTTP request, at most once a minute."""
        now_ms = self.runtime.monotonic_ms()
        if now_ms >= self._browser_warning_ms:
            self._browser_warning_ms = now_ms + BROWSER_WARNING_MS
            logger.warning(
                "closed %s, which sent POST or Host: a web page may be making a browser send "
                "commands to this port. None of its later commands ran. This warning is logged at "
                "most once a minute",
                client.peer,
            )

    def log_limit(self, client: str, limit: str, level: int = logging.WARNING) -> None:
        """Log that a limit closes a client. Each limit is logged at most every ten seconds."""
        if self._may_log_limit(limit):
            logger.log(level, _LIMIT_WARNING, client, limit, "")

    def _may_log_limit(self, limit: str) -> bool:
        now_ms, logged = self.runtime.monotonic_ms(), self._limits_logged_ms
        if limit in logged and now_ms - logged[limit] < LIMIT_WARNING_MS:
            return False
        logged[limit] = now_ms
        return True

    def check_stall(self) -> None:
        """See `Stalls.check`. While a standalone server stalls, no write overtakes another."""
        if not self.has_peers:
            self.runtime.awake_ms = self.runtime.monotonic_ms()
        else:
            self.stalls.check(self.replicas)

    def end_blocking(self, client: Session) -> None:
        """Cancel the blocked call of a closed or half-closed client, so that it pops nothing."""
        self.router.client_closed(client)
        if client.blocked is not None:
            client.blocked.end(b"GONE")

    def forget(self, client: Session) -> None:
        """Remove a closed connection from every service of the node."""
        client.inbox.close()
        self.end_blocking(client)
        self.router.forget(client)
        self.tracking.forget(client)
        self.pubsub.forget(client)
        self.monitors.forget(client)
        self.replication_waits.forget(client)
        self._closing_when_answered.pop(client.id, None)
        if self.clients.pop(client.id, None) is not None:
            self.client_totals.remove(client)

    def current_client_totals(self) -> ClientTotals:
        """Return `client_totals`, with the buffers and watched keys counted as they are now."""
        self.client_totals.recount(self.runtime.current_client)
        return self.client_totals

    def update_guard(self) -> None:
        """Recompute `guarded`, which turns the dispatcher's fast path off."""
        self.guarded = self.loading or self.users.acl_unverified or len(self.monitors) > 0

    def drain(self, timeout_ms: int) -> Drain:
        """Begin to await all commands of this node that have left their inboxes."""
        waits = [client.inbox.wait for client in self.clients.values()]
        writes = [wait for wait in waits if wait is not None and wait.reason.writes]
        return Drain(self.runtime, self.replicas(), writes, timeout_ms)

    def _pause_changed(self) -> None:
        self.environment.is_paused = self.pause.active
        self.pauses.update()
        if self.memory.limit_bytes:
            self.runtime.request_end_of_turn()  # which resumes the eviction

    def _acl_in_effect_changed(self) -> None:
        self.update_guard()
        self.process.on_users_changed()

    def _settings_changed(self, has_new_password: bool) -> None:
        self.config_changed()
        if has_new_password:
            self.users.close_stale_logins()

    def _monitors_changed(self) -> None:
        self.environment.monitor_script = self.monitors.script if self.monitors else None
        self.update_guard()

    def client_filters(self, argv: Argv) -> ClientFilters:
        """Parse the filters of CLIENT LIST or KILL; raises CommandError if one is invalid."""
        return ClientFilters(argv, self.turn_time, self.config["databases"], self.users.names())

    def note_missed_kill(self, nodes: list[int], filters: ClientFilters) -> None:
        """If CLIENT KILL is for a whole user, have these nodes end its old logins on their return."""
        if self.coordinator is not None and filters.whole_user:
            self.coordinator.note_missed_kill(nodes, filters.whole_user)

    def check_debug(self, client: Session) -> None:
        """Check that the client may run DEBUG.

        Raises:
            CommandError: enable-debug-command does not allow DEBUG for this client.
        """
        allowed = self.config["enable-debug-command"]
        if allowed != "yes" and not (allowed == "local" and client.socket.is_local):
            raise CommandError(DEBUG_REFUSED_ERROR)

    def semantics_in_use(self) -> int:
        """Return the semantics that every member of the cluster is known to support."""
        return self.mode.view.semantics

    def _keys_changed(self, client: Client | None, changes: list[Change]) -> None:
        if not isinstance(client, PartitionClient):
            self.tracking.changed(client.id if isinstance(client, Session) else 0, changes)
            return
        writer = client.connection
        if writer.subscriptions is None or writer.held_pushes is not None:
            self.tracking.changed(writer.id, changes)
            return
        writer.hold_pushes()  # its events must not overtake the reply that the partition buffers
        self.tracking.changed(writer.id, changes)
        if events := writer.take_pushes():
            self._push_in_order(writer, events)

    def messages_lost(self) -> None:
        """Close the subscribers of all nodes: a write may commit without its messages."""
        self.gaps.messages_missed()
        self.mode.messages_lost()

    def _notifies_for(self, key: bytes) -> bool:
        """Return whether this node publishes a key's events. In cluster mode only leaders do."""
        return self.router.notifies_for(key)

    def _answer(self, client: Session, reply: Reply) -> None:
        self.router.answer(client, reply)

    def _is_idle(self, client: Session) -> bool:
        return self.router.is_idle(client)

    def _call_in_order(self, client: Session, call: Callable[[], None]) -> None:
        router = self.router
        if isinstance(router, ClusterRouter):
            router.call_in_order(client, call)
        else:
            call()

    def _push_in_order(self, client: Session, message: bytes) -> None:
        self.router.push_in_order(client, partial(client.push, message))

    def change_users(self, argv: Argv, client: Client) -> None:
        """Submit an ACL change for all partitions. The client receives OK or an error."""
        if error := upgrade_error(argv, self.semantics_in_use()):
            client.reply(CommandError(error))
        else:
            self.router.change_users(argv, client)

    def has_current_acl(self) -> bool:
        """Return whether the ACL in effect is known to be current, without asking other nodes."""
        replica = self.router.acl_replica()
        confirmed_version: int = self.users.confirmed_version
        return (
            replica is not None
            and replica.keyspace.users.version <= confirmed_version
            and replica.is_current()
        )

    def _confirm_acl(self, done: Callable[[bool], None]) -> None:
        if self.coordinator is None:
            self.confirm_users(done)
        else:
            self.coordinator.confirm_acl(done)

    def read_nothing(self, reader: InternalClient) -> None:
        """Answer OK after a linearizable read, or else with the error that any read would get."""
        if self.loading:  # no replica can serve the read yet
            reader.reply(CommandError(self.readiness.loading_error))
        else:
            self.router.read_any(self._barrier_command, [b"RESPKV.USERS", b"", b""], reader)

    def confirm_users(self, done: Callable[[bool], None]) -> None:
        """Run a linearizable read as a barrier, so that the local ACL is current afterwards.

        `done` receives True once a local replica has applied everything that was committed before
        this call, and False if no leader confirmed the read.
        """
        reader = InternalClient(
            0, lambda reply: done(not isinstance(reply, CommandError)), lambda: done(False)
        )
        self.read_nothing(reader)

    def _written_indexes(self, client: Session) -> dict[int, int]:
        return self.router.written_indexes(client)

    def _count_acks(self, client: Session) -> tuple[int, bool]:
        """Return how many peers have all the client's writes, and whether the count can grow."""
        if not self.has_peers:
            return 0, True
        if self.router.written_indexes(client):
            return self.router.acknowledging_replicas(client)
        view = self.mode.view  # it wrote nothing: count the peers that could hold a replica
        peers = sum([node.up for number, node in view.nodes.items() if number != view.own_number])
        return min(view.replication_factor - 1, peers) if self.in_cluster_mode else peers, True

    def _ask_for_acks(self) -> bool:
        return isinstance(self.router, Replica) and self.router.request_replication_progress()

    def count_rejected(self, command: Command | None) -> None:
        """Count a command that was refused before it ran. None stands for an unknown command."""
        if command is not None:
            self.command_stats.reject(command.display_name)

    def config_changed(self) -> None:
        """Apply the configuration, and cache the options that hot paths read."""
        config = self.config
        limits = config["client-output-buffer-limit"]
        self.output_limit: BufferLimit = limits["normal"]
        self.subscriber_limit: BufferLimit = limits["pubsub"]
        self.limits_output: bool = self.output_limit.hard > 0
        self.input_limit_bytes: int = config["client-query-buffer-limit"]
        self.bulk_bytes_max: int = config["proto-max-bulk-len"]
        failover_ms = config["cluster-hold-ms"] + 2 * config["cluster-election-timeout-ms"]
        self.runtime.late_ms = max(LATE_MS, failover_ms)
        self.runtime.delayed_ms = config["late-write-ms"] or 1 << 60
        self.slow_calls.config_changed()
        larger = config["commandlog-request-larger-than"]
        self.large_request_bytes: int = larger if larger >= 0 else 1 << 60
        if self.notifications.configure(config["notify-keyspace-events"]):
            self.tracking.update_watching()
        self.environment.configure(config.__getitem__)
        self.tracking.fit(self.memory_limit.tracking_bytes_max())
        self._apply_memory_config()
        for replica in self.replicas():
            self._configure(replica)
        self.process.on_config_changed()
        self.update_client_budget()

    def update_client_budget(self) -> None:
        """Follow `maxmemory-clients`, and the limits that it may be a share of."""
        limit = self.memory_limit
        self.environment.memory_budget = limit if limit.limit_bytes else None
        config, name, memory = self.config, "maxmemory-clients", self.client_memory
        is_set = config[name] != "0" or name in config.given or name in config.set_at_run_time
        option = config[name] if is_set or name.encode() in self.settings.state.values else None
        before = memory.limit_bytes
        memory.configure(option, config["maxmemory"], limit.share_bytes())
        if memory.limit_bytes != before and self.clients:
            self.call_soon(memory.enforce)

    def _count_eviction(self) -> None:
        self.stats.evicted_clients += 1

    def _configure(self, replica: Replica) -> None:
        """Apply the options that CONFIG SET may change to a replica."""
        config = self.config
        replica.hold_ms = config["cluster-hold-ms"]
        redelivered = "" if self.in_cluster_mode else config["redeliver-keys"]
        replica.confirmations.configure(to_bytes(redelivered).split())
        replica.busy_after_ms = config["busy-reply-threshold"]
        replica.raft.set_election_timeout(-(-config["cluster-election-timeout-ms"] // TICK_MS))

    def _apply_memory_config(self) -> None:
        config = self.config
        self._choose_tracker()
        self.memory.limit(
            config["maxmemory"], config["maxmemory-policy"], config["maxmemory-samples"]
        )

    def track_idle_times(self) -> None:
        """Track every access from now on, for OBJECT IDLETIME. The peers follow."""
        if not self.tracks_idle_times:
            self.tracks_idle_times = True
            self._choose_tracker()

    def _choose_tracker(self) -> None:
        config = self.config
        kind = config["maxmemory-policy"].rpartition("-")[2]
        if kind != "lfu":
            kind = "lru" if kind == "lru" or self.tracks_idle_times else ""
        settings = (kind, config["lfu-log-factor"], config["lfu-decay-time"])
        if settings != self._access_settings:
            self._access_settings = settings
            tracker = None
            if kind:
                tracker = AccessTracker(kind == "lfu", *settings[1:], self.runtime.now_ms())
            self.environment.access_tracker = tracker
            for replica in self.replicas():
                replica.keyspace.track_accesses(tracker)
        if self.on_new_tracker is not None:
            self.on_new_tracker()

    def adopt(self, replica: Replica) -> None:
        """Give a new replica this node's options and statistics."""
        replica.sweeps = self.sweeps
        replica.on_writes_doubted = self.replication_waits.doubt_writes
        replica.log_clock.cluster_time = self.cluster_time
        self._configure(replica)
        replica.keyspace.attach(self.environment)

    def is_ahead(self) -> bool:
        """Return whether a local keyspace holds uncommitted writes of a speculative execution."""
        return any([replica.is_ahead for replica in self.replicas()])

    def keyspaces_replaced(self) -> int:
        """Return a counter that changes whenever a local replica replaces its keyspace."""
        return sum([replica.keyspaces_replaced for replica in self.replicas()])

    def libraries(self) -> Libraries:
        """Return the newest committed function libraries of any local replica."""
        found = [replica.committed_libraries for replica in self.replicas()]
        return max(found, key=lambda libraries: libraries.version, default=Libraries())

    def call_soon(self, call: Callable[[], None]) -> None:
        """Schedule a callback to run after this turn's replies have been sent."""
        self.loop.call_soon(call)

    def call_later(self, seconds: float, call: Callable[[], None]) -> Timer:
        """Schedule a callback to run after `seconds`."""
        return self.loop.call_later(seconds, call)

    def close_soon(self, client: Session) -> None:
        """Unregister another connection now, and close it after this turn."""
        self.forget(client)
        self.loop.call_soon(client.close_now)

    def _end_login(self, client: Session) -> None:
        client.mark_killed(LOGIN_ENDED)
        self.close_soon(client)

    def close_when_answered(self, client: Session) -> None:
        """Close a connection once its outstanding commands have been answered."""
        self._closing_when_answered[client.id] = client

    def close_answered(self) -> None:
        """Close the connections passed to `close_when_answered` that have all their replies."""
        for client in list(self._closing_when_answered.values()):
            self.close_if_answered(client)

    def close_if_answered(self, client: Session) -> None:
        """Do what `close_answered` does, for one connection."""
        if client.id in self._closing_when_answered and client.is_answered:
            del self._closing_when_answered[client.id]
            client.close_now()

    def reset_statistics(self) -> None:
        """Reset the counters, for CONFIG RESETSTAT."""
        self.alarms.acknowledge()
        self.command_stats.reset()
        self.stats = NodeStats(self.stats.unknown_outcomes)
        self.stats_reset_ms = self.runtime.monotonic_ms()
        self._limits_logged_ms.clear()
        self.scripts.evicted = 0
        for hour in self.environment.cross_slot:
            hour.clear()
        self.users.log.denials.clear()
        for replica in self.replicas():
            replica.keyspace.local.stats = KeyStats()
            replica.keyspace.local.lazy_free.freed = 0
        budget, volume = self.runtime.storage.budget, self.runtime.storage.volume
        budget.hits = budget.misses = 0
        volume.written_bytes = volume.compactions = volume.compacted_bytes = 0


def _read_nothing(_: object, argv: Argv) -> Reply:
    return OK
