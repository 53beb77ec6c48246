"""The last phase of a node with peers: its replicas run, and so do the services that need them."""

from collections.abc import Callable
from zlib import crc32

from respkv.data.scripts.engine import engine
from respkv.replication.cluster.repair.status import repair_fields
from respkv.replication.cluster.topology import METADATA, Topology
from respkv.server.member.coordination.acl_sync import AclSync
from respkv.server.member.coordination.clock_monitor import ClockMonitor
from respkv.server.member.coordination.founding import Founding
from respkv.server.member.coordination.health_monitor import HealthMonitor
from respkv.server.member.coordination.metadata_group import MetadataGroup
from respkv.server.member.coordination.missed_kills import MissedKills
from respkv.server.member.coordination.settings_sync import SettingsSync
from respkv.server.member.coordination.sharding import Sharding
from respkv.server.member.coordination.takeover import Takeover
from respkv.server.member.membership.member import ClusterMember
from respkv.server.member.membership.member_options import check_leader_zones, check_password
from respkv.server.member.multiraft.leadership_transfer import LeadershipTransfer
from respkv.server.member.multiraft.read_reports import ReadReports
from respkv.server.member.replicated.cluster_mode import configure_cluster_mode
from respkv.server.node.clients.library_warnings import ABSENT_CLIENTS
from respkv.server.node.cluster_service import SettingsChange


class ClusterCoordinator:
    """Starts and ticks a member. This is `node.coordinator`: it implements `Coordinator`."""

    def __init__(self, member: ClusterMember) -> None:
        """Start Raft on the replicas that `member` has opened."""
        self.member = member
        self.node = node = member.node
        self.view = member.view
        self.partitions = partitions = member.partitions
        self.initial_cluster = member.member_list.initial_cluster
        member.gossip.guard.start()
        # Otherwise each new leader would repeat the random numbers of the first one's scripts.
        engine().seed(crc32(b"%d %d" % (self.view.own_number, member.membership.starts)))
        has_split = any([each.keyspace.split.partitions for each in node.replicas()])
        if has_split and not node.in_cluster_mode:
            configure_cluster_mode(node)
        self.sharding = Sharding(node, partitions)
        partitions.start()
        self.leadership_transfer = LeadershipTransfer(partitions, node.runtime)
        calls = partitions.node_calls
        calls.handlers[ABSENT_CLIENTS] = node.library_warnings.handle_request
        has_joined = self.view.own_number > len(self.initial_cluster.members)
        self._acl_sync = AclSync(node, self.view, calls, has_joined)
        self._settings_sync = SettingsSync(node, partitions, member.gossip.announce)
        self._missed_kills = MissedKills(node, self.view.own_number, self.change_settings)
        self.clocks = ClockMonitor(node, self.view, calls)
        self._read_reports = ReadReports(node, self.view, calls)
        self.health = HealthMonitor(node, partitions, calls)
        self.metadata = MetadataGroup(member)
        self.takeover = Takeover(member, self.health.has_caught_up_since_start)
        self._founding = Founding(member)

    @property
    def topology(self) -> Topology:
        return self.member.topology

    def tick(self) -> None:
        """Advance all cluster components by one heartbeat interval."""
        member = self.member
        self.partitions.tick()
        member.witnesses.tick()
        member.gossip.guard.tick()
        check_password(self.node, member.membership, self.topology)
        check_leader_zones(self.node, self.view)
        member.relay.tick()
        self.node.mode.tick()
        self._settings_sync.tick()
        self._missed_kills.tick()
        self.clocks.tick()
        self._read_reports.tick()
        self._founding.tick()
        self.takeover.tick()
        member.retry_topology()
        member.rebalancer.tick(self.topology)
        member.children.tick(member.gossip.reports)
        member.splits.tick(self.topology, member.gossip.reports)
        self._report_replicas()
        self.metadata.tick()
        self.health.tick()
        self.leadership_transfer.tick()

    def _report_replicas(self) -> None:
        """Announce changes of the local replicas that the topology does not reflect yet."""
        member, topology = self.member, self.topology
        if topology.version:
            report = member.rebalancer.report(topology) | member.children.report()
            report |= member.splits.report(topology) | {"zone": self.node.config["cluster-zone"]}
            member.gossip.announce_replicas(report | self.takeover.report())

    def confirm_acl(self, done: Callable[[bool], None]) -> None:
        self._acl_sync.confirm(self._settings_sync.polling_first(done))

    def sync_acl_to_peers(self, change: int, has_ended: bool, then: Callable[[], None]) -> None:
        self._acl_sync.notify_peers(change, has_ended, then)

    def readiness_fields(self) -> dict[str, object]:
        copied, keys = self.member.splits.progress()
        return {
            **self.health.info_fields(self.metadata.planning.connecting()),
            **repair_fields(self.metadata.planning.statuses().values()),
            "under_replicated_partitions": self.topology.under_replicated(
                self.view.health().replicating()
            ),
            "moving_partitions": len(self.topology.moving().keys() - {METADATA}),
            "move_obstacle": self.metadata.planning.obstacle(),
            "unstable_nodes": "/".join(map(str, self.topology.unstable)),
            "split_target": self.topology.wanted_partitions,
            "splits_left": self.topology.wanted_partitions - self.topology.partitions,
            "split_keys": keys,
            "split_keys_copied": copied,
            "split_obstacle": self.member.splits.obstacle,
        }

    def members_without_password(self) -> list[str]:
        own = {"requirepass": self.node.config.configured.get("requirepass")}
        known = self.member.membership.peers | {self.member.membership.node_id: own}
        ids = [member.node_id for member in self.member.gossip.members().values()]
        return [node_id for node_id in ids if not known.get(node_id, {}).get("requirepass")]

    def change_settings(self, change: SettingsChange) -> None:
        self._settings_sync.change(change)

    def note_missed_kill(self, nodes: list[int], user: bytes) -> None:
        self._missed_kills.note(nodes, user)
