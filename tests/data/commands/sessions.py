r"""Runs multi-connection scripts on two servers and compares the replies.

A line is "a: GET k" (one command), "a> PING\r\n" (raw bytes, one reply expected),
"a>> ..." (raw bytes, no reply awaited) or "a<" (one more reply). Connections a, b and c are opened
when first named.
"""

import re
from collections.abc import Iterator

from tests.data.commands.prose import without_prose
from tests.data.commands.reference import Server, split
from tests.harness.client import BytesClient

_LINE = re.compile(r"\s*([abc])(:|>>|>|<)\s?(.*)")

# Server-specific details that are masked: client IDs, addresses, times, buffer sizes,
# the fields of CLIENT LIST that not all servers have in one place, and the modules of HELLO.
_SERVER_SPECIFIC = [
    (re.compile(rb"(\$2\r\nid\r\n):\d+"), rb"\1:ID"),
    (re.compile(rb"\bid=\d+ addr=\S+ laddr=\S+ fd=-?\d+"), rb"id addr laddr fd"),
    (re.compile(rb"\bage=\d+ idle=\d+"), rb"age idle"),
    (re.compile(rb"\b(qbuf|qbuf-free|argv-mem|multi-mem|rbs|rbp|tot-mem)=\d+"), rb"\1"),
    (re.compile(rb" (capa|watch|omem-\w+|io-thread|read-events|avg-pipeline-\S+|wait)=\S*"), b""),
    (re.compile(rb" tot-net-in=\d+ tot-net-out=\d+ tot-cmds=\d+"), b""),
    (re.compile(rb"(\$7\r\nmodules\r\n)\*1\r\n.*?\$4\r\nargs\r\n", re.S), rb"\1"),  # built in
    (re.compile(rb"^([$=])\d+\r\n(txt:)?id addr"), rb"\1SIZE\r\n\2id addr"),
]


def masked(reply: bytes) -> bytes:
    """Return the reply with prose and server-specific details masked."""
    reply = without_prose(reply)
    for pattern, replacement in _SERVER_SPECIFIC:
        reply = pattern.sub(replacement, reply)
    if b"SIZE\r\n" in reply[:8]:  # a client list, whose order is unspecified
        size, _, clients = reply.partition(b"\r\n")
        reply = size + b"\n".join(sorted(clients.removeprefix(b"txt:").split(b"\n")))
    return reply


class Session:
    """The connections of one script to one server."""

    def __init__(self, server: Server, resp: int) -> None:
        self._server = server
        self._resp = resp
        self._connections: dict[str, BytesClient] = {}

    def play(self, line: str) -> bytes:
        """Run one line and return its reply, or empty bytes if the line awaits none."""
        matched = _LINE.fullmatch(line)
        assert matched is not None, line
        name, how, text = matched.groups()
        connection = self.connection(name)
        if how == ":":
            return connection.call(split(text))
        if how != "<":
            connection.send_bytes(text.encode("latin-1").decode("unicode_escape").encode("latin-1"))
        return b"" if how == ">>" else connection.reply()

    def connection(self, name: str) -> BytesClient:
        """Return a connection by its name, opened when it is first used."""
        if name not in self._connections:
            self._connections[name] = self._server.connect(self._resp)
        return self._connections[name]

    def close(self) -> None:
        """Close all connections."""
        for connection in self._connections.values():
            connection.close()


def replies(script: str, resp: int, *servers: Server) -> Iterator[tuple[str, list[bytes]]]:
    """Run a script on the servers in lockstep; yield each line with their replies."""
    sessions = [Session(server, resp) for server in servers]
    try:
        for line in script.strip().splitlines():
            yield line.strip(), [masked(session.play(line)) for session in sessions]
    finally:
        for session in sessions:
            session.close()


def differences(
    script: str, resp: int, reference: Server, ours: Server
) -> list[tuple[str, list[bytes], bytes]]:
    """Run a script on the servers; return each line whose reply no reference has, with all replies."""
    played = replies(script, resp, *reference.servers, ours)
    return [(line, theirs, reply) for line, (*theirs, reply) in played if reply not in theirs]
