"""No element goes to a consumer that is known to be gone (docs/guarantees.md, blocking commands).

All scenarios use replicated mode, where a call can be blocked at a node that is not the leader.
"""

from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.gray.cluster import ELECTION_TIMEOUT_MS, GrayCluster, GrayNode, expect
from tests.simulation.gray.probe import CLOSED

# The leader counts silence in ticks of 100 ms, on a clock that drifts.
SILENT_MS = ELECTION_TIMEOUT_MS + 200

# A blocking command, a push that would serve it, and a read that finds the element if it did not.
LIST = ("RPUSH {key} job", "LRANGE {key} 0 -1")
SORTED_SET = ("ZADD {key} 1 job", "ZRANGE {key} 0 -1")
KINDS = (
    ("BLPOP {key} {seconds}", *LIST),
    ("BRPOP {key} {seconds}", *LIST),
    ("BLMOVE {key} {key}:taken LEFT LEFT {seconds}", *LIST),
    ("BLMPOP {seconds} 1 {key} LEFT", *LIST),
    ("BZPOPMIN {key} {seconds}", *SORTED_SET),
    ("BZMPOP {seconds} 1 {key} MAX", *SORTED_SET),
    (
        "XREADGROUP GROUP group one BLOCK {ms} STREAMS {key} >",
        "XADD {key} * name job",
        "XREADGROUP GROUP group other STREAMS {key} >",
    ),
)
# A node without a leader lets the other calls wait, since a close could lose their elements.
DISCONNECTED_KINDS = tuple(kind for kind in KINDS if "POP" not in kind[0])
Kinds = tuple[tuple[str, str, str], ...]


class Consumer:
    """A client that is blocked on a key of its own, with a random blocking command."""

    def __init__(
        self, cluster: GrayCluster, node: GrayNode, timeout_ms: int = 0, kinds: Kinds = KINDS
    ) -> None:
        self._cluster = cluster
        key = cluster.new_key()
        self._command, self.push, self._read = (
            each.format(key=key, seconds=timeout_ms / 1000, ms=timeout_ms)
            for each in cluster.pick(kinds)
        )
        if self.push.startswith("XADD"):
            cluster.call(f"XGROUP CREATE {key} group $ MKSTREAM")
        self.probe = cluster.connect(node)
        self.client_id = self.probe.call("CLIENT ID")
        self.probe.send(self._command)
        cluster.step_until(lambda: node.node.clients[self.client_id].is_blocked, "not blocked")

    def expect_not_served(self, pusher: GrayNode, why: str) -> None:
        """Push an element, and check that it stays in the key."""
        probe = self._cluster.connect(pusher)
        probe.send(self.push, self._read)
        pushed, found = probe.reply(), probe.reply()
        expect(isinstance(pushed, int | bytes), f"{self.push} has failed: {pushed}")
        expect("job" in str(found), f"served although {why}: {self._command}")
        probe.close()

    def expect_served(self) -> None:
        """Push an element, and check that the call, which has blocked again, gets one."""
        self._cluster.call(self.push)
        reply = self.probe.reply()
        expect("job" in str(reply), f"a call does not block again: {self._command}: {reply}")


def timed_out_consumer(cluster: GrayCluster) -> None:
    """A call times out while its node is frozen, too briefly for the leader to notice."""
    leader = cluster.leader()
    for home in cluster.others(leader):
        timeout_ms = cluster.world.between(50, 300)
        consumer = Consumer(cluster, home, timeout_ms)
        with cluster.frozen(home):
            cluster.sleep(timeout_ms * 9 // 8 + 5, 400)  # log time may run a tenth slower
            consumer.expect_not_served(cluster.pick(cluster.others(home)), "it had timed out")
        reply = consumer.probe.reply()
        expect(reply is None, f"a call that has timed out returns {reply}")
        cluster.sleep(100, 300)


def silent_consumer(cluster: GrayCluster) -> None:
    """A consumer's node is frozen, and later cut off, for more than an election timeout."""
    for node in cluster.nodes.values():  # a node that installs a snapshot closes blocked clients
        reply = cluster.connect(node).call("CONFIG SET snapshot-log-bytes 64mb")
        expect(reply == b"OK", f"CONFIG SET returns {reply}")
    home = cluster.pick(cluster.others(cluster.leader()))
    consumer = Consumer(cluster, home)
    with cluster.frozen(home):
        cluster.sleep(SILENT_MS, SILENT_MS + 300)
        consumer.expect_not_served(cluster.pick(cluster.others(home)), "its node was frozen")
        cluster.sleep(0, 1000)
    cluster.settle()
    consumer.expect_served()

    home = cluster.pick(cluster.others(cluster.leader()))
    consumer = Consumer(cluster, home)
    cluster.network.isolate(home.id)
    cluster.sleep(SILENT_MS, SILENT_MS + 300)
    consumer.expect_not_served(cluster.pick(cluster.others(home)), "its node was cut off")
    consumer.probe.close()


def crashed_consumer(cluster: GrayCluster) -> None:
    """A consumer's node crashes, and is back before it has been silent for an election timeout."""
    for power_loss in cluster.shuffled([False, True]):
        home = cluster.pick(cluster.others(cluster.leader()))
        consumer = Consumer(cluster, home)
        home.crash(power_loss)
        cluster.sleep(5, 300)
        cluster.heal()
        cluster.sleep(SILENT_MS)
        consumer.expect_not_served(cluster.pick(cluster.others()), "its node had crashed")


def _disconnect_without_leader(cluster: GrayCluster) -> tuple[Consumer, GrayNode]:
    """Have a node without a leader disconnect a consumer; the leader returns in the same term."""
    home = cluster.pick(cluster.others(cluster.leader()))
    consumer = Consumer(cluster, home, kinds=DISCONNECTED_KINDS)
    with cluster.frozen(*cluster.others(home)):
        reply = consumer.probe.reply()
        expect(reply == CLOSED, f"a node without a leader keeps its blocked client: {reply}")
        cluster.sleep(200, 2500)
    return consumer, home


def leaderless_consumer(cluster: GrayCluster) -> None:
    """A push arrives at any node, after the consumer's node could report the closed connection."""
    consumer, _ = _disconnect_without_leader(cluster)
    cluster.settle()
    cluster.sleep(200, 400)  # the node reports the closed connection at its next tick
    consumer.expect_not_served(cluster.pick(cluster.others()), "its node had disconnected it")


def push_after_disconnect(cluster: GrayCluster) -> None:
    """A push arrives at the consumer's own node, as soon as that has a leader again."""
    consumer, home = _disconnect_without_leader(cluster)
    cluster.step_until(lambda: home.partitions[0].raft.leader_id, "no leader")
    consumer.expect_not_served(home, "its node had disconnected it")


def killed_consumer(cluster: GrayCluster) -> None:
    """CLIENT KILL and a push arrive at any node, while the consumer's node has a backlog.

    Its link to the leader is slow, so that a push through another node would overtake it.
    """
    for killer in cluster.others():
        leader = cluster.leader()
        home = cluster.pick(cluster.others(leader))
        consumer = Consumer(cluster, home)
        cluster.network.distances[home.id, leader.id] = 100 * MILLISECOND
        hang_ms = cluster.world.between(100, 400)
        for node in cluster.others():
            cluster.hang_disk(node, hang_ms)
        for _ in range(cluster.world.between(4, 8)):  # fills the window of forwarded batches
            cluster.connect(home).send("INCR backlog")
            cluster.sleep(2, 5)
        killed = cluster.connect(killer).call(f"CLIENT KILL ID {consumer.client_id}")
        expect(killed == 1, f"CLIENT KILL returns {killed}")
        consumer.expect_not_served(killer, "CLIENT KILL had replied")
        del cluster.network.distances[home.id, leader.id]
        cluster.sleep(100, 300)


def served_before_unblock(cluster: GrayCluster) -> None:
    """CLIENT UNBLOCK finds a blocked client, for which a push is logged but not yet committed."""
    for home in cluster.others():
        consumer = Consumer(cluster, home)
        for node in cluster.others():
            cluster.hang_disk(node, 300)
        cluster.connect(cluster.leader()).send(consumer.push)
        cluster.sleep(50, 100)
        is_race = home.node.clients[consumer.client_id].is_blocked
        reason = cluster.pick(["TIMEOUT", "ERROR"])
        unblocked = cluster.connect(home).call(f"CLIENT UNBLOCK {consumer.client_id} {reason}")
        reply = consumer.probe.reply()
        is_served = "job" in str(reply)
        expect(unblocked == int(not is_served), f"CLIENT UNBLOCK returns {unblocked}: {reply}")
        cluster.world.count("blocked calls served before unblock", is_race and is_served)
        cluster.sleep(100, 300)
