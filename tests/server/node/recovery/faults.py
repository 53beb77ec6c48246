"""Simulated nodes whose writes fail or are slow, as their values say."""

from contextlib import contextmanager

from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.simulation.model.commands import observed_writes

MODES = {"standalone": SimulatedServer, "replicated": SimulatedReplicatedCluster}
SLOW_MS = 200


class Faults:
    """A write of "hungry" raises `error` on the nodes in `short`. One of "slow" takes CPU time."""

    def __init__(self):
        self.cluster = None
        self.short = []
        self.error = MemoryError
        self.failures = 0
        self.slow_writes = []  # the virtual time of each

    def before_write(self, keyspace, argv):
        node = self.cluster and self.cluster.current
        if argv[-1] == b"slow":
            node.machine.spend(SLOW_MS)
            self.slow_writes.append((node, self.cluster.world.now))
        elif argv[-1] == b"hungry" and node in self.short:
            self.failures += 1
            raise self.error

    def supervise(self, seconds, nodes=None):
        """Let time pass, and start each node that has exited."""
        for _ in range(round(seconds * 10)):
            for node in nodes or self.cluster.nodes:
                if not node.is_running:
                    node.launch()
            self.cluster.advance(0.1)

    def reboot(self, *nodes):
        """Cut the power of these nodes; they stay down."""
        for node in nodes:
            node.machine.crash(power_loss=True)


@contextmanager
def faulty(make_cluster, *options, **others):
    """Yield a settled cluster, and its `Faults`."""
    faults = Faults()
    with observed_writes(faults.before_write), make_cluster(*options, **others) as cluster:
        faults.cluster = cluster
        cluster.advance(1)
        yield cluster, faults


def alarms(node):
    """Return a node's alarms by name."""
    fields = node.info("respkv").items()
    return {name[len("alarm_") :]: text for name, text in fields if name.startswith("alarm_")}


def pay(node):
    """Send a transaction whose second command is hungry, and return the reply to EXEC."""
    return node.pipeline("MULTI", "INCRBY balance 100", "SET seen hungry", "EXEC")[-1]
