"""Three nodes behind HAProxy, with the configuration that `respkv init` writes."""

import re
from pathlib import Path

from respkv.cli.init.deployment import TEMPLATES
from tests.deploy.programs import find_program
from tests.harness.certificates import Authority
from tests.harness.local_cluster import LocalNode
from tests.harness.ports import listening_port
from tests.harness.process import Process


class HAProxy(Process):
    """A context manager. Create it before the nodes start, since it gives them TLS and HTTPS."""

    def __init__(self, folder: Path, nodes: list[LocalNode]) -> None:
        super().__init__(folder / "haproxy.log")
        self.port = listening_port()
        self.checked_ports = [listening_port() for _ in nodes]
        authority = Authority(folder)
        own, servers, checked = authority.issue("node"), [], []
        for node, http_port in zip(nodes, self.checked_ports, strict=True):
            tls_port = listening_port()
            servers.append(f"    server {node.directory.name} 127.0.0.1:{tls_port}")
            checked.append(f"    server {node.directory.name} 127.0.0.1:{http_port}")
            node.options += (
                "--tls-port", str(tls_port), "--http-port", str(http_port), "--http-tls", "yes",
                "--tls-cert-file", own.cert, "--tls-key-file", own.key, "--tls-auth-clients", "no",
            )  # fmt: skip
        text = (TEMPLATES / "haproxy.cfg").read_text()
        text = re.sub(r"(?m)^ +(chroot|user|group) .*\n", "", text)  # they need root
        for old, new in {
            "/dev/log": "stdout",
            "/etc/haproxy/respkv-ca.crt": authority.cert,
            "@PROXY_PORT@": str(self.port),
            "@SERVERS@": "\n".join(servers),
            "@CHECKED_SERVERS@": "\n".join(checked),
        }.items():
            text = text.replace(old, new)
        self._configuration = folder / "haproxy.cfg"
        self._configuration.write_text(text)

    def start(self) -> None:
        """Start HAProxy."""
        self.spawn([find_program("haproxy") or "haproxy", "-db", "-f", self._configuration])

    def uses(self, node: LocalNode) -> bool:
        """Return whether a node gets connections."""
        states = re.findall(rf"respkv/{node.directory.name} is (UP|DOWN)", self.log_text())
        return states[-1:] != ["DOWN"]
