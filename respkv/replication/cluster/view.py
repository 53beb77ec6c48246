"""A node's local view of the cluster: the nodes, and each partition's leader and term.

A view may be stale. A client that is redirected to the wrong node gets another MOVED there. Only
Raft decides leadership, never a view.
"""

from collections.abc import Sequence
from typing import Final

from respkv.base.config import Config
from respkv.base.semantics import SEMANTICS
from respkv.data.keyspace.slots import Layout
from respkv.replication.cluster.health import RECEIVE, SERVE, Health, HealthReport, condition_of

BUS_PORT_OFFSET: Final = 10_000
PORT_MAX: Final = 65_535
CHILD_FIRST_TERM: Final = 1  # of its first election

Rows = list[tuple[int, int, tuple[int, ...]]]  # first slot, last slot, (master, *replicas)


class NodeInfo:
    """A node's id, announced addresses and liveness; `host` is empty if it announces none."""

    def __init__(
        self,
        node_id: str,
        host: str,
        port: int,
        bus_port: int = 0,
        hostname: str = "",
        zone: str = "",
        listeners: Sequence[tuple[str, int]] = (),
        tls_port: int = 0,
    ) -> None:
        self.node_id = node_id  # 40 hexadecimal digits; never changes
        self.host = host
        self.port = port
        self.bus_port = bus_port or port + BUS_PORT_OFFSET
        self.hostname = hostname
        self.zone = zone
        self.listeners = listeners  # the announced address of each client-listener, in order
        self.tls_port = tls_port  # 0: no TLS port
        self.up = True  # reachable; `ClusterView.health` tells what it can do
        self.report = HealthReport()
        self.stale_names: list[int] = []  # the nodes whose names it resolves to old addresses

    @property
    def is_listed_as_replica(self) -> bool:
        """Whether slot maps offer it for reads. Clients cache them, so a starting node counts."""
        return self.up and bool(condition_of(*self.report.conditions).abilities & (SERVE | RECEIVE))


def is_multi_node(config: Config) -> bool:
    """Return whether the options select cluster or replicated mode, rather than standalone."""
    return bool(config["cluster-enabled"] or config["cluster-peers"] or config["cluster-join"])


def has_tls_links(config: Config) -> bool:
    """Return whether a node requires TLS on its peer links."""
    return bool(config["tls-cluster"] or config["tls-replication"])


def bus_port(config: Config) -> int:
    """Return the port on which a node listens for its peers, whatever port it announces."""
    client_port = config["port"] or config["tls-port"]
    port: int = config["cluster-port"] or client_port + BUS_PORT_OFFSET
    return port


def announced_node(node_id: str, config: Config) -> NodeInfo:
    """Return the `NodeInfo` that a node with these options announces."""
    tls_port = config["cluster-announce-tls-port"] or config["tls-port"]
    return NodeInfo(
        node_id,
        config["cluster-announce-ip"],
        config["cluster-announce-port"] or config["port"] or tls_port,
        config["cluster-announce-bus-port"] or bus_port(config),
        config["cluster-announce-hostname"],
        config["cluster-zone"],
        config["client-listener"].announced,
        tls_port,
    )


class ClusterView:
    """The slot map and node table. Nodes are numbered from 1 (0: none), partitions from 0.

    `partition_of_slot`, `leaders` and `terms` are read directly for every command. Only methods of
    this class change them.
    """

    def __init__(self, own_number: int, partitions: int, replication_factor: int) -> None:
        self.own_number = own_number
        self.partitions = partitions
        self.replication_factor = replication_factor
        self.nodes: dict[int, NodeInfo] = {}
        self.repaired: list[int] = []  # see `Topology.repaired`
        self.unstable: list[int] = []  # see `Topology.unstable`
        self.lossy_version = 0  # see `Topology.lossy_version`
        self.semantics: int = SEMANTICS  # the semantics in use, see base/SEMANTICS.md
        self.leaders: list[int] = [0] * partitions
        self.terms: list[int] = [0] * partitions
        # The leader reported to clients. During an election it is still the last known one: client
        # libraries treat an unassigned slot as a broken cluster.
        self.shown: list[int] = [0] * partitions
        self.voters: list[tuple[int, ...]] = [()] * partitions
        self.preferred: list[int] = [0] * partitions  # the preferred leader of each partition
        # False in replicated mode, where there is nothing to balance.
        self.reclaims_leadership = True
        self.new_children: set[int] = set()  # split off, and with no leader of their own yet
        # The elections that began while the leader was alive, and the ticks since then.
        self.transfer_ticks: dict[int, int] = {}
        self.layout = Layout(partitions)
        self.partition_of_slot = self.layout.partition_of_slot()
        self._ranges: list[tuple[int, int, int]] | None = None

    # --- updates -----------------------------------------------------------------------------

    def set_leader(self, partition: int, leader: int, term: int) -> bool:
        """Record a partition's leader (0: unknown) in a term; return whether the view changed.

        Updates from an earlier term are ignored. Within one term the leader may change: a voter
        presumes that the target of a leadership transfer wins, and another node may win instead.
        """
        if term < self.terms[partition]:
            return False
        if (leader, term) == (self.leaders[partition], self.terms[partition]):
            return False
        self.leaders[partition] = leader
        self.terms[partition] = term
        if leader:
            self.shown[partition] = leader
            self.transfer_ticks.pop(partition, None)
        if leader or term > CHILD_FIRST_TERM:
            self.new_children.discard(partition)
        self._ranges = None
        return True

    def note_election(self, partition: int, term: int) -> None:
        """Call before `set_leader` with 0. A new term under a live leader is a transfer."""
        if term > self.terms[partition] > 0 and self.live_leader(partition):
            self.transfer_ticks[partition] = 0

    def tick(self, transfer_ticks_max: int) -> None:
        """Count a leadership transfer as a failure once it has taken too long."""
        self.transfer_ticks = {
            partition: ticks + 1
            for partition, ticks in self.transfer_ticks.items()
            if ticks < transfer_ticks_max
        }

    def grow(self, partitions: int) -> None:
        """Record the splits up to this count. Until more is known, a child is like its parent."""
        self.layout = Layout(self.layout.initial, partitions)
        for child in range(self.partitions, partitions):
            parent = self.layout.parent_of(child)
            for column in (self.leaders, self.shown, self.preferred):
                column.append(column[parent])
            self.voters.append(self.voters[parent])
            self.terms.append(0)
            if self.terms[parent]:  # otherwise this node is starting, and the split may be old
                self.new_children.add(child)
        self.partitions = partitions
        self.partition_of_slot[:] = self.layout.partition_of_slot()
        self._ranges = None

    def show(self, partition: int, leader: int) -> None:
        """Report a node as leader until one is known: clients reject an incomplete slot map."""
        self.shown[partition] = leader
        self._ranges = None

    # --- queries -----------------------------------------------------------------------------

    @property
    def own(self) -> NodeInfo:
        """This node."""
        return self.nodes[self.own_number]

    def leader_of_slot(self, slot: int) -> int:
        """Return the number of the node that leads a slot; 0: none is known, or it is down."""
        return self.live_leader(self.partition_of_slot[slot])

    def reachable_peers(self) -> list[int]:
        """Return the numbers of the other nodes that are up."""
        return [
            number for number, node in self.nodes.items() if node.up and number != self.own_number
        ]

    def health(self) -> Health:
        """Return what the nodes can do now, by their last reports."""
        reports = {at: node.report for at, node in self.nodes.items() if node.up}
        return Health(reports, self.unstable, self.stale_names())

    def stale_names(self) -> set[int]:
        """Return the nodes whose names some reachable node still resolves to an old address."""
        return {at for node in self.nodes.values() if node.up for at in node.stale_names}

    def expected_nodes(self) -> int:
        """Return the number of members, without those that are down and have been repaired."""
        return len(self.nodes) - len([at for at in self.repaired if not self.nodes[at].up])

    def live_leader(self, partition: int) -> int:
        """Return the number of the node that leads a partition; 0: none is known, or it is down."""
        leader = self.leaders[partition]
        node = self.nodes.get(leader)
        return leader if node is not None and node.up else 0

    def presumed_leader(self, partition: int) -> int:
        """Return a partition's leader, or the previous one during a leadership transfer.

        A child in its first election has the leader of its parent.
        """
        if partition in self.new_children:
            partition = self.layout.parent_of(partition)
        return (self.shown if partition in self.transfer_ticks else self.leaders)[partition]

    def ranges(self) -> list[tuple[int, int, int]]:
        """Return (first slot, last slot, leader) of all slots whose leader is or was known.

        In the order of slots. Neighbouring partitions with the same leader form one range.
        """
        if self._ranges is None:
            leaders: list[tuple[int, ...]] = [(leader,) if leader else () for leader in self.shown]
            self._ranges = [(first, last, by[0]) for first, last, by in self._merged(leaders)]
        nodes = self.nodes
        return [(first, last, leader) for first, last, leader in self._ranges if leader in nodes]

    def key_reporters(self) -> frozenset[int]:
        """Return the nodes that report the keys of some partition; together they cover all keys."""
        return frozenset(self.shown) - {0}

    def shown_ranges(self, followers: bool) -> Rows:
        """Return the rows of CLUSTER SLOTS: (first slot, last slot, (master, *replicas)).

        Clients keep one role for each address: the first they see, or that of a master. So a master
        that is also listed as a replica comes first, with one slot of its own and no replicas.
        """
        ranges = self.ranges_with_followers(followers)
        if not followers:
            ranges = self._with_few_replicas(ranges)
        masters = sorted(set(self.shown) & set(self.nodes)) if followers else []
        alone = {self.layout.slots[self.shown.index(number)][0]: number for number in masters}
        rows: Rows = [(slot, slot, (number,)) for slot, number in alone.items()]
        for first, last, by in ranges:
            for slot in sorted(slot for slot in alone if first <= slot <= last):
                if first < slot:
                    rows.append((first, slot - 1, by))
                first = slot + 1
            if first <= last:
                rows.append((first, last, by))
        return rows

    def _with_few_replicas(self, ranges: Rows) -> Rows:
        """List each replica for one slot only, where its master leads several partitions.

        redis-py takes a MOVED to a listed replica for a failover. It then omits the old master from
        SCAN, KEYS and DBSIZE, although that still leads other partitions.
        """
        rows: Rows = []
        listed: set[int] = set()
        for first, last, by in ranges:
            if len(by) > 1 and self.shown.count(by[0]) > 1:
                if not listed.issuperset(by[1:]):
                    listed.update(by)
                    rows.append((first, first, by))
                    first += 1
                by = by[:1]
            rows.append((first, last, by))
        return rows

    def ranges_with_followers(self, all_: bool) -> Rows:
        """Return (first slot, last slot, leader and the followers that are up), as `ranges` does.

        Neighbouring partitions with one leader stay separate if their followers differ. Without
        `all_`, a node that leads any partition, or lists its keys, does not count as a follower.
        """
        nodes = self.nodes
        leading = set() if all_ else set(self.shown)
        served_by: list[tuple[int, ...]] = []
        for leader, voters in zip(self.shown, self.voters, strict=True):
            followers = [
                number
                for number in voters
                if number != leader
                and number not in leading
                and number in nodes
                and nodes[number].is_listed_as_replica
            ]
            served_by.append((leader, *followers) if leader in nodes else ())
        return self._merged(served_by)

    def _merged(self, served_by: list[tuple[int, ...]]) -> Rows:
        """Merge adjacent partitions that the same nodes serve into slot ranges."""
        ranges: Rows = []
        for partition in self.layout.in_slot_order:
            by, slots = served_by[partition], self.layout.slots[partition]
            first, last = slots[0], slots[-1]
            if not by:
                continue
            if ranges and ranges[-1][2] == by and ranges[-1][1] == first - 1:
                first = ranges.pop()[0]
            ranges.append((first, last, by))
        return ranges

    def ranges_of(self, number: int) -> list[tuple[int, int]]:
        """Return (first slot, last slot) of the ranges that a node leads."""
        return [(first, last) for first, last, leader in self.ranges() if leader == number]

    def number_of(self, node_id: str) -> int:
        """Return the number of the node with this id, 0 if there is none."""
        for number, node in self.nodes.items():
            if node.node_id == node_id:
                return number
        return 0

    def epoch(self) -> int:
        """Return the highest term of any partition (Redis: the current epoch)."""
        return max(self.terms)

    def epoch_of(self, number: int) -> int:
        """Return the highest term that a node leads in, 0 when it leads nothing."""
        led = [
            term for leader, term in zip(self.leaders, self.terms, strict=True) if leader == number
        ]
        return max(led, default=0)

    def slots_led(self) -> int:
        """Return how many slots are reported with a leader."""
        return sum([last - first + 1 for first, last, _ in self.ranges()])

    def slots_down(self) -> int:
        """Return how many reported slots have no live leader at the moment."""
        up = {number for number, node in self.nodes.items() if node.up}
        return sum(
            [
                len(self.layout.slots[partition])
                for partition, shown in enumerate(self.shown)
                if shown in self.nodes and self.presumed_leader(partition) not in up
            ]
        )

    def is_ok(self) -> bool:
        """Return whether every slot has a `presumed_leader`."""
        return all(self.presumed_leader(each) in self.nodes for each in range(self.partitions))

    def leading_nodes(self) -> int:
        """Return how many nodes lead slots (Redis: the size of the cluster)."""
        return len({leader for _, _, leader in self.ranges()})

    def followed(self) -> list[int]:
        """Return the partitions that this node votes in and does not lead."""
        own = self.own_number
        return [
            partition
            for partition, voters in enumerate(self.voters)
            if own in voters and self.leaders[partition] != own
        ]
