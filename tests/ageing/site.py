"""Three nodes as in production: with TLS for clients and peers, Sentinel ports and HTTP."""

import socket
import ssl
from pathlib import Path
from typing import Any

from tests.harness.certificates import Authority
from tests.harness.client import Client
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS


class Site:
    """The nodes run inside `with site.cluster`. All keys of the workloads have the tag {k}."""

    def __init__(
        self, directory: Path, *options: str, is_sharded: bool, has_http: bool, **others: Any
    ) -> None:
        authority = Authority(directory)
        own = authority.issue("node")
        options += ("--tls-cert-file", own.cert, "--tls-key-file", own.key, "--tls-cluster", "yes")
        options += ("--tls-ca-cert-file", authority.cert, "--tls-auth-clients", "no")
        self.directory = directory
        self.cluster = (LocalCluster if is_sharded else LocalReplicated)(
            directory, *options, **others
        )
        self._context = ssl.create_default_context(cafile=authority.cert)
        kinds = ["tls", *["sentinel"] * (not is_sharded), *["http"] * has_http]
        self.ports = {
            node: {kind: listening_port() for kind in kinds} for node in self.cluster.nodes
        }
        for node, ports in self.ports.items():
            node.peers = " ".join(f"127.0.0.1:{each['tls']}" for each in self.ports.values())
            for kind, port in ports.items():
                node.options += (f"--{kind}-port", str(port))

    def leader(self) -> LocalNode:
        """Return the leader of the workloads' keys."""
        cluster = self.cluster
        return cluster.leader_of(b"k") if cluster.is_sharded else cluster.leader()

    def servers(self) -> list[LocalNode]:
        """Return the leader, and a follower if that accepts commands too."""
        return [self.leader(), *([] if self.cluster.is_sharded else self.cluster.followers()[:1])]

    def tls_client(self, node: LocalNode, kind: str = "tls") -> Client:
        """Connect with TLS to the port of this kind."""
        address = "127.0.0.1", self.ports[node][kind]
        plain = socket.create_connection(address, WAIT_TIMEOUT_SECONDS)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return Client(self._context.wrap_socket(plain, server_hostname="localhost"))
