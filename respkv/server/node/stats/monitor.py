"""MONITOR: streams the commands of this node's clients to the monitoring clients."""

import time
from collections.abc import Callable
from typing import Final

from respkv.data.acl.visibility import shown_to
from respkv.data.commands.table import ADMIN, SCRIPT, SKIP_MONITOR, Command
from respkv.data.wire.run import Argv
from respkv.server.node.clients.session import Session
from respkv.server.node.stats.slowlog import redacted

_ESCAPES: Final = {
    ord("\\"): b"\\\\", ord('"'): b'\\"',
    ord("\n"): b"\\n", ord("\r"): b"\\r", ord("\t"): b"\\t", 7: b"\\a", 8: b"\\b",
}  # fmt: skip
_SHOWN: Final = [
    _ESCAPES.get(byte) or (b"%c" % byte if 32 <= byte < 127 else b"\\x%02x" % byte)
    for byte in range(256)
]


class Monitors:
    """The clients in MONITOR mode. `changed` is called when one is added or removed."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._clients: dict[int, Session] = {}

    def __len__(self) -> int:
        return len(self._clients)

    def add(self, client: Session) -> None:
        """Start streaming commands to this client."""
        self._clients[client.id] = client
        client.monitors = True
        self._changed()

    def forget(self, client: Session) -> None:
        """Stop streaming to a client that has disconnected or sent RESET."""
        if self._clients.pop(client.id, None) is not None:
            client.monitors = False
            self._changed()

    def report(self, client: Session, command: Command, argv: Argv) -> None:
        """Report a client's command, unless it is flagged ADMIN or SKIP_MONITOR."""
        if command.flags & SCRIPT or not command.flags & (ADMIN | SKIP_MONITOR):
            self._show(client.db, client.peer.encode(), argv)

    def report_script_call(self, db: int, argv: Argv) -> None:
        """Report a command that a script has called."""
        self._show(db, b"lua", argv)

    def _show(self, db: int, origin: bytes, argv: Argv) -> None:
        argv, now = redacted(argv), time.time()
        for client in self._clients.values():
            words = b" ".join(
                [_quoted(argument) for argument in shown_to(client.permissions, argv)]
            )
            client.push(b"+%.6f [%d %b] %b\r\n" % (now, db, origin, words))


def _quoted(argument: bytes) -> bytes:
    return b'"%b"' % b"".join([_SHOWN[byte] for byte in argument])
