"""A replica that was outvoted never serves its state again, and keeps that state aside."""

import pytest

from respkv.data.keyspace.snapshots.state import load_state
from respkv.data.log.snapshot import read_snapshot
from respkv.testing.simulation.host import DIRECTORY
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.server.node.recovery.faults import alarms


def outvote(cluster):
    """Change a follower's value behind the log, and return it once that is detected."""
    leader, wrong = cluster.leader(), cluster.followers()[0]
    leader.call("SET", "order", "paid")
    cluster.advance(1)
    wrong.machine.node.replica.keyspace.set(b"order", b"cancelled")
    wrong.call("SAVE")
    leader.call("SET", "receipt", "sent")
    cluster.advance(1)
    leader.call("BGSAVE")
    for _ in range(10_000):
        if "differs from that of most voters" in wrong.log_text():
            return wrong
        cluster.advance(0.001)
    raise AssertionError("no divergence is detected")


@pytest.mark.slow
def test_a_divergence_survives_a_reboot():
    with SimulatedReplicatedCluster() as cluster:
        wrong = outvote(cluster)
        for node in cluster.nodes:
            node.machine.crash(power_loss=True)
        cluster.start(*cluster.nodes)
        wait_until(lambda: wrong.info("respkv")["ready"] == "1")
        assert wrong.call("GET", "order") == b"paid"
        wrong.machine.crash(power_loss=True)
        wrong.machine.log.clear()
        cluster.start(wrong)
        cluster.advance(3)
        assert "installed the leader's snapshot" not in wrong.log_text()


def test_the_outvoted_state_is_kept_until_an_operator_deletes_it():
    with SimulatedReplicatedCluster() as cluster:
        wrong = outvote(cluster)
        wait_until(lambda: wrong.call("GET", "order") == b"paid")
        wrong.kill()
        cluster.start(wrong)
        disk = wrong.machine.disk
        [name] = [each for each in disk.names(DIRECTORY) if each.startswith("outvoted-")]
        assert name in alarms(wrong)["state_outvoted"]
        disk.rename(f"{DIRECTORY}/{name}", f"copy/{name}")
        kept = load_state(read_snapshot(disk, "copy", name))
        assert kept.lookup(b"order") == b"cancelled"
        wait_until(lambda: not alarms(wrong))
