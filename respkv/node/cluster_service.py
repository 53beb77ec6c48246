"""The interface through which commands reach the cluster: `node.cluster`, None if standalone."""

from typing import Protocol

from respkv.cluster.view import ClusterView
from respkv.keyspace.keyspace import Keyspace


class Link:
    """One direction of the connection to a peer, as CLUSTER LINKS reports it."""

    def __init__(self, node: int, to: bool, created_ms: int, buffered_bytes: int = 0) -> None:
        self.node = node
        self.to = to  # outbound: this node opened the connection
        self.created_ms = created_ms
        self.buffered_bytes = buffered_bytes


class Follower:
    """A peer's replication lag, summed over the partitions in which it follows this node."""

    def __init__(self, node: int, partitions: int, lag_entries: int, lag_seconds: int) -> None:
        self.node = node
        self.partitions = partitions
        self.lag_entries = lag_entries  # entries that the peer has not acknowledged as durable
        self.lag_seconds = lag_seconds  # since the peer's last message


class PublishCounters:
    """Counters of PUBLISH messages between nodes. A message counts once for each peer."""

    def __init__(self, sent: int, received: int, dropped: int) -> None:
        self.sent = sent
        self.received = received
        self.dropped = dropped


class ClusterService(Protocol):
    """The cluster state and operations of a running node, in replicated or cluster mode."""

    view: ClusterView

    @property
    def messages_sent(self) -> int:
        """The number of messages sent to peers since startup."""

    @property
    def messages_received(self) -> int:
        """The number of messages received from peers since startup."""

    @property
    def publications(self) -> PublishCounters:
        """The counters of PUBLISH messages exchanged with peers since startup."""

    def transfer(self, partition: int, to: int, forced: bool) -> None:
        """Start a leadership transfer of a partition to node `to`, and return at once.

        The leader transfers leadership once `to` has its entire log. If another node is the leader,
        that node is asked to transfer. With `forced` the leader is bypassed: `to`, which must be
        this node, campaigns without a pre-vote. A failed transfer (the leader has disappeared, or
        the log of `to` is too far behind) changes nothing and is not reported.
        """

    def keyspace(self, partition: int) -> Keyspace | None:
        """Return the keyspace of the local replica of a partition, or None if there is none."""

    def followers(self) -> list[Follower]:
        """Return the followers of the partitions that this node leads, by node number."""

    def replication_offset(self, number: int) -> int:
        """Return the sum of the local last log indexes of the partitions that a node leads."""

    def last_received_ms(self, number: int) -> int:
        """Return the time of a peer's last message in Unix milliseconds, or 0 if none came."""

    def ring_id(self, number: int) -> str:
        """Return the node id that determines a node's tokens on the hash ring."""

    def sentinel_port(self, number: int) -> int:
        """Return the port on which a node serves Sentinel clients, or 0 if it has none."""

    def links(self) -> list[Link]:
        """Return the open connections to peers."""
