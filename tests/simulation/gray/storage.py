"""Logs, keyspaces and directories that are behind, discarded or not the node's own."""

import copy

from hiredis import ReplyError

from respkv.testing.simulation.machine import LOG_CACHE_BYTES
from respkv.testing.simulation.machines import addresses_of
from tests.harness.long_threshold import lowered_threshold
from tests.simulation.gray.cluster import GrayCluster, GrayNode, expect
from tests.simulation.gray.probe import CLOSED, NO_REPLY

REPORTED_MS = 1200  # nodes report their synced log position once a second
EXIT_MS = 1000
IN_FLIGHT_BYTES = 4 << 10  # the workload's entries that are not yet durable and committed


def write_until_snapshots(cluster: GrayCluster) -> None:
    """Write until every replica of partition 0 has a snapshot that covers the present log."""
    key, index = cluster.new_key(), cluster.invariants.partitions[0].applied_index
    for _ in range(100):
        if all(replica.snapshot_index >= index for replica in cluster.replicas(0)):
            return
        cluster.call(f"SET {key} {'x' * 8000}")
        cluster.sleep(30)
    expect(False, "no snapshot is taken")


def lagging_follower(cluster: GrayCluster) -> None:
    """A follower misses many entries, which its peers do not keep in memory, and returns slowly."""
    cluster.faults.limits.append_entries = 1  # so that the leader awaits acknowledgements
    cluster.faults.limits.apply()
    node, key = cluster.pick(cluster.others(cluster.leader())), cluster.new_key()
    node.crash(power_loss=cluster.world.happens(500))
    for number in range(cluster.world.between(80, 120)):
        cluster.call(f"SET {key} {number}")
        for other in cluster.others(node):
            cached = other.partitions[0].raft.log.cached_bytes
            expect(cached <= LOG_CACHE_BYTES + IN_FLIGHT_BYTES, f"{cached} bytes of log are cached")
    acknowledged = cluster.invariants.partitions[0].applied_index
    # Its links keep their order, as TCP does. Each reordered append would cost a probe, and so a
    # slow fsync, and the node could fall ever further behind the workload.
    cluster.network.distances |= {(other, node.id): 0 for other in cluster.nodes}
    node.sync_us, node.quick_syncs = (150_000, 300_000), 0
    node.boot()
    cluster.wait(lambda: node.readiness == "ready", 20_000, "a restarted node is not ready")
    applied = node.partitions[0].applied_index
    expect(applied >= acknowledged, f"a node is ready at entry {applied} of {acknowledged}")


def discarded_keyspace(cluster: GrayCluster) -> None:
    """A leader is deposed with an uncommitted script, while it streams a SORT with lookups."""
    leader, items = cluster.leader(), cluster.world.between(2, 50)
    leader.slice_gap_us = (20_000, 20_000)  # a script runs between two slices of the reply
    cluster.call("SET value clean")
    cluster.connect(leader).call("RPUSH list" + " value" * items)
    reader, writer = cluster.connect(leader), cluster.connect(leader)
    with lowered_threshold(True):
        reader.send("SORT list BY nosort GET *")
        cluster.step_until(lambda: leader.node.long_replies.is_busy, "SORT is not streamed")
    cluster.network.isolate(leader.id)
    writer.send("EVAL return(redis.call('SET','value','dirty')) 0")
    cluster.sleep(10)
    with cluster.frozen(leader):  # or it would step down, and refuse the read
        cluster.sleep(2000, 3000)
        cluster.network.cut = {(leader.id, other) for other in cluster.nodes}
        cluster.sleep(200, 500)
    reply, committed = reader.reply(), [b"clean"]
    if reply == NO_REPLY:  # the node has yet to learn that its entry is lost
        cluster.heal()  # which lets it submit the script again
        reply = reader.reply()
        committed.append(cluster.call("GET value"))
    is_refused = isinstance(reply, ReplyError) or reply == CLOSED
    is_committed = reply in [[value] * items for value in committed]
    expect(is_refused or is_committed, f"SORT returns {str(reply)[:30]}")


def _expect_refusal(cluster: GrayCluster, node: GrayNode, directory: str) -> None:
    for _ in range(2):
        node.may_exit, node.exit_message = True, ""
        node.boot()
        cluster.wait(lambda: node.exit_message, EXIT_MS, f"a node runs on {directory}")
        node.may_exit = False
        cluster.sleep(10, 300)


def wrong_directory(cluster: GrayCluster) -> None:
    """A node starts with another cluster's addresses, and on an older copy of its directory."""
    node = cluster.pick(cluster.others())
    backup = copy.deepcopy(node.disk.after_kill())
    for partition in range(cluster.partitions):
        cluster.call(f"SET {cluster.new_key(partition)} value", partition)
    cluster.sleep(REPORTED_MS, 2 * REPORTED_MS)
    node.crash(power_loss=cluster.world.happens(500))

    node.config.set("cluster-peers", "staging-1:7001 staging-2:7002", "simulation")
    _expect_refusal(cluster, node, "another cluster's directory")
    node.config.set("cluster-peers", addresses_of(cluster.size), "simulation")

    # The invariants go on counting the current directory, and excuse the copy's forgotten votes.
    current = node.disk
    node.given_up.append(current.durable_image())
    partitions = cluster.invariants.partitions.values()
    votes = [each.votes.pop(node.number, (0, 0)) for each in partitions]
    node.disk = backup
    _expect_refusal(cluster, node, "an older copy of its directory")
    node.disk = current
    node.given_up.clear()
    for each, vote in zip(partitions, votes, strict=True):
        each.votes[node.number] = vote


def unsynced_tail(cluster: GrayCluster) -> None:
    """A follower with appendfsync everysec loses entries that it acknowledged, and catches up."""
    follower, other = cluster.others(cluster.leader())
    cluster.invariants.syncs_before_ack = False
    follower.config.set("appendfsync", "everysec", "simulation")
    follower.log_writer.wait_for_sync = False  # until its restart
    cluster.sleep(100, 500)
    cluster.stop_workload()  # so that the leader has nothing new to send
    cluster.sleep(cluster.workload.lifetime_ms_max)  # not even an expiry
    cluster.call(f"SET {cluster.new_key()} value")
    cluster.sleep(50, REPORTED_MS)
    follower.crash(power_loss=False)
    follower.disk = follower.disk.durable_image()
    cluster.sleep(10, 500)
    cluster.heal()
    other.crash(power_loss=False)
    cluster.call(f"SET {cluster.new_key()} value", limit_ms=3000)
    cluster.invariants.syncs_before_ack = True
