"""Deadlines and timestamps in a cluster whose wall clocks are wrong or are corrected."""

import time

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

HOUR = 3_600
DAY = 86_400
either_direction = pytest.mark.parametrize("days", [30, -30])


def set_clocks(days: float, *nodes: SimulatedNode) -> None:
    for node in nodes:
        node.machine.skew_ms = round(days * DAY * 1000)


def reboot(cluster: SimulatedCluster, days: float, *nodes: SimulatedNode) -> None:
    """Reboot the machines with their clocks skewed by `days`."""
    for node in nodes:
        node.machine.crash(power_loss=True)
    set_clocks(days, *nodes)
    cluster.start(*nodes)


def set_sessions(cluster: SimulatedCluster) -> list[bytes]:
    """Set one key per node with a TTL of an hour, and return the keys."""
    keys = [cluster.key_led_by(node) for node in cluster.nodes]
    for key in keys:
        assert cluster.at_leader(b"SET", key, b"", b"EX", b"%d" % HOUR) == b"OK"
    return keys


def assert_sessions_live(cluster: SimulatedCluster, keys: list[bytes], since: float) -> None:
    for key in keys:
        ttl = cluster.at_leader(b"PTTL", key) / 1000
        assert ttl == pytest.approx(HOUR - (time.time() - since), abs=2)


def assert_time_is(cluster: SimulatedCluster, keys: list[bytes], days: float = 0) -> None:
    """Assert that new deadlines and scripts in the keys' partitions use a clock `days` ahead."""
    for key in keys:
        key, at = b"{%b}new" % key, int(time.time() + days * DAY) + 100
        cluster.at_leader(b"SET", key, b"", b"EXAT", b"%d" % at)
        assert cluster.at_leader(b"TTL", key) == pytest.approx(100, abs=2)
        assert cluster.at_leader(b"EXPIRETIME", key) == at
        seconds, _ = cluster.at_leader(b"EVAL", b"return redis.call('TIME')", b"1", key, key_at=3)
        assert int(seconds) == pytest.approx(at - 100, abs=2)


def skew_alarm(node: SimulatedNode) -> str:
    return node.info().get("alarm_clock_skew", "")


@either_direction
def test_a_node_that_boots_with_a_wrong_clock_uses_the_majority_time_as_leader(days):
    with SimulatedCluster() as cluster:
        keys, since = set_sessions(cluster), time.time()
        wrong = cluster.nodes[2]
        reboot(cluster, days, wrong)
        assert cluster.leader_of(keys[2]) is wrong
        assert_sessions_live(cluster, keys, since)
        assert_time_is(cluster, keys)
        seconds, _ = wrong.call("EVAL", "return redis.call('TIME')", "0")
        assert int(seconds) == pytest.approx(time.time(), abs=2)


@pytest.mark.slow
@either_direction
def test_all_nodes_report_a_clock_that_jumps_until_it_is_corrected(days):
    with SimulatedCluster() as cluster:
        keys, since = set_sessions(cluster), time.time()
        right, _, wrong = cluster.nodes
        set_clocks(days, wrong)
        assert_time_is(cluster, keys)  # before the nodes have compared their clocks again
        wait_until(lambda: all(map(skew_alarm, cluster.nodes)))
        skew = f"is 30.0 days {'ahead' if days > 0 else 'behind'}"
        assert f"the clock of this node {skew}" in skew_alarm(wrong)
        assert f":{wrong.port} {skew}" in right.log_text()
        assert_sessions_live(cluster, keys, since)
        assert_time_is(cluster, keys)
        set_clocks(0, wrong)
        wait_until(lambda: not any(map(skew_alarm, cluster.nodes)))


@pytest.mark.slow
@either_direction
def test_two_nodes_that_disagree_after_a_cold_start_keep_their_keys(days):
    with SimulatedCluster() as cluster:
        keys, since = set_sessions(cluster), time.time()
        for node in cluster.nodes:
            node.machine.crash(power_loss=True)
        cluster.advance(10)
        set_clocks(days, cluster.nodes[0])
        cluster.start(*cluster.nodes[:2])
        assert_time_is(cluster, keys)
        assert_sessions_live(cluster, keys, since)
        wait_until(lambda: "no majority" in skew_alarm(cluster.nodes[1]))


@pytest.mark.slow
@either_direction
def test_keys_keep_their_remaining_time_when_all_clocks_change(days):
    with SimulatedCluster() as cluster:
        keys, since = set_sessions(cluster), time.time()
        set_clocks(days, *cluster.nodes)
        cluster.advance(3)
        assert_time_is(cluster, keys, days)
        reboot(cluster, days, *cluster.nodes)
        assert_sessions_live(cluster, keys, since)
        assert_time_is(cluster, keys, days)
        assert not any("alarm" in node.log_text() for node in cluster.nodes)


@pytest.mark.slow
def test_the_node_whose_new_clock_tips_the_majority_expires_nothing():
    with SimulatedCluster() as cluster:
        keys, since = set_sessions(cluster), time.time()
        for node in cluster.nodes:
            reboot(cluster, 30, node)
            assert_sessions_live(cluster, keys, since)
        assert_time_is(cluster, keys, 30)


@pytest.mark.slow
def test_a_new_leader_logs_the_change_of_time_that_the_old_one_missed():
    with SimulatedCluster() as cluster:
        keys, since = set_sessions(cluster), time.time()
        cluster.advance(1)
        cluster.nodes[0].kill()
        set_clocks(30, *cluster.nodes)
        cluster.advance(3)
        assert_sessions_live(cluster, keys, since)
        assert_time_is(cluster, keys, 30)


@pytest.mark.slow
def test_a_restart_without_a_reboot_distinguishes_a_correction_from_downtime():
    with SimulatedCluster() as cluster:
        keys, since = set_sessions(cluster), time.time()
        for node in cluster.nodes:
            node.kill()
        set_clocks(30, *cluster.nodes)
        cluster.advance(60)
        cluster.start(*cluster.nodes)
        assert_sessions_live(cluster, keys, since)
        assert_time_is(cluster, keys, 30)


@pytest.mark.slow
@pytest.mark.parametrize("power_loss", [False, True])
def test_keys_expire_while_the_whole_cluster_is_down(power_loss):
    with SimulatedCluster() as cluster:
        keys = set_sessions(cluster)
        for node in cluster.nodes:
            node.machine.crash(power_loss)
        cluster.advance(HOUR)
        cluster.start(*cluster.nodes)
        assert [cluster.at_leader(b"EXISTS", key) for key in keys] == [0, 0, 0]


@pytest.mark.slow
@either_direction
def test_a_follower_with_a_wrong_clock_reads_by_the_majority_time(days):
    with SimulatedReplicatedCluster() as cluster:
        wrong = cluster.followers()[0]
        reboot(cluster, days, wrong)
        wrong.call("SET", "key", "", "EX", "100")
        cluster.advance(10)
        assert wrong.call("TTL", "key") == 90


@pytest.mark.slow
def test_a_node_that_was_down_during_a_correction_learns_it():
    with SimulatedReplicatedCluster() as cluster:
        late = cluster.followers()[0]
        late.call("SET", "key", "", "EX", f"{HOUR}")
        since = time.time()
        late.machine.crash(power_loss=True)
        set_clocks(30, *cluster.nodes)
        cluster.advance(20)
        cluster.start(late)
        assert late.call("TTL", "key") == pytest.approx(HOUR - (time.time() - since), abs=2)
        assert late.call("EXPIRETIME", "key") == pytest.approx(since + HOUR + 30 * DAY, abs=2)
