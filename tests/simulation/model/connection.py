"""A simulated client's connection: RESP bytes go through the product's connection and router."""

from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Protocol

import hiredis

import respkv.server.daemon.commands  # noqa: F401 - declares them
from respkv.base.errors import CommandError
from respkv.data.wire.reply import NULL_ARRAY
from respkv.data.wire.run import encode_command
from respkv.replication.replica.client import BlockedCallHandle, Item
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.connection import Connection
from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.checkers.aborts import Abort
from tests.simulation.checkers.observed import Observed

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.model.node import SimulatedNode

DROPPED, DELIVERED, EXEC, COLLECTED, LAST_COLLECTED = range(5)  # how a reply is handled


class Client(Protocol):
    """What the cluster, the faults and a connection need of a `SimulatedClient` or a `Sender`."""

    cluster: Cluster
    connection: SimulatedConnection | None
    stopped: bool

    @property
    def waits(self) -> bool: ...
    def start(self) -> None: ...
    def hurry(self, node: SimulatedNode) -> None: ...
    def write_then_read(self, node: SimulatedNode, after_ms: int) -> None: ...
    def handle_replies(self, connection: SimulatedConnection, values: list[Any]) -> None: ...
    def lost(self, connection: SimulatedConnection) -> None: ...


class ObservedSession(ClientSession):
    """The server side of a connection, which reports when its client's call blocks."""

    def __init__(self, node: SimulatedNode, on_block: Callable[[bool], None]) -> None:
        super().__init__(node.node)
        self._on_block = on_block
        self._world = node.world

    def block(self, wait: BlockedCallHandle) -> None:
        """Report that the blocked call is now part of the replicated state."""
        super().block(wait)
        self._on_block(True)

    def take_back(self, item: Item) -> bool:
        """Count the calls that return to the inbox after an undo."""
        is_taken = super().take_back(item)
        self._world.count("calls taken back", is_taken)
        return is_taken

    def lose_queue_position(self) -> None:
        """Report that a new leader dropped the call, which must block again behind others."""
        self._on_block(False)


class SimulatedConnection:
    """The client side of a connection, and the transport of the server side.

    The connection breaks when the node crashes, the client times out, or an outcome is unknown.
    """

    def __init__(self, client: Client, node: SimulatedNode) -> None:
        self.client = client
        self.node = node
        self.open = True
        self.has_sent_eof = False
        self.arrival = 0  # when the latest data reaches the node; later data never overtakes it
        self.sent = 0  # number of calls whose order on this connection is checked
        self.on_block: Callable[[bool], None] = lambda _: None  # set by the blocking call
        self.awaited: Observed | None = None  # the last call sent, if it can block
        self.unblocks: list[Observed] = []  # CLIENT UNBLOCK TIMEOUT calls aimed at this client
        self._incarnation = node.incarnation
        self._arrival_back = 0
        self._session: Connection | None = None
        self._half_closed: Connection | None = None  # until the node closes its end too
        self._input: list[bytes] = []
        self._unread = 0  # chunks that have reached the socket of a paused node
        self._has_left = False
        self._only_sent_eof = False  # so the server side still accepts writes
        self._has_closed = False  # so the client's host answers replies with a reset
        self._is_broken = False  # it has done that
        self._unacknowledged_bytes = 0
        self._reply_kinds: deque[int] = deque()
        self._reader = hiredis.Reader()
        self._db = 0
        self._collected: list[Any] = []
        self._watched: dict[bytes, int] = {}  # key → the time of its WATCH, until the next EXEC
        self._watched_by_exec: deque[dict[bytes, int]] = deque()  # for each unanswered EXEC
        self._queueing_error: CommandError | None = None

    # --- requests ------------------------------------------------------------------------------

    def command(self, db: int, *argv: bytes) -> None:
        """Send one command."""
        self._select(db)
        self._send(DELIVERED, list(argv))

    def read_anywhere(self, commands: list[list[bytes]]) -> None:
        """Send a read or a read-only transaction in READONLY mode, so a follower may answer."""
        self._send(DROPPED, [b"READONLY"])
        if len(commands) == 1:
            self.command(0, *commands[0])
        else:
            self.transaction(0, commands)
        self._send(DROPPED, [b"READWRITE"])

    def watch(self, db: int, *keys: bytes) -> None:
        """Send WATCH."""
        for key in keys:
            self._watched.setdefault(key, self.node.world.now)
        self.command(db, b"WATCH", *keys)

    def echo(self, token: bytes) -> None:
        """Send ECHO, which the connection answers itself, in order with other replies."""
        self._send(DELIVERED, [b"ECHO", token])

    def transaction(self, db: int, commands: list[list[bytes]], once: Sequence[bytes] = ()) -> None:
        """Send MULTI, the commands and EXEC, behind the words `once`; the client receives one reply."""
        self._select(db)
        self._send(DROPPED, [b"MULTI"])
        for argv in commands:
            self._send(DROPPED, argv)
        self._send(EXEC, [*once, b"EXEC"])
        self._watched_by_exec.append(self._watched)
        self._watched = {}

    def pipeline(self, db: int, commands: list[list[bytes]]) -> None:
        """Send commands without MULTI; the client receives one list of their replies."""
        self._select(db)
        for argv in commands[:-1]:
            self._send(COLLECTED, argv)
        self._send(LAST_COLLECTED, commands[-1])

    def _select(self, db: int) -> None:
        if db != self._db:
            self._db = db
            self._send(DROPPED, [b"SELECT", b"%d" % db])

    def _send(self, reply_kind: int, argv: list[bytes]) -> None:
        self._reply_kinds.append(reply_kind)
        self._input.append(encode_command(argv))

    @property
    def is_node_running(self) -> bool:
        """Whether the process that accepted the connection still serves."""
        return self.node.booted and self.node.incarnation == self._incarnation

    @property
    def client_id(self) -> int:
        """Return the client id at the node, or 0 if the node has no such session."""
        here = self.node.alive and self.node.incarnation == self._incarnation
        return self._session.session.id if self._session is not None and here else 0

    def reach_socket(self, read: Callable[[], None]) -> None:
        """Let requests reach the node's socket; `read` submits them once the node runs."""

        def run() -> None:
            self._unread -= 1
            read()

        self._unread += 1
        self.node.handle(run)

    def send_eof(self, goes_on_reading: bool) -> None:
        """Close or half-close the client's socket. The EOF follows the requests that are on their way."""
        self._has_closed = not goes_on_reading
        if self.has_sent_eof:  # the node reads no more, so only a reply would show the close
            return
        self.has_sent_eof = True

        def notice() -> None:
            if self.open and self._session is not None and not self._session.eof_received():
                self.close()

        def arrive() -> None:
            self._has_left = True
            if self.is_node_running:
                self.node.handle(notice)

        self.after_latency(arrive)

    def after_latency(self, arrive: Callable[[], None]) -> None:
        """Let something that the client sends reach the node's host, behind all earlier data."""
        world = self.node.world
        self.arrival = max(self.arrival, world.now + world.between(100, MILLISECOND))
        world.after(self.arrival - world.now, arrive)

    def end_of_input(self) -> None:
        """Deliver the buffered requests to the node in one read."""
        data = b"".join(self._input)
        self._input.clear()
        if self._session is None:
            self._session = Connection(
                self.node.node,
                ObservedSession(self.node, lambda is_blocked: self.on_block(is_blocked)),
            )
            self._session.connection_made(self)  # type: ignore[arg-type]
        self._session.data_received(data)

    # --- the asyncio transport of the server side ----------------------------------------------

    def get_extra_info(self, name: str) -> Any:
        """Return fixed addresses, and instead of a socket what the kernel would know of it."""
        if name == "socket_state":
            return self._unread > 0, self._has_left
        if name == "unacknowledged_bytes":
            return self._unacknowledged_bytes
        if name == "is_broken":
            return self._is_broken
        return {"peername": ("127.0.0.1", 1), "sockname": ("127.0.0.1", 1)}.get(name)

    def write(self, data: bytes) -> None:
        """Deliver replies after a delay; they are lost if the connection breaks first."""
        self._unacknowledged_bytes += len(data)
        if not self.open:
            self._is_broken = True
        else:
            world = self.node.world
            arrival = max(self._arrival_back, world.now + world.between(100, MILLISECOND))
            self._arrival_back = arrival
            world.after(arrival - world.now, lambda: self._receive(data))

    def close(self) -> None:
        """Close the server side; replies that were already written still arrive."""
        self._only_sent_eof = False
        session, self._half_closed = self._half_closed, None
        if session is not None:
            self.node.later(0, lambda: session.connection_lost(None))
        if self.open:
            self.open = False
            self.node.world.after(2 * MILLISECOND, self.break_off)

    def abort(self) -> None:
        """Close the server side, as `close` does."""
        self.close()

    def is_closing(self) -> bool:
        """Return whether the connection no longer accepts writes."""
        return not (self.open or self._only_sent_eof)

    def write_eof(self) -> None:
        """Close, as the client does when it reads EOF."""
        self.close()

    def pause_reading(self) -> None:
        """Do nothing: the server's connection buffers data that still arrives."""

    def resume_reading(self) -> None:
        """Do nothing: the server's connection has buffered all data."""

    def get_write_buffer_size(self) -> int:
        """Return 0, since the client reads immediately."""
        return 0

    # --- disconnects and replies ---------------------------------------------------------------

    def break_off(self) -> None:
        """Break the connection, and notify both sides."""
        self.open = False
        self.leave()
        self.client.lost(self)

    def leave(self, gracefully: bool = False) -> None:
        """Disconnect the client: the node sees end of input if `gracefully`, otherwise a reset."""
        self._only_sent_eof |= gracefully and self.open
        self.open, self._has_left = False, True
        session, self._session = self._session, None
        node = self.node

        def notice(session: Connection) -> None:
            if self.awaited is not None:
                self.awaited.closed = node.world.now
            if gracefully and session.eof_received():
                self._half_closed = session
            else:
                self._only_sent_eof = False
                session.connection_lost(None)

        if session is not None and node.alive and node.incarnation == self._incarnation:
            node.handle(lambda: notice(session))

    def _receive(self, data: bytes) -> None:
        if self._has_closed:
            self._is_broken = True
            return
        self._unacknowledged_bytes -= len(data)
        self._reader.feed(data)
        values: list[Any] = []
        while (reply := self._reader.gets()) is not False:
            if isinstance(reply, hiredis.PushNotification):
                values.append(reply)
                continue
            reply_kind = self._reply_kinds.popleft()
            if isinstance(reply, hiredis.ReplyError):
                reply = CommandError(str(reply).encode())
                if reply_kind == DROPPED:
                    self._queueing_error = self._queueing_error or reply
                elif reply_kind == EXEC:
                    reply = self._queueing_error or reply
            elif reply_kind == EXEC and reply is None:
                reply = NULL_ARRAY
            if reply_kind == EXEC:
                self._queueing_error = None
                watched = self._watched_by_exec.popleft()
                if reply is NULL_ARRAY:
                    self.client.cluster.workload.aborts.append(Abort(watched, self.node.world.now))
            if reply_kind in (COLLECTED, LAST_COLLECTED):
                self._collected.append(reply)
                if reply_kind == LAST_COLLECTED:
                    replies, self._collected = self._collected, []
                    values.append(replies)
            elif reply_kind != DROPPED:
                values.append(reply)
        self.client.handle_replies(self, values)
