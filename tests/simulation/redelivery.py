"""Workers pop jobs from keys in `redeliver-keys`: none is lost, and only a fault doubles one.

python -m tests redelivery [--seed N | --seeds A..B] [--seconds 36] [--only KIND]

A seed runs a replicated group or a standalone server, and is of one kind:

- `planned`: graceful restarts of one node or all, leadership transfers and slow commands. No job
  may be doubled.
- `single`: one fault or planned event at a time. The jobs of a node that stays away must return.
- `random`: the overlapping faults of the general simulation.

In every kind, no fault may double a job that was received more than 7 s before it.

A run of 100 seeds or more also fails if no job was confirmed, returned or doubled.
"""

import sys
from collections.abc import Callable
from functools import partial

from respkv.data.keyspace.deliveries import node_of
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.model.cluster import HEAL_SECONDS, STANDALONE, Cluster
from tests.simulation.model.node import SimulatedNode
from tests.simulation.runs import add_up, parser_of, seeds_of, show
from tests.simulation.workloads.job_workers import HABITS

KINDS = ("random", "single", "planned", "single", "single")
SHAPES = ((3, 1, 2), (3, 1, 2), (3, 1, 2), (3, 1, 2), (5, 1, 2), (3, 1, 2), STANDALONE)
SECONDS = 36
CALM_START = 4 * SECOND  # at its start, a node finds its peers unreachable
LONG_CALM = 9 * SECOND
LONG_MS = 5_000  # an election, the 2 s of rule 6, and time to spare
STOP_MS_MAX = 4_000  # of the last node, which has no quorum
SEEDS_MIN = 100  # for `MUST_HAPPEN`
MUST_HAPPEN = (
    *("jobs checked", "jobs confirmed", "jobs returned", "jobs doubled", "dropped jobs returned"),
    *("jobs of absent nodes returned", "pops given up", "clean stops", "transfers"),
    *("stops of all nodes", "slow commands"),
    *[f"jobs popped by a worker that {habit}" for habit in dict.fromkeys(HABITS)],
)

Event = Callable[[SimulatedNode, int], object]  # gets the node and a duration in milliseconds


class Events:
    """Lets one thing after another happen to a calm cluster, until healing."""

    def __init__(self, cluster: Cluster, is_planned: bool) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._events: list[Event] = [self._restart]
        if not cluster.is_standalone:
            planned = [self._restart, self._restart_all, self._slow_command]
            self._events += [self._transfer, *planned * is_planned]
        self._is_planned = is_planned
        if not is_planned:
            self._events += [self._crash, self._crash, self._freeze, self._hang_disk]
            self._events += [] if cluster.is_standalone else [self._isolate]

    def next(self) -> None:
        """Begin an event, and schedule the next."""
        cluster, world = self._cluster, self._world
        event = self._events[world.rng.below(len(self._events))]
        is_fault = not self._is_planned and event not in (self._restart, self._transfer)
        is_long = is_fault and world.happens(300)
        duration_ms = LONG_MS + 100 if is_long else world.between(50, 2500)
        if event == self._restart_all:
            duration_ms += STOP_MS_MAX
        if world.now + (duration_ms + 500) * MILLISECOND > _healing(cluster):
            return
        nodes = [node for node in cluster.nodes.values() if node.booted]
        if len(nodes) == len(cluster.nodes):
            nodes += [node for node in nodes if node.led]
            event(nodes[world.rng.below(len(nodes))], duration_ms)
        world.after((duration_ms + world.between(500, 2000)) * MILLISECOND, self.next)

    def _restart(self, node: SimulatedNode, duration_ms: int) -> None:
        self._cluster.repairs.outages[node.id] = duration_ms * MILLISECOND
        node.handle(node.shut_down)

    def _restart_all(self, _: SimulatedNode, duration_ms: int) -> None:
        """Stop the nodes at about the same time, as Compose does, and start them when all are down."""
        self._world.count("stops of all nodes")
        for node in self._cluster.nodes.values():
            delay = self._world.between(0, (1, 20, 400)[self._world.rng.below(3)] * MILLISECOND)
            self._world.after(delay, partial(self._restart, node, duration_ms))

    def _slow_command(self, _: SimulatedNode, duration_ms: int) -> None:
        """Keep all nodes busy for about the same time, so that the leader keeps its term."""
        self._world.count("slow commands")
        for node in self._cluster.nodes.values():
            node.run_slow_command(duration_ms + self._world.between(0, 200))

    def _transfer(self, node: SimulatedNode, _: int) -> None:
        for leader in self._cluster.nodes.values():
            if leader.led:
                self._cluster.faults.transfer(leader)

    def _crash(self, node: SimulatedNode, duration_ms: int) -> None:
        self._cluster.repairs.outages[node.id] = duration_ms * MILLISECOND
        self._expect_return(node, duration_ms)
        node.crash(power_loss=self._world.happens(500))

    def _freeze(self, node: SimulatedNode, duration_ms: int) -> None:
        self._expect_return(node, duration_ms)
        self._cluster.faults.pause(node, duration_ms)

    def _isolate(self, node: SimulatedNode, duration_ms: int) -> None:
        network = self._cluster.network
        self._expect_return(node, duration_ms)
        self._world.after(
            duration_ms * MILLISECOND, partial(network.heal, network.isolate(node.id))
        )

    def _hang_disk(self, node: SimulatedNode, duration_ms: int) -> None:
        self._world.count("disks hung")
        node.disk_hangs_until = self._world.now + duration_ms * MILLISECOND

    def _expect_return(self, node: SimulatedNode, duration_ms: int) -> None:
        """Check that the jobs of a node return without it."""

        def check() -> None:
            if tokens := self._deliveries_of(node):
                raise Violation(f"node {node.id} is away, and still has the deliveries {tokens}")
            self._world.count("jobs of absent nodes returned", held)

        if duration_ms > LONG_MS and not self._cluster.is_standalone:
            held = len(self._deliveries_of(node))
            self._world.after(LONG_MS * MILLISECOND, check)

    def _deliveries_of(self, node: SimulatedNode) -> list[bytes]:
        others = [each for each in self._cluster.replicas(0) if each.raft.node_id != node.number]
        newest = max(others, key=lambda replica: replica.applied_index)
        return [
            token for token in newest.keyspace.deliveries.by_token if node_of(token) == node.number
        ]


def _healing(cluster: Cluster) -> int:
    return cluster.end - HEAL_SECONDS * SECOND


def kind_of(seed: int) -> str:
    """Return a seed's kind. Five and seven divide no cycle of the fault profiles."""
    return KINDS[seed % len(KINDS)]


def job_cluster(seed: int) -> Cluster:
    """Return a deployment that loses no write, and has only a producer and workers."""
    kind, shape = kind_of(seed), SHAPES[seed % len(SHAPES)]
    cluster = Cluster(seed, 0, [shape], calm=kind != "random", with_options=False)
    cluster.clients.clear()
    cluster.jobs.add_clients(len(HABITS))
    cluster.jobs.has_only_planned_work = kind == "planned"
    world, clients = cluster.world, list(cluster.clients)
    cluster.clients.clear()

    def start() -> None:
        cluster.clients += clients
        for client in clients:
            client.start()
        world.after(_healing(cluster) + SECOND - world.now, stop)
        if kind != "random":
            # Only after a long calm are there jobs that were received 7 s before any fault.
            calm = LONG_CALM if kind == "single" and seed % 2 == 0 else SECOND
            world.after(calm, Events(cluster, kind == "planned").next)

    def stop() -> None:
        for client in clients:
            client.stopped = True

    world.after(CALM_START, start)
    return cluster


def main() -> int:
    """Run the selected seeds; return 0 if there was no violation, and they exercised the rules."""
    parser = parser_of("tests redelivery", SECONDS)
    parser.add_argument("--only", choices=sorted(set(KINDS)), help="only the seeds of this kind")
    arguments = parser.parse_args()
    seeds = [seed for seed in seeds_of(arguments) if arguments.only in (None, kind_of(seed))]
    totals = add_up(job_cluster, seeds, arguments, kind_of)
    expected = MUST_HAPPEN if totals.seeds >= SEEDS_MIN and not arguments.only else ()
    missing = [f"not covered: {name}" for name in expected if not totals.counts.get(name)]
    show([*totals.table(MUST_HAPPEN), totals.summary(arguments.seconds), *missing], arguments)
    return 1 if totals.violations or missing else 0


if __name__ == "__main__":
    sys.exit(main())
