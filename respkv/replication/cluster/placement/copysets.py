"""Placement in which all partitions of one leader have the same followers. A pure function.

A leader and its followers are a *copyset* (Cidon et al. 2013). A node then replicates with about
four peers in a cluster of any size, so the writes of one turn share few messages.

Every node computes a new cluster's placement itself, so that result must never change. Later ones
are logged by one leader, and may differ between releases.
"""

from collections import Counter
from collections.abc import Sequence
from math import ceil

from respkv.replication.cluster.placement.ring import (
    Placement,
    RingNode,
    distances_to,
    point_of,
    tokens_of,
    zone_of,
)


def place_copysets(
    nodes: Sequence[RingNode], before: Placement, replication_factor: int
) -> Placement:
    """Return an even placement on `nodes` that copies few replicas beyond those of `before`.

    In `before`, a partition may have any number of voters among `nodes`, and an empty leader.
    """
    chain = sorted(nodes, key=lambda node: (min(tokens_of(node)), node.node_id))
    led = _Leaders(chain, before).choose()
    copysets = _Followers(chain, before, led).choose(min(replication_factor, len(nodes)))
    leader_of = {partition: leader for leader in led for partition in led[leader]}
    leaders = [leader_of[partition] for partition in range(len(leader_of))]
    return Placement([list(copysets[leader]) for leader in leaders], leaders)


class _Leaders:
    """Gives each node the same number of partitions to lead, give or take one."""

    def __init__(self, chain: list[RingNode], before: Placement) -> None:
        self._before = before
        self._nodes = {node.node_id: node for node in chain}
        self._led: dict[str, list[int]] = {node_id: [] for node_id in self._nodes}
        self._points = [point_of(partition) for partition in range(len(before.voters))]
        self._distances: dict[str, list[int]] = {}

    def choose(self) -> dict[str, list[int]]:
        """Return the partitions that each node leads; nodes that lead none are left out."""
        led, leaders = self._led, self._before.leaders
        for partition, leader in enumerate(leaders):
            if leader:
                led[leader].append(partition)
        share = ceil(len(leaders) / len(led))
        for partition, leader in enumerate(leaders):
            if not leader:
                _, taker = self._cheapest([partition], [at for at in led if len(led[at]) < share])
                led[taker].append(partition)
        while True:
            taker = min(led, key=lambda node_id: len(led[node_id]))
            most = max(map(len, led.values()))
            if most - len(led[taker]) < 2:
                return {node_id: each for node_id, each in led.items() if each}
            # A leader's partitions cost about the same, so its last few stand for all.
            offered = {at: each for each in led.values() if len(each) == most for at in each[-8:]}
            partition, _ = self._cheapest(list(offered), [taker])
            offered[partition].remove(partition)
            led[taker].append(partition)

    def _cheapest(self, partitions: list[int], takers: list[str]) -> tuple[int, str]:
        """Return the pair that keeps the most replicas, and of those the closest on the ring."""
        voters, costs = self._before.voters, []
        for taker in takers:
            if taker not in self._distances:
                self._distances[taker] = distances_to(self._nodes[taker], self._points)
            led, distances = self._led[taker], self._distances[taker]
            copyset = {taker, *voters[led[0]]} if led else {taker}
            for partition in partitions:
                kept = len(copyset.intersection(voters[partition]))
                costs.append((-kept, distances[partition], partition, taker))
        return min(costs)[2:]


class _Followers:
    """Chooses each leader's followers: by zone, then by the replicas they have, then by load."""

    def __init__(self, chain: list[RingNode], before: Placement, led: dict[str, list[int]]) -> None:
        self._chain = [node.node_id for node in chain]
        self._zones = {node.node_id: zone_of(node) for node in chain}
        self._leads = {leader: len(partitions) for leader, partitions in led.items()}
        self._held = {  # how many of a leader's partitions each node has already
            leader: Counter([voter for at in partitions for voter in before.voters[at]])
            for leader, partitions in led.items()
        }
        self._copysets = {leader: [leader] for leader in led}
        self._load = dict.fromkeys(self._chain, 0) | self._leads

    def choose(self, size: int) -> dict[str, list[str]]:
        """Return each leader's copyset, which starts with the leader."""
        for may_copy in (False, True):  # the replicas that stay must count as load first
            for _ in range(size - 1):
                for leader, copyset in self._copysets.items():
                    if len(copyset) < size:
                        self._add_follower(leader, may_copy)
        while self._narrow_gap():
            pass
        return self._copysets

    def _add_follower(self, leader: str, may_copy: bool) -> None:
        copyset, held, at = self._copysets[leader], self._held[leader], self._chain.index(leader)
        zones = [self._zones[node] for node in copyset]
        follower = min(
            [node for node in self._chain[at:] + self._chain[:at] if node not in copyset],
            key=lambda node: (zones.count(self._zones[node]), -held.get(node, 0), self._load[node]),
        )
        if may_copy or follower in held:
            copyset.append(follower)
            self._load[follower] += self._leads[leader]

    def _narrow_gap(self) -> bool:
        """Make the loads more even by one or two replacements; return whether that was possible."""
        load = self._load
        takers = sorted(load, key=load.__getitem__)
        if any(map(self._relieve, takers)):
            return True
        # Zones may keep the idlest node from relieving the busiest, other than through a third.
        for leader, giver in self._replaceable_by(takers[0], gain_min=0):
            if load[giver] < load[takers[-1]]:
                self._replace(leader, giver, takers[0])
                if self._relieve(giver):
                    return True
                self._replace(leader, takers[0], giver)
        return False

    def _relieve(self, taker: str) -> bool:
        choices = self._replaceable_by(taker, gain_min=1)
        if choices:
            self._replace(*choices[0], taker)
        return bool(choices)

    def _replaceable_by(self, taker: str, gain_min: int) -> list[tuple[str, str]]:
        """Return each (leader, follower) whose place a node could take, the cheapest first.

        The node must end with a load at least `gain_min` below the follower's present one.
        """
        load, choices = self._load, []
        for leader, copyset in self._copysets.items():
            leads, held = self._leads[leader], self._held[leader]
            for giver in copyset[1:]:
                if load[giver] - load[taker] - leads >= gain_min and taker not in copyset:
                    zones = [self._zones[node] for node in copyset if node != giver]
                    if zones.count(self._zones[taker]) <= zones.count(self._zones[giver]):
                        copied = (held[giver] - held[taker]) / leads
                        choices.append((copied, -load[giver], -leads, leader, giver))
        return [choice[3:] for choice in sorted(choices)]

    def _replace(self, leader: str, giver: str, taker: str) -> None:
        copyset = self._copysets[leader]
        copyset[copyset.index(giver)] = taker
        self._load[giver] -= self._leads[leader]
        self._load[taker] += self._leads[leader]
