"""A light, steady writer for one partition."""

from typing import TYPE_CHECKING, Any

from respkv.base.errors import CommandError
from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.gray.cluster import expect
from tests.simulation.model.sender import Sender

if TYPE_CHECKING:
    from tests.simulation.health.cluster import HealthCluster

PAUSE_MS = (100, 250)  # times the number of partitions


class Writer(Sender):
    """Appends numbers to a string. It connects to a ready node, as through a load balancer."""

    cluster: HealthCluster

    def __init__(self, cluster: HealthCluster, partition: int) -> None:
        super().__init__(cluster)
        self.partition = partition
        self._key = cluster.new_key(partition)
        self._acknowledged: list[int] = []  # each number is the time at which it was sent
        self._sent_ms = 0

    def has_written_since(self, time_ms: int) -> bool:
        """Return whether a write that was sent after this time has been acknowledged."""
        return bool(self._acknowledged) and self._acknowledged[-1] > time_ms

    def soon(self) -> None:
        pause_ms = self.world.between(*PAUSE_MS) * self.cluster.partitions
        self.world.after(pause_ms * MILLISECOND, self._next)

    def _next(self) -> None:
        if self.connection is None and not self._node_id:
            ready = [node for node in self.cluster.nodes.values() if node.readiness == "ready"]
            self._node_id = self.cluster.pick(ready).id if ready else 0
        super()._next()

    def request(self) -> list[bytes]:
        self._sent_ms = self.cluster.now_ms
        return [b"APPEND", self._key.encode(), b"%d " % self._sent_ms]

    def answered(self, reply: Any) -> None:
        if not isinstance(reply, CommandError):
            self.world.count("ok")
            self._acknowledged.append(self._sent_ms)
        elif not reply.text.startswith(b"MOVED"):
            self.connection.leave()
            self.connection = None

    def check(self) -> None:
        """Check that each acknowledged write has taken effect once, and in order."""
        stored = map(int, self.cluster.call(f"GET {self._key}", self.partition).split())
        expect(
            [each for each in stored if each in self._acknowledged] == self._acknowledged,
            f"partition {self.partition} has lost, repeated or reordered an acknowledged write",
        )
