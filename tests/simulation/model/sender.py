"""A minimal simulated client, for simulations that check its replies themselves."""

from typing import TYPE_CHECKING, Any

from respkv.base.errors import CommandError
from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.model.connection import SimulatedConnection

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster

TIMEOUT = 5 * SECOND  # ACL SETUSER waits twice for an unresponsive node


class Sender:
    """Sends one command at a time and follows MOVED; has the interface of `SimulatedClient`."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.world = cluster.world
        self.connection: SimulatedConnection | None = None
        self.stopped = False
        self.waits = False
        self._node_id = 0
        self._sent = 0

    def start(self) -> None:
        """Schedule the first command."""
        self.soon()

    def soon(self) -> None:
        """Schedule the next command after a random delay."""
        self.world.after(self.world.between(1, 60) * MILLISECOND, self._next)

    def _next(self) -> None:
        if self.stopped or self.waits:
            return
        connection = self.connection
        if connection is None or not connection.open:
            node = self.cluster.nodes[self._node_id or self.world.between(1, self.cluster.size)]
            self._node_id = 0
            if not node.booted:
                self.soon()
                return
            connection = self.connection = SimulatedConnection(self, node)
            self.opened()
        self.waits = True
        self._sent = sent = self._sent + 1
        argv = self.request()

        def arrive() -> None:
            if connection.open and connection.node.booted:
                connection.reach_socket(lambda: submit(connection))
            else:
                connection.break_off()

        def submit(connection: SimulatedConnection) -> None:
            connection.command(0, *argv)
            connection.end_of_input()

        def time_out() -> None:
            if self.waits and sent == self._sent:
                connection.break_off()

        self.world.after(self.world.between(100, MILLISECOND), arrive)
        self.world.after(TIMEOUT, time_out)

    def handle_replies(self, connection: SimulatedConnection, values: list[Any]) -> None:
        """Handle a reply, and schedule the next command."""
        if connection is not self.connection or not values:
            return
        self.waits = False
        self.answered(values[0])
        if isinstance(values[0], CommandError) and values[0].text.startswith(b"MOVED"):
            self._node_id = int(values[0].text.rpartition(b":")[2]) - PORT_BASE
            connection.leave()
            self.connection = None
        self.soon()

    def lost(self, connection: SimulatedConnection) -> None:
        """Handle a broken connection; the pending reply is lost."""
        if connection is self.connection:
            self.connection, self.waits = None, False
            self.soon()

    def write_then_read(self, node: object, after_ms: int) -> None:
        """Do nothing: this client has no writes to read back."""

    def hurry(self, node: object) -> None:
        """Do nothing: this client keeps its pace."""

    def opened(self) -> None:
        """Hook: a new connection was opened."""

    def request(self) -> list[bytes]:
        """Return the next command."""
        raise NotImplementedError

    def answered(self, reply: Any) -> None:
        """Hook: handle the reply to the last command."""
