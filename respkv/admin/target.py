"""Where to ask, and as whom; the other nodes of a cluster are asked in the same way."""

import json
from typing import TYPE_CHECKING, Any

from respkv.admin.client import RespClient

if TYPE_CHECKING:
    import ssl


class Target:
    """A node to ask."""

    def __init__(
        self,
        host: str,
        port: int,
        password: str,
        seconds: float = 2.0,
        tls: "ssl.SSLContext | None" = None,
        user: str = "",
    ) -> None:
        self.host = host
        self.port = port
        self.user = user  # empty: default
        self.password = password
        self.seconds = seconds  # that an answer may take
        self.tls = tls  # None: it is reached without

    def connect(self) -> RespClient:
        """Return a connection, to be closed.

        Raises:
            Refused, Unreachable: the server does not let us in.
        """
        return RespClient(self.host, self.port, self.password, self.seconds, self.tls, self.user)

    def another(self, host: str, port: int) -> "Target":
        """Return another node of the same cluster."""
        return Target(host, port, self.password, tls=self.tls, user=self.user)

    def patient(self, seconds: float) -> "Target":
        """Return the same node, whose answers may take so long."""
        return Target(self.host, self.port, self.password, seconds, self.tls, self.user)

    def ask(self, *argv: str) -> dict[str, Any]:
        """Return the JSON that a command answers with.

        Raises:
            Refused, Unreachable: the server does not say.
        """
        with self.connect() as client:
            answer: dict[str, Any] = json.loads(client.text(*argv))
            return answer

    def all_nodes(self) -> list["Target"]:
        """Return every node of the cluster that is up, as this one sees it."""
        with self.connect() as client:
            nodes = str(client.cluster("NODES"))
        targets = []
        for line in nodes.splitlines():
            _, address, flags, *_ = line.split(" ")
            host, _, ports = address.partition(",")[0].rpartition(":")
            if "fail" not in flags:
                targets.append(self.another(host, int(ports.partition("@")[0])))
        return targets
