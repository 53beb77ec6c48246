"""Replica placement by consistent hashing with virtual nodes and bounded load. A pure function.

Every node's *tokens* (virtual nodes) and every partition's point lie on a ring of 64-bit numbers. A
partition's voters are the next distinct nodes clockwise from its point. They are in distinct zones
if nodes have zones, and nodes that already hold their share are skipped (consistent hashing with
bounded loads, Mirrokni, Thorup and Zadimoghaddam 2017). Tokens are 64-bit numbers because tokens
hashed straight to the 16,384 slots would be spread unevenly.

`place` serves replicated mode and the clusters of releases before 0.4.0. Others take only their
leaders from the ring (`copysets.py`).
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import lru_cache
from hashlib import blake2b
from itertools import chain, islice
from math import ceil
from typing import Final

TOKENS_PER_WEIGHT: Final = 256  # with 64, a tenth more partitions would move when a node joins
LOAD_FACTOR: Final = 1.25  # the most replicas a node may hold, as a multiple of the mean


class RingNode:
    """A node on the ring. `zone` may be empty; `weight` is relative to the other nodes'."""

    def __init__(self, node_id: str, zone: str = "", weight: float = 1.0) -> None:
        self.node_id = node_id
        self.zone = zone
        self.weight = weight


class Placement:
    """Each partition's voters, and its preferred leader."""

    def __init__(self, voters: list[list[str]], leaders: list[str]) -> None:
        self.voters = voters
        self.leaders = leaders


def partitions_for(nodes: int) -> int:
    """Return how many partitions a new cluster got by default before 0.4.0."""
    for nodes_max, partitions in ((4, 16), (6, 32), (16, 64), (64, 256)):
        if nodes <= nodes_max:
            return partitions
    return 1024


def place(nodes: Sequence[RingNode], partitions: int, replication_factor: int) -> Placement:
    """Return each partition's voters and preferred leader; the order of `nodes` does not matter.

    No node holds more than ceil(1.25 × mean) replicas, or leads more than ceil(mean) partitions, in
    proportion to its weight. Leadership has the tighter bound because it can move without moving
    data. Distinct zones take precedence over both bounds: if zones differ much in size, the nodes
    of a small zone hold and lead more.
    """
    ordered = sorted(nodes, key=lambda node: node.node_id)
    replicas = min(replication_factor, len(ordered))
    ring = _Ring(ordered)
    total_weight = sum(node.weight for node in ordered)
    replicas_max = _shares(ordered, partitions * replicas / total_weight, LOAD_FACTOR)
    load = dict.fromkeys(replicas_max, 0)
    voters: list[list[str]] = [[] for _ in range(partitions)]
    points = [point_of(partition) for partition in range(partitions)]
    # Place in ring order: in numeric order, one partition could displace many others.
    for partition in sorted(range(partitions), key=points.__getitem__):
        chosen = ring.next_nodes(points[partition], replicas, load, replicas_max)
        for node_id in chosen:
            load[node_id] += 1
        voters[partition] = chosen
    return Placement(voters, _leaders(voters, _shares(ordered, partitions / total_weight, 1.0)))


def spread(nodes: Sequence[RingNode], count: int) -> list[RingNode]:
    """Return `count` nodes in ring order from partition 0, spread as evenly as possible over zones.

    A zone contributes its second node only after every zone has contributed one, and so on.
    """
    clockwise = list(_Ring(nodes).clockwise(point_of(0)))
    seen: Counter[str] = Counter()
    rank_in_zone = {}
    for node in clockwise:
        rank_in_zone[node] = seen[zone_of(node)]
        seen[zone_of(node)] += 1
    chosen = sorted(clockwise, key=rank_in_zone.__getitem__)[:count]
    return [node for node in clockwise if node in chosen]


def critical_zones(voters: Sequence[RingNode]) -> list[str]:
    """Return the named zones without any one of which the voters have no quorum."""
    counts = Counter([node.zone for node in voters if node.zone])
    return [zone for zone, count in counts.items() if 2 * count >= len(voters)]


def balance_leaders(voters: list[list[int]], leaders: list[int], slack: int = 0) -> list[int]:
    """Return each partition's preferred leader, evenly spread and with few changes.

    A node that leads at least `2 + slack` fewer partitions than another takes one over, if
    necessary along a chain of nodes that each take one from the next.
    """
    leads = dict.fromkeys([number for by in voters for number in by], 0)
    chosen = [leader if leader in by else 0 for leader, by in zip(leaders, voters, strict=True)]
    for leader in filter(None, chosen):
        leads[leader] += 1
    for partition, by in enumerate(voters):
        if not chosen[partition]:
            chosen[partition] = min(by, key=leads.__getitem__)
            leads[chosen[partition]] += 1
    votes_in: dict[int, list[int]] = {number: [] for number in leads}
    for partition, by in enumerate(voters):
        for number in by:
            votes_in[number].append(partition)
    for number in sorted(leads, key=leads.__getitem__):
        while transfers := _transfer_chain(number, votes_in, chosen, leads, slack):
            leads[chosen[transfers[-1][0]]] -= 1
            leads[number] += 1
            for partition, taker in transfers:
                chosen[partition] = taker
    return chosen


def _transfer_chain(
    number: int,
    votes_in: dict[int, list[int]],
    chosen: list[int],
    leads: dict[int, int],
    slack: int,
) -> list[tuple[int, int]]:
    """Return a chain of (partition, new leader) from `number` to an overloaded node, or []."""
    chains: dict[int, list[tuple[int, int]]] = {number: []}
    last = [number]
    while last:
        reached = []
        for taker in last:
            for partition in votes_in[taker]:
                giver = chosen[partition]
                if giver not in chains:
                    chains[giver] = [*chains[taker], (partition, taker)]
                    reached.append(giver)
        most = max(reached, key=leads.__getitem__, default=number)
        if leads[most] >= leads[number] + 2 + slack:
            return chains[most]
        last = reached
    return []


def _shares(
    nodes: Sequence[RingNode], mean_per_weight: float, load_factor: float
) -> dict[str, int]:
    return {node.node_id: ceil(load_factor * mean_per_weight * node.weight) for node in nodes}


class _Ring:
    """The hash ring: the tokens of all nodes, sorted by point and then by node id."""

    def __init__(self, nodes: Sequence[RingNode]) -> None:
        from sortedcontainers import SortedList  # imported late: standalone servers build no ring

        mean_weight = sum(node.weight for node in nodes) / len(nodes)
        self._nodes = {node.node_id: node for node in nodes}
        self._tokens = SortedList(
            (point, node.node_id)
            for node in nodes
            for point in tokens_of(node, node.weight / mean_weight)
        )

    def clockwise(self, point: int) -> Iterator[RingNode]:
        """Yield all nodes, in the order of their first tokens clockwise from `point`."""
        seen: set[str] = set()
        # The second pass wraps around, and ends at the last node that the first one missed.
        for _, node_id in chain(self._tokens.irange(minimum=(point, "")), self._tokens):
            if node_id not in seen:
                seen.add(node_id)
                yield self._nodes[node_id]
                if len(seen) == len(self._nodes):
                    return

    def next_nodes(
        self, point: int, count: int, load: dict[str, int], load_max: dict[str, int]
    ) -> list[str]:
        """Return `count` node ids clockwise from `point`.

        If there are too few candidates, `load_max` is relaxed first, then the distinct zones.
        """
        chosen: list[RingNode] = []
        for distinct_zones, bounded in ((True, True), (True, False), (False, True), (False, False)):
            for node in self.clockwise(point):  # usually stops after a few nodes
                full = load[node.node_id] >= load_max[node.node_id]
                zones = [zone_of(other) for other in chosen]
                if not (
                    node in chosen
                    or (bounded and full)
                    or (distinct_zones and zone_of(node) in zones)
                ):
                    chosen.append(node)
                    if len(chosen) == count:
                        break
            if len(chosen) == count:
                break
        in_order = (node.node_id for node in self.clockwise(point) if node in chosen)
        return list(islice(in_order, len(chosen)))


def zone_of(node: RingNode) -> str:
    """Return a node's zone; a node without one is a zone by itself."""
    return node.zone or node.node_id


def _leaders(voters: list[list[str]], leaders_max: dict[str, int]) -> list[str]:
    """Choose one voter of each partition as leader, within each node's share (bipartite matching).

    Each partition tries its voters in ring order. If all of them are full, one passes a partition
    to another voter of that partition (an augmenting path, found breadth first).
    """
    leaders = [""] * len(voters)
    led: dict[str, list[int]] = {node_id: [] for node_id in leaders_max}
    for partition in range(len(voters)):
        came_from: dict[str, tuple[int, str]] = {}  # node → (partition to take, its holder)
        queue = [(partition, "")]
        free = ""
        while queue and not free:
            wanted, holder = queue.pop(0)
            for node_id in voters[wanted]:
                if node_id in came_from or node_id == holder:
                    continue
                came_from[node_id] = (wanted, holder)
                if len(led[node_id]) < leaders_max[node_id]:
                    free = node_id
                    break
                queue += [(other, node_id) for other in led[node_id]]
        if not free:
            # If zones differ much in size, all voters of a partition may be full.
            free = min(voters[partition], key=lambda node_id: len(led[node_id]))
            came_from = {free: (partition, "")}
        while free:
            taken, holder = came_from[free]
            led[free].append(taken)
            leaders[taken] = free
            if holder:
                led[holder].remove(taken)
            free = holder
    return leaders


def tokens_of(node: RingNode, relative_weight: float = 1.0) -> list[int]:
    """Return the points of a node's virtual nodes; the weight is relative to the mean."""
    return _tokens(node.node_id, max(1, round(TOKENS_PER_WEIGHT * relative_weight)))


def distances_to(node: RingNode, points: list[int]) -> list[int]:
    """Return how far clockwise the node's next token is from each point."""
    tokens = sorted(tokens_of(node))
    return [(tokens[bisect_left(tokens, at) % len(tokens)] - at) % (1 << 64) for at in points]


@lru_cache(maxsize=1024)
def _tokens(node_id: str, tokens: int) -> list[int]:
    return [_hash(f"{node_id} token {number}") for number in range(tokens)]


def point_of(partition: int) -> int:
    """Return a partition's point: evenly spread for any number of partitions, with jitter.

    Points come from the number's bits in reverse order (van der Corput), so partitions with
    neighbouring numbers are far apart. With hashed points a tenth more partitions would move when a
    node joins.
    """
    return int(f"{partition:010b}"[::-1], 2) << 54 | _hash(f"partition {partition}") >> 10


def _hash(text: str) -> int:
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest(), "big")
