"""MONITOR: streams the commands of this node's clients to the monitoring clients.

Commands are shown in the order of their dispatch. A script runs later, and may be preempted, so it
keeps its place in a queue: the lines behind it are held until its calls have been shown. A script
that runs without such a place, as a follower's does, takes one when it begins.

Nothing reports that a script will not run here, because it was refused or forwarded. It gives up its
place once its client is idle, or after `WAIT_MS_MAX`.
"""

import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from respkv.base.errors import LogTimeBehind, ScriptTooSlow
from respkv.base.script_sha import sha_of
from respkv.data.acl.visibility import shown_to
from respkv.data.commands.table import ADMIN, SCRIPT, SKIP_MONITOR, Command
from respkv.data.wire.run import Argv
from respkv.server.node.clients.session import Session
from respkv.server.node.stats.slowlog import redacted
from respkv.server.runtime.loop import Loop

WAIT_MS_MAX: Final = 1_000  # for a script to begin, once those before it have ended
HELD_BYTES_MAX: Final = 8 << 20  # beyond this, lines are shown between the calls of a long script
_POLL_SECONDS: Final = 0.01
_ARGUMENT_BYTES: Final = 64  # of memory, besides its content
# In place of a client's address. Parsers of MONITOR expect a colon.
_FOLLOWER: Final = b"follower:0"
_UNKNOWN: Final = b"?:0"

Line = tuple[float, int, bytes, Argv]  # Unix time, database, origin and command
Call = tuple[object, ...]

_ESCAPES: Final = {
    ord("\\"): b"\\\\", ord('"'): b'\\"',
    ord("\n"): b"\\n", ord("\r"): b"\\r", ord("\t"): b"\\t", 7: b"\\a", 8: b"\\b",
}  # fmt: skip
_SHOWN: Final = [
    _ESCAPES.get(byte) or (b"%c" % byte if 32 <= byte < 127 else b"\\x%02x" % byte)
    for byte in range(256)
]


class Place:
    """A command's place in the output, with those of its lines that have not been shown."""

    def __init__(self, line: Line, now_ms: int) -> None:
        self.line = line
        self.lines = [line]
        self.since_ms = now_ms
        self.held_bytes = 0
        self.is_queued = False
        self.is_running = False
        self.has_run = False
        self.awaited: tuple[Session, Call] | None = None  # a script that has yet to begin


class Monitors:
    """The clients in MONITOR mode. `changed` is called when one is added or removed."""

    def __init__(
        self,
        loop: Loop,
        monotonic_ms: Callable[[], int],
        is_idle: Callable[[Session], bool],
        changed: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._monotonic_ms = monotonic_ms
        self._is_idle = is_idle
        self._changed = changed
        self._clients: dict[int, Session] = {}
        self._queue: deque[Place] = deque()
        self._awaited: dict[Call, deque[Place]] = {}
        self._held_bytes = 0
        self._script_ended_ms = 0  # the last one that has been shown
        self._shown_time = 0.0
        self._is_polling = False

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
        """Report a command that is not a script, unless it is flagged ADMIN or SKIP_MONITOR."""
        self.announce(client, client.db, command, argv)
        self.flush()

    def announce(self, client: Session, db: int, command: Command, argv: Argv) -> Place | None:
        """Give a command its place before it is submitted; `flush` or `withdraw` must follow."""
        if command.flags & (ADMIN | SKIP_MONITOR) and not command.flags & SCRIPT:
            return None
        place = Place((time.time(), db, client.peer.encode(), argv), self._monotonic_ms())
        self._enqueue(place)
        if command.flags & SCRIPT:  # while it is in flight, its arguments take no further memory
            place.awaited = client, _call_of(argv)
            self._awaited.setdefault(place.awaited[1], deque()).append(place)
        else:
            self._hold(place, argv)
        return place

    def withdraw(self, place: Place) -> None:
        """Take back a command that has not been submitted after all."""
        self._stop_awaiting(place)
        place.lines.clear()

    @contextmanager
    def script(self, db: int, argv: Argv, is_forwarded: bool) -> Iterator[Callable[..., None]]:
        """Enclose one run of a script; the result reports each call, with its database."""
        call = _call_of(argv)
        if call in self._awaited and not is_forwarded:
            place = self._awaited[call][0]
        else:
            origin = _FOLLOWER if is_forwarded else _UNKNOWN
            place = Place((time.time(), db, origin, argv), self._monotonic_ms())
            self._enqueue(place)
        awaited = place.awaited
        self._stop_awaiting(place)
        place.is_running = place.has_run = True
        self._poll_later()  # no flush here: between a transaction's scripts, its client may be idle
        try:
            yield partial(self._report_call, place)
        except LogTimeBehind, ScriptTooSlow:  # a read, which begins again in a batch
            if awaited is not None and place.lines[:1] == [place.line]:
                del place.lines[1:]
                place.awaited = awaited
                self._awaited.setdefault(call, deque()).appendleft(place)
            raise
        finally:
            place.is_running = False
            if place.lines and place.awaited is None:
                self._hold(place, argv)

    def flush(self) -> None:
        """Show all lines up to the first script that has not ended."""
        while self._queue:
            place = self._queue[0]
            may_hold = self._held_bytes <= HELD_BYTES_MAX
            if may_hold and place.awaited is not None and self._may_begin(place, place.awaited[0]):
                break
            for line in place.lines:
                self._show(*line)
            self._held_bytes -= place.held_bytes
            place.lines, place.held_bytes = [], 0
            if place.is_running and self._held_bytes <= HELD_BYTES_MAX:
                break
            if place.has_run:
                self._script_ended_ms = self._monotonic_ms()
            self._stop_awaiting(place)
            self._queue.popleft().is_queued = False
        if self._queue:
            self._poll_later()

    def _poll_later(self) -> None:
        if not self._is_polling:
            self._is_polling = True
            self._loop.call_later(_POLL_SECONDS, self._poll)

    def _poll(self) -> None:
        self._is_polling = False
        self.flush()

    def _may_begin(self, place: Place, client: Session) -> bool:
        if self._is_idle(client) and not client.is_waiting:
            return False
        return self._monotonic_ms() - max(place.since_ms, self._script_ended_ms) < WAIT_MS_MAX

    def _report_call(self, place: Place, db: int, argv: Argv) -> None:
        if not self._clients:
            return
        if not place.is_queued:  # other lines have come between, so the script is named again
            place.lines.append(place.line)
            self._enqueue(place)
            self._poll_later()
        place.lines.append((time.time(), db, b"lua", argv.copy()))
        self._hold(place, argv)
        if self._held_bytes > HELD_BYTES_MAX:
            self.flush()

    def _enqueue(self, place: Place) -> None:
        place.is_queued = True
        self._queue.append(place)

    def _hold(self, place: Place, argv: Argv) -> None:
        size = sum(map(len, argv)) + _ARGUMENT_BYTES * len(argv)
        place.held_bytes += size
        self._held_bytes += size

    def _stop_awaiting(self, place: Place) -> None:
        if place.awaited is not None:
            call, place.awaited = place.awaited[1], None
            self._awaited[call].remove(place)
            if not self._awaited[call]:
                del self._awaited[call]

    def _show(self, when: float, db: int, origin: bytes, argv: Argv) -> None:
        argv, self._shown_time = redacted(argv), max(when, min(self._shown_time, time.time()))
        for client in self._clients.values():
            words = b" ".join(
                [_quoted(argument) for argument in shown_to(client.permissions, argv)]
            )
            client.push(b"+%.6f [%d %b] %b\r\n" % (self._shown_time, db, origin, words))


def _call_of(argv: Argv) -> Call:
    """Identify a script's call across the copies of its argv, in which EVALSHA becomes EVAL."""
    name = argv[0].upper()
    has_source = name in (b"EVAL", b"EVAL_RO")
    return sha_of(argv[1]) if has_source else argv[1].lower(), *map(id, argv[2:])


def _quoted(argument: bytes) -> bytes:
    return b'"%b"' % b"".join([_SHOWN[byte] for byte in argument])
