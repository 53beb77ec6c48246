"""Assembles a node, and starts, ticks and stops it. The server and the simulator both run this."""

import contextlib
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Final, NamedTuple

import respkv.server.daemon.commands  # noqa: F401 - registers the command handlers
from respkv.base.config import Config
from respkv.base.steps import Steps, Waits
from respkv.data.budget.resident import HostMemory
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.log.apply_marks import ApplyMarks
from respkv.data.log.damage import LogDamaged, MemberDamaged
from respkv.data.log.directory import syncing_files
from respkv.data.log.files import FileSystem, join, replace_file
from respkv.data.log.script_mark import IN_SERVER, ScriptMark
from respkv.data.log.spares import Spares, is_disk_full
from respkv.data.log.wal import SEGMENT_BYTES, Wal
from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.storage import Address
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.replication.consensus.raft import Raft
from respkv.replication.replica.core.base import ReplicaParts
from respkv.replication.replica.legacy.script_marks import ScriptMarks
from respkv.replication.replica.log_writer import LogWriter
from respkv.replication.replica.node_storage import NodeStorage
from respkv.replication.replica.recovery import recovering_replica
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.hooks import ChildExport
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.replication.replica.snapshots.threshold import log_limit
from respkv.server.daemon.apply_watch import ApplyWatch
from respkv.server.daemon.damage_watch import DamageWatch
from respkv.server.daemon.delivery_watch import DeliveryWatch
from respkv.server.daemon.disk_space import DiskSpace
from respkv.server.daemon.disk_watch import DiskWatch
from respkv.server.daemon.info.stats import take_sample
from respkv.server.daemon.search.saved_indexes import SavedIndexes
from respkv.server.daemon.search.scheduler import SearchScheduler
from respkv.server.frontend.draining import (
    ClosingClients,
    awaits_save,
    take_no_commands,
)
from respkv.server.frontend.timeouts import close_due
from respkv.server.member.coordination.coordinator import ClusterCoordinator
from respkv.server.member.membership.discovery import Discovery
from respkv.server.member.membership.gossip import Gossip, GossipOwner
from respkv.server.member.membership.member import ClusterMember
from respkv.server.member.membership.modes import MemberMode, running_mode
from respkv.server.member.multiraft.cluster_file import runs_with_peers
from respkv.server.member.multiraft.leadership_transfer import redirect_clients_before_stop
from respkv.server.member.replicated.write_hold import DRAIN_MS
from respkv.server.node.acl.files import UsersFile
from respkv.server.node.checkpoint_hooks import NodeCheckpointHooks
from respkv.server.node.delivery_hold import confirming_before_stop, holding_before_stop
from respkv.server.node.host.memory_limit import MemoryLimit
from respkv.server.node.mode import StandaloneMode
from respkv.server.node.node import Node
from respkv.server.node.process_service import SavedFile
from respkv.server.node.shared_settings import FILE as SETTINGS_FILE
from respkv.server.runtime.legacy_script_warning import warn_at_start
from respkv.server.runtime.loop import Loop
from respkv.server.runtime.no_peers import NoPeers
from respkv.server.runtime.node_runtime import NodeRuntime
from respkv.server.runtime.packer import packing

TICKS_PER_SECOND: Final = 1000 // TICK_MS
BACKUP_STATE_TICKS: Final = 20  # interval at which a changed backup state is written
STALLED_MS: Final = 50  # a tick this late first reads the pending peer messages
LOADING_POLL_SECONDS: Final = 0.005
STOPPING_POLL_SECONDS: Final = 0.001
SLOW_TURN_SECONDS: Final = 0.005  # delay of each turn while the WAL exceeds half of log-bytes-max
SLOWEST_TURN_SECONDS: Final = 0.08  # just below that limit
FREE_ITEMS_PER_TURN: Final = 1_500  # lazy free of flushed databases: about 2 ms
LEADERS_MS: Final = 1_500  # how long a starting node waits to learn all leaders
LAST_WRITES_MS: Final = 5_000  # how long a stopping node waits for its log


class Environment(NamedTuple):
    """What a node gets from the machine that it runs on."""

    loop: Loop
    runtime: NodeRuntime
    fs: FileSystem
    directory: str
    run_id: str
    login_token: str
    clock: Callable[[], float]  # times commands, in seconds
    memory: HostMemory = HostMemory()
    saved_indexes: SavedIndexes | None = None
    segment_bytes: int = SEGMENT_BYTES


class LifeCycle:
    """A node and its services, without I/O of its own. It implements `ProcessService`.

    A subclass has the sockets. It runs `open_directory`, `opening_log`, with peers the bootstrap
    and `become_member`, and `starting_replicas`; from then on the node ticks by itself. To stop, it
    runs `ending_service`, closes the peer links, and runs `closing_files`.
    """

    def __init__(self, config: Config, environment: Environment) -> None:
        loop, runtime, fs, directory = environment[:4]
        if config["cluster-enabled"]:
            config.set("databases", "1", "cluster mode")
        self.discovery: Discovery | None = None  # the three phases of a node with peers
        self.member: ClusterMember | None = None
        self.coordinator: ClusterCoordinator | None = None
        self._config = config
        self._runtime = runtime
        self._fs = fs
        self._directory = directory
        self._saved_indexes = environment.saved_indexes
        self._opening = Wal.opening(fs, directory, environment.segment_bytes)
        self._users_file = UsersFile(fs, directory)
        self._script_mark = ScriptMark(fs, directory, IN_SERVER)
        self._apply_marks: ApplyMarks | None = None  # set once the directory is locked
        self._is_log_open = False
        self._is_freeing = False
        self._is_writing_backup_state = False
        self.is_stopping = False
        self._synced_ms = 0  # when `everysec` last began a sync
        storage = runtime.storage = NodeStorage(fs, directory)
        memory_limit = MemoryLimit(config, environment.memory, runtime)
        storage.budget.on_pinned = partial(runtime.call_soon, self._fit_memory)
        self.node = node = Node(
            config, self, loop, runtime, environment.run_id, environment.clock, memory_limit
        )
        node.users.hash_logins.use_token(environment.login_token)
        node.search = SearchScheduler(node, environment.saved_indexes)
        self._disk_watch = DiskWatch(node)
        self._disk_space = DiskSpace(node, environment.segment_bytes)
        self._damage_watch = DamageWatch(node)
        self._apply_watch = ApplyWatch(node)
        self._delivery_watch = DeliveryWatch(node)
        # Until the directory is loaded, an empty placeholder replica serves the connections. It
        # never leads and never writes a file, so it would never answer a read or a write.
        self._install_wal(Wal(fs, directory, environment.segment_bytes))
        raft = Raft(1, [1], 0, 0, 0, 0, [], runtime.rng)
        keyspace = Keyspace(config["databases"], storage.new_backing(0))
        parts = ReplicaParts(0, raft, keyspace, (0, 0), runtime.log_writer, runtime, NoPeers())
        self._install_replica(Replica(parts))
        node.config_changed()

    def _install_wal(self, wal: Wal) -> None:
        runtime, always = self._runtime, self._config["appendfsync"] == "always"
        runtime.wal, wal.make_room = wal, self.node.memory_limit.make_room
        runtime.log_writer = LogWriter(wal, runtime, always, self._disk_space.update_refusal)

    def _install_replica(self, replica: Replica) -> None:
        self._adopt(replica)
        node = self.node
        node.enter(StandaloneMode(SnapshotManager(replica, NodeCheckpointHooks(node))))
        node.tracking.update_watching()

    def _adopt(self, replica: Replica) -> None:
        """Attach the crash marks, from which the next process learns which entry was running."""
        if self._apply_marks is not None:
            replica.restore_marks(self._apply_marks.of(replica.partition))
        replica.script_marks = ScriptMarks(replica.partition, self._script_mark)
        self.node.adopt(replica)

    # --- ProcessService ----------------------------------------------------------------------

    @property
    def export_in_child(self) -> ChildExport | None:
        return None

    @property
    def saved_file(self) -> SavedFile | None:
        return None

    def listen(self) -> None:
        pass

    def stop(self) -> None:
        raise NotImplementedError

    def spawn(self, work: Coroutine[object, object, None]) -> None:
        raise NotImplementedError

    def call_nodes(
        self, addresses: list[Address], command: list[bytes], done: Callable[[list[Answer]], None]
    ) -> None:
        raise NotImplementedError

    def grow(self) -> None:
        manager = self.node.snapshot_managers()[0]
        discovery = self._begin_cluster()
        discovery.bootstrapper.bootstrap_alone()
        member = self.become_member(discovery)
        member.partitions.adopt_standalone(self.node.replica, manager)
        self._start_member(member)

    def persist_users(self, rules: dict[bytes, bytes]) -> None:
        self._users_file.write(rules)

    def stored_settings(self) -> bytes:
        if SETTINGS_FILE not in self._fs.names(self._directory):
            return b""
        with contextlib.closing(self._fs.open(join(self._directory, SETTINGS_FILE))) as file:
            return file.read_at(0, file.size())

    def persist_settings(self, content: bytes) -> None:
        replace_file(self._fs, self._directory, SETTINGS_FILE, content)

    def on_config_changed(self) -> None:
        self.node.memory_limit.config_changed()
        self._runtime.log_writer.wait_for_sync = self._config["appendfsync"] == "always"
        if self.member is not None:
            self.member.gossip.announce_changes()

    def on_users_changed(self) -> None:
        pass

    def on_leader_changed(self) -> None:
        pass

    def on_cut_off(self) -> None:
        pass

    # --- starting ----------------------------------------------------------------------------

    def open_directory(self) -> None:
        """Lock the directory, and read the small files that clients and peers may need at once."""
        fs, directory = self._fs, self._directory
        next(self._opening)
        if runs_with_peers(self._config, fs, directory) and not self.node.has_peers:
            self._make_room_for(self._begin_cluster)
        warn_at_start(fs, directory)
        self._apply_marks = ApplyMarks(fs, directory)
        self.node.backups.load()
        self.node.users.load_at_startup(self._users_file.read())

    def _make_room_for[Result](self, call: Callable[[], Result]) -> Result:
        """Like `Wal.make_room_for`, while the directory is locked and its log is not open yet."""
        try:
            return call()
        except OSError as error:
            if not is_disk_full(error):
                raise
        spares = Spares(self._fs, self._directory, self._runtime.wal.segment_bytes)
        spares.find()
        return spares.make_room_for(call)

    def _begin_cluster(self) -> Discovery:
        self.discovery = Discovery(self.node, self._fs, self._directory)
        return self.discovery

    def become_member(self, discovery: Discovery) -> ClusterMember:
        """Load the topology, once the bootstrap has finished."""
        self.member = ClusterMember(discovery, self._adopt, self._new_gossip)
        self.node.enter(MemberMode(self.member, self.node.replica))
        return self.member

    def _new_gossip(self, owner: GossipOwner) -> Gossip:
        return Gossip(owner, self._fs, self._directory)

    def _start_member(self, member: ClusterMember) -> None:
        member.join()
        self.coordinator = coordinator = ClusterCoordinator(member)
        self.node.enter(running_mode(member, coordinator, coordinator.sharding.counts))

    def opening_log(self) -> Steps[None]:
        """Recover the WAL."""
        yield from syncing_files(self._fs, self._directory)
        try:
            self._install_wal((yield from self._opening))
        except LogDamaged as damage:
            raise self._explained(damage) from None
        if self.discovery is not None:
            self.discovery.membership.refuse_foreign_log(bool(self._runtime.wal.recovered))
        self._is_log_open = self._runtime.seals = True

    def _explained(self, damage: LogDamaged) -> LogDamaged:
        if self.discovery is None or not self.discovery.membership.is_shared:
            return damage
        return MemberDamaged(damage, self.discovery.membership.node_id)

    def starting_replicas(self) -> Steps[None]:
        """Open the replicas, and begin to tick. The node is ready once it has replayed its log."""
        node, runtime = self.node, self._runtime
        try:
            yield from (
                self._starting_alone() if self.member is None else self._joining(self.member)
            )
        except LogDamaged as damage:
            raise self._explained(damage) from None
        self._synced_ms = runtime.monotonic_ms()
        self._fit_memory()  # before the replay fills the cache
        runtime.run_waits(self._sending_after_each(self._ticking()))
        runtime.run_waits(packing(node.replicas, node.memory, runtime))
        runtime.run_waits(self._becoming_ready())

    def _joining(self, member: ClusterMember) -> Steps[None]:
        node = self.node
        yield from member.recover()
        self._start_member(member)
        node.tracking.update_watching()
        node.recovered_index = max([each.raft.last_index for each in node.replicas()], default=0)

    def _starting_alone(self) -> Steps[None]:
        runtime = self._runtime
        replica = yield from recovering_replica(
            runtime.wal,
            runtime.log_writer,
            runtime,
            NoPeers(),
            partition=0,
            node_id=1,
            voters=[1],
            databases=self._config["databases"],
        )
        self._install_replica(replica)
        with contextlib.suppress(OSError):  # perhaps a full disk: its first use tries again
            self.node.backups.server_id()  # so that RESPKV.PROBE need not write it
        self.node.recovered_index = replica.raft.last_index
        if not replica.state.is_lost:
            replica.raft.campaign()
        runtime.log_writer.touch(replica)

    def _becoming_ready(self) -> Waits:
        cluster, now_ms = self.coordinator, self._runtime.monotonic_ms
        if cluster is None:
            yield from self._replaying_alone()
        else:
            deadline_ms = now_ms() + LEADERS_MS  # the quorum may be lost
            while not cluster.partitions.knows_leaders() and now_ms() < deadline_ms:
                yield LOADING_POLL_SECONDS
            yield from cluster.health.replaying()
            while cluster.member.scripts.is_copying:
                yield LOADING_POLL_SECONDS
        if not self.is_stopping:
            self._ready()

    def _replaying_alone(self) -> Waits:
        node, replica = self.node, self.node.replica
        first = replica.applied_index
        while not replica.serving:
            if node.progress is not None:
                node.progress.applied(replica.applied_index - first, node.recovered_index - first)
                node.progress.show()
            while self._free_some():  # what the replay has deleted
                pass
            yield LOADING_POLL_SECONDS
        # Only a saved state proves that the number was logged: the first start may have been killed.
        count = self._config["databases"]
        if not replica.snapshot_index or len(replica.keyspace.databases) != count:
            replica.log_database_count(count)
            serial = replica.proposals.current.serial
            while replica.proposals.done_serial < serial:
                yield LOADING_POLL_SECONDS
        self._disk_space.tick()  # the first write may need all of the disk
        self._fit_memory()

    def _ready(self) -> None:
        node = self.node
        node.check_stall()
        node.loading, node.connection_groups.is_serving = False, True
        if self.coordinator is not None:
            self.coordinator.health.update_readiness()
        node.loaded_keys = node.key_count()
        node.users.tick()
        self._apply_watch.tick()
        self._script_mark.remove()
        node.update_guard()

    # --- ticking -----------------------------------------------------------------------------

    def _sending_after_each(self, waits: Waits) -> Waits:
        """Send overdue heartbeats, also beside long work whose steps do not end with a flush."""
        for seconds in waits:
            yield seconds
            self._runtime.send_messages()

    def _ticking(self) -> Waits:
        runtime, ticks = self._runtime, 0
        while True:
            due_ms = runtime.monotonic_ms() + TICK_MS
            yield TICK_MS / 2000
            runtime.note_latency("stall", (runtime.monotonic_ms() - due_ms + TICK_MS / 2) / 1000)
            self.node.check_stall()
            for replica in self.node.replicas():
                replica.sweep()  # with ticks alone, an `expired` event could be over 100 ms late
            yield (due_ms - runtime.monotonic_ms()) / 1000
            self.node.check_stall()
            runtime.note_latency("stall", (runtime.monotonic_ms() - due_ms) / 1000)
            if self.coordinator is not None and runtime.monotonic_ms() - due_ms > STALLED_MS:
                yield from self.coordinator.member.network.draining(TICK_MS / 1000)
            ticks += 1
            self._tick(ticks)

    def _tick(self, ticks: int) -> None:
        node, runtime = self.node, self._runtime
        node.turn_time = runtime.now_ms() / 1000
        if not runtime.log_writer.idle:
            # Retry the records that did not fit on the disk. A command larger than the spare
            # segments can hit a full disk even though all spares exist.
            runtime.request_end_of_turn()
        elif not self.is_stopping:
            runtime.seal_if_quiet()
            self._disk_watch.probe_if_idle()
        self._disk_watch.tick()
        self._damage_watch.tick()
        if self.coordinator is not None:
            self.coordinator.tick()
        else:
            node.replica.tick()
            node.snapshot_managers()[0].tick()
        self._apply_watch.tick()
        self._delivery_watch.tick()
        node.users.tick()
        if not node.loading:
            node.admission.tick()
        node.room_queues.advance(True)
        if runtime.storage.is_crowded:
            runtime.storage.is_crowded = any([each.is_crowded for each in node.replicas()])
        take_sample(node)
        node.slow_calls.update_samplers()
        if not self._is_freeing and self._free_some():
            runtime.run_waits(self._freeing())
        self._tick_storage(ticks)
        if ticks % TICKS_PER_SECOND == 0:
            if not node.loading:
                self._script_mark.remove()
            close_due(node)
        if ticks % BACKUP_STATE_TICKS == 0:
            self._tick_backups()
        self._tick_process(ticks)
        node.search.tick()
        node.close_answered()

    def _tick_storage(self, ticks: int) -> None:
        node, runtime, config = self.node, self._runtime, self._config
        if config["appendfsync"] == "everysec" and runtime.monotonic_ms() - self._synced_ms >= 1000:
            self._synced_ms = runtime.monotonic_ms()
            runtime.log_writer.sync_in_background()
        self._disk_space.tick()
        runtime.turn_seconds = self._turn_delay()
        node.checkpoints.tick(is_replaying=node.loading and self.coordinator is None)
        if ticks % TICKS_PER_SECOND == 0:
            node.memory_limit.read_group_limit()
        self._fit_memory()
        runtime.storage.tick(node.memory_limit.cache_bytes_max)
        # A fast writer fills a segment within a second. A full disk is retried once a second.
        if (ticks % TICKS_PER_SECOND == 0 or not runtime.wal.full) and not self.is_stopping:
            self._disk_space.replenish_spares()

    def _fit_memory(self) -> None:
        node, limit = self.node, self.node.memory_limit
        limit.tracking_bytes = node.tracking.memory_bytes
        limit.fit(node.memory)
        node.tracking.fit(limit.tracking_bytes_max())

    def _turn_delay(self) -> float:
        """Slow writers down more as the log nears its limit, so that a checkpoint can catch up."""
        node, wal = self.node, self._runtime.wal
        excess = 2 * wal.bytes_held() / log_limit(self._config, wal) - 1
        if excess <= 0 or node.loading:
            return 0.0
        is_helpful = node.checkpoints.running and not node.write_refusal
        return max(SLOW_TURN_SECONDS, SLOWEST_TURN_SECONDS * min(excess, 1.0) * is_helpful)

    def _tick_backups(self) -> None:
        """Trim the log that is kept for backups, and write their state on a thread."""
        backups = self.node.backups
        backups.tick()
        state = backups.unwritten_state()
        if state is not None and not (self._is_writing_backup_state or self.is_stopping):
            self._is_writing_backup_state = True
            self._runtime.run_blocking(partial(backups.write, state), self._backup_state_written)

    def _backup_state_written(self, _: OSError | None) -> None:
        self._is_writing_backup_state = False

    def _tick_process(self, ticks: int) -> None:
        """Do the periodic work that needs a real process."""

    def _free_some(self) -> bool:
        return any(each.keyspace.free_some(FREE_ITEMS_PER_TURN) for each in self.node.replicas())

    def _freeing(self) -> Waits:
        """Run beside the ticks: freeing a full cache can take longer than an election timeout."""
        self._is_freeing = True
        while self._is_freeing:
            yield 0
            self._is_freeing = self._free_some()

    # --- stopping ----------------------------------------------------------------------------

    def ending_service(self) -> Waits:
        """Transfer leadership, take no more commands, answer those in flight, and close clients."""
        node, runtime = self.node, self._runtime
        self.is_stopping = True
        if not (node.loading or node.in_cluster_mode):
            self._close_listeners()
            yield from holding_before_stop(node)
        if self.coordinator is not None and not node.loading:
            if not node.in_cluster_mode:  # it has no redirects to give
                take_no_commands(node)
            yield from self.coordinator.leadership_transfer.before_stop(
                lambda: DRAIN_MS if node.pauses.transfer.active else 0
            )
            yield from redirect_clients_before_stop(node, self.coordinator.partitions.router)
        self._close_listeners()
        take_no_commands(node)
        while self._disk_space.is_filling:
            yield STOPPING_POLL_SECONDS
        deadline_ms = runtime.monotonic_ms() + LAST_WRITES_MS
        if not node.loading:
            yield from ClosingClients(node).waits()
            yield from confirming_before_stop(node)
        while (
            not (node.loading or runtime.log_writer.idle) and runtime.monotonic_ms() < deadline_ms
        ):
            yield STOPPING_POLL_SECONDS
        for client in list(node.clients.values()):
            if not awaits_save(node, client):
                client.close_now()
        yield 0
        if self.coordinator is not None:
            yield from self.coordinator.member.scripts.before_stop()
            yield from self.coordinator.member.relay.before_stop()
        yield from self._saving_at_stop()  # last, so that no client waits, and a kill costs least
        for client in list(node.clients.values()):
            client.close_now()

    def _saving_at_stop(self) -> Waits:
        """Write the RDB file, where saves do."""
        yield from ()

    def _close_listeners(self) -> None:
        """Accept no further clients."""

    def closing_files(self) -> Waits:
        """Sync and close the WAL, which releases the directory, once no thread uses that."""
        runtime, backups = self._runtime, self.node.backups
        runtime.close()
        if self._saved_indexes is not None:
            self._saved_indexes.begin_stop()
        while runtime.blocking_calls:
            yield STOPPING_POLL_SECONDS
        if (state := backups.unwritten_state()) is not None:
            backups.write(state)
        if self._is_log_open:
            runtime.wal.close()
            if self._saved_indexes is not None:
                self._saved_indexes.save_all()  # last, so that a kill during it costs no write
