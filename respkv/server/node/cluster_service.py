"""The interfaces through which a node and its commands reach the cluster.

`node.mode` has the operations that exist in every mode. `node.cluster` describes the peers, and is
None in standalone mode. `node.coordinator` is also None until the replicas have started.
"""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from respkv.data.commands.table import Command
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.cluster.bootstrap import Bootstrapper
from respkv.replication.cluster.initial_cluster import InitialCluster
from respkv.replication.cluster.topology import Topology
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.server.network.peer.protocol import PeerCounters
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting.inbox import Wait
from respkv.server.pubsub.broker import Relay


class Mode(Relay):
    """A node without peers. `MemberMode` and `ReplicatedMode` override what peers change."""

    def __init__(self, replicas: list[Replica], managers: list[SnapshotManager]) -> None:
        """Each list has the item of a standalone server, or none."""
        self._replicas = replicas
        self._managers = managers

    def replicas(self) -> list[Replica]:
        """Return the local data replicas."""
        return self._replicas.copy()

    def snapshot_managers(self) -> list[SnapshotManager]:
        """Return the snapshot manager of each local replica."""
        return self._managers.copy()

    def intercept_command(self, client: Session, command: Command, argv: Argv) -> bool:
        """Take over a command that involves the other nodes. Return False for any other."""
        return False

    def is_broadcast(self, command: Command) -> bool:
        """Return whether `ask_peers` can get the other nodes' part of a command's reply."""
        return False

    def ask_peers(self, client: Session, calls: list[tuple[Command, Argv, Argv]]) -> Wait | None:
        """Fetch the scripts of these calls, and broadcast the others, while the client waits."""
        return None

    def scripts_flushed(self) -> None:
        """Tell the peers that a client of this node has sent SCRIPT FLUSH."""

    def command_progressed(self) -> None:
        """Called from within a command that does not yield, after each part of its work."""

    def send_messages(self) -> None:
        """Send the messages that are queued for peers."""

    def end_turn(self) -> None:
        """Answer the requests that this turn's replication progress has satisfied."""

    def call_peers(
        self, peers: list[int], argv: Argv, done: Callable[[dict[int, Reply]], None]
    ) -> None:
        """Run a node RPC; see `NodeRpc.call`."""
        done({})

    def child_backing(self, partition: int) -> Backing | None:
        """See `NodeServices`."""
        return None

    def is_log_needed(self, partition: int) -> bool:
        """See `CheckpointHooks`, also for the next three methods."""
        return False

    def has_dependent_child(self, partition: int) -> bool:
        return False

    def digest_begun(self, partition: int, index: int) -> None: ...

    def digest_computed(self, partition: int, index: int, digest: str) -> None: ...

    def peer_reached(self, number: int) -> None:
        """Handle a peer whose link has opened, or that sends again after a silence."""

    def handle_broadcast(self, sender: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
        """Serve a node RPC that has no handler of its own: a client's command for all nodes."""

    def fail_over(self) -> bool:
        """Begin to move the leadership to a follower. Return False outside replicated mode.

        Raises:
            CommandError: the leader is changing already, or no follower can take over.
        """
        return False

    def enter_cluster_mode(self) -> None:
        """Leave replicated mode, whose end the log or the topology has shown."""

    def tick(self) -> None:
        """Advance the mode's own parts by one heartbeat interval."""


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


class SettingsChange(NamedTuple):
    """A change of shared options that waits to be committed."""

    # Called once a leader is known. Returns the command to log, or [], or raises CommandError.
    prepare: Callable[[], Argv]
    done: Callable[[Reply], None]  # receives OK, an error, or None if the outcome is unknown
    password: str = ""  # the new requirepass, which reachable nodes get outside the log
    user: bytes = b""  # who has asked for it


class ClusterService:
    """The cluster as a node without links or replicas sees it. `ClusterMember` has those."""

    def __init__(self, view: ClusterView, bootstrapper: Bootstrapper) -> None:
        self.view = view
        self.bootstrapper = bootstrapper
        self.counters = PeerCounters()

    @property
    def publications(self) -> PublishCounters:
        """The counters of PUBLISH messages exchanged with peers since startup."""
        return PublishCounters(0, 0, 0)

    @property
    def serves_cluster_clients(self) -> bool:
        """Whether replicated mode shows itself as a cluster with one shard."""
        raise NotImplementedError

    def transfer(self, partition: int, to: int, forced: bool) -> None:
        """Start a leadership transfer of a partition to node `to`, and return at once.

        The leader transfers leadership once `to` has its entire log. If another node is the leader,
        that node is asked to transfer. With `forced` the leader is bypassed: `to`, which must be
        this node, campaigns without a pre-vote. A failed transfer (the leader has disappeared, or
        the log of `to` is too far behind) changes nothing and is not reported.
        """

    def keyspace(self, partition: int) -> Keyspace | None:
        """Return the keyspace of the local replica of a partition, or None if there is none."""
        return None

    def followers(self) -> list[Follower]:
        """Return the followers of the partitions that this node leads, by node number."""
        return []

    def replication_offset(self, number: int) -> int:
        """Return the sum of the local last log indexes of the partitions that a node leads."""
        return 0

    def last_received_ms(self, number: int) -> int:
        """Return the time of a peer's last message in Unix milliseconds, or 0 if none came."""
        return 0

    def ring_id(self, number: int) -> str:
        """Return the node id that determines a node's tokens on the hash ring."""
        return self.view.nodes[number].node_id

    def sentinel_port(self, number: int) -> int:
        """Return the port on which a node serves Sentinel clients, or 0 if it has none."""
        return 0

    def links(self) -> list[Link]:
        """Return the open connections to peers."""
        return []


class Coordinator(Protocol):
    """The operations that need running replicas and peers."""

    initial_cluster: InitialCluster

    @property
    def topology(self) -> Topology:
        """The newest topology that this node knows."""

    def confirm_acl(self, done: Callable[[bool], None]) -> None:
        """Bring the local ACL up to date. `done` receives False if no leader confirmed it."""

    def sync_acl_to_peers(self, change: int, has_ended: bool, then: Callable[[], None]) -> None:
        """Make the reachable peers load the ACL before or after a change, and then call `then`."""

    def readiness_fields(self) -> dict[str, object]:
        """Return the INFO fields that describe the peers and the quorums."""

    def members_without_password(self) -> list[str]:
        """Return the ids of the members that are not known to be configured with `requirepass`."""

    def change_settings(self, change: SettingsChange) -> None:
        """Commit a change of shared options for all nodes. The node must have finished loading."""

    def note_missed_kill(self, nodes: list[int], user: bytes) -> None:
        """Have nodes that missed a CLIENT KILL USER end that user's old logins when they return."""
