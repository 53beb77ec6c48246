"""Status reports for operators: members, replica moves and node replacements.

The keys of the reports are JSON fields that the CLI and the HTTP API read.
"""

from typing import Any

from respkv.replication.cluster.health import GOOD
from respkv.replication.cluster.join import has_address_of, is_quorum_lost
from respkv.replication.cluster.placement.partition import PartitionPlacement
from respkv.replication.cluster.planner import NodeReport, missing_quorum
from respkv.replication.cluster.redirect import ClientEndpoint, address_of
from respkv.replication.cluster.takeover import outcomes_by_zone
from respkv.replication.cluster.topology import METADATA, Topology
from respkv.server.member.coordination.coordinator import ClusterCoordinator
from respkv.server.member.membership.rebalancer import replica_condition


def members_status(cluster: ClusterCoordinator, client_endpoint: ClientEndpoint) -> dict[str, Any]:
    """Return the members, the nodes waiting to join, and the progress of moves this node leads.

    `bytes` is the memory used by each partition that this node leads. `wiped` lists the
    unreachable members at whose address a node without their data is waiting to join, and
    `quorum_lost` is whether a partition or the metadata group has no majority without them.
    `lacks_space` names this node for each partition whose snapshot does not fit on its disk.
    """
    topology, view, health = cluster.topology, cluster.view, cluster.view.health()
    up = health.up()
    placements = [topology.placements[partition] for partition in range(topology.partitions)]
    members = []
    for number, each in topology.members.items():
        address = address_of(view.nodes[number], client_endpoint)
        members.append(
            {
                "id": each.member.node_id,
                "address": f"{address.host}:{address.port}",
                "zone": each.member.zone,
                "duty": each.state,
                "up": number == view.own_number or view.nodes[number].up,
                "condition": health.of(number).name,
                "abilities": health.of(number).ability_names(),
                "copies": sum([number in placement.voters for placement in placements]),
                "coming": sum(
                    [
                        number in placement.wanted and number not in placement.voters
                        for placement in placements
                    ]
                ),
                "decides": number in topology.placements[METADATA].voters,
            }
        )
    joining = [
        member
        for member in cluster.member.joining_nodes()
        if not topology.number_of(member.node_id) and member.node_id not in topology.removed
    ]
    waiting = [{"id": member.node_id, "address": member.address} for member in joining]
    wiped = {
        number: each.member.node_id
        for number, each in topology.members.items()
        if number != view.own_number
        and not view.nodes[number].up
        and any([has_address_of(member, each.member) for member in joining])
    }
    return {
        "version": topology.version,
        "copies": len(topology.members) if topology.on_every_node else topology.replication_factor,
        "members": members,
        "waiting": waiting,
        "connecting": [view.nodes[at].node_id for at in cluster.metadata.planning.connecting()],
        "replaced": {old: new for old, new in topology.removed.items() if new},
        "wiped": list(wiped.values()),
        "quorum_lost": is_quorum_lost(topology, set(wiped)),
        "crowded": topology.count_zone_violations(),
        "critical_zones": topology.critical_zones(),
        "zones": outcomes_by_zone(topology),
        "taking_over": len(topology.successors),
        "without_majority": sum(
            [bool(missing_quorum(topology, [at], up)) for at in range(topology.partitions)]
        ),
        "moving": sum(
            [each.may_move or topology.is_misplaced(at) for at, each in enumerate(placements)]
        ),
        "changing": _changing(topology),
        "rebalance_due": topology.is_rebalance_due,
        "obstacle": cluster.metadata.planning.obstacle(),
        "repairs": [each._asdict() for each in cluster.metadata.planning.statuses().values()],
        "partitions": topology.partitions,
        "replicas": [
            [topology.members[number].member.node_id for number in voters]
            for voters in topology.placement()[0]
        ],
        "split": _split_status(cluster),
        "bytes": {
            partition: replica.used_bytes()
            for partition, replica in cluster.partitions.replicas.items()
            if replica.serving
        },
        "moves": {
            partition: _move_status(cluster, partition, placement)
            for partition, placement in topology.moving().items()
            if _leads(cluster, partition)
        },
        "lacks_space": {
            partition: cluster.member.membership.node_id
            for partition, manager in cluster.partitions.snapshot_managers.items()
            if manager.recovery.lacks_space
        },
    }


def _changing(topology: Topology) -> dict[int, list[str]]:
    """Return the nodes that have yet to enter or leave each unsettled group; "" for a removed one."""
    ids = {number: each.member.node_id for number, each in topology.members.items()}
    active, found = set(topology.active()), {}
    for group, each in topology.placements.items():
        if each.may_move or topology.is_misplaced(group):
            unreleased = [at for at, epoch in each.others.items() if not epoch]
            staying = active.intersection(each.voters, each.target())
            numbers = {*each.voters, *each.wanted, *unreleased} - staying
            found[group] = [ids.get(at, "") for at in sorted(numbers)]
    return found


def _split_status(cluster: ClusterCoordinator) -> dict[str, Any] | None:
    """Return the planned splits, if any. Only the next parent's leader knows keys and obstacle."""
    if not cluster.topology.is_splitting:
        return None
    copied, keys = cluster.member.splits.progress()
    parent = cluster.view.layout.parent_of(cluster.topology.partitions)
    no_quorum = missing_quorum(cluster.topology, [parent, METADATA], cluster.view.health().up())
    return {
        "partitions": cluster.topology.partitions,
        "to": cluster.topology.wanted_partitions,
        "keys": keys,
        "keys_copied": copied,
        "obstacle": cluster.member.splits.obstacle or no_quorum,
    }


def rebalance_plan(cluster: ClusterCoordinator, reports: dict[int, NodeReport]) -> dict[str, Any]:
    """Return the moves that a rebalance would make, and whether it is needed."""
    wanted = cluster.topology.copy()
    wanted.upgrade_placement()
    wanted.rebalance()
    cluster.metadata.plan(wanted, reports)
    plan = wanted.plan()
    return plan | {"needed": bool(plan["moves"]) and cluster.topology.needs_rebalance()}


def _leads(cluster: ClusterCoordinator, partition: int) -> bool:
    replica = cluster.partitions.groups.get(partition)
    return replica is not None and replica.serving


def _move_status(
    cluster: ClusterCoordinator, partition: int, placement: PartitionPlacement
) -> dict[str, Any]:
    """Return the progress of one move; the byte counts are those of snapshots in flight."""
    node_ids = {number: each.member.node_id for number, each in cluster.topology.members.items()}
    sent, size = cluster.partitions.snapshot_managers[partition].sending()
    health, leader = cluster.view.health(), cluster.partitions.groups[partition]
    conditions = {at: replica_condition(health, leader, at) for at in placement.wanted}
    return {
        "to": [node_ids[number] for number in placement.wanted if number not in placement.voters],
        "from": [
            node_ids.get(number, "")
            for number in placement.voters
            if number not in placement.wanted
        ],
        "waits_for": {
            node_ids.get(at, ""): each.name for at, each in conditions.items() if each.rank < GOOD
        },
        "sent_bytes": sent,
        "bytes": size,
    }
