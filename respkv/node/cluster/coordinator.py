"""Coordinates a member node: bootstrap, partitions, peer links and topology updates."""

import asyncio
import contextlib
import json
import logging
import time
from collections.abc import Callable
from typing import Any
from zlib import crc32

from respkv.cluster.addresses import (
    bound_hosts,
    is_loopback_host,
    listening_host,
    node_info,
    set_addresses,
)
from respkv.cluster.bootstrap import Bootstrapper
from respkv.cluster.client_ids import client_ids
from respkv.cluster.initial_cluster import InitialCluster, Member
from respkv.cluster.locator import MOVED, hosts_to_dial
from respkv.cluster.redirect import listener_warning
from respkv.cluster.repair.status import repair_fields
from respkv.cluster.replacements import (
    MemberList,
    Replacement,
    decode_replacements,
    encode_replacements,
)
from respkv.cluster.signing import accepted_secrets
from respkv.cluster.topology import METADATA, Topology, first_topology
from respkv.cluster.view import (
    PORT_MAX,
    ClusterView,
    NodeInfo,
    announced_node,
    bus_port,
    has_tls_links,
)
from respkv.commands.table import Command
from respkv.errors import InvariantViolation
from respkv.keyspace.cache.backing import Backing
from respkv.keyspace.keyspace import Keyspace
from respkv.log.damage import ForeignDirectory
from respkv.log.files import FileSystem
from respkv.network.peer.link import link_grace_ms
from respkv.network.peer.transport import PeerNetwork
from respkv.node.clients.library_warnings import ABSENT_CLIENTS
from respkv.node.clients.session import Session
from respkv.node.cluster.acl_sync import AclSync
from respkv.node.cluster.bootstrap import run_bootstrap
from respkv.node.cluster.clock_monitor import ClockMonitor
from respkv.node.cluster.early_replacement import EarlyReplacement
from respkv.node.cluster.health_monitor import HealthMonitor
from respkv.node.cluster.member_options import (
    check_min_replicas,
    check_options,
    check_password,
    warn_of_critical_zone,
)
from respkv.node.cluster.metadata_group import MetadataGroup
from respkv.node.cluster.planning import Planning
from respkv.node.cluster.rebalancer import Rebalancer
from respkv.node.cluster.relocation import Relocation
from respkv.node.cluster.rollback_guard import REMOVED, REPORT, RollbackGuard
from respkv.node.cluster.settings_sync import SettingsSync
from respkv.node.cluster.sharding import Sharding
from respkv.node.cluster.version_gate import VERSION_INFO, VersionGate
from respkv.node.cluster_service import Follower, Link, PublishCounters, SettingsChange
from respkv.node.multiraft.cluster_file import Membership
from respkv.node.multiraft.leadership_transfer import LeadershipTransfer
from respkv.node.multiraft.node_rpc import Answered
from respkv.node.multiraft.partitions import Partitions
from respkv.node.multiraft.read_reports import ReadReports
from respkv.node.multiraft.witnesses import Witnesses
from respkv.node.node import Node
from respkv.node.pubsub.broker import Kind, Publisher
from respkv.node.replicated.broadcast import Broadcaster
from respkv.node.replicated.cluster_mode import configure_cluster_mode, route_clients
from respkv.node.replicated.failover import ManualFailover
from respkv.node.replicated.peer_relay import PeerRelay
from respkv.node.replicated.sentinel.promotion import PromotionNotice
from respkv.node.replicated.write_hold import WriteHold
from respkv.node.routing.router import ClusterRouter
from respkv.node.split.children import Children
from respkv.node.split.leader import SplitLeader
from respkv.replica.replica import Replica
from respkv.replica.snapshots.consistency_check import ConsistencyChecker
from respkv.replica.snapshots.manager import SnapshotManager
from respkv.scripts.engine import engine
from respkv.semantics import CLIENT_ADVICE_SEMANTICS, SETTINGS_SEMANTICS, SPLIT_SEMANTICS
from respkv.steps import Steps, Waits
from respkv.wire.reply import Reply
from respkv.wire.run import Argv

logger = logging.getLogger("respkv")

NO_REPLICA = (
    "this node holds no replica, so it cannot serve: run `respkv cluster remove {node_id}` at a "
    "running node, then start this one with an empty directory and --cluster-join"
)


class ClusterCoordinator:
    """Wires up the components of a node with peers, in replicated or cluster mode.

    This is `node.mode` and `node.cluster`: it implements the protocols `Mode` and `ClusterService`,
    and `PartitionsOwner`.
    """

    network: PeerNetwork
    consistency_check: ConsistencyChecker
    member_list: MemberList
    topology: Topology
    version_gate: VersionGate
    rebalancer: Rebalancer
    metadata: MetadataGroup
    health: HealthMonitor
    sharding: Sharding
    _children: Children
    _failover: ManualFailover  # only in replicated mode, as are the next two
    _write_hold: WriteHold
    _promotion: PromotionNotice
    _settings_sync: SettingsSync

    def __init__(
        self, node: Node, fs: FileSystem, directory: str, adopt: Callable[[Replica], None]
    ) -> None:
        """`adopt` is called with each replica before the replica starts."""
        self.node = node
        self.membership = Membership(fs, directory)
        self.bootstrapper = Bootstrapper(self.membership, node.config, node.users.authentication)
        self.early_replacement: EarlyReplacement | None = None  # None until `start`
        self.leadership_transfer: LeadershipTransfer
        self._fs = fs
        self._directory = directory
        self._adopt = adopt
        self._first_voters: dict[int, list[int]] = {}  # each partition's initial voters
        # The replica report last announced to peers; its keys are part of the peer protocol.
        self._replica_report: dict[str, Any] = {"places": {}, "deleted": {}}
        # By node id: the host on which a peer listens, and the one that it last connected from.
        # They are not stored, so that a copy of this directory cannot dial them.
        self._seen_at: dict[str, tuple[str, str]] = {}
        self._is_removed = False
        self._relocation: Relocation | None = None  # None unless the node starts as a member
        if self.membership.is_confirmed and (initial_cluster := self.membership.initial_cluster):
            self._relocation = Relocation(node, self.membership, initial_cluster, directory)
            self.bootstrapper.joining_nodes.is_open = not self._relocation.refusal
        self._disconnect_tasks: set[asyncio.Task[None]] = set()
        self._has_network = False
        self._acl_sync: AclSync | None = None  # None until `start`
        self._broadcaster: Broadcaster | None = None  # only in replicated mode
        if self.membership.is_sharded:
            configure_cluster_mode(node)
        if not node.in_cluster_mode:
            node.client_ids = client_ids(self.membership.node_id)
        view = ClusterView(1, 1, 1)  # a placeholder until the initial cluster is known
        view.nodes[1] = NodeInfo(self.membership.node_id, "", node.config["port"])
        self._set_view(view)
        node.mode = self
        node.settings.load(node.process.stored_settings() if self.membership.is_confirmed else b"")

    def _set_view(self, view: ClusterView) -> None:
        self.view = view
        self.partitions = Partitions(self.node, view, self.membership.starts, self)
        self.splits = SplitLeader(self.node, self.partitions)
        self._relay = PeerRelay(self.node, self.partitions, self.membership.starts)

    # --- starting ----------------------------------------------------------------------------

    @property
    def needs_peers(self) -> bool:
        """Whether `bootstrap` waits for other nodes."""
        return self._relocation is None or self._relocation.may_have_moved

    async def bootstrap(self) -> None:
        """Wait until this node is a member and knows where the others are; load the topology."""
        node = self.node
        if self._relocation is None:
            await run_bootstrap(
                self.bootstrapper, node.config, node.certificates.links, node.readiness
            )
        elif self._relocation.may_have_moved:
            await self._relocation.wait_for_members()
            self.bootstrapper.joining_nodes.is_open = True
        initial_cluster = self.load_topology()
        logger.info(
            "cluster %s: node %s of %d, partition count %d, replication factor %d",
            initial_cluster.cluster_id,
            self.membership.node_id,
            len(self.topology.members),
            self.topology.partitions,
            self.topology.replication_factor,
        )
        warn_of_critical_zone(self.topology, self.view.own_number)

    def load_topology(self) -> InitialCluster:
        """Load the members and the partition placement; create the components that use them."""
        initial_cluster, node_id = self.membership.initial_cluster, self.membership.node_id
        if initial_cluster is None:
            raise InvariantViolation("a confirmed membership without an initial cluster")
        self.member_list = MemberList(initial_cluster, self.membership.replacements)
        topology = self.membership.stored_topology()
        own_number = topology.number_of(node_id)
        if not own_number:
            raise ForeignDirectory(REMOVED.format(directory=self._directory, node_id=node_id))
        self.topology = topology
        check_options(self.node, self.membership, topology, self._directory)
        if self.membership.is_sharded:
            configure_cluster_mode(self.node)
        elif initial_cluster.databases:
            self.node.config.set("databases", str(initial_cluster.databases), "the cluster")
        view = ClusterView(
            own_number, initial_cluster.partitions, initial_cluster.replication_factor
        )
        for number, member in self.members().items():
            view.nodes[number] = node_info(member)
        self._first_voters = dict(enumerate(map(list, initial_cluster.placement()[0])))
        self._first_voters[METADATA] = topology.founders
        view.grow(topology.partitions)
        view.voters, view.preferred = topology.placement()
        for partition, voters in enumerate(view.voters):
            view.show(partition, view.preferred[partition])
            if own_number not in voters:
                # The preferred leader knows which node leads.
                view.set_leader(partition, view.preferred[partition], 0)
        self._set_view(view)
        self.node.settings.use_defaults(initial_cluster.defaults)
        self._witnesses = Witnesses(self.partitions.snapshot_managers, self.membership)
        self._guard = RollbackGuard(
            self.node, self.membership, self.partitions, self._fs, self._directory, self._announce
        )
        self.network = self._new_network(initial_cluster, self._introduction())
        self.partitions.network = self.network
        self.partitions.initial_databases = initial_cluster.databases
        self._has_network = True
        self.version_gate = VersionGate(
            self.membership, view, self.members, self.network, self._semantics_raised
        )
        partitions = self.partitions
        partitions.use_semantics()
        self.consistency_check = ConsistencyChecker(
            own_number, partitions.groups, partitions.snapshot_managers, self._announce
        )
        self._children = Children(self.node, partitions, self.membership, lambda: self.topology)
        self.rebalancer = Rebalancer(
            partitions,
            self.node.runtime,
            self.membership,
            self._first_voters,
            self.has_dependent_child,
        )
        return initial_cluster

    def members(self) -> dict[int, Member]:
        """Return the current members by node number, at their current addresses."""
        return {number: self._member(number) for number in self.topology.members}

    def _member(self, number: int) -> Member:
        return self.membership.at_current_address(self.topology.members[number].member)

    @property
    def orders_messages(self) -> bool:
        """Whether the leader orders pub/sub messages, as in replicated mode."""
        return self._broadcaster is not None

    def relay(
        self, channel: bytes, message: bytes, to_shard: bool, publisher: Publisher | None
    ) -> None:
        """Send a client's message to the peers."""
        if self._has_network:
            self._relay.send(channel, message, to_shard, publisher)

    def handle_publication(self, channel: bytes, message: bytes) -> None:
        """Deliver a peer's pub/sub message."""
        self._relay.receive(channel, message)

    def subscription_changed(self, kind: Kind, name: bytes) -> None:
        """In replicated mode, have the peers learn the new number of subscribers."""
        if self._broadcaster is not None:
            self._broadcaster.gossip.note_change(kind, name)
            self._relay.update_status()

    def await_counts(self, client: Publisher) -> None:
        if self._broadcaster is not None:
            self._broadcaster.gossip.withhold_output(client)

    def await_messages(self, call: Callable[[], None]) -> bool:
        return self._broadcaster is not None and self._relay.await_messages(call)

    def tracking_changed(self) -> None:
        if self._broadcaster is not None:
            self._relay.update_status()

    def expect_message(self, publisher: Publisher) -> None:
        self._relay.expect_message(publisher)

    def is_expected(self, publisher: Publisher) -> bool:
        return self._relay.is_expected(publisher)

    def messages_lost(self) -> None:
        self._relay.messages_lost()

    def _introduction(self) -> bytes:
        """Build this node's handshake introduction, and put its addresses into the view."""
        own = announced_node(self.membership.node_id, self.node.config)
        peer_info = {
            "host": own.host,
            "port": own.port,
            "bus_port": own.bus_port,
            "hostname": own.hostname,
            "bound": bound_hosts(self.node.config),
            MOVED: self.membership.own_address,
            "sentinel_port": self.node.config["sentinel-port"],
            "listeners": own.listeners,
            "tls_port": own.tls_port,
            "tls_links": has_tls_links(self.node.config),
            "starts": self.membership.starts,
            "run_id": self.membership.run_id,
            "runs": self.membership.incarnations,
            "requirepass": self.node.config.has_own_password,
            **VERSION_INFO,
        }
        set_addresses(self.view.own, self._member(self.view.own_number), peer_info)
        return json.dumps(peer_info).encode()

    def announce_changes(self) -> None:
        """Advertise to clients and peers the announced options that CONFIG SET has changed."""
        if self._has_network:
            self.network.introduce(self._introduction())
            with contextlib.suppress(OSError):  # a full disk
                self.membership.persist_requirepass(self.node.config.has_own_password)

    def _new_network(self, initial_cluster: InitialCluster, introduction: bytes) -> PeerNetwork:
        secret, *older_secrets = accepted_secrets(self.node.config)
        return PeerNetwork(
            self.view.own_number,
            self.membership.node_id,
            initial_cluster.cluster_id,
            secret,
            self.partitions.handle_message,
            self.partitions.peer_state,
            self.node.config["cluster-peer-queue-bytes"],
            lambda: link_grace_ms(self.node.config["cluster-election-timeout-ms"]) / 1000,
            introduction,
            tls=self.node.certificates.links,
            older_secrets=older_secrets,
            on_removal=self._handle_removal,
            on_introduction=self._handle_introduction,
            on_announcement=self._handle_announcement,
            on_publication=self.handle_publication,
            fault_hook=self.node.fault_hook,
        )

    def join(self) -> None:
        """Listen for peers and dial them."""
        self.listen()
        self._follow_topology()

    async def locate_members(self) -> None:
        """Look for members that have moved since this node last ran; call it after `start`."""
        if self._relocation is not None:
            await self._relocation.search(self._seen_at, self._addresses_changed)

    def _addresses_changed(self) -> None:
        self.announce_changes()
        self._follow_topology()

    def listen(self) -> None:
        """Listen on the cluster bus port; do nothing before bootstrap has finished.

        Raises:
            OSError: the address cannot be bound.
        """
        if self._has_network:
            config = self.node.config
            if not config["bind"]:
                raise OSError("no address to accept peer connections on: set one with --bind")
            port = bus_port(config)
            if port > PORT_MAX:
                raise OSError(f"cluster bus port {port} is out of range: choose a lower port")
            self.network.listen(config["bind"], port)

    def _follow_topology(self) -> None:
        """Make the view, the peer links and the accepted node ids match the current members."""
        if self.topology.version or self.topology.removed:
            self._announce()  # reaches removed members too, before their links close
        members = self.members()
        for number in [number for number in self.view.nodes if number not in members]:
            del self.view.nodes[number]
            self.partitions.pairs.forget(number)
            self.partitions.detector.forget(number)
            self.node.users.hash_logins.set_peer(number, "")
            self._forget_peer(number)
        for number, member in members.items():
            if number not in self.view.nodes:
                self.view.nodes[number] = node_info(member)
                self.view.nodes[number].up = False
            if number != self.view.own_number:
                self._dial(number)
        self.view.repaired = list(self.topology.repaired)
        self.network.replaced = set(self.topology.removed)
        self.view.replication_factor = min(self.topology.replication_factor, len(members))
        count = self.topology.partitions  # the view may know of one more
        self.partitions.grow(count)
        self.view.voters[:count], self.view.preferred[:count] = self.topology.placement()
        for partition, shown in enumerate(self.view.shown[:count]):
            if shown not in members:
                self.view.show(partition, self.view.preferred[partition])

    def _semantics_raised(self) -> None:
        self.partitions.use_semantics()
        self._announce()

    def _announce(self) -> None:
        """Announce the topology, member addresses, replica and snapshot states, and semantics.

        Two nodes that move at once learn each other's new addresses from a third one. The keys of
        the announcement are part of the peer protocol.
        """
        announcement = {
            "replacements": encode_replacements(self.member_list.replacements),
            "version": self.topology.version,
            "register": self.membership.topology,
            "copies": self._replica_report,
            "peers": self.membership.peers,
            "node": self.view.own_number,
            "snapshots": self.consistency_check.report(),
            "semantics": self.view.semantics,
            "looks_like_cluster": self.membership.looks_like_cluster,
            "settings": self.node.settings.report(),
            "token": self.node.users.hash_logins.own_digest,
            REPORT: self._guard.report(),
        }
        self.network.announce(json.dumps(announcement).encode())

    def _forget_peer(self, number: int) -> None:
        task = asyncio.get_running_loop().create_task(self.network.forget_peer(number))
        self._disconnect_tasks.add(task)
        task.add_done_callback(self._disconnect_tasks.discard)

    def _dial(self, number: int) -> None:
        """Maintain a link to a peer at its announced address, and update the view."""
        member = self._member(number)
        peer_info = self.membership.peers.get(member.node_id, {})
        seen_at = self._seen_at.get(member.node_id, ("", ""))
        set_addresses(self.view.nodes[number], member, peer_info, seen_at[0])
        host, announced = hosts_to_dial(member, peer_info, bool(self.membership.own_address))
        bus_port = peer_info.get("bus_port") or member.bus_port
        wants_tls = peer_info.get("tls_links", False)
        self.node.runtime.has_remote_peers |= not is_loopback_host(host)
        self.network.set_peer(
            number, member.node_id, host, bus_port, announced, *seen_at, wants_tls=wants_tls
        )

    def _apply_replacements(self, replacements: list[Replacement], founders: list[int]) -> bool:
        """Apply replacements that partition 0 has committed, and the metadata group's founders.

        Return False if the disk is full; the caller must then retry.
        """
        initial_cluster = self.membership.initial_cluster
        if self.topology.version or initial_cluster is None:
            return True
        member_list = MemberList(initial_cluster, self.member_list.replacements)
        if not (member_list.merge(replacements) or founders):
            return True
        try:
            self.membership.persist_replacements(member_list.replacements)
        except OSError:
            return False
        self.member_list.merge(replacements)
        return self._apply_topology(first_topology(initial_cluster, self.member_list, founders))

    def learn_topology(self, topology: Topology) -> None:
        """Apply a topology if its version is newer than the current one."""
        if topology.version > self.topology.version:
            self._apply_topology(topology)

    def _apply_topology(self, topology: Topology) -> bool:
        """Persist a topology and apply it; return False if the disk is full."""
        if topology.version:
            try:
                self.membership.persist_topology(topology.encode())
            except OSError:
                return False
        if not topology.number_of(self.membership.node_id):
            logger.warning("this node was removed from its cluster; shutting down")
            self._is_removed = True
            self.node.process.stop()
            return True
        for old_id in topology.removed.keys() - self.topology.removed.keys():
            new_id = topology.removed[old_id]
            outcome = f"replaced by node {new_id}" if new_id else "removed"
            logger.info("node %s was %s", old_id, outcome)
        self.topology = topology
        self._first_voters[METADATA] = topology.founders
        if self.early_replacement is not None:
            self.metadata.topology = topology
        self._follow_topology()
        if not topology.on_every_node:
            self.enter_cluster_mode()
        return True

    def enter_cluster_mode(self) -> None:
        """Leave replicated mode, whose end the log or the topology has shown."""
        node, broadcaster = self.node, self._broadcaster
        if broadcaster is None or node.replica.is_script_running():  # then `tick` tries again
            return
        self._broadcaster = None
        configure_cluster_mode(node)
        self._write_hold.stop()
        node.replica.end_forwarding()
        broadcaster.stop()
        self._relay.end_ordering()
        self.view.reclaims_leadership = True
        route_clients(node, self.partitions.start_router())
        logger.info("this node is now in cluster mode")

    def start_from_standalone(self, replica: Replica, snapshot_manager: SnapshotManager) -> None:
        """Make a standalone server the first node in replicated mode; data and clients stay."""
        self.bootstrapper.bootstrap_alone()
        self.load_topology()
        self.partitions.adopt_standalone(replica, snapshot_manager)
        self.join()
        self.start()

    def recover(self) -> Steps[None]:
        """Open this node's replicas, loading one snapshot chunk per step."""
        recovered = self.node.runtime.wal.recovered
        self.node.runtime.storage.remove_strays(recovered)
        for partition, placement in self.topology.placements.items():
            if placement.holds(self.view.own_number) or partition in recovered:
                yield from self.rebalancer.recover(partition)
        for child in sorted(recovered.keys() - self.topology.placements.keys()):
            yield from self.rebalancer.recover(child)
        if not (self.node.in_cluster_mode or self.partitions.replicas):
            raise ForeignDirectory(NO_REPLICA.format(node_id=self.membership.node_id))

    def start(self) -> ClusterRouter | Replica:
        """Start Raft on all replicas; return the router or the replica that serves clients."""
        partitions, node = self.partitions, self.node
        self._guard.start()
        # Otherwise each new leader would repeat the random numbers of the first one's scripts.
        engine().seed(crc32(b"%d %d" % (self.view.own_number, self.membership.starts)))
        has_split = any([each.keyspace.split.partitions for each in self.replicas()])
        if has_split and not node.in_cluster_mode:
            configure_cluster_mode(node)
        self.sharding = Sharding(node, partitions)
        partitions.start()
        self.leadership_transfer = LeadershipTransfer(partitions, node.runtime)
        calls = partitions.node_calls
        calls.handlers[ABSENT_CLIENTS] = node.library_warnings.handle_request
        has_joined = self.view.own_number > len(self.member_list.initial_cluster.members)
        self._acl_sync = AclSync(node, self.view, calls, has_joined)
        self._settings_sync = SettingsSync(node, partitions, self._announce)
        self._clocks = ClockMonitor(node, self.view, calls)
        self._read_reports = ReadReports(node, self.view, calls)
        self.health = HealthMonitor(node, partitions, calls)
        self.metadata = MetadataGroup(
            self.topology,
            partitions,
            calls,
            node.config,
            self.learn_topology,
            self.joining_nodes,
            self.membership,
            Planning(node, partitions, self.topology),
        )
        self.early_replacement = EarlyReplacement(
            partitions,
            self.member_list,
            self.rebalancer,
            self.metadata,
            self._apply_replacements,
            self.joining_nodes,
        )
        if partitions.router is not None:
            return partitions.router
        self._broadcaster = Broadcaster(node, partitions, calls, self.membership.starts)
        self._relay.begin_ordering()
        self._failover = ManualFailover(partitions)
        self._write_hold = WriteHold(node, partitions.replicas[0])
        self._promotion = PromotionNotice(node)
        self.view.reclaims_leadership = False
        return partitions.replicas[0]

    def joining_nodes(self) -> list[Member]:
        """Return the nodes that are waiting to join."""
        return self.bootstrapper.joining_nodes.waiting(self.node.runtime.monotonic_ms())

    # --- running -----------------------------------------------------------------------------

    def tick(self, disk_is_stalled: bool) -> None:
        """Advance all cluster components by one heartbeat interval."""
        self.partitions.tick()
        self._witnesses.tick()
        self._guard.tick()
        check_password(self.node, self.membership, self.topology)
        self._relay.tick()
        if self._broadcaster is not None:
            self._broadcaster.tick()
            self._failover.tick()
            self._promotion.tick()
            self.sharding.counts.tick()
            peers_answer = self.view.semantics >= CLIENT_ADVICE_SEMANTICS
            self.node.library_warnings.tick(self.reachable_peers, peers_answer)
            check_min_replicas(self.node)
            if not self.topology.on_every_node:
                self.enter_cluster_mode()
        if self.early_replacement is not None:
            self._settings_sync.tick()
            self._clocks.tick()
            self._read_reports.tick()
            self.early_replacement.tick()
            self.rebalancer.tick(self.topology)
            self._children.tick(self.metadata.reports)
            self.splits.tick(self.topology, self.metadata.reports)
            self._report_replicas()
            self.metadata.tick(self._replica_report)
            self.leadership_transfer.tick(disk_is_stalled)
            self.health.tick()

    def _report_replicas(self) -> None:
        """Announce changes of the local replicas that the topology does not reflect yet."""
        if self.topology.version:
            report = self.rebalancer.report(self.topology) | self._children.report()
            report |= self.splits.report(self.topology) | {"zone": self.node.config["cluster-zone"]}
            if report != self._replica_report:
                self._replica_report = report
                self._announce()

    def end_turn(self) -> None:
        """Complete the requests whose conditions this turn has satisfied."""
        self.partitions.end_turn()
        self.splits.advance()

    def _handle_introduction(
        self, node_id: str, introduction: bytes, connected: bytes, host: str
    ) -> None:
        """Handle a peer's introduction; refuse a peer that runs on a copied data directory."""
        peer_info = self._guard.admit(node_id, introduction, connected)
        self._seen_at[node_id] = listening_host(host, peer_info.pop("bound", [])), host
        self._update_peer(node_id, peer_info)

    def _handle_removal(self, witness_id: str) -> None:
        """Stop, because a peer has proved that this node is no longer a member."""
        if not self._is_removed:  # otherwise it is shutting down already
            self._is_removed = True
            logger.warning("node %s reports that this node is no longer a member", witness_id)
            self._guard.stop_as_removed()

    def _update_peer(self, node_id: str, peer_info: dict[str, Any]) -> None:
        """Store and dial a peer's announced address; gossip it to the others if it is new."""
        has_changed = peer_info != self.membership.peers.get(node_id)
        with contextlib.suppress(OSError):  # a full disk: the file only detects copied directories
            self.membership.persist_peer(node_id, peer_info)
        number = self.topology.number_of(node_id)
        self._dial(number)
        if has_changed:
            warning = listener_warning(self.view.own, self.view.nodes[number])
            if warning:
                logger.warning("%s", warning)
            self._announce()

    def _handle_announcement(self, body: bytes) -> None:
        try:
            announcement = json.loads(body)
            self._guard.handle_report(announcement.get("node", 0), announcement.get(REPORT))
            if "settings" in announcement:
                self.node.settings.learn(announcement["settings"])
                self.node.users.hash_logins.set_peer(announcement["node"], announcement["token"])
            if announcement.get("version", 0) > self.topology.version:
                self.learn_topology(Topology.decode(announcement["register"]))
            else:
                self._apply_replacements(decode_replacements(announcement["replacements"]), [])
            for node_id, peer_info in announcement.get("peers", {}).items():
                if self._has_restarted(node_id, peer_info["starts"]):
                    self._update_peer(node_id, peer_info)
            if "copies" in announcement and self.early_replacement is not None:
                self.metadata.handle_report(announcement["node"], announcement["copies"])
            self.consistency_check.handle_report(
                announcement.get("node", 0), announcement.get("snapshots", {})
            )
            if announcement.get("looks_like_cluster"):
                with contextlib.suppress(OSError):  # a full disk: peers will announce it again
                    self.membership.persist_looks_like_cluster()
            self.version_gate.learn(announcement.get("semantics", 0))
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            logger.error("ignoring a malformed peer announcement: %s", error)

    def _has_restarted(self, node_id: str, starts: int) -> bool:
        """Return whether another member has restarted since this node learned its address."""
        known = self.membership.peers.get(node_id, {}).get("starts", 0)
        is_member = self.topology.number_of(node_id) not in (0, self.view.own_number)
        return is_member and starts > known

    def before_links_close(self) -> Waits:
        """Send the last pub/sub messages of a node that stops, and tell the peers so."""
        if self.early_replacement is not None:
            yield from self._relay.before_stop()

    async def close(self) -> None:
        """Close the peer connections."""
        if self._has_network:
            await self.network.close()

    # --- Mode --------------------------------------------------------------------------------

    def replicas(self) -> list[Replica]:
        """Return the local data replicas."""
        return list(self.partitions.replicas.values())

    def snapshot_managers(self) -> list[SnapshotManager]:
        """Return the snapshot manager of each local replica, including the metadata group's."""
        return list(self.partitions.snapshot_managers.values())

    def send_messages(self) -> None:
        """Send the messages that are queued for peers."""
        if self._has_network:
            self.partitions.flush()

    def reachable_peers(self) -> list[int]:
        """Return the numbers of the other nodes that are up."""
        return self.view.reachable_peers()

    def call_peers(
        self, peers: list[int], argv: Argv, done: Callable[[dict[int, Reply]], None]
    ) -> None:
        """Run a node RPC."""
        self.partitions.node_calls.call(peers, argv, done)

    def child_backing(self, partition: int) -> Backing | None:
        return self._children.backing(partition)

    def is_log_needed(self, partition: int) -> bool:
        return self._children.is_log_needed(partition)

    def has_dependent_child(self, partition: int) -> bool:
        return self._children.has_dependent_child(partition)

    def parent_split(self, parent: Replica) -> None:
        self._children.parent_split(parent)

    def digest_begun(self, partition: int, index: int) -> None:
        self.consistency_check.begun(partition, index)

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        self.consistency_check.durable(partition, index, digest)

    def adopt(self, replica: Replica) -> None:
        self._witnesses.restore(replica)
        self._adopt(replica)

    def peer_reached(self, number: int) -> None:
        self._relay.peer_reached(number)
        if self._broadcaster is not None:
            self._broadcaster.peer_reached(number)

    def handle_broadcast(self, sender: int, argv: Argv, answered: Answered) -> None:
        """Run a command that a peer broadcasts in replicated mode; cluster mode ignores it."""
        if self._broadcaster is not None:
            self._broadcaster.handle_rpc(sender, argv, answered)

    def intercept_command(self, client: Session, command: Command, argv: Argv, sent: Argv) -> bool:
        """Take over a command that replicated mode broadcasts, or that needs a peer's script."""
        broadcaster = self._broadcaster
        return broadcaster is not None and broadcaster.intercept(client, command, argv, sent)

    def asks_peers(self, command: Command, argv: Argv) -> bool:
        """Return whether a command will wait for the other nodes, but for no earlier command."""
        return self._broadcaster is not None and self._broadcaster.asks_peers(command, argv)

    def confirm_acl(self, done: Callable[[bool], None]) -> None:
        """Confirm that the ACL is current. Before `start`, no peer is asked."""
        if self._acl_sync is None:
            self.node.confirm_users(done)
        else:
            self._acl_sync.confirm(self._settings_sync.polling_first(done))

    def sync_acl_to_peers(self, change: int, has_ended: bool, then: Callable[[], None]) -> None:
        """Make the reachable peers load the current ACL. Before `start`, none is reachable."""
        if self._acl_sync is None:
            then()
        else:
            self._acl_sync.notify_peers(change, has_ended, then)

    def readiness_fields(self) -> dict[str, object]:
        """Return the INFO fields on peers, voters, repairs and splits; none before `start`."""
        if self.early_replacement is None:
            return {}
        copied, keys = self.splits.progress()
        return {
            **self.health.info_fields(),
            **repair_fields(self.metadata.planning.statuses().values()),
            "under_replicated_partitions": self.topology.under_replicated(
                {self.view.own_number, *self.view.reachable_peers()}
            ),
            "move_obstacle": self.metadata.planning.obstacle(),
            "unstable_nodes": "/".join(map(str, self.topology.unstable)),
            "split_target": self.topology.wanted_partitions,
            "splits_left": self.topology.wanted_partitions - self.topology.partitions,
            "split_keys": keys,
            "split_keys_copied": copied,
            "split_obstacle": self.splits.obstacle,
        }

    # --- ClusterService ----------------------------------------------------------------------

    @property
    def messages_sent(self) -> int:
        """The number of messages sent to peers since startup."""
        return self.network.counters.messages_sent if self._has_network else 0

    @property
    def messages_received(self) -> int:
        """The number of messages received from peers since startup."""
        return self.network.counters.messages_received if self._has_network else 0

    @property
    def peer_bytes(self) -> tuple[int, int]:
        """The bytes received from peers, and sent to them, since startup."""
        if not self._has_network:
            return 0, 0
        return self.network.counters.bytes_received, self.network.counters.bytes_sent

    @property
    def publications(self) -> PublishCounters:
        """The numbers of pub/sub messages sent to peers, received and dropped since startup."""
        return self._relay.counters if self._has_network else PublishCounters(0, 0, 0)

    @property
    def serves_cluster_clients(self) -> bool:
        """Whether replicated mode shows itself as a cluster with one shard."""
        option: str = self.node.config["report-cluster"]
        if option == "auto":
            return self.membership.looks_like_cluster
        return option != "no" and self.view.semantics >= SPLIT_SEMANTICS

    @property
    def shares_settings(self) -> bool:
        """Whether CONFIG SET goes through the log; assumed until the node has become a member."""
        if self._has_network:
            return self.view.semantics >= SETTINGS_SEMANTICS
        return not self.membership.is_confirmed or self.membership.semantics >= SETTINGS_SEMANTICS

    def members_without_password(self) -> list[str]:
        """Return the ids of the members that are not known to be configured with `requirepass`."""
        own = {"requirepass": self.node.config.configured.get("requirepass")}
        known = self.membership.peers | {self.membership.node_id: own}
        ids = [member.node_id for member in self.members().values()]
        return [node_id for node_id in ids if not known.get(node_id, {}).get("requirepass")]

    def change_settings(self, change: SettingsChange) -> None:
        """Commit a change of shared options for all nodes."""
        self._settings_sync.change(change)

    def transfer(self, partition: int, to: int, forced: bool) -> None:
        """Start a leadership transfer to node `to`; see `ClusterService`."""
        self.partitions.transfer(partition, to, forced)

    def fail_over(self) -> None:
        """Begin to move the leadership to a follower; see `ClusterService`."""
        self._failover.start()

    def keyspace(self, partition: int) -> Keyspace | None:
        """Return the keyspace of the local replica of a partition, or None if there is none."""
        return self.partitions.keyspace(partition)

    def followers(self) -> list[Follower]:
        """Return the nodes that follow a partition led by this node, ordered by node number."""
        return self.partitions.followers()

    def replication_offset(self, number: int) -> int:
        """Return the replication offset of the partitions that a node leads, as known locally."""
        return self.partitions.replication_offset(number)

    def ring_id(self, number: int) -> str:
        """Return the node id that determines a node's position on the hash ring."""
        if not self._has_network:
            return self.membership.node_id
        return self.topology.members[number].ring_id

    def last_received_ms(self, number: int) -> int:
        """Return the Unix time in milliseconds of a peer's last message, or 0 if there was none."""
        heard = self.network.last_received.get(number) if self._has_network else None
        if heard is None:
            return 0
        return self.node.runtime.now_ms() - int((time.monotonic() - heard) * 1000)

    def sentinel_port(self, number: int) -> int:
        """Return a peer's Sentinel port, or 0 if it has none."""
        peer_info = self.membership.peers.get(self.view.nodes[number].node_id, {})
        return int(peer_info.get("sentinel_port", 0))

    def links(self) -> list[Link]:
        """Return the open peer connections."""
        if not self._has_network:
            return []
        return [Link(*connection) for connection in self.network.connections()]
