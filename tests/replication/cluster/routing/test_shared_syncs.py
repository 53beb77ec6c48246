"""Partitions share their node's syncs, and none waits for a tick because of another's."""

from respkv.testing.simulation.world import MILLISECOND
from tests.harness.simulated import SimulatedCluster

SCRIPT = "return redis.call('incr', KEYS[1])"


def test_a_queued_script_runs_right_after_the_sync_of_another_partition() -> None:
    with SimulatedCluster("--cluster-partitions", "6") as nodes:
        node = nodes.nodes[0]
        for each in nodes.nodes:
            each.machine.quick_syncs = 0
            each.machine.sync_us = (100, 100) if each is node else (3_000, 3_000)
        key, *others = nodes.keys_led_by(node, 8)
        client, writer = node.raw_client(), node.raw_client()
        for other in others:
            client.send("SET", key, "1")
            nodes.advance(0.001)
            client.send("EVAL", SCRIPT, "1", key)  # waits until SET is applied
            nodes.advance(0.001)
            node.pause()  # so that one turn commits SET and writes the other key
            writer.send("SET", other, "1")
            nodes.advance(0.005)
            node.resume()
            began = nodes.world.now
            assert [*client.replies(2), writer.reply()] == [b"OK", 2, b"OK"]
            assert nodes.world.now - began < 20 * MILLISECOND
            nodes.advance(0.005)
