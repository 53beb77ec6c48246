"""The modes of a member. `Mode` documents their methods."""

import logging
from collections.abc import Callable
from functools import partial

from respkv.data.commands.table import Command
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.server.member.membership.member import ClusterMember
from respkv.server.member.membership.member_options import check_min_replicas
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.replicated.broadcast import Broadcaster
from respkv.server.member.replicated.cluster_mode import configure_cluster_mode, route_clients
from respkv.server.member.replicated.cross_slot import CrossSlotCounts
from respkv.server.member.replicated.failover import ManualFailover
from respkv.server.member.replicated.sentinel.promotion import PromotionNotice
from respkv.server.member.replicated.write_hold import WriteHold
from respkv.server.node.clients.session import Session
from respkv.server.node.cluster_service import Coordinator, Link
from respkv.server.node.delivery_hold import STOPPED, STOPPING, handle_stopped, handle_stopping
from respkv.server.node.mode import Mode
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.node.waiting.inbox import Wait
from respkv.server.pubsub.broker import Kind, Publisher

logger = logging.getLogger("respkv")


class MemberMode(Mode):
    """A member whose replicas have not started yet."""

    def __init__(self, member: ClusterMember, replica: Replica) -> None:
        super().__init__(replica, member.view)
        self.cluster = self._member = member
        self._partitions = member.partitions
        self._relay = member.relay
        self.send_messages, self.end_turn = self._partitions.flush, self._partitions.end_turn

    def relay(
        self, channel: bytes, message: bytes, to_shard: bool, publisher: Publisher | None
    ) -> None:
        self._relay.send(channel, message, to_shard, publisher)

    def expect_message(self, publisher: Publisher) -> None:
        self._relay.expect_message(publisher)

    def is_expected(self, publisher: Publisher) -> bool:
        return self._relay.is_expected(publisher)

    def messages_lost(self) -> None:
        self._relay.messages_lost()

    def replicas(self) -> list[Replica]:
        return list(self._partitions.replicas.values())

    def snapshot_managers(self) -> list[SnapshotManager]:
        return list(self._partitions.snapshot_managers.values())

    def links(self) -> list[Link]:
        return self._member.links()

    def call_peers(
        self, peers: list[int], argv: Argv, done: Callable[[dict[int, Reply]], None]
    ) -> None:
        self._partitions.node_calls.call(peers, argv, done)

    def child_backing(self, partition: int) -> Backing | None:
        return self._member.children.backing(partition)

    def is_log_needed(self, partition: int) -> bool:
        return self._member.children.is_log_needed(partition)

    def has_dependent_child(self, partition: int) -> bool:
        return self._member.children.has_dependent_child(partition)

    def digest_begun(self, partition: int, index: int) -> None:
        self._member.gossip.consistency_check.begun(partition, index)

    def digest_computed(self, partition: int, index: int, digest: str) -> None:
        self._member.gossip.digest_computed(partition, index, digest)

    def peer_reached(self, number: int) -> None:
        self._relay.peer_reached(number)
        self._member.scripts.peer_reached(number)

    def scripts_flushed(self) -> None:
        self._member.scripts.flushed()


class _RunningMode(MemberMode):
    """What the next two modes share. A node is in this one only while it changes between them."""

    coordinator: Coordinator

    def __init__(self, member: ClusterMember, replica: Replica, coordinator: Coordinator) -> None:
        super().__init__(member, replica)
        self.coordinator = coordinator


class ClusterMode(_RunningMode):
    """A router stands between the clients and the replicas."""

    def __init__(
        self, member: ClusterMember, coordinator: Coordinator, router: ClusterRouter
    ) -> None:
        super().__init__(member, member.node.replica, coordinator)
        self.router, self.end_turn = router, self._end_turn

    def _end_turn(self) -> None:
        self._partitions.end_turn()
        self._member.splits.advance()


class ReplicatedMode(_RunningMode):
    """Has the parts that only replicated mode needs. `enter_cluster_mode` discards it."""

    orders_messages = True

    def __init__(
        self, member: ClusterMember, coordinator: Coordinator, counts: CrossSlotCounts
    ) -> None:
        super().__init__(member, member.partitions.replicas[0], coordinator)
        node, partitions, starts = member.node, member.partitions, member.membership.starts
        self._counts = counts
        self._broadcaster = Broadcaster(node, partitions, partitions.node_calls, starts)
        self._relay.begin_ordering()
        self._failover = ManualFailover(partitions)
        self._write_hold = WriteHold(node, self.replica)
        self._promotion = PromotionNotice(node)
        self._keepalive_ms = 0
        member.view.reclaims_leadership = False
        partitions.node_calls.handlers[STOPPING] = partial(handle_stopping, node)
        partitions.node_calls.handlers[STOPPED] = partial(handle_stopped, node)

    def tick(self) -> None:
        node = self._member.node
        self._broadcaster.tick()
        self._failover.tick()
        self._promotion.tick()
        self._counts.tick()
        node.library_warnings.tick(self._member.view.reachable_peers)
        check_min_replicas(node)
        if not self._member.topology.on_every_node:
            node.mode.enter_cluster_mode()

    def command_progressed(self) -> None:
        # A long write blocks every node, so no other leader would serve sooner. During a read, or
        # for the other partitions of cluster mode, one would.
        node, partitions = self._member.node, self._partitions
        now_ms = node.runtime.monotonic_ms()
        is_due = now_ms - max(node.runtime.awake_ms, self._keepalive_ms) >= TICK_MS
        if is_due and self.replica.keyspace.context.applying:
            self._keepalive_ms = now_ms
            for partition, replica in partitions.groups.items():
                for message in replica.raft.keepalives():
                    partitions.send(partition, message)
            partitions.network.flush()

    def enter_cluster_mode(self) -> None:
        member, node = self._member, self._member.node
        if self.replica.is_script_running():  # then `tick` tries again
            return
        node.enter(_RunningMode(member, self.replica, self.coordinator))
        configure_cluster_mode(node)
        self._write_hold.stop()
        self.replica.end_forwarding()
        self._broadcaster.stop()
        self._relay.end_ordering()
        self.view.reclaims_leadership = True
        route_clients(node, ClusterMode(member, self.coordinator, self._partitions.start_router()))
        logger.info("this node is now in cluster mode")

    def subscription_changed(self, kind: Kind, name: bytes) -> None:
        self._broadcaster.gossip.note_change(kind, name)
        self._relay.update_status()

    def await_counts(self, client: Publisher) -> None:
        self._broadcaster.gossip.withhold_output(client)

    def await_messages(self, call: Callable[[], None]) -> bool:
        return self._relay.await_messages(call)

    def tracking_changed(self) -> None:
        self._relay.update_status()

    def peer_reached(self, number: int) -> None:
        super().peer_reached(number)
        self._broadcaster.peer_reached(number)

    def handle_broadcast(self, sender: int, argv: Argv, answered: Answered) -> None:
        self._broadcaster.handle_rpc(sender, argv, answered)

    def intercept_command(self, client: Session, command: Command, argv: Argv) -> bool:
        return self._broadcaster.intercept(client, command, argv)

    def is_broadcast(self, command: Command) -> bool:
        return self._broadcaster.is_broadcast(command)

    def ask_peers(self, client: Session, calls: list[tuple[Command, Argv, Argv]]) -> Wait | None:
        return self._broadcaster.ask_peers(client, calls)

    def fail_over(self) -> bool:
        self._failover.start()
        return True


def running_mode(member: ClusterMember, coordinator: Coordinator, counts: CrossSlotCounts) -> Mode:
    """Return the mode of a member whose replicas have just started."""
    router = member.partitions.router
    if router is None:
        return ReplicatedMode(member, coordinator, counts)
    return ClusterMode(member, coordinator, router)
