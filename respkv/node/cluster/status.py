"""What operators are told of a cluster's members, and of copies on their way."""

from typing import Any

from respkv.cluster.redirect import Entrance, address_of
from respkv.cluster.topology import METADATA, Place, Register
from respkv.node.cluster.coordinator import Cluster
from respkv.replica.replica import Replica


def members_told(cluster: Cluster, entrance: Entrance) -> dict[str, Any]:
    """Return the members, the nodes that wait to join, and how far moves are that this node leads.

    `bytes` are those in memory of each partition that it leads.
    """
    register, view = cluster.register, cluster.view
    places = [place for partition, place in register.places.items() if partition != METADATA]
    members = []
    for number, each in register.members.items():
        address = address_of(view.nodes[number], entrance)
        members.append(
            {
                "id": each.member.node_id,
                "address": f"{address.host}:{address.port}",
                "zone": each.member.zone,
                "duty": each.duty,
                "up": number == view.own_number or view.nodes[number].up,
                "copies": sum([number in place.voters for place in places]),
                "coming": sum(
                    [number in place.wanted and number not in place.voters for place in places]
                ),
                "decides": number in register.places[METADATA].voters,
            }
        )
    waiting = [
        {"id": member.node_id, "address": f"{member.peer_host or member.host}:{member.port}"}
        for member in cluster.newcomers()
        if not register.number_of(member.node_id) and member.node_id not in register.gone
    ]
    return {
        "version": register.version,
        "copies": len(register.members) if register.on_every_node else register.copies,
        "members": members,
        "waiting": waiting,
        "crowded": register.crowded(),
        "without_majority": sum([not _has_majority(cluster, place) for place in places]),
        "moving": sum([place.may_move for place in places]),
        "bytes": {
            partition: replica.keyspace.used_bytes()
            for partition, replica in cluster.partitions.replicas.items()
            if replica.serving
        },
        "moves": {
            partition: _move(cluster, partition, place)
            for partition, place in register.moving().items()
            if _leads(cluster, partition)
        },
    }


def _has_majority(cluster: Cluster, place: Place) -> bool:
    nodes = cluster.view.nodes
    up = [number for number in place.voters if number in nodes and nodes[number].up]
    return len(up) > len(place.voters) // 2


def plan_of(register: Register) -> dict[str, Any]:
    """Return what rebalancing would move."""
    wanted = Register.decode(register.encode())
    wanted.rebalance()
    return wanted.plan()


def _leads(cluster: Cluster, partition: int) -> bool:
    replica = cluster.partitions.groups.get(partition)
    return replica is not None and replica.serving


def _move(cluster: Cluster, partition: int, place: Place) -> dict[str, Any]:
    """Return how far a move is; the bytes are those of the snapshots on their way."""
    node_ids = {number: each.member.node_id for number, each in cluster.register.members.items()}
    sent, size = cluster.partitions.keepers[partition].sending()
    return {
        "to": [node_ids[number] for number in place.wanted if number not in place.voters],
        "from": [node_ids.get(number, "") for number in place.voters if number not in place.wanted],
        "sent_bytes": sent,
        "bytes": size,
    }


def replaced(cluster: Cluster, old_id: str) -> dict[str, Any]:
    """Return how far a replacement is in each partition that this node leads."""
    register = cluster.register
    new_id = register.gone.get(old_id)
    if not new_id:
        return {"new": None, "partitions": 0, "led": {}}
    newest = new_id
    while register.gone.get(newest):
        newest = register.gone[newest]
    new = register.number_of(newest)
    concerned = [
        partition
        for partition, place in register.places.items()
        if new in place.target() and partition != METADATA
    ]
    led = {
        partition: _phase(cluster.partitions.replicas[partition], new, cluster)
        for partition in concerned
        if _leads(cluster, partition)
    }
    return {"new": new_id, "partitions": len(concerned), "led": led}


def _phase(replica: Replica, new: int, cluster: Cluster) -> str:
    raft = replica.raft
    is_whole = all([voter in cluster.register.members for voter in raft.voters])
    if new in raft.voters and is_whole and raft.configuration_is_committed:
        return "done"
    return "learning" if new in raft.learners else "waiting"
