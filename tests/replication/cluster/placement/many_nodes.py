"""Counts entries and messages per write, balance and idle traffic in large simulated clusters.

python -m tests many-nodes [NODES ...]

Each node gets 16 SETs at a time, on average. A frame has one turn's messages for one peer. The
counts say nothing about CPU time, and omit the keep-alives of real links.
"""

import argparse
import random
from collections import Counter

from respkv.data.keyspace.slots import slot_of
from respkv.replication.consensus.messages import APPEND, APPEND_REPLY, Message
from respkv.testing.simulation.machine import Machine
from tests.harness.simulated import SimulatedCluster

WRITES_PER_NODE = 16
BURSTS = 4
IDLE_SECONDS = 2


def count_traffic(machine: Machine, sent: Counter[str]) -> None:
    carry, announce = machine.carry, machine.send_announcement

    def counting_carry(number, messages):
        sent.update(frames=1, messages=len(messages))
        appends = sum(
            isinstance(each, Message) and each.kind in (APPEND, APPEND_REPLY)
            for _, each in messages
        )
        sent.update({"appends and replies": appends, "frames with those": int(appends > 0)})
        carry(number, messages)

    def counting_announce(number, announcement):
        sent.update({"announcements": 1, "announced bytes": len(announcement)})
        announce(number, announcement)

    machine.carry, machine.send_announcement = counting_carry, counting_announce


def balance(cluster: SimulatedCluster) -> dict[str, str]:
    machines = [node.machine for node in cluster.nodes]
    pairs = {
        frozenset((machine.number, voter))
        for machine in machines
        for replica in machine.led
        for voter in replica.raft.voters
        if voter != machine.number
    }
    counts = {
        "partitions led": [len(machine.led) for machine in machines],
        "replicas": [len(machine.partitions) for machine in machines],
        "replication peers": [sum(each.number in pair for pair in pairs) for each in machines],
    }
    return {f"{name} per node": f"{min(each)} to {max(each)}" for name, each in counts.items()}


def entries(cluster: SimulatedCluster) -> int:
    return sum(each.raft.log.last_index for node in cluster.nodes for each in node.machine.led)


def write(cluster: SimulatedCluster) -> int:
    """Set random keys, each on a connection of its own; return how many."""
    rng, by_port = random.Random(1), {node.port: node for node in cluster.nodes}
    ranges = cluster.nodes[0].led_slots()
    leaders = [by_port[port] for first, last, port in ranges for _ in range(first, last + 1)]
    for _ in range(BURSTS):
        keys = [rng.randbytes(8) for _ in range(WRITES_PER_NODE * len(by_port))]
        clients = [leaders[slot_of(key)].raw_client() for key in keys]
        for client, key in zip(clients, keys, strict=True):
            client.send("SET", key, "x" * 64)
        for client in clients:
            assert client.reply() == b"OK"
            client.close()
    return BURSTS * len(keys)


def measure(count: int) -> dict[str, str]:
    sent: Counter[str] = Counter()
    with SimulatedCluster(count=count) as cluster:
        cluster.advance(IDLE_SECONDS)
        figures = balance(cluster)
        for node in cluster.nodes:
            count_traffic(node.machine, sent)
        cluster.advance(IDLE_SECONDS)
        for name in ("messages", "frames", "announcements", "announced bytes"):
            figures[f"idle {name} per node and second"] = f"{sent[name] / count / IDLE_SECONDS:.0f}"
        sent.clear()
        before, writes = entries(cluster), write(cluster)
        sent["entries"] = entries(cluster) - before
        for name in ("entries", "appends and replies", "frames with those"):
            figures[f"{name} per write"] = f"{sent[name] / writes:.2f}"
        announcement = cluster.nodes[0].machine.member.network.announcement
        figures["bytes to each peer when the topology changes"] = str(len(announcement))
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", type=int, nargs="*", default=[3, 9, 27, 100])
    for count in parser.parse_args().nodes:
        print(f"{count} nodes")
        for name, value in measure(count).items():
            print(f"  {name:46}{value:>8}", flush=True)
