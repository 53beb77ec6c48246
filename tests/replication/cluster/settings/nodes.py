"""What the tests of shared options do to simulated nodes."""

from typing import Any

from respkv.replication.cluster.replacements import joined_node_number
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

KINDS = [SimulatedCluster, SimulatedReplicatedCluster]


def call(node: SimulatedNode, line: str, password: str = "") -> Any:
    """Return the reply to a command on a new connection; an error as its text."""
    reply = node.pipeline(*[f"AUTH {password}"] * bool(password), line)[-1]
    return str(reply) if isinstance(reply, Exception) else reply


def values(cluster: SimulatedCluster, name: str, password: str = "") -> list[str]:
    """Return what CONFIG GET shows on each running node."""
    return [call(node, f"CONFIG GET {name}", password)[1].decode() for node in cluster.running()]


def restart(*nodes: SimulatedNode, **options: str | None) -> None:
    """Kill the nodes and start them with these options changed; None removes one."""
    for node in nodes:
        node.kill()
        changed = node.machine.options | {name.replace("_", "-"): v for name, v in options.items()}
        node.machine.options = {name: text for name, text in changed.items() if text is not None}
    for node in nodes:
        node.launch()
    wait_until(lambda: all(each.machine.booted and not each.machine.node.loading for each in nodes))


def replace(cluster: SimulatedCluster, node: SimulatedNode, password: str = "") -> None:
    """Replace a node by a new one with an empty disk and the same options."""
    member = next(each for each in cluster.nodes if each is not node)
    old_id = node.machine.discovery.membership.node_id
    node.kill()
    node.machine.disk = FaultyDisk(node.machine.rng)
    node.launch()
    node.machine.node.users.load_at_startup({})  # as a real process does
    new_id = node.machine.discovery.membership.node_id
    node.machine._others.machine_of[joined_node_number(new_id)] = node.machine.id
    wait_until(
        lambda: not isinstance(call(member, f"RESPKV.REPLACE {old_id} {new_id}", password), str)
    )
    wait_until(lambda: node.machine.booted)
