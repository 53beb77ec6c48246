"""Nodes that are neither up nor dead (docs/monitoring.md, frozen and cut-off nodes)."""

from tests.simulation.gray.cluster import ELECTION_TIMEOUT_MS, GrayCluster, expect
from tests.simulation.gray.probe import CLOSED

DETECTION_MS = 3000  # for a hung disk, and for the loss of all peers
UNREACHABLE_MS = 2 * ELECTION_TIMEOUT_MS + 400  # silence is counted in ticks, on a drifting clock
PROMPT_MS = 200  # for a command that waits for no faulty node


def hung_disk(cluster: GrayCluster) -> None:
    """A leader's fsync does not return: writes resume, and the node fails readiness."""
    hung = cluster.leader(cluster.world.rng.below(cluster.partitions))
    cluster.hang_disk(hung, 3 * DETECTION_MS)
    deadline_ms = cluster.now_ms + DETECTION_MS
    for _ in range(2):  # the first write may commit on the followers' disks
        for partition in range(cluster.partitions):
            key = cluster.new_key(partition)
            cluster.call(f"SET {key} value", partition, deadline_ms - cluster.now_ms)
    cluster.sleep(deadline_ms - cluster.now_ms)
    expect(hung.readiness == "disk_stalled", f"a node with a hung disk is {hung.readiness}")
    for partition in range(cluster.partitions):  # it is a follower now, and delays nobody
        expect(cluster.leader(partition) is not hung, "a node with a hung disk still leads")
        cluster.call(f"SET {cluster.new_key(partition)} value", partition, PROMPT_MS)


def frozen_node(cluster: GrayCluster) -> None:
    """A node freezes with its links open: it is shown as down until it resumes."""
    frozen, *others = cluster.others()
    with cluster.frozen(frozen):
        cluster.sleep(UNREACHABLE_MS)
        for node in others:
            expect(not node.reaches(frozen), f"node {node.id} shows a frozen node as up")
        cluster.sleep(0, 1000)
    cluster.wait(
        lambda: all(node.reaches(frozen) for node in others),
        ELECTION_TIMEOUT_MS,
        "a node that has resumed is unreachable",
    )


def fan_out(cluster: GrayCluster) -> None:
    """A command for all nodes waits for a frozen one only until that is unreachable."""
    frozen, asked, *_ = cluster.others()
    probe = cluster.connect(asked)
    with cluster.frozen(frozen):
        deadline_ms = cluster.now_ms + UNREACHABLE_MS
        cluster.sleep(0, 1000)
        reply = probe.call("CLIENT LIST", deadline_ms - cluster.now_ms)
        expect(isinstance(reply, bytes), f"CLIENT LIST with a frozen node: {reply}")
        reply = probe.call("CLIENT LIST", PROMPT_MS)
        expect(isinstance(reply, bytes), f"CLIENT LIST with an unreachable node: {reply}")


def short_stalls(cluster: GrayCluster) -> None:
    """Nodes stall for less than two election timeouts, which makes none of them unreachable."""
    for stalled in cluster.others():
        others = cluster.others(stalled)
        with cluster.frozen(stalled):
            cluster.sleep(840, 880)  # an idle peer may have been silent for 300 ms before
            for node in others:
                expect(node.reaches(stalled), f"node {node.id} takes a short stall for a failure")
        cluster.sleep(400, 600)


def isolated_node(cluster: GrayCluster) -> None:
    """A node loses all its peers: load balancers, subscribers and client-side caches find out."""
    node = cluster.pick([each for each in cluster.others() if each.partitions])
    subscriber, cache = cluster.connect(node), cluster.connect(node)
    subscriber.call("SUBSCRIBE news")
    cache.call("HELLO 3")
    expect(cache.call("CLIENT TRACKING ON BCAST PREFIX cached") == b"OK", "tracking is refused")
    cluster.network.isolate(node.id)
    for _ in range(DETECTION_MS // 100):
        cluster.sleep(100)
        for other in cluster.others(node):
            expect(other.readiness == "ready", f"a node of the majority is {other.readiness}")
    expect(node.readiness == "no_quorum", f"an isolated node is {node.readiness}")
    expect(subscriber.reply(0) == CLOSED, "an isolated node keeps its subscriber")
    expect(cache.reply(0) == [b"invalidate", None], "an isolated node does not invalidate a cache")
    expect(cluster.connect(node).call("PING") == b"PONG", "an isolated node fails liveness")


def reconnected_follower(cluster: GrayCluster) -> None:
    """A follower is cut off with a forwarded write in flight; once it is ready again, it serves."""
    node = cluster.pick(cluster.others(cluster.leader()))
    cluster.stop_workload()  # or the node would catch up from a snapshot, and give the write up
    cluster.network.isolate(node.id)
    cluster.connect(node).send("SET lost value")
    cluster.sleep(10_000, 14_000)
    cluster.heal()
    reply = cluster.connect(node).call("SET later value", DETECTION_MS)
    expect(reply == b"OK", f"a write at a ready node, after {DETECTION_MS} ms: {reply}")


def lost_transfer(cluster: GrayCluster) -> None:
    """A transfer's target gets one vote of five, and a second target wins the same term."""
    leader = cluster.leader()
    loser, voter, winner, bystander = cluster.others(leader)
    replica = leader.partitions[0]
    raft = replica.raft
    cluster.step_until(
        lambda: (
            replica.is_settled and raft._followers.progress[loser.number].match == raft.last_index
        ),
        "a follower does not catch up",
    )
    for one in (loser, voter):
        for other in (leader, winner, bystander):
            cluster.network.cut |= {(one.id, other.id), (other.id, one.id)}
    cluster.network.heal({(leader.id, loser.id)})
    leader.handle(lambda: leader.transfer_leadership(0, loser.number))
    cluster.sleep(50)
    with cluster.frozen(loser, voter):  # or they would begin another term
        cluster.sleep(ELECTION_TIMEOUT_MS + 150, ELECTION_TIMEOUT_MS + 300)
        cluster.network.heal({(winner.id, voter.id)})
        leader.handle(lambda: leader.transfer_leadership(0, winner.number))
        cluster.sleep(100, 400)
