"""The supervisor of `--processes`: forks the nodes, restarts them, and stops them together.

To a service manager it is the server: it owns the pidfile, the readiness notification and the
signals. Nodes never outlive it. `../DESIGN.md` gives the reasons for forking and for the restart
rule.
"""

import asyncio
import logging
import os
import selectors
import signal
import socket
import time
from collections.abc import Callable
from functools import partial
from typing import Final, NoReturn

from respkv.base.config import Config
from respkv.base.system import system
from respkv.cli.processes.directories import NodeDirectories, directory_of
from respkv.cli.processes.node_options import configure_node
from respkv.data.log.damage import LogDamaged
from respkv.data.log.filesystem import RealFileSystem
from respkv.replication.cluster.join import rejoin_steps
from respkv.server.daemon.serve import Serve, serve
from respkv.server.member.membership.rollback_guard import is_marked_taken_over, successor_address
from respkv.server.node.host.logging_setup import label_log_lines
from respkv.server.node.host.systemd import DESCRIPTOR_PREFIX, READY, ServiceManager
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

RESTART_SECONDS: Final = 0.1  # initial backoff, doubled after each early exit
RESTART_SECONDS_MAX: Final = 30.0
STABLE_SECONDS: Final = 60.0  # uptime after which the backoff is reset
_CRASHED: Final = os.EX_SOFTWARE  # a node's exit status after an unexpected exception
_STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)
_SIGNALS: Final = (*_STOP_SIGNALS, signal.SIGHUP, signal.SIGCHLD)

# Runs a node with the given `serve`, logs any expected error, and returns the exit status.
RunNode = Callable[[Config, Serve], int]


class _Child:
    """One node across restarts."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.pid = 0  # 0: not running
        self.is_ready = False  # whether the current process has reported that
        self.started_at = 0.0
        self.restart_at = 0.0
        self.backoff_seconds = RESTART_SECONDS
        self.channel: socket.socket | None = None  # brings the node's notifications


class Supervisor:
    """Runs the nodes of one host.

    Raises:
        ForeignDirectory, LogDamaged, OSError: the data directory does not suit `processes`.
    """

    def __init__(self, config: Config, run_node: RunNode) -> None:
        self._config = config
        self._run_node = run_node
        self._directory: str = config["dir"]
        directories = NodeDirectories(self._directory)
        directories.check(config["processes"])
        self._zone = directories.zone
        self._children: list[_Child] = []
        for number in range(1, config["processes"] + 1):
            if number in directories.removed:
                self._log_removal(number)
            else:
                self._children.append(_Child(number))
        self._manager = ServiceManager(config)
        self._has_begun = False
        self._is_ready = False
        self._is_stopping = False
        self._status = 0
        self._signal_reader, self._signal_writer = socket.socketpair()

    def run(self) -> int:
        """Supervise until all nodes have exited; return 0 if all of them synced their writes.

        Raises:
            DirectoryLocked, OSError: the directory is in use or not writable.
        """
        fs = RealFileSystem()
        fs.make_directory(self._directory)
        fs.lock(self._directory)
        self._signal_writer.setblocking(False)
        signal.set_wakeup_fd(self._signal_writer.fileno(), warn_on_full_buffer=False)
        for number in _SIGNALS:
            signal.signal(number, lambda *_: None)  # `_wait` reads it from the socket
        try:
            while self._children:
                for child in self._children[:]:
                    if not (child.pid or self._is_stopping) and child.restart_at < time.monotonic():
                        self._start(child)
                self._wait()
                self._reap()
                self._report_readiness()
        finally:
            self._manager.end()
        return self._status

    # --- starting a node ---------------------------------------------------------------------

    def _start(self, child: _Child) -> None:
        child.is_ready, child.started_at = False, time.monotonic()
        supervisor_pid = os.getpid()
        # Until the node has reset the handlers, its signals would reach the supervisor's socket.
        signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
        try:
            child.channel, node_end = socket.socketpair()
            with node_end:
                child.pid = os.fork()
                if not child.pid:
                    self._become_node(child, node_end, supervisor_pid)
        except OSError as error:
            self._close_channel(child)
            self._restart_later(child, f"cannot be started: {error.strerror}")
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)

    def _become_node(self, child: _Child, channel: socket.socket, supervisor_pid: int) -> NoReturn:
        """Run the node in the forked process, and exit without returning to the supervisor."""
        status = _CRASHED
        try:
            system.exit_with_parent()
            self._drop_supervisor_state()
            config = self._config
            label_log_lines(config, child.number)
            configure_node(config, child.number, self._zone, child is self._children[0])
            config.set("supervised", "systemd", "processes")
            os.environ["NOTIFY_SOCKET"] = f"{DESCRIPTOR_PREFIX}{channel.fileno()}"

            def begun(_: Node) -> None:  # for systems without `exit_with_parent`
                asyncio.get_running_loop().add_reader(channel, os._exit, 1)

            if system.has_parent(supervisor_pid):
                status = self._run_node(config, partial(serve, begun=begun))
        except BaseException:
            logger.exception("the node has crashed")
        finally:
            os._exit(status)

    def _drop_supervisor_state(self) -> None:
        signal.set_wakeup_fd(-1)
        for number in _SIGNALS:
            signal.signal(number, signal.SIG_IGN if number == signal.SIGHUP else signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)
        self._signal_reader.close()
        self._signal_writer.close()
        for child in self._children:
            self._close_channel(child)

    # --- events ------------------------------------------------------------------------------

    def _wait(self) -> None:
        """Wait for a signal, a notification or the next restart, and handle the first two."""
        due = [child.restart_at for child in self._children if not child.pid]
        with selectors.PollSelector() as selector:  # it has no descriptor for nodes to inherit
            selector.register(self._signal_reader, selectors.EVENT_READ)
            for child in self._children:
                if child.channel is not None:
                    selector.register(child.channel, selectors.EVENT_READ, child)
            events = selector.select(min(due) - time.monotonic() if due else None)
        for key, _ in events:
            if key.data is not None:
                self._read_notifications(key.data)
                continue
            for number in self._signal_reader.recv(256):
                if number in _STOP_SIGNALS:
                    self._stop()
                elif number == signal.SIGHUP:
                    self._signal_nodes(signal.SIGHUP)

    def _read_notifications(self, child: _Child) -> None:
        if child.channel is None:
            return
        try:
            received = child.channel.recv(1 << 16, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        if not received:
            self._close_channel(child)
            return
        if not self._has_begun:  # a node first notifies once it holds its ports and its directory
            self._has_begun = True
            self._manager.begin()
        if READY.encode() in received:
            child.is_ready = True
        else:
            self._manager.still_starting()

    def _close_channel(self, child: _Child) -> None:
        if child.channel is not None:
            child.channel.close()
            child.channel = None

    def _report_readiness(self) -> None:
        if self._is_ready or self._is_stopping or not self._children:
            return
        if all([child.pid and child.is_ready for child in self._children]):
            self._is_ready = True
            self._manager.ready()
            pids = [child.pid for child in self._children]
            logger.info(
                "all nodes have started, with process ids %s",
                ", ".join(map(str, pids)),
                extra={"fields": {"event": "started", "pids": pids}},
            )

    def _reap(self) -> None:
        for child in self._children[:]:
            if child.pid:
                pid, wait_status = os.waitpid(child.pid, os.WNOHANG)
                if pid:
                    child.pid = 0
                    self._read_notifications(child)
                    self._close_channel(child)
                    self._handle_exit(child, os.waitstatus_to_exitcode(wait_status))
        if self._is_stopping:
            self._children = [child for child in self._children if child.pid]

    def _handle_exit(self, child: _Child, status: int) -> None:
        """Restart a node, drop it, or stop the service. A negative `status` is a signal."""
        outcome = (
            f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"
        )
        has_crashed = status < 0 or status == _CRASHED
        if self._is_stopping:
            # A node that dies from a stop signal had no handler yet, and so no writes to sync.
            if status and -status not in _STOP_SIGNALS:
                logger.error("process %d %s", child.number, outcome)
                self._status = self._status or (1 if has_crashed else status)
        elif self._was_removed(child):
            self._log_removal(child.number)
            self._children.remove(child)
        elif not status:
            logger.info("process %d was shut down; stopping the other nodes too", child.number)
            self._stop()
        elif has_crashed or child.is_ready:
            self._restart_later(child, outcome)
        else:
            logger.critical(
                "process %d cannot start, and %s; stopping the other nodes. Its last log line "
                "gives the cause",
                child.number,
                outcome,
            )
            self._status = status
            self._stop()

    def _was_removed(self, child: _Child) -> bool:
        try:
            return child.number in NodeDirectories(self._directory).removed
        except LogDamaged, OSError:
            return False  # the node that owns the file reports this when it starts

    def _log_removal(self, number: int) -> None:
        directory = directory_of(self._directory, number)
        if is_marked_taken_over(RealFileSystem(), directory):
            cause = "another site has taken over"
        else:
            cause = "its node was removed from the cluster"
        logger.warning(
            "process %d does not run, because %s. To let it join as a new node, stop the server, %s",
            number,
            cause,
            rejoin_steps(successor_address(RealFileSystem(), directory), directory),
        )

    def _restart_later(self, child: _Child, outcome: str) -> None:
        if time.monotonic() - child.started_at > STABLE_SECONDS:
            child.backoff_seconds = RESTART_SECONDS
        logger.warning(
            "process %d %s; restarting it in %.1f s", child.number, outcome, child.backoff_seconds
        )
        child.restart_at = time.monotonic() + child.backoff_seconds
        child.backoff_seconds = min(2 * child.backoff_seconds, RESTART_SECONDS_MAX)

    def _stop(self) -> None:
        if not self._is_stopping:
            self._is_stopping = True
            self._signal_nodes(signal.SIGTERM)
            self._signal_nodes(signal.SIGCONT)

    def _signal_nodes(self, number: int) -> None:
        for child in self._children:
            if child.pid:  # not reaped yet, so the id cannot have been reused
                os.kill(child.pid, number)
