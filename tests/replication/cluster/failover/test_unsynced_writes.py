"""Under `appendfsync everysec` and `no`, a power loss costs recent writes and nothing else."""

import pytest

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import partitions_at, request_split, wait_for_split

policies = pytest.mark.parametrize("policy", ["everysec", "no"])


def lose_power(*nodes):
    """Stop the nodes, and drop all that they have not synced."""
    for node in nodes:
        node.kill()
        node.machine.disk = node.machine.disk.durable_image()


def reboot(*nodes):
    lose_power(*nodes)
    for node in nodes:
        node.launch()


def local_value(node, key):
    return node.pipeline("READONLY", f"GET {key}")[1]


def leave_last_writes_on_the_leader(cluster):
    """Return the leader, which is cut off, once the others have elected one without its writes."""
    leader, followers = cluster.leader(), cluster.followers()
    leader.call("SET", "key", "synced")
    assert leader.pipeline("SET old kept", "WAITAOF 1 2 0")[1] == [1, 2]
    for _ in range(50):
        assert leader.call("SET", "key", "unsynced") == b"OK"
    cluster.cut(leader)
    reboot(*followers)
    wait_until(lambda: followers[0].machine.booted and followers[0].call("GET", "key") == b"synced")
    return leader


@pytest.mark.slow
@policies
def test_the_membership_can_change_after_a_power_loss_during_a_move(policy):
    options = "--appendfsync", policy, "--cluster-partitions", "4"
    with SimulatedCluster(*options, count=4) as cluster:
        asked, drained = cluster.nodes[0], cluster.nodes[3].call("CLUSTER", "MYID")
        assert isinstance(asked.call("RESPKV.MEMBERS", "DRAIN", drained), bytes)
        cluster.advance(0.2)
        reboot(*cluster.nodes)
        cluster.advance(8)
        assert isinstance(asked.call("RESPKV.MEMBERS", "ADD", drained), bytes)


@pytest.mark.slow
def test_a_split_survives_a_power_loss():
    with SimulatedCluster("--appendfsync", "no", "--cluster-partitions", "1") as cluster:
        assert cluster.at_leader(b"SET", b"key", b"value") == b"OK"
        request_split(cluster, 2)
        while all([len(node.machine.partitions) == 1 for node in cluster.nodes]):
            cluster.advance(0.001)
        first, *others = sorted(cluster.nodes, key=lambda node: -len(node.machine.partitions))
        cluster.cut(first)
        reboot(*others)
        cluster.advance(5)
        cluster.heal()
        wait_for_split(cluster, 2)
        assert "have lost acknowledged writes" not in first.log_text()
        assert [partitions_at(node) for node in cluster.nodes] == [2] * 3
        assert cluster.at_leader(b"GET", b"key") == b"value"


@pytest.mark.parametrize("seed", [1, 2])
def test_a_vote_survives_a_power_loss(seed):
    with SimulatedReplicatedCluster("--appendfsync", "no", seed=seed) as cluster:
        first = cluster.leader()
        lose_power(first)
        second, (voter,) = cluster.leader(), cluster.followers()
        assert second.pipeline("SET key before", "WAITAOF 1 0 0")[1][0] == 1
        lose_power(second, voter)
        first.launch()
        voter.launch()
        cluster.wait_ready()
        assert cluster.leader().call("SET", "key", "after") == b"OK"
        cluster.start(second)
        assert {node.call("GET", "key") for node in cluster.nodes} == {b"after"}


@pytest.mark.slow
@pytest.mark.parametrize("saves", [False, True])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_node_gives_up_the_writes_that_the_others_have_lost(saves, restarts):
    with SimulatedReplicatedCluster("--appendfsync", "no") as cluster:
        node = leave_last_writes_on_the_leader(cluster)
        if saves:
            node.machine.node.checkpoints.start()
            cluster.advance(6)
        if restarts:
            node.kill()
            node.launch()
        cluster.heal()
        wait_until(lambda: local_value(node, "key") == b"synced")  # once it has the snapshot
        assert [local_value(each, "key") for each in cluster.nodes] == [b"synced"] * 3
        had_applied_them = saves or not restarts
        assert ("have lost acknowledged writes" in node.log_text()) == had_applied_them
        assert node.pipeline("INCR new", "GET old") == [1, b"kept"]
        node.kill()
        cluster.start(node)
        assert (local_value(node, "key"), local_value(node, "new")) == (b"synced", b"1")


def leave_the_leader_with_a_node_that_gives_up_writes(cluster):
    """Return that node, the new leader, and the third node, which is down."""
    node = leave_last_writes_on_the_leader(cluster)
    others = [each for each in cluster.nodes if each is not node]
    leader, down = sorted(others, key=lambda each: not each.leads())
    down.kill()
    cluster.heal(settle=False)
    return node, leader, down


@pytest.mark.slow
@pytest.mark.parametrize("command", ["SET new 1", "EVAL \"return redis.call('INCR', 'new')\" 0"])
def test_a_node_that_gives_up_writes_completes_the_quorum(command):
    options = "--appendfsync", "no", "--cluster-hold-ms", "60000"
    with SimulatedReplicatedCluster(*options) as cluster:
        node, leader, down = leave_the_leader_with_a_node_that_gives_up_writes(cluster)
        with InlineClient(leader) as writer:
            writer.send_all(command)
            for _ in range(100):
                cluster.advance(0.05)
                writer.send_all("EVAL \"return redis.call('INCR', 'later')\" 0")
            assert writer.reply() in (b"OK", 1)
            assert [writer.reply() for _ in range(100)] == list(range(1, 101))
        assert node.pipeline("GET key", "GET new", "INCR later") == [b"synced", b"1", 101]
        cluster.start(down)
        assert down.call("GET", "later") == b"101"


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [False, True])
def test_a_witness_helps_to_elect_no_node_that_lacks_the_entry(restarts):
    options = "--appendfsync", "no", "--cluster-hold-ms", "60000"
    with SimulatedReplicatedCluster(*options) as cluster:
        node, leader, down = leave_the_leader_with_a_node_that_gives_up_writes(cluster)
        assert leader.call("SET", "key", "acknowledged") == b"OK"
        leader.kill()  # before its snapshot has arrived
        if restarts:
            reboot(node)
        down.launch()
        cluster.advance(10)
        assert (node.leads(), down.leads()) == (False, False)
        cluster.start(leader)
        assert {each.call("GET", "key") for each in cluster.nodes} == {b"acknowledged"}


def test_a_node_that_syncs_every_write_stops_instead_and_says_how_to_rejoin():
    with SimulatedReplicatedCluster("--appendfsync", "no") as cluster:
        assert cluster.leader().call("CONFIG", "SET", "appendfsync", "always") == b"OK"
        node = leave_last_writes_on_the_leader(cluster)
        node.machine.may_exit = True
        cluster.heal(settle=False)
        wait_until(lambda: not node.is_running)
        assert "a restart with the same policy is enough" in node.log_text()
        cluster.start(node)
        assert local_value(node, "key") == b"synced"


@policies
@pytest.mark.parametrize("position", [0, 1], ids=["leader", "follower"])
def test_one_power_loss_costs_nothing_while_the_others_run(policy, position):
    with SimulatedReplicatedCluster("--appendfsync", policy) as cluster:
        nodes = [cluster.leader(), *cluster.followers()]
        for number in range(1, 21):
            assert nodes[number % 3].call("INCR", "count") == number
        reboot(nodes[position])
        cluster.wait_settled()
        assert cluster.leader().call("INCR", "count") == 21
        wait_until(lambda: {local_value(node, "count") for node in nodes} == {b"21"})


def test_everysec_loses_at_most_the_last_second():
    with SimulatedServer("--appendfsync", "everysec") as cluster:
        node = cluster.leader()
        for _ in range(35):
            node.call("INCR", "tenths")
            cluster.advance(0.1)
        lose_power(node)
        cluster.start(node)
        assert 24 <= int(node.call("GET", "tenths")) < 35


@policies
@pytest.mark.parametrize(
    "lines", ["{}", "MULTI;{};EXEC", "MULTI;SET other 1;{};EXEC", "{} maxmemory 1gb"]
)
@pytest.mark.parametrize("kind", [SimulatedServer, SimulatedReplicatedCluster])
def test_a_switch_to_always_syncs_the_earlier_writes_before_its_reply(kind, lines, policy):
    with kind("--appendfsync", policy) as cluster:
        assert cluster.leader().call("SET", "key", "value") == b"OK"
        for node in cluster.nodes:
            node.hang_disk(0.2)
            node.pipeline(*lines.format("CONFIG SET appendfsync always").split(";"))
        lose_power(*cluster.nodes)
        cluster.start(*cluster.nodes)
        assert cluster.leader().call("GET", "key") == b"value"


@pytest.mark.slow
@pytest.mark.parametrize("wait", ["WAITAOF 1 2 0", "WAITAOF 0 1 0", "WAIT 3 0"])
@pytest.mark.parametrize("compacts", [False, True])
def test_no_wait_confirms_a_write_whose_index_another_entry_has_taken(wait, compacts):
    with SimulatedReplicatedCluster("--appendfsync", "no") as cluster:
        node, others = cluster.leader(), cluster.followers()
        waiting, later, writing, in_multi = clients = [InlineClient(node) for _ in range(4)]
        reader = InlineClient(node)
        assert node.pipeline("SET key synced", "WAITAOF 1 2 0")[1] == [1, 2]
        assert [client("SET key lost") for client in clients] == [b"OK"] * 4
        cluster.cut(node)
        waiting.send_all(wait)
        reboot(*others)
        wait_until(lambda: others[0].machine.booted and others[0].call("GET", "key") == b"synced")
        for _ in range(20):
            others[0].call("INCR", "count")
        if compacts:
            assert [each.call("SAVE") for each in others] == [b"OK"] * 2
            cluster.advance(1)
        cluster.heal()
        assert "may have been lost" in str(waiting.reply())
        wait_until(lambda: local_value(node, "key") == b"synced")
        for reply in later.pipeline("WAIT 2 0", "WAITAOF 1 0 0", "WAITAOF 1 2 0"):
            assert "may have been lost" in str(reply)
        assert "may have been lost" in str(writing.pipeline("SET other 1", wait)[1])
        assert in_multi.pipeline("MULTI", "WAIT 2 0", "WAITAOF 1 2 0", "EXEC")[3] == [0, [0, 0]]
        assert reader("WAITAOF 1 2 0") == [1, 2]
        for client in clients:
            assert client.pipeline("SET key again", "WAITAOF 1 2 0", "WAIT 2 0")[1:] == [[1, 2], 2]


@pytest.mark.slow
def test_waitaof_reports_a_lost_write_in_cluster_mode():
    with SimulatedCluster("--appendfsync", "no", "--cluster-partitions", "4") as cluster:
        node, *others = cluster.nodes
        client, key = node.raw_client(), cluster.key_led_by(node)
        assert client.call("SET", key, "lost") == b"OK"
        cluster.cut(node)
        client.send("WAITAOF", "1", "2", "0")
        reboot(*others)
        cluster.advance(5)
        cluster.heal()
        assert cluster.at_leader(b"GET", key) is None
        assert "may have been lost" in str(client.reply())


@pytest.mark.slow
@pytest.mark.parametrize(("policy", "is_cut"), [("no", False), ("always", True)])
def test_waitaof_confirms_a_write_that_has_survived_a_failover_and_a_compaction(policy, is_cut):
    with SimulatedReplicatedCluster("--appendfsync", policy) as cluster:
        leader, (node, other) = cluster.leader(), cluster.followers()
        client = InlineClient(node)
        assert client("SET key value") == b"OK"
        if is_cut:
            cluster.cut(node)
        leader.kill()
        leader.launch()
        cluster.advance(5)
        for each in (leader, other):
            assert each.pipeline("SET other 1", "SAVE") == [b"OK"] * 2
        cluster.advance(1)
        cluster.heal()
        assert client.pipeline("WAITAOF 1 2 5000", "WAIT 2 5000") == [[1, 2], 2]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_waitaof_confirms_the_writes_to_a_replica_that_has_moved_away(seed):
    options = "--appendfsync", "no", "--cluster-partitions", "4"
    with SimulatedCluster(*options, count=4, seed=seed) as cluster:
        node = cluster.nodes[3]
        client, key = node.raw_client(), cluster.key_led_by(node)
        cluster.nodes[0].call("RESPKV.MEMBERS", "DRAIN", node.call("CLUSTER", "MYID"))
        while client.call("SET", key, "value") == b"OK":
            cluster.advance(0.002)
        wait_until(lambda: not node.machine.partitions)
        assert client.call("WAITAOF", "0", "2", "5000")[1] >= 2
