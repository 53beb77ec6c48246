"""A follower catches up by one snapshot transfer, whatever happens meanwhile."""

from collections.abc import Iterator

import pytest

from respkv.testing.simulation.machine import DIRECTORY
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

KEYS = 50
VALUE = bytes(100_000)
Scene = tuple[SimulatedReplicatedCluster, SimulatedNode, SimulatedNode]


@pytest.fixture
def transferring() -> Iterator[Scene]:
    """Yield a cluster, its leader, and a follower to which it has begun to send a snapshot."""
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "1mb") as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        cluster.advance(2)  # so that it needs no snapshot of the metadata group
        follower.kill()
        write(cluster, leader, 2 * KEYS)
        cluster.advance(5)
        cluster.delay(leader, follower, 0.2)
        follower.launch()
        wait_until(lambda: transfers(leader) == 1)
        yield cluster, leader, follower


def write(cluster: SimulatedReplicatedCluster, leader: SimulatedNode, count: int) -> None:
    for number in range(count):
        assert leader.call("SET", f"k{number % KEYS}", VALUE) == b"OK"
        cluster.advance(0.1)


def transfers(leader: SimulatedNode) -> int:
    return int(leader.info("stats")["sync_full"])


def wait_caught_up(leader: SimulatedNode) -> None:
    wait_until(lambda: leader.pipeline("SET last 1", "WAIT 2 500")[1] == 2)


@pytest.mark.slow
def test_the_log_is_kept_under_writes_while_the_receiver_is_briefly_silent(
    transferring: Scene,
) -> None:
    cluster, leader, follower = transferring
    follower.pause()
    write(cluster, leader, KEYS)
    follower.resume()
    write(cluster, leader, KEYS)
    wait_caught_up(leader)
    assert transfers(leader) == 1
    assert cluster.leader() is leader


@pytest.mark.slow
def test_an_abandoned_transfer_starts_again_and_leaves_no_file(transferring: Scene) -> None:
    cluster, leader, follower = transferring

    def unfinished() -> list[str]:
        names = follower.machine.disk.names(DIRECTORY)
        return [name for name in names if name.startswith("snapshot") and name.endswith(".new")]

    wait_until(unfinished)
    cluster.cut(follower)
    write(cluster, leader, 3 * KEYS)
    cluster.advance(5)
    cluster.heal(settle=False)
    wait_caught_up(leader)
    assert transfers(leader) == 2
    assert "needs another snapshot" not in leader.log_text()
    cluster.advance(0.5)  # the installed snapshot has such a name while it is deleted
    assert not unfinished()
