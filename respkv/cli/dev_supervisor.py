"""The supervisor of `respkv dev-cluster`: starts the nodes, serves control requests, stops them.

Nodes never outlive the supervisor. It stops them on SIGINT, SIGTERM and SIGHUP, and the kernel
kills them if it is killed. Each node runs in its own session, so Ctrl-C reaches only the supervisor.
"""

import contextlib
import json
import os
import select
import shlex
import signal
import socket
import subprocess
import sys
import time
from typing import Any

from respkv.base.own_modules import run_module
from respkv.base.system import system
from respkv.cli.cluster import nodes_up_if_ready
from respkv.cli.dev_certificates import DevCertificates
from respkv.cli.dev_services import STOP_SECONDS, DevDashboard, DevProxy, DevService, bind_failure
from respkv.replication.cluster.view import BUS_PORT_OFFSET
from respkv.tools.admin.dev_state import (
    HOST,
    DevError,
    connect,
    control_path,
    send_request,
    write_state,
)
from respkv.tools.admin.formatting import plural
from respkv.tools.remote.client import ErrorReply, Unreachable

_HINT_SECONDS = 10.0
_REQUEST_SECONDS = 2.0
_POLL_SECONDS = 0.01


class DevNode:
    """One `respkv server` process of a dev-cluster."""

    def __init__(
        self,
        number: int,
        port: int,
        peers: str,
        directory: str,
        replicated: bool,
        certificates: DevCertificates | None,
    ) -> None:
        self.number = number
        self.port = port
        self.log = os.path.join(directory, f"node-{number}.log")
        self.paused = False
        # Set when kill-leader has restarted the node. Scripts follow kill-leader with `start`,
        # which must then succeed although the node is running.
        self.auto_restarted = False
        self.process: subprocess.Popen[bytes] | None = None
        self._ca_file = certificates.ca_file if certificates else ""
        self._command = [
            *run_module("respkv"), "server", "--bind", HOST,
            *(certificates.options(port) if certificates else ("--port", str(port))),
            "--dir", os.path.join(directory, f"node-{number}"),
            "--cluster-enabled", "no" if replicated else "yes", "--cluster-peers", peers,
            "--processes", "0",  # overrides RESPKV_PROCESSES
            "--servers-per-host", str(len(peers.split(","))),
        ]  # fmt: skip

    def start(self) -> None:
        """Start the server process, without waiting for it to become ready."""
        self.paused = False
        parent = os.getpid()

        def die_with_parent() -> None:
            system.exit_with_parent()
            if not system.has_parent(parent):
                os._exit(1)

        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                self._command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                preexec_fn=die_with_parent,  # this process has one thread
            )

    @property
    def state(self) -> str:
        """The node's state: running, paused, stopped, killed or `failed (EXIT_CODE)`."""
        code = None if self.process is None else self.process.poll()
        if self.process is None or code == 0:
            return "stopped"
        if code is None:
            return "paused" if self.paused else "running"
        return "killed" if code == -signal.SIGKILL else f"failed ({code})"

    @property
    def is_alive(self) -> bool:
        """Whether the node has a live process, running or paused."""
        return self.process is not None and self.process.poll() is None

    def signal(self, number: int) -> None:
        """Send a signal to the server process, if it is alive."""
        if self.process is not None:
            self.process.send_signal(number)

    def is_ready(self, nodes: int) -> bool:
        """Return whether the node sees every slot served and exactly `nodes` nodes up."""
        try:
            with connect(self.describe()) as client:
                return nodes_up_if_ready(client) == nodes > 0
        except ErrorReply, Unreachable:
            return False

    def describe(self) -> dict[str, Any]:
        """Return the node's entry for the state file."""
        pid = self.process.pid if self.process is not None and self.is_alive else 0
        entry = {"node": self.number, "port": self.port, "pid": pid, "state": self.state}
        return {**entry, "cacert": self._ca_file} if self._ca_file else entry


class Supervisor:
    """Owns the processes of one dev-cluster; `run` returns once they have stopped."""

    def __init__(
        self,
        directory: str,
        port: int,
        nodes: int,
        http_port: int = 0,
        replicated: bool = False,
        has_tls: bool = False,
        proxy_port: int = 0,
    ) -> None:
        """Prepare the nodes, in replicated mode if `replicated` and otherwise in cluster mode.

        Raises:
            DevError: the TLS certificates could not be generated.
        """
        self._directory = os.path.abspath(directory)
        self._port = port
        self._control = control_path(port)
        ports = range(port, port + nodes)
        peers = ",".join(f"{HOST}:{node_port}" for node_port in ports)
        certificates = DevCertificates(directory) if has_tls else None
        self._ca_file = certificates.ca_file if certificates else ""
        self._nodes = [
            DevNode(number, node_port, peers, self._directory, replicated, certificates)
            for number, node_port in enumerate(ports, 1)
        ]
        self._replicated = replicated
        self._services: list[DevService] = []
        if proxy_port:
            self._services.append(DevProxy(proxy_port, peers, self._directory, self._ca_file))
        if http_port:
            first = f"{HOST}:{port}"
            self._services.append(
                DevDashboard(http_port, first, self._control, self._directory, self._ca_file)
            )
        self._stop_requests = 0  # signals and `stop` subcommands received
        self._known_exits: set[int] = set()  # nodes killed on request, or whose exit was reported

    def run(self) -> int:
        """Start the nodes, print `ready` and serve requests until stopped; return the exit status.

        Raises:
            DevError: a port is in use, or a dev-cluster is already running on it.
        """
        self._check_ports()
        wakeup_reader, wakeup_writer = os.pipe()
        os.set_blocking(wakeup_writer, False)
        os.set_blocking(wakeup_reader, False)
        signal.set_wakeup_fd(wakeup_writer, warn_on_full_buffer=False)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # nohup
                signal.signal(number, self._on_stop_signal)
        signal.signal(signal.SIGCHLD, lambda *_: None)  # only to wake up select
        with contextlib.suppress(FileNotFoundError):
            os.remove(self._control)
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(self._control)
            listener.listen()
            try:
                return self._serve(listener, wakeup_reader)
            finally:
                self._stop_all()
                os.remove(self._control)

    def _check_ports(self) -> None:
        with contextlib.suppress(OSError):
            send_request(self._control, "status")
            raise DevError(
                f"a dev-cluster is already running on port {self._port}; stop it with "
                f"respkv dev-cluster stop --port {self._port}, or choose another --port"
            )
        for node in self._nodes:
            for port, purpose in ((node.port, ""), (node.port + BUS_PORT_OFFSET, " (cluster bus)")):
                if reason := bind_failure(port):
                    raise DevError(
                        f"cannot listen on port {port} for node {node.number}{purpose}: {reason}; "
                        "free the port, or choose another --port"
                    )

    def _on_stop_signal(self, *_: object) -> None:
        self._stop_requests += 1

    # --- running -----------------------------------------------------------------------------

    def _serve(self, listener: socket.socket, wakeup_reader: int) -> int:
        for node in self._nodes:
            node.start()
            pid = node.process.pid if node.process is not None else 0
            print(f"node {node.number}  {HOST}:{node.port}  pid {pid}", flush=True)
        self._save()
        for service in self._services:
            service.start()
        waiting, hint_at = list(self._nodes), time.monotonic() + _HINT_SECONDS
        while not self._stop_requests:
            if waiting:
                alive = [node for node in self._nodes if node.is_alive]
                waiting = [node for node in waiting if not node.is_ready(len(alive))]
                if not waiting:
                    print(
                        f"ready: {plural(len(alive), 'node')}, data in {self._directory}",
                        flush=True,
                    )
                    self._print_tls_command()
                elif time.monotonic() > hint_at:
                    hint_at = float("inf")
                    print(
                        f"not ready yet; check {waiting[0].log}, or press Ctrl-C to stop",
                        flush=True,
                    )
            if not waiting:
                for service in self._services:
                    service.report()
            files = [listener.fileno(), wakeup_reader]
            polls = waiting or any(service.is_starting for service in self._services)
            readable, _, _ = select.select(files, [], [], _POLL_SECONDS if polls else None)
            if wakeup_reader in readable:
                os.read(wakeup_reader, 4096)
            if self._report_exits() and waiting:
                return 1
            if listener.fileno() in readable:
                connection, _ = listener.accept()
                with connection:
                    self._handle_connection(connection)
        return 0

    def _print_tls_command(self) -> None:
        if self._ca_file:
            ca_file = shlex.quote(self._ca_file)
            print(
                f"connect: respkv cli -p {self._port} --tls --cacert {ca_file}",
                flush=True,
            )

    def _report_exits(self) -> bool:
        """Report nodes that have exited unexpectedly; return whether there are any."""
        exited = [n for n in self._nodes if not n.is_alive and n.number not in self._known_exits]
        for node in exited:
            self._known_exits.add(node.number)
            print(f"node {node.number} {node.state}: see {node.log}", file=sys.stderr, flush=True)
        if exited:
            self._save()
        return bool(exited)

    def _stop_all(self) -> None:
        for service in self._services:
            service.stop()
        for node in self._nodes:
            node.signal(signal.SIGTERM)
            node.signal(signal.SIGCONT)
        before, deadline = self._stop_requests, time.monotonic() + STOP_SECONDS
        while any(node.is_alive for node in self._nodes):
            # A second Ctrl-C, or a hung node.
            if self._stop_requests > before or time.monotonic() > deadline:
                for node in self._nodes:
                    node.signal(signal.SIGKILL)
            time.sleep(0.005)
        self._save(stopped=True)

    def _save(self, stopped: bool = False) -> None:
        write_state(
            self._directory,
            {
                "pid": 0 if stopped else os.getpid(),
                "control": self._control,
                "one_server": self._replicated,
                "nodes": [node.describe() for node in self._nodes],
            },
        )

    # --- control requests --------------------------------------------------------------------

    def _handle_connection(self, connection: socket.socket) -> None:
        connection.settimeout(_REQUEST_SECONDS)
        try:
            with connection.makefile("rb") as lines:
                request = json.loads(lines.readline())
            try:
                response = self._handle_request(request["verb"], request["node"])
            except (DevError, OSError) as error:
                response = {"error": str(error)}
            connection.sendall(json.dumps(response).encode() + b"\n")
        except OSError, ValueError, KeyError, TypeError:
            pass  # the client disconnected, or sent a malformed request

    def _handle_request(self, action: str, name: str) -> dict[str, Any]:
        if action == "stop":
            self._stop_requests += 1
            self._stop_all()
        elif action != "status":
            node = self._find(name)
            if action in ("start", "restart") and not node.is_alive:
                node.start()
                self._known_exits.discard(node.number)
            elif action == "start" and node.auto_restarted:
                pass
            elif action == "kill" and node.is_alive and node.process is not None:
                self._known_exits.add(node.number)
                node.process.kill()
                node.process.wait()
            elif action == "pause" and node.state == "running":
                node.signal(signal.SIGSTOP)
                node.paused = True
            elif action == "resume" and node.state == "paused":
                node.signal(signal.SIGCONT)
                node.paused = False
            else:
                raise DevError(_refusal(action, node))
            node.auto_restarted = action == "restart"
            self._save()
            return {"node": node.describe()}
        return {
            "directory": self._directory,
            "nodes": [node.describe() for node in self._nodes],
            "addresses": {each.name: each.address for each in self._services if each.address},
        }

    def _find(self, name: str) -> DevNode:
        for node in self._nodes:
            if name in (str(node.number), str(node.port)):
                return node
        last = self._nodes[-1]
        raise DevError(
            f"unknown node '{name}'; give a number, 1 to {last.number}, "
            f"or a port, {self._port} to {last.port}"
        )


def _refusal(action: str, node: DevNode) -> str:
    """Return the error message for an action that the node's state does not allow."""
    if action not in ("start", "restart", "kill", "pause", "resume"):
        return f"unknown action '{action}'"
    allowed = {"running": "kill or pause", "paused": "resume or kill"}.get(node.state, "start")
    return f"cannot {action} node {node.number}: its state is {node.state}; use {allowed}"
