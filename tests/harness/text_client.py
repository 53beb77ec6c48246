"""A persistent client for inline commands, for tests of which connections a server closes."""

import socket
from typing import Any, Protocol

import hiredis

from tests.harness.cluster import NOT_RUN, Node
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until


class HasPort(Protocol):
    """Any server with a client port."""

    port: int


class InlineClient:
    """Sends inline commands. Errors are returned as strings, and a disconnect as "closed"."""

    def __init__(self, server: HasPort, login: str = "") -> None:
        if isinstance(server, Node):  # the node may be simulated
            self._socket = server.connect()
        else:
            self._socket = socket.create_connection(
                ("127.0.0.1", server.port), WAIT_TIMEOUT_SECONDS
            )
        self._reader = hiredis.Reader()
        if login:
            assert self(f"AUTH {login}") == b"OK"

    def __enter__(self) -> "InlineClient":
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def __call__(self, line: str) -> Any:
        return self.all(line)[0]

    def send(self, *lines: str) -> None:
        """Send commands whose replies are read later."""
        self._socket.sendall("".join(f"{line}\r\n" for line in lines).encode())

    def all(self, *lines: str) -> list[Any]:
        """Send commands in one write, and return their replies."""
        try:
            self.send(*lines)
            return [self.reply() for _ in lines]
        except ConnectionError:
            return ["closed"]

    def reply(self) -> Any:
        """Return the next reply."""
        while (reply := self._reader.gets()) is False:
            data = self._socket.recv(65536)
            if not data:
                return "closed"
            self._reader.feed(data)
        return str(reply) if isinstance(reply, hiredis.ReplyError) else reply

    def until_run(self, line: str) -> Any:
        """Send a command, and retry while the server is loading or has no leader."""
        replies: list[Any] = []

        def has_run() -> bool:
            replies.append(self(line))
            return not str(replies[-1]).startswith(NOT_RUN)

        wait_until(has_run, lambda: str(replies[-1:]))
        return replies[-1]


def call_with_retries(server: HasPort, line: str, login: str = "default sesame") -> Any:
    """Return the reply to an idempotent command; reconnect if a leader or ACL change closes it."""
    replies: list[Any] = []

    def is_answered() -> bool:
        with InlineClient(server) as client:
            logged_in = client(f"AUTH {login}") if login else b"OK"
            assert logged_in in (b"OK", "closed"), logged_in
            replies.append(client.until_run(line))
        return bool(replies[-1] != "closed")

    wait_until(is_answered)
    return replies[-1]
