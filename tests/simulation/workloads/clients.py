"""Simulated clients: they send bursts of commands, await the replies, and record them."""

from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from respkv.base.errors import CommandError
from respkv.data.scripts.lua_state import KILLED
from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.checkers.observed import Observed
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.keys import Call

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.model.node import SimulatedNode

HARMLESS = {
    b"NOSCRIPT": "NOSCRIPT errors",  # the client will retry with EVAL
    KILLED: "script-killed errors received",
    b"BUSY": "calls refused with BUSY",
    b"ERR a script may not call more": "scripts refused at a limit",
}
NOT_RUN = (b"MOVED", b"CLUSTERDOWN", b"TRYAGAIN", b"LOADING", b"MISCONF", b"OOM", b"UNBLOCKED")
MOVES = 250  # per mille: bursts that switch to a random known leader


class CallSource(Protocol):
    """A source of calls for simulated clients."""

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return the next few calls."""
        ...


class SimulatedClient:
    """Sends bursts on one connection at a time; never retries a call with an unknown outcome."""

    def __init__(self, cluster: Cluster, number: int, source: CallSource) -> None:
        self.number = number
        self._source = source
        self.cluster = cluster
        self.world = cluster.world
        self.stopped = False
        timeouts_ms = cluster.workload.timeouts_ms
        self._timeout = timeouts_ms[number % len(timeouts_ms)] * MILLISECOND
        self.connection: SimulatedConnection | None = None
        self.watched = b""
        self.swap: tuple[bytes, bytes | None] | None = None  # watched key and its value
        self.given_up: Observed | None = None  # a blocking call whose connection was just closed
        self._node_id = 1 + number % cluster.size
        self._leaders: dict[int, int] = {}  # partition → its leader, as far as this client knows
        self._waiting: deque[tuple[Call, Operation]] = deque()
        self._unsent = 0  # chunks of this burst that are not sent yet
        self._burst = 0
        self._about_to_send = False

    @property
    def waits(self) -> bool:
        """Whether the client is waiting for a reply."""
        return bool(self._waiting)

    def start(self) -> None:
        """Start sending bursts, until `stopped` is set."""
        self.world.after(self.world.between(0, 200 * MILLISECOND), self._next)

    # --- sending -------------------------------------------------------------------------------

    def _next(self) -> None:
        self._about_to_send = False
        if self.stopped or self._waiting or self._unsent:
            return
        if self.swap is None and self._leaders and self.world.happens(MOVES):
            leaders = sorted(set(self._leaders.values()))
            self._node_id = leaders[self.world.rng.below(len(leaders))]
        node = self.cluster.nodes[self._node_id]
        if not node.booted:
            self._node_id = self._any_node()
            self._next_soon()
            return
        if self.connection is None or self.connection.node is not node:
            if self.connection is not None:
                self.connection.leave()
            self.connection = SimulatedConnection(self, node)
            self.watched, self.swap = b"", None
        self._send_burst(self.connection, self._source.burst(self))

    def write_then_read(self, node: SimulatedNode, after_ms: int) -> None:
        """If idle and connected to `node`, write a key and read it back `after_ms` later."""
        workload = self.cluster.workload
        connection = self.connection
        if (
            connection is not None
            and connection.node is node
            and self._source is workload
            and self._timeout > after_ms * MILLISECOND
            and not (self.stopped or self._waiting or self._unsent or self.swap)
        ):
            self._send_burst(connection, workload.write_then_read(self, after_ms))

    def hurry(self, node: SimulatedNode) -> None:
        """If idle, send the next burst now, to this node."""
        if not (self._waiting or self._unsent or self.swap):
            self._node_id = node.id
            self._next()

    def rivals(self) -> list[SimulatedClient]:
        """Return the other clients of this workload that are idle."""
        others = [each for each in self.cluster.clients if isinstance(each, SimulatedClient)]
        return [
            each
            for each in others
            if each is not self and each._source is self._source and not each.waits
        ]

    def give_up(self, connection: SimulatedConnection, call: Observed) -> None:
        """Close the connection of a blocking call, and immediately reconnect to the same node."""
        if connection is self.connection and connection.open and not call.answered:
            self.world.count("disconnects while blocked")
            connection.leave(gracefully=True)
            self.lost(connection)
            self.given_up, self._node_id = call, connection.node.id
            self._next()

    def _send_burst(self, connection: SimulatedConnection, calls: list[Call]) -> None:
        self._burst += 1
        self._send_in_chunks(connection, calls)

    def _any_node(self) -> int:
        return self.world.between(1, len(self.cluster.nodes))

    def expects_here(self, key: bytes) -> bool:
        """Return whether the client believes that its node leads the key's partition."""
        partition, layout = self.cluster.partition_of(key), self.cluster.layout
        while partition >= layout.initial and partition not in self._leaders:
            partition = layout.parent_of(partition)  # the client does not know of the split
        return self._leaders.get(partition) == self._node_id

    def _next_soon(self) -> None:
        if not self._about_to_send:
            self._about_to_send = True
            self.world.after(self.world.between(1, 120) * MILLISECOND, self._next)

    def _send_in_chunks(self, connection: SimulatedConnection, calls: list[Call]) -> None:
        """Send a burst in one piece, or in chunks while earlier ones are in flight."""
        world = self.world
        burst = self._burst
        at = 0
        chunks: list[list[Call]] = [[]]
        for call in calls:
            if chunks[-1] and (call.after_ms or world.happens(self.cluster.workload.chunks)):
                chunks.append([])
            chunks[-1].append(call)
        self._unsent = len(chunks)
        for chunk in chunks:
            at += chunk[0].after_ms * MILLISECOND
            world.after(at, partial(self._send, connection, burst, chunk))
            at += world.between(1, 8) * MILLISECOND
            if world.happens(self.cluster.workload.late_chunks):
                at += world.between(10, 2000) * MILLISECOND

    def _send(self, connection: SimulatedConnection, burst: int, calls: list[Call]) -> None:
        if connection is not self.connection or burst != self._burst:
            return  # the connection broke before these calls were sent
        world = self.world
        node = connection.node
        self._unsent -= 1
        for call in calls:
            self._waiting.append((call, Operation(call.name, call.argument, world.now)))

        def arrive() -> None:
            if connection.open:
                for call in calls:
                    call.submit(connection)
                connection.end_of_input()

        def reach() -> None:
            if node.booted:
                connection.reach_socket(arrive)
            else:
                connection.break_off()

        def time_out() -> None:
            if self._waiting and connection is self.connection and burst == self._burst:
                connection.break_off()

        connection.after_latency(reach)
        world.after(self._timeout, time_out)

    # --- receiving -----------------------------------------------------------------------------

    def handle_replies(self, connection: SimulatedConnection, values: list[Any]) -> None:
        """Handle replies, in the order of the calls."""
        if connection is not self.connection:
            return
        for value in values:
            call, operation = self._waiting.popleft()
            if isinstance(value, CommandError) and not call.is_result(value):
                call.refused(value)
                self._failed(value)
                continue
            operation.completed = self.world.now
            operation.result = value
            replies = value if call.is_pipeline else []
            if errors := [reply for reply in replies if isinstance(reply, CommandError)]:
                call.done(self, operation)  # some of its commands may have run
                for error in errors:
                    self._failed(error)
                continue
            self.world.count("ok")
            self.cluster.outcome(True)
            if call.key:
                partition = self.cluster.partition_of(call.key)
                self._leaders[partition] = self._node_id
                self.cluster.served.add(partition)
            try:
                call.done(self, operation)
            except Violation:
                if not self.cluster.has_lost_writes:
                    raise
        if not self._waiting and not self._unsent and values:
            self._next_soon()

    def _failed(self, error: CommandError) -> None:
        """Handle a refusal: the call had no effect, so it does not enter the history."""
        for prefix, counter in HARMLESS.items():
            if error.text.startswith(prefix):
                self.world.count(counter)
                return  # no reason to switch nodes
        if error.text.startswith(b"ERR") and error.text not in self.cluster.expected_errors:
            raise Violation(f"a client received an unexpected error: {error.text.decode()}")
        self.world.count("failed")
        self.cluster.outcome(False)
        self.watched, self.swap = b"", None
        if error.text.startswith(b"MOVED"):
            self.world.count("redirections")
            _, slot, address = error.text.split()
            self._node_id = int(address.rpartition(b":")[2]) - PORT_BASE
            self._leaders[self.cluster.partition_of_slot[int(slot)]] = self._node_id
        else:
            self._node_id = self._any_node()

    def lost(self, connection: SimulatedConnection) -> None:
        """Handle a broken connection: the outcomes of all calls in flight are unknown."""
        if connection is not self.connection:
            return
        for call, operation in self._waiting:
            self.world.count("unknown")
            self.cluster.outcome(False)
            call.lost(operation)
        self._waiting.clear()
        self._unsent = 0
        self.connection = None
        self.swap = None
        self._node_id = self._any_node()
        self._next_soon()


class DataClient(SimulatedClient):
    """A client that counts a command's own error as a normal reply."""

    def _failed(self, error: CommandError) -> None:
        if error.text.startswith(NOT_RUN):
            super()._failed(error)
            return
        self.world.count("command errors")
        self.cluster.outcome(True)
