"""Cluster mode of a node: forms, opens its partitions, talks to peers, keeps the view up to date."""

import asyncio
import contextlib
import json
import logging
import time
from collections.abc import Callable
from typing import Any

from respkv.cluster.addresses import node_info, set_addresses
from respkv.cluster.bootstrap import FormingNode
from respkv.cluster.client_ids import client_ids
from respkv.cluster.initial_cluster import Genesis, Member
from respkv.cluster.redirect import listeners_doubt
from respkv.cluster.replacements import (
    Replacement,
    Roster,
    decode_replacements,
    encode_replacements,
)
from respkv.cluster.topology import METADATA, Register, first_register
from respkv.cluster.view import (
    PORT_MAX,
    ClusterView,
    NodeInfo,
    announced_node,
    bus_port,
    has_tls_links,
)
from respkv.errors import InvariantViolation
from respkv.keyspace.keyspace import Keyspace
from respkv.log.damage import ForeignDirectory
from respkv.log.files import FileSystem
from respkv.log.snapshot import remove_strays
from respkv.network.peer.link import link_grace_ms
from respkv.network.peer.transport import PeerNetwork
from respkv.node.cluster.acl_sync import UsersOfPeers
from respkv.node.cluster.bootstrap import form
from respkv.node.cluster.clock_monitor import ClockMonitor
from respkv.node.cluster.early_replacement import Replacing
from respkv.node.cluster.health_monitor import HealthMonitor
from respkv.node.cluster.member_options import check_options, check_password
from respkv.node.cluster.metadata_group import Metadata
from respkv.node.cluster.rebalancer import Moving
from respkv.node.cluster.rollback_guard import REPORT, RollbackGuard
from respkv.node.cluster.version_gate import TOLD, Upgrading
from respkv.node.cluster_service import Follower, Link, Publications
from respkv.node.multiraft.cluster_file import Membership
from respkv.node.multiraft.leadership_transfer import HandingOver
from respkv.node.multiraft.node_rpc import NodeCalls
from respkv.node.multiraft.partitions import Partitions
from respkv.node.node import Node
from respkv.node.replicated.broadcast import OneServer
from respkv.node.routing.router import ClusterRouter
from respkv.replica.replica import Replica
from respkv.replica.snapshots.consistency_check import Comparing
from respkv.replica.snapshots.manager import SnapshotKeeper
from respkv.steps import Steps

logger = logging.getLogger("respkv")

NO_REPLICA = (
    "this node holds no replica, so it cannot serve: run `respkv cluster remove {node_id}` at a "
    "running node, then start this one with an empty directory and --cluster-join"
)


class Cluster:
    """What `node.cluster` is on a node with others; see `ClusterService` for what commands ask."""

    network: PeerNetwork
    comparing: Comparing
    roster: Roster
    register: Register
    upgrading: Upgrading
    moving: Moving
    metadata: Metadata
    health: HealthMonitor

    def __init__(
        self, node: Node, fs: FileSystem, directory: str, adopt: Callable[[Replica], None]
    ) -> None:
        """`adopt` is called with each replica before it takes part."""
        self.node = node
        self.membership = Membership(fs, directory)
        self.forming = FormingNode(self.membership, node.config, node.users.authentication)
        self.replacing: Replacing | None = None  # until this node takes part
        self.handing_over: HandingOver
        self._fs = fs
        self._directory = directory
        self._adopt = adopt
        self._first_voters: dict[int, list[int]] = {}  # of each partition, as it began
        self._told: dict[str, Any] = {"places": {}, "deleted": {}}  # of this node's copies
        self._seen_at: dict[str, str] = {}  # by node id: the host that it last connected from
        self._forgetting: set[asyncio.Task[None]] = set()
        self._has_network = False
        self._one_server: OneServer | None = None  # where the nodes look like that
        if not node.in_cluster_mode:
            node.client_ids = client_ids(self.membership.node_id)
        view = ClusterView(1, 1, 1)  # until the genesis is known
        view.nodes[1] = NodeInfo(self.membership.node_id, "", node.config["port"])
        self._take_view(view)
        node.replicas = lambda: list(self.partitions.replicas.values())
        node.keepers = lambda: list(self.partitions.keepers.values())

    def _take_view(self, view: ClusterView) -> None:
        self.view = view
        self.partitions = Partitions(
            self.node, view, self.membership.starts, self._fs, self._directory, self._adopt
        )

    # --- starting ----------------------------------------------------------------------------

    async def form(self) -> None:
        """Wait until every member keeps the genesis, then learn from it."""
        await form(self.forming, self.node.certificates.links)
        genesis = self.take_roster()
        logger.info(
            "cluster %s: node %s of %d, %d partitions, %d copies of each",
            genesis.cluster_id,
            self.membership.node_id,
            len(self.register.members),
            genesis.partitions,
            self.register.copies,
        )

    def take_roster(self) -> Genesis:
        """Learn who the members are, and who holds which partition."""
        genesis, node_id = self.membership.genesis, self.membership.node_id
        if genesis is None:
            raise InvariantViolation("a confirmed membership without a genesis")
        self.roster = Roster(genesis, self.membership.replacements)
        if self.membership.register:
            register = Register.decode(self.membership.register)
        else:
            register = first_register(genesis, self.roster, [])
        own_number = register.number_of(node_id)
        if not own_number:
            raise ForeignDirectory(
                f"{self._directory} is that of node {node_id}, which was replaced or removed: give "
                "this node an empty directory, and it can join anew"
            )
        self.register = register
        check_options(self.node, self.membership, register, self._directory)
        if genesis.databases:
            self.node.config.set("databases", str(genesis.databases), "the cluster")
        view = ClusterView(own_number, genesis.partitions, genesis.replication_factor)
        for number, each in register.members.items():
            view.nodes[number] = node_info(each.member)
        self._first_voters = dict(enumerate(map(list, genesis.placement()[0])))
        self._first_voters[METADATA] = register.founders
        view.voters, view.preferred = register.placement()
        for partition, voters in enumerate(view.voters):
            view.show(partition, view.preferred[partition])
            if own_number not in voters:
                view.set_leader(partition, view.preferred[partition], 0)  # it knows who leads
        self._take_view(view)
        self._guard = RollbackGuard(
            self.node, self.membership, self.partitions, self._fs, self._directory, self._tell_peers
        )
        self.network = self._new_network(genesis, self._introduction())
        self.partitions.network = self.network
        self.network.gate = self.node.gate
        self.network.on_introduction = self._take_introduction
        self.network.on_announcement = self._take_announcement
        self.network.on_publication = self.node.pubsub.deliver
        self.node.pubsub.to_other_nodes = self._publish
        self.node.runtime.send_messages = self.network.flush
        self._has_network = True
        self.upgrading = Upgrading(
            self.membership, view, self.members, self.network, self._tell_peers
        )
        partitions = self.partitions
        self.comparing = Comparing(
            own_number, partitions.groups, partitions.keepers, self._tell_peers
        )
        self.moving = Moving(partitions, self.node.runtime, self.membership, self._first_voters)
        return genesis

    def members(self) -> dict[int, Member]:
        """Return the members of now by their numbers."""
        return {number: each.member for number, each in self.register.members.items()}

    def _publish(self, channel: bytes, message: bytes) -> None:
        """Send a message to the subscribers at all other nodes, as far as they are reached."""
        self.network.publish(channel, message)
        self.node.runtime.request_end_of_turn()

    def _introduction(self) -> bytes:
        """Return what peers are told of this node, and put the same into the view."""
        own = announced_node(self.membership.node_id, self.node.config)
        said = {
            "host": own.host,
            "port": own.port,
            "bus_port": own.bus_port,
            "hostname": own.hostname,
            "sentinel_port": self.node.config["sentinel-port"],
            "listeners": own.listeners,
            "tls_port": own.tls_port,
            "tls_links": has_tls_links(self.node.config),
            "starts": self.membership.starts,
            "run_id": self.membership.run_id,
            "runs": self.membership.runs,
            "requirepass": bool(self.node.config["requirepass"]),
            **TOLD,
        }
        set_addresses(self.view.own, self.members()[self.view.own_number], said)
        return json.dumps(said).encode()

    def announce_changes(self) -> None:
        """Tell clients and peers of announced options that CONFIG SET has changed."""
        if self._has_network:
            self.network.introduce(self._introduction())
            with contextlib.suppress(OSError):  # a full disk
                self.membership.keep_requirepass(bool(self.node.config["requirepass"]))

    def _new_network(self, genesis: Genesis, introduction: bytes) -> PeerNetwork:
        return PeerNetwork(
            self.view.own_number,
            self.membership.node_id,
            genesis.cluster_id,
            self.node.config["cluster-secret"].encode(),
            self.partitions.take_message,
            self.partitions.peer_state,
            self.node.config["cluster-peer-queue-bytes"],
            lambda: link_grace_ms(self.node.config["cluster-election-timeout-ms"]) / 1000,
            introduction,
            tls=self.node.certificates.links,
        )

    def join(self) -> None:
        """Listen for peers and dial them."""
        self.listen()
        self._follow_register()

    def listen(self) -> None:
        """Take connections of peers where the options say, once they are known.

        Raises:
            OSError: it cannot listen there.
        """
        if self._has_network:
            config = self.node.config
            if not config["bind"]:
                raise OSError("other nodes need an address of this one: name one with --bind")
            port = bus_port(config)
            if port > PORT_MAX:
                raise OSError(f"there is no port {port} for other nodes: choose a lower one")
            self.network.listen(config["bind"].split()[0], port)

    def _follow_register(self) -> None:
        """Show, dial and accept the nodes that are members now, and no others."""
        if self.register.version or self.register.gone:
            self._tell_peers()  # those that are no members any more, too
        members = self.members()
        for number in [number for number in self.view.nodes if number not in members]:
            del self.view.nodes[number]
            self.partitions.pairs.forget(number)
            self.partitions.detector.forget(number)
            self._forget_peer(number)
        for number, member in members.items():
            if number not in self.view.nodes:
                self.view.nodes[number] = node_info(member)
                self.view.nodes[number].up = False
            if number != self.view.own_number:
                self._dial(number)
        self.network.replaced = set(self.register.gone)
        self.view.replication_factor = min(self.register.copies, len(members))
        voters, self.view.preferred = self.register.placement()
        for partition, shown in enumerate(self.view.shown):
            if shown not in members:
                self.view.show(partition, self.view.preferred[partition])
            if partition not in self.partitions.replicas:
                self.view.voters[partition] = voters[partition]

    def _tell_peers(self) -> None:
        """Tell the peers of the register, of the members' addresses, of this node's copies and
        snapshots, and of the semantics in use.

        Two nodes that move at once learn each other's new addresses from a third one.
        """
        told = {
            "replacements": encode_replacements(self.roster.replacements),
            "version": self.register.version,
            "register": self.membership.register,
            "copies": self._told,
            "peers": self.membership.peers,
            "node": self.view.own_number,
            "snapshots": self.comparing.told(),
            "semantics": self.view.semantics,
            REPORT: self._guard.report(),
        }
        self.network.announce(json.dumps(told).encode())

    def _forget_peer(self, number: int) -> None:
        task = asyncio.get_running_loop().create_task(self.network.forget_peer(number))
        self._forgetting.add(task)
        task.add_done_callback(self._forgetting.discard)

    def _dial(self, number: int) -> None:
        """Keep a link to a node at the address that it announces, and put that into the view."""
        member = self.register.members[number].member
        said = self.membership.peers.get(member.node_id, {})
        set_addresses(self.view.nodes[number], member, said, self._seen_at.get(member.node_id, ""))
        # The host as cluster-peers names it: the announced one may be for clients only.
        host = member.peer_host or member.host
        bus_port = said.get("bus_port") or member.bus_port
        others = said.get("host", ""), self._seen_at.get(member.node_id, "")
        wants_tls = said.get("tls_links", False)
        self.network.set_peer(number, member.node_id, host, bus_port, *others, wants_tls=wants_tls)

    def _learn_list(self, replacements: list[Replacement], founders: list[int]) -> bool:
        """Take over replacements that partition 0 has decided, and the metadata group's founders.

        Return False if the disk is full, so that they have to be learnt again.
        """
        genesis = self.membership.genesis
        if self.register.version or genesis is None:
            return True
        roster = Roster(genesis, self.roster.replacements)
        if not (roster.merge(replacements) or founders):
            return True
        try:
            self.membership.keep_replacements(roster.replacements)
        except OSError:
            return False
        self.roster.merge(replacements)
        return self._take_register(first_register(genesis, self.roster, founders))

    def learn_register(self, register: Register) -> None:
        """Take over a newer version of the register."""
        if register.version > self.register.version:
            self._take_register(register)

    def _take_register(self, register: Register) -> bool:
        """Act by a register, once it is kept; return False if the disk is full."""
        if register.version:
            try:
                self.membership.keep_register(register.encode())
            except OSError:
                return False
        if not register.number_of(self.membership.node_id):
            logger.warning("this node was removed from its cluster, so it ends")
            self.node.stop()
            return True
        for old_id in register.gone.keys() - self.register.gone.keys():
            new_id = register.gone[old_id]
            what = f"node {new_id} is in the place of" if new_id else "there is no longer node"
            logger.info("%s %s", what, old_id)
        self.register = register
        self._first_voters[METADATA] = register.founders
        if self.replacing is not None:
            self.metadata.register = register
        self._follow_register()
        return True

    def begin_with(self, replica: Replica, keeper: SnapshotKeeper) -> None:
        """Make a server that runs alone the first node of several; its data and clients stay."""
        self.forming.form_alone()
        self.take_roster()
        self.partitions.take_over(replica, keeper)
        self.join()
        self.start()

    def recovering(self) -> Steps[None]:
        """Open the partitions that this node has copies of, a snapshot's chunk each step."""
        recovered = self.node.runtime.wal.recovered
        remove_strays(self._fs, self._directory, recovered)
        for partition, place in self.register.places.items():
            if place.holds(self.view.own_number) or partition in recovered:
                yield from self.moving.recovering(partition)
        if not (self.node.in_cluster_mode or self.partitions.replicas):
            raise ForeignDirectory(NO_REPLICA.format(node_id=self.membership.node_id))

    def start(self) -> ClusterRouter | Replica:
        """Take part: stand for elections, or wait to hear who leads. Return what serves clients."""
        partitions, node = self.partitions, self.node
        self._guard.start()
        partitions.start()
        self.handing_over = HandingOver(partitions, node.runtime)
        calls = NodeCalls(node, self.view.own_number, partitions.send, self.membership.starts)
        has_joined = self.view.own_number > len(self.roster.genesis.members)
        UsersOfPeers(node, self.view, calls, has_joined)
        self._clocks = ClockMonitor(node, self.view, calls)
        partitions.take_node_call = calls.take
        self.health = HealthMonitor(node, partitions, calls)
        self.metadata = Metadata(
            self.register, partitions, calls, node.config, self.learn_register, self.newcomers
        )
        self.replacing = Replacing(
            partitions, self.roster, self.moving, self.metadata, self._learn_list, self.newcomers
        )
        if partitions.router is not None:
            return partitions.router
        self._one_server = OneServer(node, partitions, calls, self._publish, self.membership.starts)
        self.network.on_publication = self._one_server.take_publication
        return partitions.replicas[0]

    def newcomers(self) -> list[Member]:
        """Return the nodes that wait to join."""
        return self.forming.newcomers.waiting(self.node.runtime.monotonic_ms())

    # --- running -----------------------------------------------------------------------------

    def tick(self, disk_is_stalled: bool) -> None:
        """One heartbeat interval has passed."""
        self.partitions.tick()
        self._guard.tick()
        check_password(self.node, self.membership, self.register)
        if self._one_server is not None:
            self._one_server.tick()
        if self.replacing is not None:
            self._clocks.tick()
            self.replacing.tick()
            self.moving.tick(self.register)
            self._tell_of_copies()
            self.metadata.tick(self._told)
            self.handing_over.tick(disk_is_stalled)
            self.health.tick()

    def _tell_of_copies(self) -> None:
        """Tell what the register does not know yet of the copies here."""
        if self.register.version:
            told = self.moving.told(self.register)
            if told != self._told:
                self._told = told
                self._tell_peers()

    def end_turn(self) -> None:
        """Answer what waited for something that this turn may have brought."""
        self.partitions.end_turn()

    async def drain(self) -> None:
        """Read what peers sent while this process was suspended, before the next tick counts."""
        await self.network.drain()

    def _take_introduction(
        self, node_id: str, introduction: bytes, connected: bytes, host: str
    ) -> None:
        """Take a peer's introduction; refuse it if its directory is a copy."""
        said = self._guard.admit(node_id, introduction, connected)
        self._seen_at[node_id] = host
        self._note_peer(node_id, said)

    def _note_peer(self, node_id: str, said: dict[str, Any]) -> None:
        """Dial a peer at the address that it announces, and tell the others if that is new."""
        is_news = said != self.membership.peers.get(node_id)
        with contextlib.suppress(OSError):  # a full disk: the file only guards against copies
            self.membership.keep_peer(node_id, said)
        number = self.register.number_of(node_id)
        self._dial(number)
        if is_news:
            doubt = listeners_doubt(self.view.own, self.view.nodes[number])
            if doubt:
                logger.warning("%s", doubt)
            self._tell_peers()

    def _take_announcement(self, body: bytes) -> None:
        try:
            told = json.loads(body)
            self._guard.handle_report(told.get("node", 0), told.get(REPORT))
            if told.get("version", 0) > self.register.version:
                self.learn_register(Register.decode(told["register"]))
            else:
                self._learn_list(decode_replacements(told["replacements"]), [])
            for node_id, said in told.get("peers", {}).items():
                if self._is_later(node_id, said["starts"]):
                    self._note_peer(node_id, said)
            if "copies" in told and self.replacing is not None:
                self.metadata.take_told(told["node"], told["copies"])
            self.comparing.take(told.get("node", 0), told.get("snapshots", {}))
            self.upgrading.learn(told.get("semantics", 0))
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            logger.error("a peer's announcement is ignored: %s", error)

    def _is_later(self, node_id: str, starts: int) -> bool:
        """Return whether another member has been restarted since this node learnt its address."""
        known = self.membership.peers.get(node_id, {}).get("starts", 0)
        is_member = self.register.number_of(node_id) not in (0, self.view.own_number)
        return is_member and starts > known

    async def close(self) -> None:
        """End the connections with the peers."""
        if self._has_network:
            await self.network.close()

    # --- what commands ask -------------------------------------------------------------------

    @property
    def messages_sent(self) -> int:
        """Messages to other nodes since the start."""
        return self.network.counters.messages_sent if self._has_network else 0

    @property
    def messages_received(self) -> int:
        """Messages of other nodes since the start."""
        return self.network.counters.messages_received if self._has_network else 0

    @property
    def publications(self) -> Publications:
        """How many messages of PUBLISH went to and came from other nodes since the start."""
        if not self._has_network:
            return Publications(0, 0, 0)
        counters = self.network.counters
        return Publications(
            counters.publications_sent,
            counters.publications_received,
            counters.publications_dropped,
        )

    def transfer(self, partition: int, to: int, forced: bool) -> None:
        """Begin to make node `to` the leader; see `ClusterService`."""
        self.partitions.transfer(partition, to, forced)

    def keyspace(self, partition: int) -> Keyspace | None:
        """Return this node's copy of a partition; None when it has none."""
        return self.partitions.keyspace(partition)

    def followers(self) -> list[Follower]:
        """Return the nodes that follow a partition led here, by their numbers."""
        return self.partitions.followers()

    def replication_offset(self, number: int) -> int:
        """Return how many entries are known here of the partitions that a node leads."""
        return self.partitions.replication_offset(number)

    def ring_id(self, number: int) -> str:
        """Return the node id that a node's place on the ring comes from."""
        if not self._has_network:
            return self.membership.node_id
        return self.register.members[number].ring_id

    def heard_ms(self, number: int) -> int:
        """Return when another node last sent anything, Unix milliseconds; 0: never."""
        heard = self.network.heard.get(number) if self._has_network else None
        if heard is None:
            return 0
        return self.node.runtime.now_ms() - int((time.monotonic() - heard) * 1000)

    def sentinel_port(self, number: int) -> int:
        """Return where a node answers Sentinel's clients; 0: nowhere."""
        said = self.membership.peers.get(self.view.nodes[number].node_id, {})
        return int(said.get("sentinel_port", 0))

    def links(self) -> list[Link]:
        """Return the connections with other nodes that are open."""
        if not self._has_network:
            return []
        return [Link(*connection) for connection in self.network.connections()]
