"""Several Raft groups on the same nodes, with their pair heartbeats, driven by the test."""

from respkv.base.clock import SeededRng
from respkv.replication.consensus.messages import Message
from respkv.replication.consensus.pair_heartbeat import PairHeartbeats, PairMessage
from respkv.replication.consensus.raft import LEADER
from tests.replication.consensus.group import Group


class Nodes:
    """Nodes 1 .. size, each with a voter of partitions 0 .. partitions - 1.

    Without a seed, all voters draw the longest election timeout, so none campaigns by itself.
    """

    def __init__(self, size: int = 3, partitions: int = 3, seed: int = -1) -> None:
        self.groups = [Group(size) for _ in range(partitions)]
        if seed >= 0:
            rng = SeededRng(seed)
            for group in self.groups:
                for member in group.members.values():
                    member.rng = rng
                    member.start()
        self.pairs = {node: self._pairs_of(node) for node in self.groups[0].members}
        self.in_flight: list[PairMessage] = []

    def _pairs_of(self, node: int) -> PairHeartbeats:
        def step(partition: int, message: Message) -> None:
            self.groups[partition][node].step(message)

        pairs = PairHeartbeats(node, step)
        for partition, group in enumerate(self.groups):
            pairs.add(partition, group[node])
        return pairs

    def restart(self, node: int, partition: int = -1) -> None:
        """Restart one partition of a node, or all of them, discarding unsynced writes."""
        for number, group in enumerate(self.groups):
            if partition in (-1, number):
                group.restart(node)
        self.pairs[node] = self._pairs_of(node)

    def tick(self, *nodes: int) -> None:
        """Let a heartbeat interval pass on these nodes, or on all."""
        for node in nodes or self.pairs:
            self.in_flight += self.pairs[node].beats()
            for group in self.groups:
                group[node].tick()
        for group in self.groups:
            group.collect()

    def deliver(self, message: PairMessage) -> None:
        """Deliver one pair message, and put its reply in flight."""
        answer = self.pairs[message.recipient].step(message)
        if answer is not None:
            self.in_flight.append(answer)
        for group in self.groups:
            group.collect()

    def drop(self, kind: int = 0, sender: int = 0, recipient: int = 0) -> list[PairMessage]:
        """Drop and return the matching pair messages in flight."""
        lost = [
            message
            for message in self.in_flight
            if kind in (0, message.kind)
            and sender in (0, message.sender)
            and recipient in (0, message.recipient)
        ]
        self.in_flight = [message for message in self.in_flight if message not in lost]
        return lost

    def settle(self) -> list[PairMessage]:
        """Sync and deliver until all groups are quiescent; return the delivered pair messages."""
        delivered: list[PairMessage] = []
        while True:
            for group in self.groups:
                group.settle()
            if not self.in_flight:
                return delivered
            delivered.append(self.in_flight.pop(0))
            self.deliver(delivered[-1])

    def advance(self, ticks: int, *nodes: int) -> None:
        """Tick these nodes, or all nodes, without faults."""
        for _ in range(ticks):
            self.tick(*nodes)
            self.settle()

    def elect(self, node: int) -> None:
        """Make a node the leader of all partitions, and let them quiesce."""
        for group in self.groups:
            group.elect(node)
        self.advance(2)

    def leads(self, node: int) -> list[bool]:
        """Return, per partition, whether the node considers itself leader."""
        return [group[node].role == LEADER for group in self.groups]
