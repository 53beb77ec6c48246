"""Follows the TLS section of the Kubernetes page on three real nodes that share one Secret."""

import os
import re
import shutil
import socket
import ssl
import subprocess
import tempfile
from pathlib import Path

import httpx
import pytest

from tests.deploy.pages import DEPLOY, blocks
from tests.harness.local_cluster import LocalCluster
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

FILES = {"tls-cert-file": "tls.crt", "tls-key-file": "tls.key", "tls-ca-cert-file": "ca.crt"}


class Release(LocalCluster):
    """Nodes with the chart's TLS options. The Secret is mounted as a kubelet mounts it."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.create_ca, self.issue, _ = blocks("kubernetes.md", "TLS")[0].splitlines()
        self.run(self.create_ca, self.issue)
        self._mount_secret()
        options = ["--tls-cluster=yes", "--http-tls=yes", "--tls-auth-clients=no"]
        options += [f"--{option}={home}/secret/{name}" for option, name in FILES.items()]
        super().__init__(home, *options, "--tls-auto-reload-interval=1")
        self.ports = [(listening_port(), listening_port()) for _ in self.nodes]
        for node, (tls_port, http_port) in zip(self.nodes, self.ports, strict=True):
            node.options += ("--tls-port", f"{tls_port}", "--http-port", f"{http_port}")
            node.peers = " ".join(f"127.0.0.1:{port}" for port, _ in self.ports)

    def run(self, *lines: str) -> None:
        environment = {**os.environ, "HOME": str(self.home)}
        subprocess.run(["bash", "-ec", "\n".join(lines)], env=environment, check=True)

    def _mount_secret(self) -> None:
        folder = tempfile.mkdtemp(dir=self.home)
        for name in FILES.values():
            shutil.copy(self.home / name, folder)
        (self.home / "next").symlink_to(folder)
        (self.home / "next").replace(self.home / "secret")

    def apply_secret(self) -> None:
        """Stand in for the page's last command, and wait as the page says."""

        def reloads() -> list[int]:
            return [node.log_text().count("certificates reloaded") for node in self.nodes]

        before = reloads()
        self._mount_secret()
        wait_until(lambda: all(map(int.__gt__, reloads(), before)), self._logs)

    def expect_service(self, trusted: str) -> None:
        """Every port has the current certificate, and a restarted node reaches the others."""
        context = ssl.create_default_context(cadata=trusted)
        current = ssl.PEM_cert_to_DER_cert((self.home / "tls.crt").read_text())
        name = "respkv-http.default.svc.cluster.local"

        def is_current(port: int) -> bool:
            try:
                with (
                    socket.create_connection(("127.0.0.1", port)) as plain,
                    context.wrap_socket(plain, server_hostname=name) as connection,
                ):
                    return connection.getpeercert(True) == current
            except OSError:
                return False

        self.nodes[2].stop()
        self.start(self.nodes[2])
        wait_until(lambda: all(is_current(at) for ports in self.ports for at in ports), self._logs)
        keys = [self.key_led_by(node).decode() for node in self.nodes]
        with httpx.Client(verify=context, trust_env=False, timeout=60) as client:
            for key in keys:  # the HTTP process must connect to the restarted node anew
                url = f"https://127.0.0.1:{self.ports[0][1]}/kv/{key}"
                response = client.put(url, json={"value": "x"}, extensions={"sni_hostname": name})
                assert response.is_success, response.text


def test_a_renewal_and_a_new_ca_need_no_restart(tmp_path: Path) -> None:
    steps = (DEPLOY / "kubernetes.md").read_text().split("### Change the CA")[1].split("\n## ")[0]
    set_aside, trust_both, drop_old = re.findall(r"`([^`]*~/[^`]*)`", steps)
    with Release(tmp_path) as release:
        old_ca = (tmp_path / "ca.crt").read_text()
        release.run(release.create_ca, release.issue)  # repeating all commands keeps the CA
        release.apply_secret()
        release.expect_service(old_ca)

        release.run(set_aside, release.create_ca, trust_both)
        release.apply_secret()
        release.expect_service(old_ca)

        release.run(release.issue)
        release.apply_secret()
        release.expect_service((tmp_path / "ca.crt").read_text())

        release.run(drop_old)
        release.apply_secret()
        new_ca = (tmp_path / "ca.crt").read_text()
        assert old_ca not in new_ca
        release.expect_service(new_ca)
        assert not release.errors_logged()
