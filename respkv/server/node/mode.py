"""A node's mode: the parts that serve its clients, and the operations that depend on its peers.

    mode             router            cluster         coordinator  data replicas
    StandaloneMode   its replica       None            None         that one
    DiscoveryMode    as before         Discovery       None         none
    MemberMode       as before         ClusterMember   None         those opened so far
    ReplicatedMode   partition 0       ClusterMember   yes          that one
    ClusterMode      a ClusterRouter   ClusterMember   yes          any number

A node only moves down this table, by `Node.enter`, and the parts of a mode never change. It begins
standalone, with an empty placeholder for a replica. The last three modes are in `member`.
"""

from collections.abc import Callable

from respkv.data.commands.table import Command
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.server.node.clients.session import Session
from respkv.server.node.cluster_service import ClusterService, Coordinator, Link
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.node.waiting.inbox import Wait
from respkv.server.pubsub.broker import Relay


class Mode(Relay):
    """What all modes have. The methods are those of a node without replicas or peer links."""

    cluster: ClusterService | None = None
    coordinator: Coordinator | None = None

    def __init__(self, replica: Replica, view: ClusterView) -> None:
        self.replica = replica  # in cluster mode it is left over, and serves no client
        self.router: Replica | ClusterRouter = replica
        self.view = view
        # Each turn calls these, so a mode binds them directly to compiled code.
        self.send_messages: Callable[[], None] = lambda: None  # those that are queued for peers
        self.end_turn: Callable[[], None] = lambda: None  # answers what replication has satisfied

    def replicas(self) -> list[Replica]:
        """Return the local data replicas."""
        return []

    def snapshot_managers(self) -> list[SnapshotManager]:
        """Return the snapshot manager of each local replica."""
        return []

    def links(self) -> list[Link]:
        """Return the open connections to peers."""
        return []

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


class StandaloneMode(Mode):
    """A node without peers. Its view has one partition and no members."""

    def __init__(self, manager: SnapshotManager) -> None:
        super().__init__(manager.replica, ClusterView(1, 1, 1))
        self._manager = manager

    def replicas(self) -> list[Replica]:
        return [self.replica]

    def snapshot_managers(self) -> list[SnapshotManager]:
        return [self._manager]


class DiscoveryMode(Mode):
    """A node that looks for its cluster. A new node stays here until a cluster is created."""

    def __init__(self, replica: Replica, cluster: ClusterService) -> None:
        super().__init__(replica, cluster.view)
        self.cluster = cluster
