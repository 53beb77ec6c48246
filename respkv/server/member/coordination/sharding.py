"""`respkv cluster shard`: the leader's part; see "From replicated mode" in cluster/DESIGN.md."""

import json
from typing import Any, Final

from respkv.base.errors import CommandError
from respkv.data.acl.user import User
from respkv.data.keyspace.slots import Layout
from respkv.data.keyspace.snapshots.split import split_obstacle
from respkv.data.wire.reply import OK
from respkv.replication.cluster.fault_tolerance import tolerance_warnings
from respkv.replication.cluster.planner import Facts, plan_moves
from respkv.replication.cluster.topology import Topology, refusal
from respkv.replication.replica.core.base import internal_command
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.member.replicated.cross_slot import CrossSlotCounts
from respkv.server.node.node import Node
from respkv.server.node.waiting.drain import PENDING, Drain

SHARD: Final = b"SHARD"  # the RPC to the leader, and the step of RESPKV.SPLIT
POLL_SECONDS: Final = 0.001
DRAIN_MS: Final = 500  # commands that have not run by then are refused
TIMEOUT_MS: Final = 3_000

NO_QUORUM: Final = "there is no leader with a quorum: start the nodes that are down, and try again"
OUTCOME_UNKNOWN: Final = (
    b"TRYAGAIN no quorum has confirmed the change, which may still take effect: try again"
)


class Sharding:
    """Passes the request to the leader, which logs the one entry that decides it."""

    def __init__(self, node: Node, partitions: Partitions) -> None:
        self.counts = CrossSlotCounts(node, partitions)
        self._node = node
        self._partitions = partitions
        self._view = partitions.view
        self._requests: list[Answered] = []
        self._began_ms = 0
        self._serial = 0  # of the batch with the entry; 0 until it is logged
        partitions.node_calls.handlers[SHARD] = lambda _, __, answered: self._begin(answered)

    def request(self, answered: Answered) -> None:
        """Enter cluster mode, unless that has happened; `answered` gets OK or an error."""
        leader = self._view.live_leader(0)
        if self._node.in_cluster_mode:
            answered(OK)
        elif obstacle := self._deployment_obstacle():
            answered(refusal(obstacle))
        else:
            self._partitions.node_calls.call(
                [leader],
                [SHARD],
                lambda replies: answered(replies.get(leader, CommandError(OUTCOME_UNKNOWN))),
                TIMEOUT_MS / 1000 + 1,
            )

    def check(self, topology: Topology, reader: User | None, answered: Answered) -> None:
        """Answer with the JSON report of `--dry-run`: the outcome, and what would break."""
        node, after = self._node, topology.copy()
        if after.on_every_node:
            after.shard(node.config["cluster-replication-factor"])
            after.rebalance()
        health = self._view.health()
        down = health.failed(self._view.nodes)
        plan_moves(after, Facts(health, down, {}))

        def report(counts: dict[str, Any], has_quorum: bool) -> None:
            fields = {
                "sharded": not topology.on_every_node,
                "partitions": after.wanted_partitions,
                "replication_factor": after.replication_factor,
                "warnings": tolerance_warnings(topology, after, down),
                "obstacle": "",
                "has_feed": any([each.keyspace.has_feed for each in node.replicas()]),
                "has_indexes": any([each.keyspace.indexes.by_name for each in node.replicas()]),
                "saves_rdb_file": node.process.saved_file is not None,
                "databases": {},
                "serves_cluster_clients": node.cluster is not None
                and node.cluster.serves_cluster_clients,
            }
            if not node.in_cluster_mode:
                fields["obstacle"] = self._obstacle() if has_quorum else NO_QUORUM
                fields["databases"] = self._other_databases()
            answered(json.dumps(fields | counts).encode())

        # The read brings a follower's keyspace up to date.
        node.confirm_users(
            lambda read: self.counts.collect(reader, lambda counts: report(counts, read))
        )

    def _other_databases(self) -> dict[str, int]:
        databases = self._node.replica.keyspace.databases.items()
        return {str(db): each.size() for db, each in databases if db and each.size()}

    def _obstacle(self) -> str:
        """Return why this node in replicated mode would refuse the request; empty if it would not."""
        keyspace = self._node.replica.keyspace
        if obstacle := self._deployment_obstacle():
            return obstacle
        if keyspace.imports.is_open() or keyspace.restore.is_open():
            return split_obstacle(keyspace)
        if used := self._other_databases():
            return (
                f"a cluster has only database 0, but there are keys in database {', '.join(used)}: "
                "move them with MOVE, or delete them with FLUSHDB, which empties the selected "
                "database in the whole cluster"
            )
        return split_obstacle(keyspace, Layout(1))

    def _deployment_obstacle(self) -> str:
        view, config, voters = self._view, self._node.config, self._node.replica.raft.voters
        up = view.health().up()
        if not view.live_leader(0) or 2 * len(up.intersection(voters)) <= len(voters):
            return NO_QUORUM
        replicas = min(config["cluster-replication-factor"], len(voters))
        if 2 * len(set(voters) - up) >= replicas:
            return f"partitions with {replicas} replicas could lack a quorum: start the nodes that are down"
        others = replicas // 2
        if config["min-replicas-max-lag"] and config["min-replicas-to-write"] > others:
            return f"partitions would have too few replicas: set min-replicas-to-write to {others}"
        return ""

    def _begin(self, answered: Answered) -> None:
        node = self._node
        if node.in_cluster_mode:
            answered(OK)
        elif obstacle := self._obstacle():
            answered(refusal(obstacle))
        else:
            self._requests.append(answered)
            if len(self._requests) == 1:
                # Otherwise the entry could commit long after a leader without a quorum has failed.
                node.confirm_users(lambda led: node.call_soon(lambda: self._hold_clients(led)))

    def _hold_clients(self, has_quorum: bool) -> None:
        runtime = self._node.runtime
        if not (has_quorum or self._node.in_cluster_mode):
            self._end(refusal(NO_QUORUM))
            return
        self._began_ms, self._serial = runtime.monotonic_ms(), 0
        self._node.pauses.sharding.begin(TIMEOUT_MS, everything=True)
        self._poll(self._node.drain(DRAIN_MS))

    def _poll(self, drain: Drain) -> None:
        node, replica = self._node, self._node.replica
        waited_ms = node.runtime.monotonic_ms() - self._began_ms
        if node.in_cluster_mode:
            self._end(OK)
        elif not replica.serving or waited_ms > TIMEOUT_MS:
            self._end(CommandError(OUTCOME_UNKNOWN))
        elif 0 < self._serial <= replica.proposals.done_serial:
            self._end(refusal(self._obstacle() or "the leader was busy: try again"))
        else:
            # After a timeout, the commands that are behind the entry are redirected.
            if not self._serial and drain.poll() != PENDING:
                command, term = internal_command(b"RESPKV.SPLIT"), b"%d" % replica.leading_term
                self._serial = replica.log_fence(command, SHARD, term)
            node.call_later(POLL_SECONDS, lambda: self._poll(drain))

    def _end(self, reply: str | CommandError) -> None:
        requests, self._requests = self._requests, []
        self._node.pauses.sharding.end()
        for answered in requests:
            answered(reply)
