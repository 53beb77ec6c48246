"""Wall clocks change (docs/guarantees.md, clocks)."""

from functools import partial

from respkv.testing.simulation.host import WALL_AT_START_MS
from tests.simulation.gray.cluster import GrayCluster, expect
from tests.simulation.gray.storage import write_until_snapshots

HOUR_MS = 3_600_000
JUMPS_MS = (10_000, 2 * HOUR_MS, 24 * HOUR_MS, 30 * 24 * HOUR_MS)
AGREEMENT_MS = 2500  # clocks are compared once a second
TOLERANCE_MS = 2000  # a smaller difference from the majority's time is slewed away
SLEWED_TOLERANCE_MS = 50


class Sessions:
    """One key in each partition with a TTL of an hour, which no change of the clocks may alter."""

    def __init__(self, cluster: GrayCluster) -> None:
        self._cluster = cluster
        self._keys = [cluster.new_key(partition) for partition in range(cluster.partitions)]
        self._deadline_ms = cluster.now_ms + HOUR_MS
        for partition, key in enumerate(self._keys):
            cluster.call(f"SET {key} value PX {HOUR_MS}", partition)

    def check(self) -> None:
        """Check that the keys have kept their remaining time."""
        for partition, key in enumerate(self._keys):
            ttl_ms = self._cluster.call(f"PTTL {key}", partition)
            left_ms = self._deadline_ms - self._cluster.now_ms
            expect(abs(ttl_ms - left_ms) <= TOLERANCE_MS, f"PTTL is {ttl_ms}, not {left_ms}")


def _set_clocks(cluster: GrayCluster, skew_ms: int) -> None:
    for node in cluster.nodes.values():
        node.skew_ms = skew_ms


def _check_new_deadlines(
    cluster: GrayCluster, skew_ms: int, tolerance_ms: int = TOLERANCE_MS
) -> None:
    """Check that each partition takes an absolute deadline by the clocks' present time."""
    for partition in range(cluster.partitions):
        key, deadline_ms = cluster.new_key(partition), cluster.now_ms + HOUR_MS
        cluster.call(f"SET {key} value PXAT {WALL_AT_START_MS + skew_ms + deadline_ms}", partition)
        longest_ms = deadline_ms - cluster.now_ms + tolerance_ms
        ttl_ms = cluster.call(f"PTTL {key}", partition)
        left_ms = deadline_ms - cluster.now_ms
        expect(
            left_ms - tolerance_ms <= ttl_ms <= longest_ms,
            f"a new deadline is {ttl_ms} ms away, not {left_ms}",
        )


def correction(cluster: GrayCluster) -> None:
    """All clocks jump in each direction; each time, all machines then reboot from snapshots."""
    sessions = Sessions(cluster)
    for sign in cluster.shuffled([1, -1]):
        skew_ms = sign * cluster.pick(JUMPS_MS)
        _set_clocks(cluster, skew_ms)
        cluster.sleep(AGREEMENT_MS)
        sessions.check()
        _check_new_deadlines(cluster, skew_ms)
        write_until_snapshots(cluster)
        for node in cluster.others():
            node.crash(power_loss=True)
        cluster.sleep(0, 3000)
        cluster.heal()
        sessions.check()
        _check_new_deadlines(cluster, skew_ms)


def slew(cluster: GrayCluster) -> None:
    """All clocks move slightly in each direction; log time runs 10% faster or slower to follow."""
    skew_ms = 0
    for sign in cluster.shuffled([1, -1]):
        step_ms = cluster.world.between(200, 300)
        skew_ms += sign * step_ms
        _set_clocks(cluster, skew_ms)
        cluster.sleep(12 * step_ms)  # drift may take a tenth of the slew
        _check_new_deadlines(cluster, skew_ms, SLEWED_TOLERANCE_MS)


def jump_during_restart(cluster: GrayCluster) -> None:
    """All clocks are set forward while all processes are down, but no machine reboots."""
    sessions, skew_ms = Sessions(cluster), cluster.pick(JUMPS_MS)
    for node in cluster.others():
        node.crash(power_loss=False)
    _set_clocks(cluster, skew_ms)
    cluster.sleep(100, 10_000)
    cluster.heal()
    sessions.check()
    cluster.sleep(AGREEMENT_MS)
    sessions.check()
    _check_new_deadlines(cluster, skew_ms)


def jump_during_reboots(cluster: GrayCluster) -> None:
    """One machine after another reboots with a later time; the second tips the majority."""
    sessions, skew_ms = Sessions(cluster), cluster.pick(JUMPS_MS)
    for node in cluster.others():
        node.crash(power_loss=True)
        node.skew_ms = skew_ms
        cluster.sleep(10, 1000)
        cluster.heal()
        leader = cluster.leader()
        if leader is not node:  # only a leader's log time expires keys
            leader.handle(partial(leader.transfer_leadership, 0, node.number))
        cluster.sleep(100, 1500)
        sessions.check()
    cluster.sleep(AGREEMENT_MS)
    sessions.check()
    _check_new_deadlines(cluster, skew_ms)


def read_after_reboot(cluster: GrayCluster) -> None:
    """A follower of an idle cluster boots with a wrong clock, and gets a read at once."""
    cluster.stop_workload()
    key, deadline_ms = cluster.new_key(), cluster.now_ms + HOUR_MS
    cluster.call(f"SET {key} value PX {HOUR_MS}")
    node = cluster.others(cluster.leader())[0]
    for sign in cluster.shuffled([1, -1] * 4):
        node.crash(power_loss=True)
        node.skew_ms = sign * cluster.pick(JUMPS_MS)
        cluster.sleep(3000, 4000)
        node.stopped = False
        node.boot()
        # Without a leader, the read would go through the log anyway.
        cluster.step_until(
            lambda: (
                not node.node.loading
                and any(each.follows and each.partition == 0 for each in node.replicas())
            ),
            "the node finds no leader",
        )
        ttl_ms = cluster.connect(node).call(f"PTTL {key}")
        left_ms = deadline_ms - cluster.now_ms
        expect(abs(ttl_ms - left_ms) <= TOLERANCE_MS, f"PTTL is {ttl_ms}, not {left_ms}")
