"""Three nodes in replicated mode as one target of the comparison with redis-server."""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from respkv.base.config import option_of
from tests.data.commands.reference import Argv, Server
from tests.data.commands.replicated.differences import as_standalone, for_three_nodes
from tests.harness.client import BytesClient
from tests.harness.local_replicated import LocalReplicated

_LISTENS: Final = re.compile(rb"SUBSCRIBE|TRACKING", re.IGNORECASE)
_BLOCKED: Final = re.compile(rb"blocked_clients:(\d+)")


class Group(Server):
    """Opens each connection to the next node, and begins at a follower.

    It makes up only for these rows of the manual's table of differences, and for those in
    `differences.py`:

    - PUBLISH, CLIENT TRACKING: while a client listens, a request waits for what the other nodes
      have yet to send to its node.
    - CONFIG: CONFIG RESETSTAT, and CONFIG SET of a node's own options, are repeated on the other nodes.
    - INFO: `blocked_clients` is summed over the nodes.
    - MEMORY STATS: the node first applies all that is committed.
    """

    def __init__(self, directory: Path) -> None:
        self.is_spread = True  # False: new connections go to one follower
        options = "--enable-debug-command", "local", "--report-cluster", "no"
        self._cluster = LocalReplicated(directory, *options)
        paths = {node: directory / f"{node.port}.sock" for node in self._cluster.nodes}
        for node, path in paths.items():
            node.options += ("--unixsocket", str(path))
        self._opened = 0
        self._has_listeners = False
        self._last_path: Path | None = None
        self._password = b""
        with contextlib.ExitStack() as stack:
            stack.enter_context(self._cluster)
            self.paths = [paths[each] for each in self._cluster.followers()]
            self.paths.append(paths[self._cluster.leader()])
            self._connections = {resp: self._open(self.paths[resp - 2], resp) for resp in (2, 3)}
            self._stack = stack.pop_all()

    def connect(self, resp: int = 2) -> BytesClient:
        """Return a new connection, which the caller must close."""
        position = self._opened + resp - 2 if self.is_spread else 0
        self._opened += 1
        return self._open(self.paths[position % len(self.paths)], resp)

    def _open(self, path: Path, resp: int) -> BytesClient:
        connection = _Connection(path, self)
        if resp == 3:
            connection.call([b"HELLO", b"3"])
        return connection

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        """Return the bytes of the reply."""
        if argv == [b"MEMORY", b"STATS"]:
            super().call([b"DBSIZE"], resp)
        reply = super().call(argv, resp)
        if argv != [b"INFO", b"clients"]:
            return reply
        counts = [int(_BLOCKED.findall(each)[0]) for each in self.call_each(argv)]
        return _BLOCKED.sub(b"blocked_clients:%d" % sum(counts), reply)

    def call_each(self, argv: Argv, paths: list[Path] | None = None) -> list[bytes]:
        """Send a command to each node, or to these."""
        replies = []
        for path in paths or self.paths:
            with self._visit(path) as connection:
                replies.append(connection.call(argv))
        return replies

    @contextlib.contextmanager
    def _visit(self, path: Path) -> Iterator[BytesClient]:
        """Open a connection that is gone before any test can list it."""
        with BytesClient(path) as connection:
            if self._password:
                connection.call([b"AUTH", self._password])
            yield connection
            connection.call([b"QUIT"])
            connection.reply()

    def before_request(self, path: Path, data: bytes) -> None:
        """Wait for the subscriber counts, messages and invalidations that are due at a node."""
        if self._has_listeners and path != self._last_path:
            with self._visit(path) as connection:
                connection.call([b"SCRIPT", b"EXISTS", b"any"])  # a round trip to every peer
                connection.call([b"DBSIZE"])  # applies all that is committed
        self._last_path = path
        self._has_listeners |= _LISTENS.search(data, 0, 1000) is not None

    def after_reply(self, path: Path, argv: Argv, reply: bytes) -> None:
        """Repeat a change that concerns only one node on the others."""
        words = [word.upper() for word in argv[:3]]
        if reply != b"+OK\r\n" or words[:2] not in ([b"CONFIG", b"SET"], [b"CONFIG", b"RESETSTAT"]):
            return
        if words[2:] == [b"REQUIREPASS"]:
            self._password = argv[3]
        options = [option_of(name.decode()) for name in argv[2::2]]
        if not options or not all(option.is_shared for option in options):
            self.call_each(argv, [each for each in self.paths if each != path])

    def clear(self) -> None:
        """Flush all databases, and begin at the first follower again."""
        super().clear()
        self._opened = 0
        self._has_listeners = False

    def close(self) -> None:
        """Stop the nodes, and fail if one has logged an internal error."""
        super().close()
        self._stack.close()
        assert self._cluster.errors_logged() == []


class _Connection(BytesClient):
    """A connection to one node of a `Group`."""

    def __init__(self, path: Path, group: Group) -> None:
        super().__init__(path)
        self._path = path
        self._group = group
        self._sent: Argv = []  # the command whose reply comes next, if it was sent alone

    def send(self, argv: Argv) -> None:
        self._sent = argv
        super().send(for_three_nodes(argv))

    def reply(self) -> bytes:
        argv, self._sent = self._sent, []
        reply = super().reply()
        if not argv:
            return reply
        self._group.after_reply(self._path, argv, reply)
        return as_standalone(argv, reply)

    def send_bytes(self, data: bytes) -> None:
        self._group.before_request(self._path, data)
        super().send_bytes(data)
