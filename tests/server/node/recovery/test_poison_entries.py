"""An entry that ends the process is skipped only if no node can have answered for it."""

import re

import pytest

from respkv.data.log.apply_marks import NAME as MARKS
from respkv.testing.simulation.host import DIRECTORY
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until
from tests.server.node.recovery.faults import MODES, alarms, faulty, pay

in_both_modes = pytest.mark.parametrize("mode", MODES.values(), ids=MODES)


def balances(cluster):
    return {node.call("GET", "balance") for node in cluster.running()}


def stuck_entry(node):
    return re.search(r"respkv skip-entry (\d+)", alarms(node)["entry_stuck"])[1]


@in_both_modes
@pytest.mark.parametrize("error", [MemoryError, ImportError])
def test_a_new_entry_that_ends_every_node_is_unanswered_and_skipped(mode, error):
    with faulty(mode) as (cluster, faults):
        faults.short, faults.error = cluster.nodes, error
        replies = cluster.leader().pipeline("PING", "INCRBY balance 100", "SET seen hungry")
        assert replies in (["closed"], [b"PONG", "closed"])
        faults.supervise(8)
        assert balances(cluster) == {None}
        assert faults.failures == 2 * len(cluster.nodes)
        for node in cluster.nodes:
            assert "INCRBY 'balance', SET 'seen'" in alarms(node)["entry_skipped"]
            assert node.info("respkv")["ready"] == "1"
            node.call("CONFIG", "RESETSTAT")
            assert not alarms(node)


def test_the_alarm_names_the_keys_of_every_skipped_entry():
    with faulty(SimulatedServer) as (cluster, faults):
        node, faults.short = cluster.leader(), cluster.nodes
        for keys in ("ab", "cdefgh"):
            node.pipeline("MULTI", *[f"SET {key} hungry" for key in keys], "EXEC")
            faults.supervise(3)
        alarm = alarms(node)["entry_skipped"]
        assert "2 x SET 'a' 'b';" in alarm
        assert "6 x SET 'c' 'd' 'e' 'f' and 2 more" in alarm


def test_an_operator_learns_of_a_skip_although_the_next_entry_crashes_too():
    with faulty(SimulatedServer) as (cluster, faults):
        node = cluster.leader()
        assert [pay(node), pay(node)] == [[100, b"OK"], [200, b"OK"]]
        node.kill()
        faults.short = [node]
        faults.supervise(3)
        index = stuck_entry(node)
        wait_until(lambda: isinstance(node.call("RESPKV.SKIP", "0", index), bytes))


@pytest.mark.slow
def test_a_partition_of_a_cluster_skips_its_entry():
    with faulty(SimulatedCluster) as (cluster, faults):
        faults.short = cluster.nodes
        assert cluster.leader_of(b"seen").call("SET", "seen", "hungry") == "closed"
        faults.supervise(8)
        assert cluster.at_leader(b"GET", b"seen") is None


@pytest.mark.slow
@in_both_modes
@pytest.mark.parametrize("reboots", [0, 1, 3])
def test_an_acknowledged_entry_waits_for_more_memory(mode, reboots):
    with faulty(mode) as (cluster, faults):
        assert pay(cluster.leader()) == [100, b"OK"]
        faults.short = cluster.nodes
        for node in cluster.nodes:
            node.kill()
        for _ in range(reboots):
            faults.supervise(0.3)
            faults.reboot(*cluster.nodes)
        faults.supervise(8)
        for node in cluster.nodes:
            assert node.info("respkv")["not_ready"] == "entry_stuck"
            assert "INCRBY 'balance', SET 'seen'" in alarms(node)["entry_stuck"]
            assert "respkv skip-entry" in str(node.call("GET", "balance"))
        faults.short = []
        faults.supervise(12)
        assert balances(cluster) == {b"100"}
        assert not any(map(alarms, cluster.nodes))


def test_a_restart_from_outside_tries_again_at_once():
    with faulty(SimulatedServer) as (cluster, faults):
        pay(cluster.leader())
        faults.short = cluster.nodes
        cluster.leader().kill()
        faults.supervise(15)
        assert faults.failures == 3
        faults.short = []
        cluster.leader().kill()
        faults.supervise(2)
        assert balances(cluster) == {b"100"}


@pytest.mark.slow
@in_both_modes
def test_an_operator_skips_an_entry_at_any_stuck_node(mode):
    with faulty(mode) as (cluster, faults):
        pay(cluster.leader())
        cluster.leader().call("SET", "later", "kept")
        faults.short = cluster.nodes
        faults.reboot(*cluster.nodes)
        faults.supervise(6)
        node = min(cluster.nodes, key=lambda each: each.machine.node.replica.leads)
        index = stuck_entry(node)
        assert "not stuck on that entry" in str(node.call("RESPKV.SKIP", "0", f"{index}0"))
        summary = b"INCRBY 'balance', SET 'seen'"
        wait_until(lambda: node.call("RESPKV.SKIP", "0", index) == summary)
        faults.supervise(2)
        assert all(["entry_skipped" in alarms(each) for each in cluster.nodes])
        faults.reboot(*cluster.nodes)
        faults.supervise(5)
        assert node.call("MGET", "balance", "later") == [None, b"kept"]


def followers_without_memory(cluster, faults):
    """Have the leader alone apply and acknowledge a payment; return it and its followers."""
    leader, followers = cluster.leader(), cluster.followers()
    faults.short = followers
    assert pay(leader) == [100, b"OK"]
    return leader, followers


@pytest.mark.slow
def test_a_leader_that_answered_before_its_own_sync_does_not_consent_after_a_reboot():
    with faulty(SimulatedReplicatedCluster) as (cluster, faults):
        cluster.leader().machine.quick_syncs = 0
        cluster.leader().hang_disk(0.5)
        leader, _ = followers_without_memory(cluster, faults)
        leader.kill()
        leader.machine.disk = leader.machine.disk.durable_image()
        faults.short = cluster.nodes
        faults.supervise(9)
        assert all(["entry_stuck" in alarms(node) for node in cluster.nodes])
        faults.short = []
        faults.supervise(12)
        assert balances(cluster) == {b"100"}


@pytest.mark.slow
def test_a_halt_for_damage_is_no_consent():
    with faulty(SimulatedReplicatedCluster) as (cluster, faults):
        leader, _ = followers_without_memory(cluster, faults)
        wait_until(lambda: leader.call("SAVE") == b"OK")
        leader.kill()
        disk = leader.machine.disk
        names = [at for at in disk.names(DIRECTORY) if at.startswith(("records-", "snapshot-"))]
        for name in names:
            disk.rename(f"{DIRECTORY}/{name}", f"aside/{name}")
        faults.supervise(30)
        assert not any(["entry_skipped" in alarms(node) for node in cluster.running()])
        faults.short = []
        faults.supervise(35)
        assert balances(cluster) == {b"100"}


@pytest.mark.slow
def test_the_others_apply_the_entry_when_the_node_that_answered_is_lost():
    with faulty(SimulatedReplicatedCluster) as (cluster, faults):
        leader, followers = followers_without_memory(cluster, faults)
        leader.kill()
        faults.supervise(8, followers)
        assert all(["entry_stuck" in alarms(node) for node in followers])
        faults.short = []
        faults.supervise(12, followers)
        assert balances(cluster) == {b"100"}


@pytest.mark.slow
def test_a_follower_without_memory_gets_a_snapshot_and_crashes_no_more():
    with faulty(SimulatedReplicatedCluster) as (cluster, faults):
        faults.short = cluster.followers()[:1]
        pay(cluster.leader())
        faults.supervise(15)
        assert (balances(cluster), faults.failures) == ({b"100"}, 2)


@pytest.mark.slow
def test_a_node_that_has_consented_does_not_apply_the_entry_after_a_reboot():
    with faulty(SimulatedReplicatedCluster) as (cluster, faults):
        faults.short = cluster.nodes
        pay(cluster.leader())

        def has_promised(node):
            raft = node.machine.node.replica.raft
            consent = raft.skips.consent(raft.commit_index, raft.persisted_index)
            return node.machine.booted and raft.role == 0 and consent > 1

        while not (promised := list(filter(has_promised, cluster.nodes))):
            for node in cluster.nodes:
                if not node.is_running:
                    node.launch()
            cluster.advance(0.001)
        node = promised[0]
        [other] = [
            each
            for each in cluster.nodes
            if each is not node and each.machine.node.replica.raft.role == 0
        ]
        cluster.cut(other)  # the request stays open
        faults.reboot(node)
        faults.short = [each for each in cluster.nodes if each is not node]
        faults.supervise(0.8)
        assert node.machine.node.replica.keyspace.lookup(b"balance") is None
        cluster.heal(settle=False)
        faults.short = []
        faults.supervise(15)
        assert len(balances(cluster)) == 1
        assert "installed the leader's snapshot" not in node.log_text()


@pytest.mark.parametrize("seed", range(1, 4))
def test_a_failed_node_applies_nothing_while_it_winds_down(seed):
    with faulty(SimulatedReplicatedCluster, seed=seed) as (cluster, faults):
        leader, (node, _) = cluster.leader(), cluster.followers()
        faults.short = [node]
        clients = [leader.raw_client() for _ in range(10)]
        for client, value in zip(clients, ["hungry", *["later"] * 9], strict=True):
            client.send("SET", "seen", value)
            cluster.advance(0.002)
        wait_until(lambda: not node.is_running)
        assert faults.failures == 1
        assert node.machine.node.replica.keyspace.lookup(b"seen") is None


def test_the_marks_of_release_0_5_prove_nothing():
    with faulty(SimulatedServer) as (cluster, faults):
        node = cluster.leader()
        pay(node)
        node.kill()
        file = node.machine.disk.open(f"{DIRECTORY}/{MARKS}")
        as_after_a_reboot = file.read_at(0, 64) + bytes(1025 * 64)
        node.machine.disk.open(f"{DIRECTORY}/{MARKS}", create=True).write_at(0, as_after_a_reboot)
        faults.short = [node]
        faults.supervise(3)
        assert "entry_stuck" in alarms(node)


def test_a_bug_in_a_command_ends_no_node_and_raises_an_alarm():
    with faulty(SimulatedReplicatedCluster) as (cluster, faults):
        faults.short, faults.error = cluster.nodes, ZeroDivisionError
        assert str(cluster.leader().call("SET", "seen", "hungry")) == "ERR internal error"
        cluster.advance(1)
        assert all(["'SET'" in alarms(node)["internal_error"] for node in cluster.nodes])
        for node in cluster.nodes:
            assert "ZeroDivisionError" in node.log_text()
            node.machine.log.clear()
