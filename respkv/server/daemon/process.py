"""The server process: a node's life cycle with real sockets, signals, child processes and a heap."""

import asyncio
import contextlib
import gc
import logging
import os
import secrets
import signal
import time
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from respkv import is_compiled
from respkv.base.config import Config
from respkv.base.errors import CommandError, LogFailed
from respkv.base.steps import Steps, Waits
from respkv.base.system import system
from respkv.data.budget.resident import HostMemory
from respkv.data.log.damage import ForeignDirectory
from respkv.data.log.files import FileSystem
from respkv.data.modules.json.value import TREES
from respkv.data.scripts.engine import engine
from respkv.data.scripts.preemption import unwind_abandoned
from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.storage import Address
from respkv.replication.replica.snapshots.hooks import ChildExport
from respkv.server.daemon.cache_watch import CacheWatch, memory_beside
from respkv.server.daemon.life_cycle import TICKS_PER_SECOND, Environment, LifeCycle
from respkv.server.daemon.rdb_file.saver import RdbSaver
from respkv.server.daemon.search.saved_indexes import SavedIndexes
from respkv.server.frontend.connection import Connection
from respkv.server.member.membership.bootstrap import PeerCaller
from respkv.server.member.replicated.sentinel.port import SentinelPort
from respkv.server.network.acceptor import SocketAcceptor
from respkv.server.network.listener import listen_at_path
from respkv.server.node.acl.hash_logins import Credentials
from respkv.server.node.host.collector import Collector
from respkv.server.node.host.foreign_files import refuse_foreign_member_files
from respkv.server.node.host.heap import HeapTrimmer
from respkv.server.node.host.http_process import HttpProcess
from respkv.server.node.host.huge_pages import keep_using_huge_pages
from respkv.server.node.host.listeners import ClientPorts
from respkv.server.node.host.loading_progress import LoadingProgress
from respkv.server.node.host.logging_setup import apply_log_level
from respkv.server.node.host.memory_limit import unevictable_bytes
from respkv.server.node.host.open_files import (
    client_sockets_max,
    clients_possible,
    fit_clients,
    record_files_max,
)
from respkv.server.node.host.preparation import Preparation, run_preparation
from respkv.server.node.host.systemd import ServiceManager
from respkv.server.node.host.watchdog import note_progress, rearm, watch
from respkv.server.node.process_service import SavedFile
from respkv.server.runtime.asyncio_runtime import AsyncioRuntime
from respkv.server.runtime.export_process import ExportProcesses
from respkv.server.runtime.fsync import Syncer

logger = logging.getLogger("respkv")

LOADING_SLICE_SECONDS = 0.005
SAVING_POLL_SECONDS = 0.01
COLLECTED_CACHE_BYTES_MAX = 192 << 20  # after loading; a full collection scans the whole cache


class Process(LifeCycle):
    """Runs a node as a server: listens, loads, serves and shuts down."""

    def __init__(
        self,
        config: Config,
        syncer: Syncer,
        fs: FileSystem,
        prepare: Preparation | None = None,
    ) -> None:
        fit_clients(config)
        self._prepare = prepare
        self._unix_server: SocketAcceptor | None = None
        self._supervisor = ServiceManager(config)
        self._http = HttpProcess(config, self._http_credentials)
        self._stopping = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._loop = asyncio.get_running_loop()
        self._syncer = syncer
        self._collector = Collector()
        runtime, directory = AsyncioRuntime(self._loop, syncer, rearm), str(config["dir"])
        self._failed = runtime.failed
        environment = Environment(
            self._loop,
            runtime,
            fs,
            directory,
            run_id=secrets.token_hex(20),
            login_token=secrets.token_hex(32),
            clock=time.perf_counter,
            memory=HostMemory(
                system.group_memory_limit,
                system.current_resident_bytes,
                system.trim_heap,
                system.memory_bytes(),
                has_own_limit=system.has_own_memory_limit,
                lua_bytes=engine().memory_bytes,
            ),
            saved_indexes=SavedIndexes(runtime, directory),
        )
        self._listeners: list[ClientPorts | SentinelPort] = []  # they need the node
        super().__init__(config, environment)
        node, storage = self.node, runtime.storage
        node.certificates.on_loaded = self._http.read_certificates
        self._ports = ClientPorts(
            self._connection,
            config,
            node.certificates.tls_server,
            node.connection_groups if system.times_closes else None,
            node.descriptors,
        )
        self._exports = ExportProcesses(storage.volume, self.spawn, node.checkpoints)
        self._heap = HeapTrimmer()
        self._caller = PeerCaller(node.certificates.links)
        self._cache_watch = CacheWatch(
            storage.budget, time.monotonic, time.thread_time, self._memory_for_cache
        )
        self._sentinel = SentinelPort(node)
        self._listeners += self._ports, self._sentinel
        self._rdb_saver = RdbSaver(node)
        self._last_save: asyncio.Task[None] | None = None

    def _memory_for_cache(self, cache_bytes: int) -> int:
        limit = self.node.memory_limit
        return min(memory_beside(cache_bytes, limit.share_bytes()), limit.cache_room_bytes())

    def _connection(self) -> Any:
        return Connection(self.node)

    @property
    def export_in_child(self) -> ChildExport | None:
        """How to export a checkpoint in a child process."""
        return lambda state, target, then: self._exports.export(state, target, then)

    @property
    def saved_file(self) -> SavedFile | None:
        """The RDB file, where `save-rdb-file` asks for one."""
        return self._rdb_saver if self._rdb_saver.is_enabled else None

    def on_config_changed(self) -> None:
        """Also apply the log level, the limit of open files, keepalives and the HTTP options."""
        apply_log_level(self._config)
        self._divide_descriptors()
        for listener in self._listeners:
            listener.keep_alive()
        super().on_config_changed()
        self._http.changed()

    def _divide_descriptors(self) -> None:
        budget = self.node.descriptors
        budget.clients_max = client_sockets_max(self._config)
        budget.make_room = self._fit_record_files
        self._fit_record_files(budget.count_open())

    def _fit_record_files(self, sockets: int) -> None:
        self._runtime.storage.volume.limit_open_files(record_files_max(self._config, sockets))

    def on_leader_changed(self) -> None:
        """Notify Sentinel clients of a new leader."""
        self._sentinel.publish_events()

    def on_cut_off(self) -> None:
        """Close the Sentinel subscribers, because the node has lost its quorum."""
        self._sentinel.close_subscribers()

    def on_users_changed(self) -> None:
        """Give the HTTP process the current passwords."""
        self._http.changed()

    def _http_credentials(self) -> Credentials:
        return self.node.users.credentials(follows_acl=True)

    def stop(self) -> None:
        """Request a graceful shutdown: finish, sync, exit 0."""
        self._stopping.set()

    def _handle_sigint(self) -> None:
        """As in Redis, only SIGINT ends the last save: init scripts repeat SIGTERM until the exit."""
        if self._last_save is not None and self._last_save.cancel():
            logger.warning("received SIGINT: the save is abandoned, so the RDB file is stale")
        self._stop_for("sigint")

    def _stop_for(self, signal_name: str) -> None:
        if "nosave" in self.node.config[f"shutdown-on-{signal_name}"]:
            self._rdb_saver.saves_at_stop = False
        self.stop()

    def _saving_at_stop(self) -> Waits:
        if self.saved_file is None:
            return
        task = self._last_save = self._loop.create_task(self._rdb_saver.save_at_stop())
        self._tasks.add(task)
        task.add_done_callback(self._task_done)
        self.spawn(self._supervisor.extend_stop_timeout(task))
        while not task.done():
            yield SAVING_POLL_SECONDS

    def _command_progressed(self) -> None:
        note_progress()
        self.node.mode.command_progressed()

    def _handle_sighup(self) -> None:
        logger.info("received SIGHUP: reopening the log file and reloading certificates")
        self.node.certificates.reload()

    # --- background tasks --------------------------------------------------------------------

    def spawn(self, work: Coroutine[object, object, None]) -> None:
        """Run a background task. An exception in the task stops the node."""
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._task_done)

    def call_nodes(
        self, addresses: list[Address], command: list[bytes], done: Callable[[list[Answer]], None]
    ) -> None:
        """Ask other nodes at their client ports, in a background task."""

        async def call() -> None:
            answers = await self._caller.ask(addresses, command)
            if self.discovery is not None:
                self.discovery.bootstrapper.sources |= self._caller.sources
            if not self.is_stopping:
                done(answers)

        self.spawn(call())

    def _task_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None:
            self._runtime.fail(task.exception() or LogFailed("a background task failed"))

    # --- running -----------------------------------------------------------------------------

    async def run(self) -> None:
        """Listen, load, serve until `stop` or a failure, then shut down and sync."""
        gc.disable()  # `Collector` decides when to collect
        gc.freeze()
        self.open_directory()  # locks it first, so that a second server opens no port
        self._syncer.lock_descriptor = self._fs.lock_descriptor(self._directory)
        self._rdb_saver.load()
        watch(self._loop)
        self.node.runtime.storage.budget.progress.report = self._command_progressed
        self.node.progress = LoadingProgress(self._directory)
        system.on_signal(self._loop, signal.SIGTERM, lambda: self._stop_for("sigterm"))
        system.on_signal(self._loop, signal.SIGINT, self._handle_sigint)
        if system.sighup:
            system.on_signal(self._loop, system.sighup, self._handle_sighup)
        await self._open_listeners()
        self._supervisor.begin()
        self.spawn(self._supervisor.extend_startup_timeout())
        self.node.readiness.is_http_starting = self._http.is_starting
        self.spawn(self._http.run())
        self.spawn(keep_using_huge_pages())
        self.spawn(self.node.certificates.watch())
        loading = asyncio.create_task(self._load())
        loading.add_done_callback(self._task_done)
        stopping = asyncio.create_task(self._stopping.wait())
        try:
            outcomes: set[asyncio.Future[Any]] = {stopping, self._failed}
            await asyncio.wait(outcomes, return_when=asyncio.FIRST_COMPLETED)
            loading.cancel()  # otherwise it would continue on a closed WAL
            await asyncio.wait([loading])
            await self._wait_through(self.ending_service())
            await self._rdb_saver.close()
            if self.member is not None:
                await self.member.network.close()
            await self._wait_through(self.closing_files())
            logger.info("stopped: everything is synced")
        finally:
            self._runtime.close()
            for task in (loading, stopping, *self._tasks):
                task.cancel()
            await asyncio.gather(loading, stopping, *self._tasks, return_exceptions=True)
            self._close_listeners()
            self._supervisor.end()
            self._syncer.close(self._loop)

    async def _wait_through(self, waits: Waits) -> None:
        """Run a phase of the shutdown. If the node has failed, raise its error instead."""
        while not self._failed.done():
            seconds = next(waits, None)
            if seconds is None:
                return
            await asyncio.sleep(seconds)
        self._failed.result()

    async def _load(self) -> None:
        if self._prepare is not None and self.node.progress is not None:
            await run_preparation(self._prepare, self.node.progress)
            self.node.progress = LoadingProgress(self._directory)
            self._rdb_saver.load()
        await self._run_steps(self.opening_log())
        if self.discovery is not None:
            if self.discovery.needs_peers:  # peers may start only after READY
                self._supervisor.ready()
            await self.discovery.bootstrap()
            self.become_member(self.discovery).log_identity()
        await self._run_steps(self.starting_replicas())
        if self.member is not None:
            self.spawn(self.member.locate_members())

    async def _run_steps(self, steps: Steps[None]) -> None:
        """Run the steps in slices of a few milliseconds, and serve clients between slices."""
        progress = self.node.progress
        slice_deadline = 0.0
        for size in steps:
            if progress is not None:
                progress.read(size)
                progress.show()
            if time.monotonic() >= slice_deadline:
                await asyncio.sleep(0)
                slice_deadline = time.monotonic() + LOADING_SLICE_SECONDS

    async def _open_listeners(self) -> None:
        self.node.certificates.read()
        self.listen()
        path = self._config["unixsocket"]
        if path:
            listen = partial(
                listen_at_path,
                self._connection,
                path,
                int(self._config["unixsocketperm"], 8),
                self._config["unixsocketgroup"],
                self._config["tcp-backlog"],
                self.node.descriptors,
            )
            self._unix_server = self._make_room_for(listen)  # a socket needs an inode
        elif not self._ports.numbers:
            raise OSError(
                "no listener is configured: set --bind with --port or --tls-port, or --unixsocket"
            )

    def listen(self) -> None:
        """Open the configured listeners for clients and peers.

        Raises:
            OSError: an address cannot be bound. The message names the options that change it.
        """
        self._divide_descriptors()
        self._ports.listen()
        self._sentinel.listen()
        if self.member is not None:
            self.member.gossip.listen()

    def grow(self) -> None:
        try:
            refuse_foreign_member_files(self._directory)
        except (ForeignDirectory, OSError) as error:
            raise CommandError(os.fsencode(f"ERR {error}")) from None
        super().grow()
        clients_possible(self._config)  # raises the limit for the peers
        self._divide_descriptors()

    def _close_listeners(self) -> None:
        self._ports.close()
        self._sentinel.close()
        if self._unix_server is not None:
            self._unix_server.close()
            self._unix_server = None  # a later socket at this path belongs to another server
            with contextlib.suppress(OSError):
                os.remove(self._config["unixsocket"])

    def _ready(self) -> None:
        super()._ready()
        self._supervisor.ready()
        if self.node.progress is not None:
            self.node.progress.done()
        self._rdb_saver.announce()
        if self._runtime.storage.budget.used_bytes <= COLLECTED_CACHE_BYTES_MAX:
            gc.collect()
        gc.freeze()
        if not is_compiled and os.environ.get("RESPKV_COMPILED") != "no":
            logger.info(
                "this build of respkv is not compiled. For about twice the speed, install a C "
                "compiler and Python's headers, and run `RESPKV_COMPILE=1 pip install .` in a "
                "clone of respkv"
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

    def _tick_process(self, ticks: int) -> None:
        node, budget = self.node, self._runtime.storage.budget
        self._sentinel.tick()
        node.cache_advice_bytes = self._cache_watch.tick(self._config["cache-memory"])
        unwind_abandoned()
        is_new_second = ticks % TICKS_PER_SECOND == 0
        if is_new_second:
            data_bytes = budget.used_bytes + unevictable_bytes(node.replicas())
            data_bytes += TREES.memory_bytes()
            self._heap.tick(data_bytes)
            self._collector.watch(system.current_resident_bytes(), data_bytes)
            libraries = [replica.keyspace.libraries for replica in node.replicas()]
            self._runtime.run_waits(engine().shrinking(libraries))
        # A collection also scans the lists of streamed replies: 20 ms for a million items.
        self._collector.tick(is_new_second, should_wait=node.long_replies.is_busy)
