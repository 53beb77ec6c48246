"""CLUSTER ADDSLOTS and MEET on simulated nodes, in any order and through crashes and cut links.

The rule (`cluster/meeting.py`): two clusters arise only if two groups of nodes each got all slots
before a MEET connected them.
"""

import random
from functools import partial, reduce
from operator import or_

import pytest

from respkv.replication.cluster.meeting import ALL_SLOTS, STALLED, Report
from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.machine import Machine
from respkv.testing.simulation.machines import Machines
from respkv.testing.simulation.world import MILLISECOND, SECOND, World

THIRDS = [(2 << last) - (1 << first) for first, last in ((0, 5460), (5461, 10922), (10923, 16383))]
FAULTY_MS = 4_000


class NewMachine(Machine):
    """A node that stops at its choice of a cluster: it starts no replicas, and adds nobody."""

    def _join(self):
        self.booted = False

    @property
    def meeting(self):
        return self.discovery.formation.meeting

    @property
    def cluster_id(self):
        """The cluster that it has formed, or has chosen to join."""
        store = self.discovery.membership
        return store.initial_cluster.cluster_id if store.is_confirmed else store.meeting.cluster_id


class Operator:
    """Sends the commands, and records which groups got all slots before a MEET connected them."""

    def __init__(self, seed, count):
        self.world = World(seed)
        self.machines = machines = Machines(self.world, count)
        options = {"cluster-enabled": "yes"}
        machines.nodes = {at: NewMachine(machines, at, options) for at in range(1, count + 1)}
        self.nodes = machines.nodes
        self.groups = {at: frozenset([at]) for at in self.nodes}
        self.slots = dict.fromkeys(self.nodes, 0)
        self.connected = dict(self.groups)  # also by the MEETs that have not returned OK
        self.may_split = False
        for node in self.nodes.values():
            node.boot()
        self.advance(50)

    def advance(self, ms):
        self.world.run_until(self.world.now + ms * MILLISECOND)

    def add_slots(self, at, slots):
        node = self.nodes[at]
        if not node.alive:
            self.world.after(100 * MILLISECOND, partial(self.add_slots, at, slots))
        elif node.meeting.is_new:
            self.slots[at] |= slots
            node.discovery.formation.add_slots(slots)
            self._judge()

    def meet(self, at, other):
        """Repeat MEET until it is answered."""
        outcomes = []

        def answered(outcome):
            outcomes.append(outcome)
            if isinstance(outcome, Report):
                _merge(self.groups, at, other)

        def check():
            if not any(outcomes):
                self.meet(at, other)

        _merge(self.connected, at, other)
        self._judge()
        if self.nodes[at].alive:
            self.nodes[at].discovery.formation.meet(("127.0.0.1", PORT_BASE + other), answered)
        self.world.after(5 * SECOND, check)

    def _judge(self):
        """A MEET in progress may count for either side, so it may complete a group."""
        masks = range(1 << len(self.nodes))
        halves = [{at for at in self.nodes if mask >> (at - 1) & 1} for mask in masks]
        for half in halves:
            if all(self.groups[at] <= half for at in half):
                self.may_split |= self._has_all(half) and self._has_all(self.nodes.keys() - half)

    def _has_all(self, half):
        groups = [self.connected[at] & half for at in half]
        return any(reduce(or_, [self.slots[at] for at in each]) == ALL_SLOTS for each in groups)

    def crash(self, at, ms):
        node = self.nodes[at]
        if node.alive:
            node.crash(power_loss=True)
            self.world.after(ms * MILLISECOND, node.boot)

    def cut(self, at, ms):
        network = self.machines.network
        self.world.after(ms * MILLISECOND, partial(network.heal, network.isolate(at)))

    def clusters(self):
        return {node.cluster_id for node in self.nodes.values()}

    def settle(self):
        for _ in range(40):
            if "" in self.clusters():
                self.advance(500)


def _merge(groups, one, other):
    merged = groups[one] | groups[other]
    groups.update(dict.fromkeys(merged, merged))


def run(seed, copies):
    """Give each slot `copies` times, and connect all nodes, in a random order under faults."""
    rng = random.Random(seed)
    operator = Operator(seed, rng.randint(3, 6))
    numbers = rng.sample(list(operator.nodes), len(operator.nodes))
    ranges = rng.choice([THIRDS, THIRDS, [ALL_SLOTS]]) * copies
    steps = [partial(operator.add_slots, rng.choice(numbers), each) for each in ranges]
    for index in range(1, len(numbers)):
        pair = rng.sample([numbers[index], rng.choice(numbers[:index])], 2)
        steps += [partial(operator.meet, *pair), partial(operator.meet, *pair[::-1])][
            : rng.randint(1, 2)
        ]
    for _ in range(rng.randint(0, 4)):
        fault = rng.choice([operator.crash, operator.cut])
        steps.append(partial(fault, rng.choice(numbers), rng.randint(10, 2_500)))
    for step in steps:
        operator.world.after(rng.randrange(FAULTY_MS) * MILLISECOND, step)
    operator.advance(FAULTY_MS + 2_600)
    operator.settle()
    return operator


@pytest.mark.slow
def test_slots_that_are_given_once_make_one_cluster_of_all_nodes():
    for seed in range(20):
        clusters = run(seed, copies=1).clusters()
        assert (len(clusters), "" in clusters) == (1, False), seed


@pytest.mark.slow
def test_two_clusters_arise_only_if_two_groups_got_all_slots_before_they_met():
    outcomes = set()
    for seed in range(60):
        operator = run(seed, copies=2)
        clusters = operator.clusters()
        is_one = len(clusters) == 1 and "" not in clusters
        assert is_one or operator.may_split, seed
        outcomes.add((is_one, operator.may_split))
    assert {(True, False), (False, True)} <= outcomes


def test_two_nodes_with_all_slots_wait_for_the_silent_node_that_connects_them():
    operator = Operator(1, 3)
    operator.meet(1, 2)
    operator.advance(300)
    operator.cut(1, 7_000)
    operator.meet(3, 2)
    operator.advance(300)
    operator.crash(2, 8_000)
    operator.nodes[3].discovery.formation.add_slots(ALL_SLOTS)
    operator.nodes[1].discovery.formation.add_slots(ALL_SLOTS)
    operator.advance(8_000)
    operator.settle()
    assert [bool(each) for each in operator.clusters()] == [True]


def test_of_two_nodes_that_have_met_and_both_get_all_slots_only_one_proposes():
    for seed in range(3):
        operator = Operator(seed, 2)
        operator.meet(1, 2)
        operator.advance(500)
        for at in operator.nodes:
            operator.add_slots(at, ALL_SLOTS)
        operator.settle()
        assert [bool(each) for each in operator.clusters()] == [True]


def stalled():
    """Return three nodes, of which 1 and 3 hold a proposal that 2 was reset before accepting."""
    operator = Operator(1, 3)
    for at in (2, 3):
        operator.meet(at, 1)
    operator.advance(50)
    for at, slots in enumerate(THIRDS, 1):
        operator.add_slots(at, slots)
    while operator.nodes[1].discovery.membership.initial_cluster is None:
        operator.advance(1)
    operator.nodes[2].discovery.formation.reset()
    operator.advance(1_000)
    return operator


def test_a_reset_ends_a_stall():
    operator = stalled()
    assert operator.clusters() == {""}
    for at in (1, 3):
        assert STALLED.encode() in operator.nodes[at].node.readiness.loading_error
        operator.nodes[at].discovery.formation.reset()
    for at, slots in enumerate(THIRDS, 1):
        operator.add_slots(at, slots)
        operator.meet(at, 1)
    operator.settle()
    assert len(operator.clusters() - {""}) == 1
    assert all(node.discovery.membership.is_confirmed for node in operator.nodes.values())
