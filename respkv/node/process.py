"""The composition root: wires up a node's WAL, replicas and listeners, and runs its life cycle."""

import asyncio
import contextlib
import gc
import logging
import os
import secrets
import signal
import time
from collections.abc import Coroutine
from typing import Any

import respkv.node.commands  # noqa: F401 - registers the command handlers
from respkv import is_compiled
from respkv.config import Config
from respkv.consensus.raft import Raft
from respkv.errors import LogFailed
from respkv.keyspace.keyspace import Keyspace
from respkv.log.apply_marks import ApplyMarks
from respkv.log.damage import LogDamaged, MemberDamaged
from respkv.log.files import FileSystem, join, replace_file
from respkv.log.script_mark import IN_SERVER, ScriptMark
from respkv.log.wal import SEGMENT_BYTES, Wal
from respkv.network.acceptor import SocketAcceptor
from respkv.network.listener import listen_at_path
from respkv.node.acl.files import UsersFile
from respkv.node.acl.hash_logins import Credentials
from respkv.node.backup.service import BackupService
from respkv.node.cache_watch import CacheWatch
from respkv.node.checkpoint_hooks import NodeCheckpointHooks
from respkv.node.cluster.coordinator import ClusterCoordinator
from respkv.node.cluster_service import Standalone
from respkv.node.damage_watch import DamageWatch
from respkv.node.disk_space import DiskSpace
from respkv.node.disk_watch import DiskWatch
from respkv.node.frontend.connection import Connection
from respkv.node.frontend.timeouts import close_due
from respkv.node.host.heap import HeapTrimmer
from respkv.node.host.http_process import HttpProcess
from respkv.node.host.huge_pages import keep_using_huge_pages
from respkv.node.host.listeners import ClientPorts
from respkv.node.host.loading_progress import LoadingProgress
from respkv.node.host.logging_setup import apply_log_level
from respkv.node.host.memory_limit import MemoryLimit, unevictable_bytes
from respkv.node.host.open_files import fit_clients, record_files_max
from respkv.node.host.preparation import Preparation, run_preparation
from respkv.node.host.systemd import ServiceManager
from respkv.node.host.watchdog import watch
from respkv.node.info.stats import take_sample
from respkv.node.multiraft.cluster_file import runs_with_peers
from respkv.node.multiraft.leadership_transfer import redirect_clients_before_stop
from respkv.node.node import Node
from respkv.node.replicated.sentinel.port import SentinelPort
from respkv.node.runtime.asyncio_runtime import NodeRuntime
from respkv.node.runtime.checkpoint_scheduler import CheckpointScheduler
from respkv.node.runtime.export_process import ExportProcesses
from respkv.node.runtime.fsync import Syncer
from respkv.node.runtime.legacy_script_warning import warn_at_start
from respkv.node.runtime.no_peers import NoPeers
from respkv.node.runtime.packer import keep_packing
from respkv.node.search.saved_indexes import SavedIndexes
from respkv.node.search.scheduler import SearchScheduler
from respkv.node.shared_settings import FILE as SETTINGS_FILE
from respkv.replica.admission import PENDING_BYTES_MAX
from respkv.replica.core.base import ReplicaParts
from respkv.replica.legacy.script_marks import ScriptMarks
from respkv.replica.log_writer import LogWriter
from respkv.replica.node_storage import NodeStorage
from respkv.replica.recovery import recovering_replica
from respkv.replica.replica import Replica
from respkv.replica.snapshots.manager import SnapshotManager
from respkv.steps import Result, Steps
from respkv.system import system

logger = logging.getLogger("respkv")

TICK_SECONDS = 0.1
STALLED_SECONDS = 0.05  # a tick this late first reads the pending peer messages
LOADING_SLICE_SECONDS = 0.005
SLOW_TURN_SECONDS = 0.005  # delay of each turn while the WAL exceeds half of log-bytes-max
NEW_OBJECTS_MAX = 20_000  # collecting this many takes about 5 ms
COLLECTIONS_DUE_MAX = 100  # postponed GC runs, after which one runs despite streamed replies
FREE_ITEMS_PER_TURN = 1_500  # lazy free of flushed databases: about 2 ms
BACKUP_STATE_SECONDS = 2  # interval at which a changed backup state is written
LEADERS_SECONDS = 1.5  # how long a starting node waits to learn all leaders


class Process:
    """The life cycle of a server: load, listen, tick, shut down.

    `node` holds the server's state, and calls this class through the `ProcessService` protocol.
    """

    def __init__(
        self,
        config: Config,
        syncer: Syncer,
        fs: FileSystem,
        prepare: Preparation | None = None,
    ) -> None:
        self._config = config
        self._prepare = prepare
        if config["cluster-enabled"]:
            config.set("databases", "1", "cluster mode")
        fit_clients(config)
        self._memory_limit = MemoryLimit(config, system.group_memory_limit())
        self._log_open = False
        self._unix_server: SocketAcceptor | None = None
        self._supervisor = ServiceManager(config)
        self._http = HttpProcess(config, self._http_credentials)
        self._stopping = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._loop = asyncio.get_running_loop()
        self._syncer = syncer
        self._fs = fs
        self._directory = str(config["dir"])
        self._users_file = UsersFile(fs, self._directory)
        self._script_mark = ScriptMark(fs, self._directory, IN_SERVER)
        self._apply_marks: ApplyMarks | None = None  # set once the directory is locked
        self._is_freeing = False
        self._backup_state_write: asyncio.Future[None] | None = None
        self._cluster: ClusterCoordinator | None = None
        # Until the directory is loaded, an empty placeholder replica serves the connections. It
        # never leads and never writes a file, and it answers LOADING in request order.
        wal = Wal(fs, self._directory, SEGMENT_BYTES)
        self._runtime = NodeRuntime(self._loop, wal, syncer)
        storage = self._runtime.storage = NodeStorage(fs, self._directory)
        storage.trim_cache(config["cache-memory"])
        storage.pending_bytes_max = self._memory_limit.buffer_bytes(PENDING_BYTES_MAX)
        self.node = node = Node(
            config, self, self._loop, self._runtime, secrets.token_hex(20), time.perf_counter
        )
        node.memory_limit = self._memory_limit
        node.users.hash_logins.use_token(secrets.token_hex(32))
        self._ports = ClientPorts(self._connection, config, node.certificates.tls_server)
        node.backups = BackupService(config, self._runtime, node.replicas, node.snapshot_managers)
        node.checkpoints = CheckpointScheduler(config, self._runtime, node.snapshot_managers)
        self.export_in_child = ExportProcesses(storage.volume, self.spawn, node.checkpoints).export
        self._disk_watch = DiskWatch(node)
        self._disk_space = DiskSpace(node, SEGMENT_BYTES)
        self._damage_watch = DamageWatch(node)
        self._heap = HeapTrimmer()
        self._cache_watch = CacheWatch(storage.budget, time.monotonic, time.thread_time)
        self._saved_indexes = SavedIndexes(self._runtime, self._directory)
        node.search = SearchScheduler(node, self._saved_indexes)
        self._sentinel = SentinelPort(node)
        self._install_wal(wal)
        raft = Raft(1, [1], 0, 0, 0, 0, [], self._runtime.rng)
        keyspace = Keyspace(config["databases"], storage.new_backing(0))
        parts = ReplicaParts(0, raft, keyspace, (0, 0), self._log_writer, self._runtime, NoPeers())
        self._install_replica(Replica(parts))
        node.config_changed()

    def _connection(self) -> Any:
        return Connection(self.node)

    def _install_wal(self, wal: Wal) -> None:
        always = self._config["appendfsync"] == "always"
        self._wal = self._runtime.wal = wal
        self._log_writer: LogWriter = LogWriter(
            wal, self._runtime, always, self._disk_space.update_refusal
        )
        self._runtime.log_writer = self._log_writer

    def _install_replica(self, replica: Replica) -> None:
        manager = SnapshotManager(replica, NodeCheckpointHooks(self.node))
        self._adopt(replica)
        node = self.node
        node.replica = node.router = replica
        node.mode = Standalone([replica], [manager], node.confirm_users)
        node.tracking.update_watching()

    def _adopt(self, replica: Replica) -> None:
        """Attach the crash marks, from which the next process learns which entry was running."""
        if self._apply_marks is not None:
            replica.restore_marks(self._apply_marks.of(replica.partition))
        replica.script_marks = ScriptMarks(replica.partition, self._script_mark)
        self.node.adopt(replica)

    def on_config_changed(self) -> None:
        """Apply the log level, the fsync policy, the announced addresses and the HTTP options."""
        apply_log_level(self._config)
        self._memory_limit.config_changed()
        self._runtime.storage.volume.open_files_max = record_files_max(self._config)
        if self._log_open:
            self._log_writer.wait_for_sync = self._config["appendfsync"] == "always"
        if self._cluster is not None:
            self._cluster.announce_changes()
        self._http.changed()

    def on_leader_changed(self) -> None:
        """Notify Sentinel clients of a new leader."""
        self._sentinel.announce_switch()

    def on_cut_off(self) -> None:
        """Close the Sentinel subscribers, because the node has lost its quorum."""
        self._sentinel.close_subscribers()

    def persist_users(self, rules: dict[bytes, bytes]) -> None:
        """Store the users' rules for the next start."""
        self._users_file.write(rules)

    def stored_settings(self) -> bytes:
        """Return the shared options that the previous process has stored, or b""."""
        if SETTINGS_FILE not in self._fs.names(self._directory):
            return b""
        with contextlib.closing(self._fs.open(join(self._directory, SETTINGS_FILE))) as file:
            return file.read_at(0, file.size())

    def persist_settings(self, content: bytes) -> None:
        """Store the shared options for the next start."""
        replace_file(self._fs, self._directory, SETTINGS_FILE, content)

    def on_users_changed(self) -> None:
        """Give the HTTP process the current passwords."""
        self._http.changed()

    def _http_credentials(self) -> Credentials:
        cluster = self._cluster
        return self.node.users.credentials(cluster is None or cluster.shares_settings)

    def stop(self) -> None:
        """Request a graceful shutdown: finish, sync, exit 0."""
        self._stopping.set()

    def _handle_sighup(self) -> None:
        logger.info("received SIGHUP: reopening the log file and reloading certificates")
        self.node.certificates.reload()
        self._http.read_certificates()

    # --- background tasks --------------------------------------------------------------------

    def spawn(self, work: Coroutine[object, object, None]) -> None:
        """Run a background task. An exception in the task stops the node."""
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._task_done)

    def _task_done(self, task: "asyncio.Task[None]") -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None:
            self._runtime.fail(task.exception() or LogFailed("a background task failed"))

    async def _maintain_backups(self) -> None:
        """Trim the log that is kept for backups, and write their state on a thread."""
        backups = self.node.backups
        while True:
            await asyncio.sleep(BACKUP_STATE_SECONDS)
            backups.tick()
            state = backups.unwritten_state()
            if state is not None and not self._stopping.is_set():
                self._backup_state_write = self._loop.run_in_executor(None, backups.write, state)
                await asyncio.shield(self._backup_state_write)

    # --- running -----------------------------------------------------------------------------

    async def run(self) -> None:
        """Listen, load, serve until `stop` or a failure, then shut down and sync."""
        # Reference cycles are rare here, and a full collection over a large keyspace takes hundreds
        # of milliseconds. So existing objects are frozen, and `_tick` collects explicitly.
        gc.disable()
        gc.freeze()
        opening = Wal.opening(self._fs, self._directory)
        next(opening)  # locks the directory first, so that a second server opens no port
        self._syncer.lock_descriptor = self._fs.lock_descriptor(self._directory)
        has_peers = runs_with_peers(self._config, self._fs, self._directory)
        if has_peers and self.node.cluster is None:
            self._begin_cluster()
        warn_at_start(self._fs, self._directory)
        self._apply_marks = ApplyMarks(self._fs, self._directory)
        self.node.backups.load()
        self.node.users.load_at_startup(self._users_file.read())
        watch(self._loop)
        self.node.progress = LoadingProgress(self._directory)
        for number in (signal.SIGTERM, signal.SIGINT):
            system.on_signal(self._loop, number, self.stop)
        if system.sighup:
            system.on_signal(self._loop, system.sighup, self._handle_sighup)
        await self._open_listeners()
        self._supervisor.begin()
        self.spawn(self._supervisor.extend_startup_timeout())
        self.spawn(self._http.run())
        self.spawn(self._maintain_backups())
        self.spawn(keep_using_huge_pages())
        self.spawn(self.node.certificates.watch())
        serving = asyncio.create_task(self._load_and_tick(opening))
        stopping = asyncio.create_task(self._stopping.wait())
        try:
            outcomes: set[asyncio.Future[Any]] = {serving, stopping, self._runtime.failed}
            await asyncio.wait(outcomes, return_when=asyncio.FIRST_COMPLETED)
            for end in (self._runtime.failed, serving):
                if end.done():
                    end.result()
            if self.node.loading:  # otherwise loading would continue on a closed WAL
                serving.cancel()
                await asyncio.wait([serving])
            await self._finish()
        finally:
            for task in (serving, stopping, *self._tasks):
                task.cancel()
            await asyncio.gather(serving, stopping, *self._tasks, return_exceptions=True)
            self._close_listeners()
            self._supervisor.end()
            self._syncer.close(self._loop)

    def _begin_cluster(self) -> ClusterCoordinator:
        cluster = ClusterCoordinator(self.node, self._fs, self._directory, self._adopt)
        cluster.membership.refuse_mode_change(self.node.in_cluster_mode)
        self.node.cluster = self._cluster = cluster
        return cluster

    def grow(self) -> None:
        """Turn this standalone server into the first node in replicated mode."""
        manager = self.node.snapshot_managers()[0]
        cluster = self._begin_cluster()
        cluster.start_from_standalone(self.node.replica, manager)

    async def _load_and_tick(self, opening: Steps[Wal]) -> None:
        if self._prepare is not None and self.node.progress is not None:
            await run_preparation(self._prepare, self.node.progress)
            self.node.progress = LoadingProgress(self._directory)
        try:
            await self._load(opening)
        except LogDamaged as damage:
            if self._cluster is not None and self._cluster.membership.is_shared:
                raise MemberDamaged(damage, self._cluster.membership.node_id) from None
            raise
        self.spawn(keep_packing(self.node.replicas, self.node.memory, self._runtime))
        if self._cluster is not None:
            await asyncio.gather(self._tick(), self._ready_with_leaders(self._cluster))
        await self._tick()

    async def _load(self, opening: Steps[Wal]) -> None:
        self._install_wal(await self._run_steps(opening))
        if self._cluster is not None:
            self._cluster.membership.refuse_foreign_log(bool(self._wal.recovered))
        self._log_open = self._runtime.seals = True
        if self._cluster is not None:
            if self._cluster.needs_peers:  # peers may start only after READY
                self._supervisor.ready()
            await self._cluster.bootstrap()
            await self._run_steps(self._cluster.recover())
            self._cluster.join()
            router = self._cluster.start()
            self.spawn(self._cluster.locate_members())
            self.node.router = router
            if isinstance(router, Replica):
                self.node.replica = router
            self.node.tracking.update_watching()
            last_indexes = [each.raft.last_index for each in self.node.replicas()]
            self.node.recovered_index = max(last_indexes, default=0)
            return
        recovering = recovering_replica(
            self._wal,
            self._log_writer,
            self._runtime,
            NoPeers(),
            partition=0,
            node_id=1,
            voters=[1],
            databases=self._config["databases"],
        )
        self._install_replica(await self._run_steps(recovering))
        self.node.recovered_index = self.node.replica.raft.last_index
        if not self.node.replica.state.is_lost:
            self.node.replica.raft.campaign()
        self._log_writer.touch(self.node.replica)
        await self._apply_tail()

    async def _run_steps(self, steps: Steps[Result]) -> Result:
        """Run the steps in slices of a few milliseconds, and serve clients between slices."""
        progress = self.node.progress
        slice_deadline = 0.0
        while True:
            try:
                size = next(steps)
            except StopIteration as end:
                result: Result = end.value
                return result
            if progress is not None:
                progress.read(size)
                progress.show()
            if time.monotonic() >= slice_deadline:
                await asyncio.sleep(0)
                slice_deadline = time.monotonic() + LOADING_SLICE_SECONDS

    async def _apply_tail(self) -> None:
        """Wait until the replica has replayed the recovered log, one slice per turn."""
        first = self.node.replica.applied_index
        while not self.node.replica.serving:
            if self.node.progress is not None:
                done = self.node.replica.applied_index - first
                self.node.progress.applied(done, self.node.recovered_index - first)
                self.node.progress.show()
            while self._free_some():  # what the replay has deleted
                pass
            await asyncio.sleep(LOADING_SLICE_SECONDS)
        await self._log_database_count()
        self._disk_space.tick()  # the first write may need all of the disk
        self._memory_limit.tick(self.node.replicas(), self.node.memory)
        self._ready()

    async def _log_database_count(self) -> None:
        """Log the number of databases, unless the log already has the configured number."""
        replica, count = self.node.replica, self._config["databases"]
        if self.node.recovered_index and len(replica.keyspace.databases) == count:
            return
        replica.log_database_count(count)
        index = replica.applied_index
        while replica.applied_index == index:
            await asyncio.sleep(LOADING_SLICE_SECONDS)

    async def _ready_with_leaders(self, cluster: ClusterCoordinator) -> None:
        """Become ready after replay. The wait for leaders is bounded, as quorum may be lost."""
        deadline = time.monotonic() + LEADERS_SECONDS
        while not cluster.partitions.knows_leaders() and time.monotonic() < deadline:
            await asyncio.sleep(LOADING_SLICE_SECONDS)
        await cluster.health.replay()
        self._ready()

    async def _open_listeners(self) -> None:
        self.node.certificates.read()
        self.listen()
        path = self._config["unixsocket"]
        if path:
            self._unix_server = listen_at_path(
                self._connection,
                path,
                int(self._config["unixsocketperm"], 8),
                self._config["tcp-backlog"],
            )
        elif not self._ports.numbers:
            raise OSError(
                "no listener is configured: set --bind with --port or --tls-port, or --unixsocket"
            )

    def listen(self) -> None:
        """Open the configured listeners for clients and peers.

        Raises:
            OSError: an address cannot be bound. The message names the options that change it.
        """
        self._ports.listen()
        self._sentinel.listen()
        if self._cluster is not None:
            self._cluster.listen()

    def _close_listeners(self) -> None:
        self._ports.close()
        self._sentinel.close()
        if self._unix_server is not None:
            self._unix_server.close()
            self._unix_server = None  # a later socket at this path belongs to another server
            with contextlib.suppress(OSError):
                os.remove(self._config["unixsocket"])

    def _ready(self) -> None:
        self.node.loading = False
        self.node.loaded_keys = self.node.key_count()
        self.node.users.tick()
        self._supervisor.ready()
        self._script_mark.remove()
        self.node.update_guard()
        if self.node.progress is not None:
            self.node.progress.done()
        gc.collect()
        gc.freeze()
        if not is_compiled and os.environ.get("RESPKV_COMPILED") != "no":
            logger.info(
                "this build of respkv is not compiled: reinstall it with a C compiler and the "
                "Python headers to make it about twice as fast"
            )
        ports = " and ".join(map(str, self._ports.numbers))
        address = f"{self._config['bind']} port {ports}" if ports else self._config["unixsocket"]
        data = os.path.abspath(self._directory)
        logger.info(
            "ready on %s, data in %s, recovered index %d",
            address,
            data,
            self.node.recovered_index,
            extra={
                "fields": {
                    "event": "ready",
                    "bind": self._config["bind"].split(),
                    "port": self._config["port"],
                    "tls_port": self._config["tls-port"],
                    "dir": data,
                    "recovered_index": self.node.recovered_index,
                }
            },
        )

    async def _tick(self) -> None:
        synced_at = time.monotonic()
        ticks = collections_due = 0
        while True:
            due = time.monotonic() + TICK_SECONDS
            await asyncio.sleep(TICK_SECONDS / 2)
            for replica in self.node.replicas():
                replica.sweep()  # with ticks alone, an `expired` event could be over 100 ms late
            await asyncio.sleep(due - time.monotonic())
            if self._cluster is not None and time.monotonic() - due > STALLED_SECONDS:
                await self._cluster.drain()
            ticks += 1
            self.node.turn_time = time.time()
            if not self._log_writer.idle:
                # Retry the records that did not fit on the disk. A command larger than the spare
                # segments can hit a full disk even though all spares exist.
                self._runtime.request_end_of_turn()
            elif not self._stopping.is_set():
                self._log_writer.seal()
            self._disk_watch.tick()
            self._damage_watch.tick()
            if self._cluster is not None:
                self._cluster.tick(self._disk_watch.is_stalled)
            else:
                self.node.replica.tick()
                self.node.snapshot_managers()[0].tick()
            self.node.users.tick()
            self._sentinel.tick()
            take_sample(self.node)
            if not self._is_freeing and self._free_some():
                self._is_freeing = True
                self.spawn(self._free_rest())
            policy = self._config["appendfsync"]
            if policy == "everysec" and time.monotonic() - synced_at >= 1:
                synced_at = time.monotonic()
                self._log_writer.sync_in_background()
            self._disk_space.tick()
            is_long = self._wal.bytes_held() > self._config["log-bytes-max"] // 2
            self._runtime.turn_seconds = SLOW_TURN_SECONDS if is_long else 0.0
            self.node.checkpoints.tick()
            self._memory_limit.tick(self.node.replicas(), self.node.memory)
            self._runtime.storage.tick(self._config["cache-memory"])
            self.node.cache_advice_bytes = self._cache_watch.tick(self._config["cache-memory"])
            # A fast writer fills a segment within a second. A full disk is retried once a second.
            if (ticks % 10 == 0 or not self._wal.full) and not self._stopping.is_set():
                self._disk_space.replenish_spares()
            if ticks % 10 == 0:
                self._script_mark.remove()
                close_due(self.node)
                cached = self._runtime.storage.budget.used_bytes
                self._heap.tick(cached + unevictable_bytes(self.node.replicas()))
                collections_due += 1  # frequent collections have few new objects to scan
            # A collection also scans the lists of streamed replies: 20 ms for a million items.
            waits = self.node.long_replies.is_busy and collections_due < COLLECTIONS_DUE_MAX
            if (collections_due or gc.get_count()[0] > NEW_OBJECTS_MAX) and not waits:
                collections_due = 0
                gc.collect(1)
            self.node.search.tick()
            self.node.close_answered()

    def _free_some(self) -> bool:
        return any(each.keyspace.free_some(FREE_ITEMS_PER_TURN) for each in self.node.replicas())

    async def _free_rest(self) -> None:
        """Run beside the ticks: freeing a full cache can take longer than an election timeout."""
        while self._free_some():
            await asyncio.sleep(0)
        self._is_freeing = False

    async def _finish(self) -> None:
        """Shut down: transfer leadership, stop listening, let proposals commit, and sync."""
        if self._cluster is not None and not self.node.loading:
            await self._cluster.leadership_transfer.before_stop()
            await redirect_clients_before_stop(self.node, self._cluster.partitions.router)
        self._close_listeners()
        while self._disk_space.is_filling:
            await asyncio.sleep(0.001)
        deadline = time.monotonic() + 5
        while not (self.node.loading or self._log_writer.idle) and time.monotonic() < deadline:
            await asyncio.sleep(0.001)
        for client in list(self.node.clients.values()):
            client.close_now()
        await asyncio.sleep(0)
        if self._cluster is not None:
            await self._cluster.close()
        self._runtime.close()
        self._saved_indexes.begin_stop()
        # Closing the WAL releases the directory lock.
        while self._runtime.blocking_calls:
            await asyncio.sleep(0.001)
        if self._backup_state_write is not None:
            await self._backup_state_write
        if (state := self.node.backups.unwritten_state()) is not None:
            self.node.backups.write(state)
        if self._log_open:
            self._wal.close()
            self._saved_indexes.save_all()  # last, so that a kill during it costs no write
        logger.info("stopped: everything is synced")
