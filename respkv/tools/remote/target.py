"""The address, credentials and TLS settings that tools use to reach a node."""

import json
import re
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.remote.client import ErrorReply, RespClient, Unreachable
from respkv.tools.remote.refusals import is_login_refused

if TYPE_CHECKING:
    import ssl

_UNSUPPORTED_RELEASE: Final = re.compile(r"0\.[0-8]\.")


class Target:
    """Connection settings for one node."""

    def __init__(
        self,
        host: str,
        port: int,
        password: str,
        timeout: float = 2.0,
        tls: ssl.SSLContext | None = None,
        user: str = "",
    ) -> None:
        self.host = host
        self.port = port
        self.user = user  # empty for the default user
        self.password = password
        self.timeout = timeout  # in seconds, for connecting and for each reply
        self.tls = tls  # None for plain TCP
        self.reread_password: Callable[[], str] | None = None  # its result is empty on failure

    def connect(self, binary: bool = False) -> RespClient:
        """Open a connection, which the caller must close.

        Raises:
            ErrorReply, Unreachable: the connection or the authentication failed.
        """
        try:
            return self._connect(self.password, binary)
        except ErrorReply as refusal:
            # Only after a refusal, because the file may change before the nodes do.
            reread = self.reread_password if is_login_refused(refusal) else None
            password = reread() if reread else ""
            if password in ("", self.password):
                raise
        client = self._connect(password, binary)
        self.password = password
        return client

    def _connect(self, password: str, binary: bool) -> RespClient:
        return RespClient(self.host, self.port, password, self.timeout, self.tls, self.user, binary)

    def connect_linearizable(self, binary: bool = False) -> RespClient:
        """Like `connect`, for a caller that reads data; see `linearizable.py`."""
        client = self.connect(binary)
        try:
            client.read_linearizably()
        except BaseException:
            client.close()
            raise
        return client

    def check_release(self) -> None:
        """Raise ErrorReply if the node runs a release whose replies the tools could misread.

        Any other failure is left to the caller's own requests, which report it.
        """
        release = ""
        with suppress(ErrorReply, Unreachable), self.connect() as client:
            release = parse_info(client.call_text("INFO", "server")).get("respkv_version", "")
        if _UNSUPPORTED_RELEASE.match(release):
            raise ErrorReply(
                f"{self.host}:{self.port} runs respkv {release}, and this tool needs 0.9.0 or "
                "later: upgrade the server, or use the tools of its release"
            )

    def peer(self, host: str, port: int) -> Target:
        """Return a target for another node of the cluster, with the same credentials."""
        target = Target(host, port, self.password, tls=self.tls, user=self.user)
        target.reread_password = self.reread_password
        return target

    def with_timeout(self, timeout: float) -> Target:
        """Return a target for this node with a different timeout, in seconds."""
        target = self.peer(self.host, self.port)
        target.timeout = timeout
        return target

    def call_json(self, *argv: str) -> dict[str, Any]:
        """Send a command on a new connection, and return its reply parsed as JSON.

        Raises:
            ErrorReply, Unreachable: the command failed, or the node does not respond.
        """
        with self.connect() as client:
            reply: dict[str, Any] = json.loads(client.call_text(*argv))
            return reply
