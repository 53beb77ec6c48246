"""Nodes behind HAProxy, with the configuration and the certificates that `respkv init` writes."""

import os
import re
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from respkv.cli.init.certificates import create_authority, issue
from respkv.cli.init.deployment import render
from tests.harness.ports import listening_port
from tests.harness.process import Process, ServerProcess
from tests.harness.reference_programs import unpacked

VERSIONS = ("2.6", "3.0", "newest")  # of Debian 12, of Debian 13, and of its development suites


class HAProxy(Process):
    """A context manager. Create it before the nodes start, since it gives them TLS and HTTPS."""

    def __init__(self, folder: Path, nodes: Sequence[ServerProcess], version: str = "2.6") -> None:
        super().__init__(folder / "haproxy.log")
        self.port = listening_port()
        self.tls_ports = [listening_port() for _ in nodes]
        self.checked_ports = [listening_port() for _ in nodes]
        self._version = version
        self._master_port = listening_port()
        create_authority(folder, "ca")
        issue(folder, "node", ["127.0.0.1"])
        servers, checked = [], []
        for node, tls_port, http_port in zip(
            nodes, self.tls_ports, self.checked_ports, strict=True
        ):
            servers.append(f"    server {node.directory.name} 127.0.0.1:{tls_port}")
            checked.append(f"    server {node.directory.name} 127.0.0.1:{http_port}")
            node.options += (
                "--tls-port", str(tls_port), "--http-port", str(http_port), "--http-tls", "yes",
                "--tls-cert-file", f"{folder}/node.crt", "--tls-key-file", f"{folder}/node.key",
                "--tls-auth-clients", "no",
            )  # fmt: skip
        values = {"SERVERS": "\n".join(servers), "CHECKED_SERVERS": "\n".join(checked)}
        text = render("haproxy.cfg", values | {"PROXY_PORT": str(self.port)})
        self.configuration = folder / "haproxy.cfg"
        self.configuration.write_text(re.sub(r"(?m)^ +(chroot|user|group) .*\n", "", text))  # root
        self.edit("/dev/log", "stdout")
        self.edit("/etc/haproxy/respkv-ca.crt", f"{folder}/ca.crt")

    def edit(self, old: str, new: str) -> None:
        """Replace a text of the configuration, for the next start or reload."""
        text = self.configuration.read_text()
        assert old in text
        self.configuration.write_text(text.replace(old, new))

    def start(self) -> None:
        """Start HAProxy with a master process, as its systemd unit does."""
        path = f"{unpacked(f'haproxy-{self._version}')}:{os.environ['PATH']}"  # also for a reload
        master = f"127.0.0.1:{self._master_port}"
        command = ["haproxy", "-W", "-db", "-S", master, "-f", str(self.configuration)]
        with self._logging("Loading success"):
            self.spawn(command, env={**os.environ, "PATH": path})

    def reload(self) -> None:
        """Do what `systemctl reload haproxy` does, and wait until the old worker stops listening."""
        with (
            self._master() as master,
            self._logging("Loading success"),
            self._logging("Proxy respkv stopped"),
        ):
            master.sendall(b"reload\n")  # a signal may be lost just after a start

    def wait_until_synced(self) -> None:
        """Wait until a new HAProxy 2.6 would pass its stick table on at a reload."""

        def is_synced() -> bool:
            with self._master() as master:
                master.sendall(b"@1 show peers\n")
                master.shutdown(socket.SHUT_WR)
                with master.makefile() as reply:
                    return "resync_timeout=<PAST>" in reply.read()

        self.wait(lambda: self._version != "2.6" or is_synced())

    def uses(self, node: ServerProcess) -> bool:
        """Return whether a node may get connections."""
        states = re.findall(rf"respkv/{node.directory.name} is (UP|DOWN)", self.log_text())
        return states[-1:] != ["DOWN"]

    def _master(self) -> socket.socket:
        """Connect to the master's command line, which opens a moment after each start or reload."""
        master = socket.socket()
        self.wait(lambda: not master.connect_ex(("127.0.0.1", self._master_port)))
        return master

    @contextmanager
    def _logging(self, text: str) -> Iterator[None]:
        """After the block, wait until the log has this text once more."""
        count = self.log_text().count(text)
        yield
        self.wait(lambda: self.log_text().count(text) > count)
