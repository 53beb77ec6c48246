"""Watches whether a node with peers can serve, and notifies its clients when it cannot.

A partition is *unavailable* here once it has had no leader for longer than an election explains.
The node is *cut off* when all partitions are unavailable, or when some are and it reaches only a
minority of the members. A node that has started, stalled or been cut off is *catching up* until a
linearizable read completes promptly on each of its replicas. A follower cannot tell that from its
own state, as heartbeats carry no commit index beyond what the follower holds.

Load can stall or slow down all nodes alike, so either makes a node unready only if a peer is ready.
"""

from typing import Final

from respkv.base.errors import CommandError
from respkv.base.steps import Waits
from respkv.data.commands.table import resolve
from respkv.data.wire.reply import OK, Reply
from respkv.replication.cluster.health import CATCHING_UP, LAGGING, NO_LEADER, NO_QUORUM, OVERLOADED
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.replication.replica.replica import Replica
from respkv.server.member.coordination.health_exchange import INTERVAL_MS, HealthExchange
from respkv.server.member.coordination.lag_watch import LagWatch
from respkv.server.member.multiraft.node_rpc import NodeRpc
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.node import Node

# Election timeouts without a leader until a partition is unavailable. With a quorum in reach there
# is time for several split votes.
TIMEOUTS_WITHOUT_QUORUM: Final = 1
TIMEOUTS_WITH_QUORUM: Final = 5
# While cut off: the interval for closing clients that have subscribed since.
EVICTION_TICKS: Final = 10
REPLAY_POLL_SECONDS: Final = 0.005
REPLAY_STALLED_MS: Final = 1_500

IF_DATA_IS_LOST: Final = (
    "If one of two sites is lost, run respkv cluster takeover. If most replicas have lost their "
    "data, see docs/backup.md#lost-quorum"
)


class HealthMonitor:
    """Updates `node.readiness` and the alarms about replication on each tick."""

    def __init__(self, node: Node, partitions: Partitions, calls: NodeRpc) -> None:
        self._node = node
        self._partitions = partitions
        self._view = partitions.view
        self._calls = calls
        self._leaderless_ticks = [0] * self._view.partitions
        self._unavailable: set[int] = set()
        self._cut_off_ticks = 0
        self._was_blocked = False  # by an alarm
        self._has_seen_leader = False
        self._behind = set(partitions.replicas)  # not yet shown to have caught up
        self._never_caught_up = set(partitions.replicas)  # at any pace, since this node's start
        self._reads: dict[int, InternalClient] = {}  # by partition: the linearizable read in flight
        self._caught_up_ms = 0  # when such a read last completed promptly
        self._ticked_ms = node.runtime.monotonic_ms()
        self._exchange = HealthExchange(node, partitions)
        self._lag = LagWatch(node)
        self._has_only_stalled = False  # nothing else has put replicas into `_behind`
        self._yields = False  # it is slow, and leaves its clients to other nodes
        self.update_readiness()

    def tick(self) -> None:
        """Update availability, alarms and readiness; called once per heartbeat interval."""
        self._calls.abandon_all_but(self._view.reachable_peers())
        now_ms = self._node.runtime.monotonic_ms()
        has_stalled = now_ms - self._ticked_ms > 2 * self._timeout_ms
        fresh_ms = min(now_ms - 2 * INTERVAL_MS, self._ticked_ms + self._timeout_ms)
        self._ticked_ms = now_ms
        before, self._unavailable = self._unavailable, self._find_unavailable()
        self._cut_off_ticks = self._cut_off_ticks + 1 if self._is_cut_off() else 0
        is_blocked = bool(self._node.alarms.blocking)
        if has_stalled or is_blocked or self._cut_off_ticks:
            was_current = self._has_only_stalled or not self._behind
            self._has_only_stalled = was_current and not (is_blocked or self._cut_off_ticks)
            self._behind = set(self._partitions.replicas)
        has_lost_replica = not (self._unavailable - before).isdisjoint(self._partitions.replicas)
        if has_lost_replica or (is_blocked and not self._was_blocked):
            self._node.tracking.invalidate_all()
        self._was_blocked = is_blocked
        if self._cut_off_ticks % EVICTION_TICKS == 1:
            self._evict_clients()
        self._update_alarms()
        if not (is_blocked or self._cut_off_ticks):
            self._check_replicas()
        self._check_pace(fresh_ms)
        self.update_readiness()

    def replaying(self) -> Waits:
        """Wait until the replicas that have a leader have applied the log they hold now.

        Also end when they make no progress, so that a node never stays in LOADING for lack of a
        quorum.
        """
        runtime, readiness = self._node.runtime, self._node.readiness
        ends = [(each, each.raft.last_index) for each in self._node.replicas()]
        left_before, progress_ms = 0, 0
        readiness.is_replaying = True
        while left := sum([_entries_left(replica, end) for replica, end in ends]):
            if left != left_before:
                left_before, progress_ms = left, runtime.monotonic_ms()
            elif runtime.monotonic_ms() - progress_ms > REPLAY_STALLED_MS:
                break
            yield REPLAY_POLL_SECONDS
        readiness.is_replaying = False

    @property
    def _timeout_ms(self) -> int:
        timeout_ms: int = self._node.config["cluster-election-timeout-ms"]
        return timeout_ms

    # --- leaders and quorums -----------------------------------------------------------------

    def _voter_sets(self, partition: int) -> list[list[int]]:
        """Return a partition's voter sets (two in joint consensus); each needs a majority."""
        replica = self._partitions.replicas.get(partition)
        if replica is not None and replica.raft.voters:
            return replica.raft.electorates
        return [list(self._view.voters[partition])]

    def _reaches_quorum(self, partition: int, reachable: set[int]) -> bool:
        sets = self._voter_sets(partition)
        return all([2 * len(reachable.intersection(voters)) > len(voters) for voters in sets])

    def _find_unavailable(self) -> set[int]:
        view = self._view
        reachable = {view.own_number, *view.reachable_peers()}
        reaches_all = len(reachable) == len(view.nodes)
        unavailable = set()
        self._leaderless_ticks += [0] * (view.partitions - len(self._leaderless_ticks))
        for partition in range(view.partitions):
            has_quorum = reaches_all or self._reaches_quorum(partition, reachable)
            # A leader that steps down does not notify the nodes without a replica.
            is_informed = has_quorum or partition in self._partitions.replicas
            if view.live_leader(partition) and is_informed:
                self._leaderless_ticks[partition] = 0
                continue
            self._leaderless_ticks[partition] += 1
            timeouts = TIMEOUTS_WITH_QUORUM if has_quorum else TIMEOUTS_WITHOUT_QUORUM
            is_overdue = self._leaderless_ticks[partition] * TICK_MS >= timeouts * self._timeout_ms
            if is_overdue or partition in self._unavailable:
                unavailable.add(partition)
        return unavailable

    def _is_cut_off(self) -> bool:
        view = self._view
        if not self._unavailable:
            return False
        is_in_minority = 2 * (1 + len(view.reachable_peers())) < view.expected_nodes()
        return is_in_minority or len(self._unavailable) == view.partitions

    def _evict_clients(self) -> None:
        """Close subscribers and tracking clients: this node misses messages and changes."""
        node = self._node
        if node.tracking.readers:
            node.tracking.invalidate_all()
        node.gaps.all_missed()
        node.process.on_cut_off()

    def _update_alarms(self) -> None:
        alarms, view = self._node.alarms, self._view
        if self._cut_off_ticks:
            alarms.set(
                NO_QUORUM,
                f"the node has no quorum because it reaches {len(view.reachable_peers())} of "
                f"{len(view.nodes) - 1} other nodes; start them, or repair the network between "
                f"them. {IF_DATA_IS_LOST}",
            )
        else:
            alarms.clear(NO_QUORUM)
        if self._unavailable and not self._cut_off_ticks:
            alarms.set(
                NO_LEADER,
                f"no known leader for {len(self._unavailable)} of {view.partitions} partitions; "
                "start the nodes that hold their replicas, or repair the network between them. "
                f"{IF_DATA_IS_LOST}",
            )
        else:
            alarms.clear(NO_LEADER)

    # --- catching up -------------------------------------------------------------------------

    def has_caught_up_since_start(self, partition: int) -> bool:
        """Return whether a leader has shown that a replica's directory is not an older copy."""
        return partition not in self._never_caught_up

    def _check_replicas(self) -> None:
        replicas = self._partitions.replicas
        self._behind.intersection_update(replicas)
        for partition, replica in replicas.items():
            # In replicated mode a learner has clients too, but only the lag of voters is measured.
            raft, needs_snapshot = replica.raft, replica.state.needs_snapshot
            is_joining = raft.node_id in raft.learners and not self._node.in_cluster_mode
            is_late = is_joining and self._ticked_ms - self._caught_up_ms > self._lag.limit_ms
            if needs_snapshot or is_late:
                self._behind.add(partition)
                self._has_only_stalled = False
            can_read = replica.follows and not needs_snapshot and partition not in self._reads
            if can_read and (is_joining or partition in self._behind):
                self._read(replica)

    def _read(self, replica: Replica) -> None:
        """Start a linearizable read on a follower; it has caught up if that completes promptly."""
        partition, runtime = replica.partition, self._node.runtime
        calls = self._partitions.calls
        began_ms = runtime.monotonic_ms()

        def ended(has_succeeded: bool) -> None:
            self._reads.pop(partition, None)
            if has_succeeded:
                self._never_caught_up.discard(partition)
            if has_succeeded and runtime.monotonic_ms() - began_ms <= self._lag.limit_ms / 2:
                self._caught_up_ms = runtime.monotonic_ms()
                self._behind.discard(partition)
                self.update_readiness()

        def answered(reply: Reply) -> None:
            ended(not isinstance(reply, CommandError))

        client = self._reads[partition] = InternalClient(0, answered, lambda: ended(False))
        argv = [b"DBSIZE"]
        command = resolve(argv).with_handler(lambda *_: OK)
        if self._node.in_cluster_mode:
            calls.read(replica, command, argv, client)
        else:
            replica.begin_input()
            replica.submit_read(client, command, [argv])

    def _check_pace(self, fresh_ms: int) -> None:
        """Yield only to a peer that is far from lagging itself, so that not all yield at once."""
        exchange, lag = self._exchange, self._lag
        exchange.measure_lag(self._unavailable)
        lag.tick(exchange.lag_ms, is_catching_up=bool(self._behind))
        if lag.is_lagging:  # reports may be as late as the log
            fresh_ms = min(fresh_ms, lag.kept_pace_ms + INTERVAL_MS)
        if not (lag.is_lagging or (self._has_only_stalled and self._behind)):
            self._yields = False
        elif self._yields:
            self._yields = exchange.has_ready_peer()
        elif not lag.is_recovering and exchange.has_ready_peer(fresh_ms, lag.limit_ms / 2):
            self._yields = True
            if lag.is_lagging:
                self._node.tracking.invalidate_all()

    def update_readiness(self) -> None:
        """Derive the node's conditions, and tell its peers."""
        view, replicas = self._view, self._partitions.replicas
        if self._behind:
            self._behind -= {number for number, replica in replicas.items() if replica.serving}
        self._never_caught_up &= self._behind
        if not self._has_seen_leader:
            self._has_seen_leader = any(map(view.live_leader, range(view.partitions)))
        behind, state, pace = self._behind - self._unavailable, "", ""
        if self._lag.is_lagging:
            pace = LAGGING if self._yields else OVERLOADED
        if self._cut_off_ticks:
            state = NO_QUORUM
        elif not self._has_seen_leader:
            state = NO_LEADER
        elif behind and self._has_only_stalled and not self._yields:
            pace = OVERLOADED
        elif any(map(self._is_relied_on, behind)):
            state = CATCHING_UP
        readiness = self._node.readiness
        readiness.replication, readiness.pace = state, pace
        conditions = readiness.conditions(self._node.loading)
        self._exchange.publish(conditions, sorted(behind), self._node.search.unindexed())

    def _is_relied_on(self, partition: int) -> bool:
        """In cluster mode a learner has no clients, and no quorum counts on it."""
        sets = [self._view.voters[partition], *self._voter_sets(partition)]
        is_voter = any([self._view.own_number in voters for voters in sets])
        return is_voter or not self._node.in_cluster_mode

    def info_fields(self, connecting: list[int]) -> dict[str, object]:
        """Return this node's health, and by node numbers its unreachable peers and the voters."""
        view, health = self._view, self._view.health()
        unreachable = view.nodes.keys() - {view.own_number, *view.reachable_peers(), *connecting}
        sets = {
            tuple(sorted(voters))
            for partition in range(view.partitions)
            for voters in self._voter_sets(partition)
            if voters
        }
        return {
            "unreachable_nodes": "/".join(map(str, sorted(unreachable))),
            "voter_sets": ",".join(sorted(["/".join(map(str, voters)) for voters in sets])),
            "abilities": "/".join(health.of(view.own_number).ability_names()),
            "replication_lag_ms": self._exchange.lag_ms,
            "failures_tolerated": health.failures_tolerated(sets),
        }


def _entries_left(replica: Replica, end: int) -> int:
    """Return how many entries up to `end` a replica has yet to apply; 0 without a leader."""
    if not replica.raft.leader_id:
        return 0
    return max(0, min(end, replica.raft.last_index) - replica.applied_index)
