"""Compares the failures that two topologies survive, once their planned moves have finished."""

from collections.abc import Collection

from respkv.replication.cluster.health import Health, HealthReport
from respkv.replication.cluster.topology import METADATA, Topology


def tolerance_warnings(before: Topology, after: Topology, down: Collection[int]) -> list[str]:
    """Return a sentence for each way in which a change lowers fault tolerance.

    `down` has the numbers of the members that have failed.
    """
    warnings = []
    cases = [((), " with all nodes up"), (down, " until the failed nodes recover")]
    for failed, when in cases if down else [((), "")]:
        old, new = _failures_tolerated(before, failed), _failures_tolerated(after, failed)
        if new < old:
            warnings.append(
                f"this change lowers the number of node failures that the cluster tolerates{when} "
                f"from {old} to {new}"
            )
    if min(map(len, _replicas(after))) == 1 < min(map(len, _replicas(before))):
        warnings.append("this change leaves a single copy of the data, which one disk can lose")
    zones = [zone for zone in after.critical_zones() if zone not in before.critical_zones()]
    if zones:
        warnings.append(
            "after this change the cluster does not survive the loss of host or zone "
            + " or ".join(zones)
        )
    return warnings


def _replicas(topology: Topology) -> list[list[int]]:
    return [each.target() for number, each in topology.placements.items() if number != METADATA]


def _failures_tolerated(topology: Topology, down: Collection[int]) -> int:
    up = topology.members.keys() - down
    return Health(dict.fromkeys(up, HealthReport())).failures_tolerated(_replicas(topology))
