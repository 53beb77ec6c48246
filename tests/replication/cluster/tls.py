"""Three nodes with TLS on their peer links, each with a TLS and a plaintext client port."""

from pathlib import Path
from typing import Any

from redis import RedisCluster

from tests.harness.certificates import Authority, Issued
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.ports import listening_port


def tls_options(authority: Authority, own: Issued) -> tuple[str, ...]:
    return (
        *("--tls-ca-cert-file", authority.cert),
        *("--tls-cert-file", own.cert, "--tls-key-file", own.key),
    )


class TlsCluster(LocalCluster):
    """A local cluster that bootstraps over TLS, unless `wanted` is "no"."""

    def __init__(
        self, directory: Path, authority: Authority, wanted: str = "yes", **others: Any
    ) -> None:
        directory.mkdir()
        super().__init__(directory, **others)
        self.authority = authority
        self.client = authority.issue("client")
        self.tls_ports: dict[int, int] = {}
        for node in self.nodes:
            self.enable_tls(node, wanted)
        if wanted == "yes":
            peers = " ".join(f"127.0.0.1:{port}" for port in self.tls_ports.values())
            for node in self.nodes:
                node.peers = peers

    def enable_tls(self, node: LocalNode, wanted: str = "yes") -> None:
        """Give a node a TLS port and a certificate before it starts."""
        self.tls_ports[node.port] = listening_port()
        own = self.authority.issue(f"node{node.port}")
        node.options += (
            *("--tls-port", str(self.tls_ports[node.port]), "--tls-cluster", wanted),
            *tls_options(self.authority, own),
        )

    @property
    def files(self) -> tuple[str, ...]:
        """The TLS options for redis-cli and the respkv CLI."""
        own = ("--cert", self.client.cert, "--key", self.client.key)
        return ("--tls", "--cacert", self.authority.cert, *own)

    def connect(self, node: LocalNode) -> RedisCluster[Any]:
        """Return a redis-py cluster client that connects only over TLS."""
        return RedisCluster(
            host="127.0.0.1",
            port=self.tls_ports[node.port],
            ssl=True,
            ssl_ca_certs=self.authority.cert,
            ssl_certfile=self.client.cert,
            ssl_keyfile=self.client.key,
            decode_responses=True,
        )
