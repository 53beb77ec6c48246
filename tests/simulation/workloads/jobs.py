"""The job workload: a producer and some workers, on keys in `redeliver-keys` and on another."""

from typing import TYPE_CHECKING, Any

from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.checkers.jobs import JobHistory, NodeHistory
from tests.simulation.model.fault_log import FaultLog
from tests.simulation.model.sender import Sender
from tests.simulation.workloads.job_workers import HABITS, KEYS, Worker
from tests.simulation.workloads.queues import read
from tests.simulation.workloads.script_steps import in_script

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster

BY_SCRIPT = 150  # per mille of pushes
SETTLING = 6 * SECOND  # from the close of the last worker until no delivery is left


class Producer(Sender):
    """Pushes each job once, at a pace that makes some workers wait and others find a backlog."""

    def __init__(self, cluster: Cluster, history: JobHistory, workers: int) -> None:
        super().__init__(cluster)
        self._history = history
        self._pause_max = 2 * SECOND // workers
        self._jobs: list[bytes] = []

    def soon(self) -> None:
        """Schedule the next push."""
        self.world.after(self.world.between(MILLISECOND, self._pause_max), self._next)

    def request(self) -> list[bytes]:
        """Return a push of new jobs."""
        world, keys = self.world, self._history.keys
        key = KEYS[world.rng.below(len(KEYS))]
        self._jobs = [b"job%d" % (len(keys) + number) for number in range(world.between(1, 4))]
        keys.update(dict.fromkeys(self._jobs, key))
        argv = [(b"LPUSH", b"RPUSH")[world.rng.below(2)], key, *self._jobs]
        return in_script(argv, world) if world.happens(BY_SCRIPT) else argv

    def answered(self, reply: Any) -> None:
        """Record an acknowledgement."""
        if isinstance(reply, int):
            self._history.acknowledged += self._jobs


class Jobs:
    """The job workload of a run, which is idle until `add_clients`. It is not for cluster mode."""

    def __init__(self, cluster: Cluster) -> None:
        self.fault_log = FaultLog(cluster)
        self.has_only_planned_work = False  # then nothing may be doubled, whatever lags
        self._cluster = cluster
        self._history = JobHistory({})

    def add_clients(self, count: int) -> None:
        """Add a producer and this many workers, before the run begins."""
        cluster, history = self._cluster, self._history
        if not self.fault_log.nodes:
            self.fault_log.start()
        cluster.clients.append(Producer(cluster, history, count))
        first = cluster.world.rng.below(len(HABITS))
        for number in range(first, first + count):
            worker = Worker(cluster, history, HABITS[number % len(HABITS)])
            cluster.clients += [worker, worker.copier]

    def settle(self) -> None:
        """Check that all deliveries end once the workers have closed, while all nodes still run."""
        cluster, world = self._cluster, self._cluster.world
        deadline = world.now + SETTLING
        while self._history.keys:
            leaders = cluster.leading(0)
            tokens = [token for each in leaders for token in each.keyspace.deliveries.by_token]
            if leaders and not tokens:
                return
            if world.now > deadline:
                raise Violation(f"the deliveries {tokens} are neither confirmed nor returned")
            world.run_until(world.now + 100 * MILLISECOND)

    def check(self) -> None:
        """Check the history against the final lists.

        Raises:
            Violation: a job is lost, or doubled without a fault.
        """
        cluster, history, world = self._cluster, self._history, self._cluster.world
        if not history.keys:
            return
        keyspace = cluster.leading(0)[0].keyspace
        history.nodes = self.fault_log.nodes
        if self.has_only_planned_work:
            history.nodes = {number: NodeHistory() for number in cluster.nodes}
        selected = keyspace.db_index
        keyspace.select(0)
        left = {key: read(keyspace, [b"LRANGE", key, b"0", b"-1"]) for key in KEYS}
        keyspace.select(selected)
        for problem in history.problems(left):
            raise Violation(problem)
        world.count("jobs checked", len(history.keys))
        world.count("jobs returned", keyspace.deliveries.returned)
        for name, count in history.counts.items():
            world.count(name, count)
