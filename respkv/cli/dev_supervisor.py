"""The process behind `respkv dev-cluster`: starts the nodes, obeys other terminals, stops them all.

Nodes never outlive it: they are stopped on SIGINT, SIGTERM and SIGHUP, and the kernel kills them
when it is killed itself. They are in sessions of their own, so that Ctrl-C reaches it alone.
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

from respkv.admin.client import Refused, Unreachable
from respkv.admin.dev_state import HOST, DevError, connect, control_path, order, write_state
from respkv.cli.cluster import status_seen
from respkv.cli.dev_certificates import DevCertificates
from respkv.cluster.view import BUS_PORT_OFFSET
from respkv.own_modules import run_module
from respkv.system import system

STOP_SECONDS = 10.0
_HINT_SECONDS = 10.0
_REQUEST_SECONDS = 2.0
_POLL_SECONDS = 0.01


class DevNode:
    """One `respkv server` and where it lives."""

    def __init__(
        self,
        number: int,
        port: int,
        peers: str,
        directory: str,
        one_server: bool,
        certificates: DevCertificates | None,
    ) -> None:
        self.number = number
        self.port = port
        self.log = os.path.join(directory, f"node-{number}.log")
        self.paused = False
        self.process: subprocess.Popen[bytes] | None = None
        self._authority = certificates.authority if certificates else ""
        self._command = [
            *run_module("respkv"), "server", "--bind", HOST,
            *(certificates.options(port) if certificates else ("--port", str(port))),
            "--dir", os.path.join(directory, f"node-{number}"),
            "--cluster-enabled", "no" if one_server else "yes", "--cluster-peers", peers,
        ]  # fmt: skip

    def start(self) -> None:
        """Start its process; it is not ready yet."""
        self.paused = False
        parent = os.getpid()

        def die_with_parent() -> None:
            system.end_with_parent()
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
        """Return running, paused, or how it ended."""
        code = None if self.process is None else self.process.poll()
        if self.process is None or code == 0:
            return "stopped"
        if code is None:
            return "paused" if self.paused else "running"
        return "killed" if code == -signal.SIGKILL else f"failed ({code})"

    @property
    def is_alive(self) -> bool:
        """Return whether it has a process."""
        return self.process is not None and self.process.poll() is None

    def signal(self, number: int) -> None:
        """Send a signal to the server process, if it is alive."""
        if self.process is not None:
            self.process.send_signal(number)

    def is_ready(self, nodes: int) -> bool:
        """Return whether it serves and sees the whole cluster."""
        try:
            with connect(self.facts()) as client:
                status = status_seen(client)
        except (Refused, Unreachable):
            return False
        return bool(status["state"] == "ok" and status["nodes_up"] == nodes)

    def facts(self) -> dict[str, Any]:
        """Return what the state file says of it."""
        pid = self.process.pid if self.process is not None and self.is_alive else 0
        facts = {"node": self.number, "port": self.port, "pid": pid, "state": self.state}
        return {**facts, "cacert": self._authority} if self._authority else facts


class DevHttp:
    """The process with the dashboard; the cluster does without it where it cannot start."""

    def __init__(self, port: int, node: int, control: str, directory: str, authority: str) -> None:
        self._port = port
        self._log = os.path.join(directory, "http.log")
        self._process: subprocess.Popen[bytes] | None = None
        self._command = [
            *run_module("respkv"), "http", "--port", str(port),
            "--node", f"{HOST}:{node}", "--dev-control", control, "--ends-with-input",
            *(("--tls", "--cacert", authority) if authority else ()),
        ]  # fmt: skip

    def start(self) -> None:
        """Start it, unless there is to be none."""
        if self._port:
            with open(self._log, "wb") as log:
                self._process = subprocess.Popen(
                    self._command,
                    stdin=subprocess.PIPE,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )

    @property
    def is_wanted(self) -> bool:
        """Whether there is to be one."""
        return self._process is not None

    def told(self) -> str:
        """Return a line about it, once the nodes are ready; empty while it is still starting."""
        process = self._process
        if process is None:
            return ""
        if process.poll() is not None:
            self._process = None
            with open(self._log, errors="replace") as log:
                why = (log.read().strip() or "it has ended").splitlines()[-1]
            return f"no dashboard: {why}"
        with contextlib.suppress(OSError), socket.create_connection((HOST, self._port), 1):
            return f"dashboard: http://{HOST}:{self._port}"
        return ""

    def stop(self) -> None:
        """End it."""
        if self._process is not None:
            self._process.terminate()
            try:
                self._process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()


class Supervisor:
    """All nodes of one dev-cluster; `run` returns when they are stopped."""

    def __init__(
        self,
        directory: str,
        port: int,
        nodes: int,
        http_port: int = 0,
        one_server: bool = False,
        has_tls: bool = False,
    ) -> None:
        """`one_server`: the nodes look like one server to clients.

        Raises:
            DevError: there is no certificate for TLS.
        """
        self._directory = os.path.abspath(directory)
        self._port = port
        self._control = control_path(port)
        ports = range(port, port + nodes)
        peers = ",".join(f"{HOST}:{own}" for own in ports)
        certificates = DevCertificates(directory) if has_tls else None
        self._authority = certificates.authority if certificates else ""
        self._nodes = [
            DevNode(number, own, peers, self._directory, one_server, certificates)
            for number, own in enumerate(ports, 1)
        ]
        self._one_server = one_server
        self._http = DevHttp(http_port, port, self._control, self._directory, self._authority)
        self._signals = 0  # that tell it to stop
        self._ended: set[int] = set()  # known to be; not by themselves, or it was told

    def run(self) -> int:
        """Start, print `ready`, obey until told to stop; 0 when all went well.

        Raises:
            DevError: it cannot start, and what to do.
        """
        self._check()
        woken, wakes = os.pipe()
        os.set_blocking(wakes, False)
        os.set_blocking(woken, False)
        signal.set_wakeup_fd(wakes, warn_on_full_buffer=False)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # nohup
                signal.signal(number, self._told_to_stop)
        signal.signal(signal.SIGCHLD, lambda *_: None)  # only to be woken
        with contextlib.suppress(FileNotFoundError):
            os.remove(self._control)
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(self._control)
            listener.listen()
            try:
                return self._serve(listener, woken)
            finally:
                self._http.stop()
                self._stop_all()
                os.remove(self._control)

    def _check(self) -> None:
        with contextlib.suppress(OSError):
            order(self._control, "status")
            raise DevError(
                f"a dev-cluster runs on port {self._port} already: stop it with "
                f"respkv dev-cluster stop --port {self._port}, or choose another --port"
            )
        for node in self._nodes:
            for port, use in ((node.port, ""), (node.port + BUS_PORT_OFFSET, " (for other nodes)")):
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    try:
                        probe.bind((HOST, port))
                    except OSError as error:
                        raise DevError(
                            f"port {port} of node {node.number}{use} is not free "
                            f"({error.strerror}): stop what uses it, or choose another --port"
                        ) from None

    def _told_to_stop(self, *_: object) -> None:
        self._signals += 1

    # --- running -----------------------------------------------------------------------------

    def _serve(self, listener: socket.socket, woken: int) -> int:
        for node in self._nodes:
            node.start()
            pid = node.process.pid if node.process is not None else 0
            print(f"node {node.number}  {HOST}:{node.port}  pid {pid}", flush=True)
        self._save()
        self._http.start()
        waiting, hint_at = list(self._nodes), time.monotonic() + _HINT_SECONDS
        has_told = False  # where the dashboard is
        while not self._signals:
            if waiting:
                alive = [node for node in self._nodes if node.is_alive]
                waiting = [node for node in waiting if not node.is_ready(len(alive))]
                if not waiting:
                    print(f"ready: {len(alive)} nodes, data in {self._directory}", flush=True)
                    self._tell_tls()
                elif time.monotonic() > hint_at:
                    hint_at = float("inf")
                    print(f"not ready yet: {waiting[0].log} may say why; Ctrl-C stops", flush=True)
            elif not has_told:
                line = self._http.told()
                has_told = bool(line) or not self._http.is_wanted
                if line:
                    print(line, flush=True)
            files = [listener.fileno(), woken]
            polls = waiting or not has_told
            readable, _, _ = select.select(files, [], [], _POLL_SECONDS if polls else None)
            if woken in readable:
                os.read(woken, 4096)
            if self._report_ended() and waiting:
                return 1
            if listener.fileno() in readable:
                connection, _ = listener.accept()
                with connection:
                    self._answer(connection)
        return 0

    def _tell_tls(self) -> None:
        if self._authority:
            kind = "" if self._one_server else " -c"
            authority = shlex.quote(self._authority)
            print(
                f"connect: redis-cli{kind} -p {self._port} --tls --cacert {authority}", flush=True
            )

    def _report_ended(self) -> bool:
        """Tell of nodes that have ended by themselves; return whether there are any."""
        ended = [n for n in self._nodes if not n.is_alive and n.number not in self._ended]
        for node in ended:
            self._ended.add(node.number)
            print(f"node {node.number} {node.state}: see {node.log}", file=sys.stderr, flush=True)
        if ended:
            self._save()
        return bool(ended)

    def _stop_all(self) -> None:
        for node in self._nodes:
            node.signal(signal.SIGTERM)
            node.signal(signal.SIGCONT)
        before, ends = self._signals, time.monotonic() + STOP_SECONDS
        while any(node.is_alive for node in self._nodes):
            if self._signals > before or time.monotonic() > ends:  # Ctrl-C again, or it hangs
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
                "one_server": self._one_server,
                "nodes": [node.facts() for node in self._nodes],
            },
        )

    # --- orders ------------------------------------------------------------------------------

    def _answer(self, connection: socket.socket) -> None:
        connection.settimeout(_REQUEST_SECONDS)
        try:
            with connection.makefile("rb") as lines:
                asked = json.loads(lines.readline())
            try:
                answer = self._obey(asked["verb"], asked["node"])
            except (DevError, OSError) as error:
                answer = {"error": str(error)}
            connection.sendall(json.dumps(answer).encode() + b"\n")
        except (OSError, ValueError, KeyError, TypeError):
            pass  # whoever asked has gone, or is no respkv: nothing was done

    def _obey(self, verb: str, name: str) -> dict[str, Any]:
        if verb == "stop":
            self._signals += 1
            self._stop_all()
        elif verb != "status":
            node = self._find(name)
            if verb == "start" and not node.is_alive:
                node.start()
                self._ended.discard(node.number)
            elif verb == "kill" and node.is_alive and node.process is not None:
                self._ended.add(node.number)
                node.process.kill()
                node.process.wait()
            elif verb == "pause" and node.state == "running":
                node.signal(signal.SIGSTOP)
                node.paused = True
            elif verb == "resume" and node.state == "paused":
                node.signal(signal.SIGCONT)
                node.paused = False
            else:
                raise DevError(_refusal(verb, node))
            self._save()
            return {"node": node.facts()}
        return {"directory": self._directory, "nodes": [node.facts() for node in self._nodes]}

    def _find(self, name: str) -> DevNode:
        for node in self._nodes:
            if name in (str(node.number), str(node.port)):
                return node
        last = self._nodes[-1]
        raise DevError(
            f"no node '{name}': name one by its number, 1 to {last.number}, "
            f"or its port, {self._port} to {last.port}"
        )


def _refusal(verb: str, node: DevNode) -> str:
    wanted = {"start": "stopped", "kill": "running", "pause": "running", "resume": "paused"}
    if verb not in wanted:
        return f"'{verb}' is no order"
    help_by_state = {"running": "kill or pause", "paused": "resume or kill"}
    possible = help_by_state.get(node.state, "start")
    return f"node {node.number} is {node.state}, not {wanted[verb]}: it can take {possible}"
