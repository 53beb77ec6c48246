"""The list of scenarios. Seeds take them in turn, and draw the shape, the nodes and the timing."""

from tests.simulation.gray import blocking, clocks, health, scripts, storage
from tests.simulation.gray.cluster import GrayCluster

SECONDS_MAX = 120  # virtual; a seed ends with its scenario, usually after 10 to 20 s

REPLICATED = ((3, 1, 2), (3, 1, 2), (5, 1, 2))
ANY_MODE = ((3, 1, 2), (3, 2, 1), (3, 4, 1), (5, 1, 2), (5, 4, 1))
THREE_NODES = ((3, 1, 2), (3, 2, 1), (3, 4, 1))

SCENARIOS = {
    "timed-out-consumer": (blocking.timed_out_consumer, REPLICATED),
    "silent-consumer": (blocking.silent_consumer, REPLICATED),
    "crashed-consumer": (blocking.crashed_consumer, REPLICATED),
    "leaderless-consumer": (blocking.leaderless_consumer, REPLICATED),
    "killed-consumer": (blocking.killed_consumer, REPLICATED),
    "hung-disk": (health.hung_disk, ANY_MODE),
    "frozen-node": (health.frozen_node, ANY_MODE),
    "fan-out": (health.fan_out, REPLICATED),
    "short-stalls": (health.short_stalls, ((7, 1, 1),)),  # some nodes share no Raft group
    "isolated-node": (health.isolated_node, ANY_MODE),
    "lost-transfer": (health.lost_transfer, ((5, 1, 2),)),
    "clock-correction": (clocks.correction, THREE_NODES),
    "clock-slew": (clocks.slew, THREE_NODES),
    "clock-restart": (clocks.jump_during_restart, THREE_NODES),
    "clock-reboots": (clocks.jump_during_reboots, THREE_NODES),
    "lagging-follower": (storage.lagging_follower, THREE_NODES),
    "discarded-keyspace": (storage.discarded_keyspace, REPLICATED),
    "wrong-directory": (storage.wrong_directory, THREE_NODES),
    "unsynced-tail": (storage.unsynced_tail, ((3, 1, 2),)),
    "reconnected-follower": (health.reconnected_follower, REPLICATED),
    "push-after-disconnect": (blocking.push_after_disconnect, REPLICATED),
    "clock-first-read": (clocks.read_after_reboot, REPLICATED),
    "returning-entry": (scripts.returning_entry, ((5, 1, 2),)),
}
CI_SEEDS = 3 * len(SCENARIOS)


def scenario_of(seed: int) -> str:
    """Return the name of a seed's scenario."""
    return list(SCENARIOS)[(seed - 1) % len(SCENARIOS)]


def build(seed: int) -> GrayCluster:
    """Return the cluster that runs a seed's scenario."""
    name = scenario_of(seed)
    scenario, shapes = SCENARIOS[name]
    cluster = GrayCluster(seed, shapes, scenario)
    cluster.world.count(name)
    return cluster
