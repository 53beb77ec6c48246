"""The replies of CLUSTER SLOTS, SHARDS, NODES, INFO and LINKS, in Redis' shapes.

Each node is shown once, as a master of the ranges that it leads and without replicas: every node
leads some partitions and follows others, and clients keep only one role per address. CLUSTER SLOTS
also names nodes that should lead nothing, as replicas, so that clients know them when a leader is
lost. With cluster-announce-replicas it names all followers, for clients that can read there.

In replicated mode `master` is the leader, and all other nodes are its replicas: each has all keys.
"""

from respkv.data.keyspace.slots import SLOTS
from respkv.data.wire.reply import Reply
from respkv.replication.cluster.redirect import ClientEndpoint, address_of, endpoint_of
from respkv.replication.cluster.view import ClusterView, NodeInfo
from respkv.server.node.cluster_service import ClusterService, Link


def slots_reply(
    view: ClusterView,
    client_endpoint: ClientEndpoint,
    preferred: str,
    followers: bool = False,
    master: int = 0,
) -> Reply:
    """Return the CLUSTER SLOTS reply: for each range, its first and last slot and its master.

    With `followers`, the followers come after the master, as replicas do in Redis. A node that
    should lead nothing is always listed: a client unaware of it could lose every node it knows.
    """
    rows = {
        number: _slots_node(node, client_endpoint, preferred) for number, node in view.nodes.items()
    }
    if master in rows:
        replicas = [at for at in rows if at != master and view.nodes[at].is_listed_as_replica]
        return [[0, SLOTS - 1, *[rows[at] for at in (master, *replicas)]]]
    return [
        [first, last, *[rows[number] for number in numbers]]
        for first, last, numbers in view.shown_ranges(followers)
    ]


def _slots_node(node: NodeInfo, client_endpoint: ClientEndpoint, preferred: str) -> Reply:
    address = address_of(node, client_endpoint)
    endpoint = endpoint_of(address, preferred)
    metadata: dict[bytes, Reply] = {}  # networking metadata besides the endpoint
    if preferred != "ip":
        metadata[b"ip"] = address.host.encode()
    if preferred != "hostname" and address.hostname:
        metadata[b"hostname"] = address.hostname.encode()
    name = None if preferred == "unknown-endpoint" else endpoint.encode()
    return [name, address.port, node.node_id.encode(), metadata]


def shards_reply(
    cluster: ClusterService, client_endpoint: ClientEndpoint, preferred: str, master: int = 0
) -> Reply:
    """Return the CLUSTER SHARDS reply: one shard per node, with that node as its only member."""
    if master in cluster.view.nodes:
        numbers = sorted(cluster.view.nodes, key=lambda number: number != master)
        nodes = [_shards_node(cluster, number, client_endpoint, preferred) for number in numbers]
        for follower in nodes[1:]:
            follower[b"role"] = b"replica"
        return [{b"slots": [0, SLOTS - 1], b"nodes": nodes}]
    return [
        {
            b"slots": [slot for slots in cluster.view.ranges_of(number) for slot in slots],
            b"nodes": [_shards_node(cluster, number, client_endpoint, preferred)],
        }
        for number in sorted(cluster.view.nodes)
    ]


def _shards_node(
    cluster: ClusterService, number: int, client_endpoint: ClientEndpoint, preferred: str
) -> Reply:
    node = cluster.view.nodes[number]
    address = address_of(node, client_endpoint)
    fields: dict[bytes, Reply] = {b"id": node.node_id.encode()}
    if address.port != node.tls_port:
        fields[b"port"] = address.port
    elif node.port != node.tls_port:
        fields[b"port"] = node.port
    if node.tls_port and not client_endpoint.listener:
        fields[b"tls-port"] = node.tls_port
    fields[b"ip"] = address.host.encode()
    fields[b"endpoint"] = endpoint_of(address, preferred).encode()
    if address.hostname:
        fields[b"hostname"] = address.hostname.encode()
    fields[b"role"] = b"master"
    fields[b"replication-offset"] = cluster.replication_offset(number)
    fields[b"health"] = b"online" if node.up else b"fail"
    return fields


def nodes_text(cluster: ClusterService, client_endpoint: ClientEndpoint, master: int = 0) -> str:
    """Return the CLUSTER NODES reply: one line per node."""
    numbers = sorted(cluster.view.nodes)
    return "".join(
        [_node_line(cluster, number, client_endpoint, master) + "\n" for number in numbers]
    )


def _node_line(
    cluster: ClusterService, number: int, client_endpoint: ClientEndpoint, master: int
) -> str:
    view = cluster.view
    node = view.nodes[number]
    address = address_of(node, client_endpoint)
    follows = master in view.nodes and master != number
    flags = ("myself," if number == view.own_number else "") + ("slave" if follows else "master")
    words = [
        node.node_id,
        f"{address.host}:{address.port}@{node.bus_port}"
        + (f",{address.hostname}" if address.hostname else ""),
        flags if node.up else flags + ",fail",
        view.nodes[master].node_id if follows else "-",
        "0",  # ping-sent
        str(cluster.last_received_ms(number)),
        str(view.epoch_of(number)),
        "connected" if node.up else "disconnected",
    ]
    for first, last in view.ranges_of(number):
        words.append(str(first) if first == last else f"{first}-{last}")
    return " ".join(words)


def info_text(cluster: ClusterService) -> str:
    """Return the counters of CLUSTER INFO."""
    view = cluster.view
    led, down = view.slots_led(), view.slots_down()
    fields = {
        "cluster_state": "ok" if view.is_ok() else "fail",
        "cluster_slots_assigned": led,
        "cluster_slots_ok": led - down,
        "cluster_slots_pfail": 0,
        "cluster_slots_fail": down,
        "cluster_known_nodes": len(view.nodes),
        "cluster_size": view.leading_nodes(),
        "cluster_current_epoch": view.epoch(),
        "cluster_my_epoch": view.epoch_of(view.own_number),
        "cluster_stats_messages_sent": cluster.counters.messages_sent,
        "cluster_stats_messages_received": cluster.counters.messages_received,
        "total_cluster_links_buffer_limit_exceeded": 0,
    }
    return "".join([f"{name}:{value}\r\n" for name, value in fields.items()])


def links_reply(view: ClusterView, links: list[Link]) -> Reply:
    """Return the CLUSTER LINKS reply: one map per link."""
    return [
        {
            b"direction": b"to" if link.to else b"from",
            b"node": view.nodes[link.node].node_id.encode(),
            b"create-time": link.created_ms,
            b"events": b"rw" if link.buffered_bytes else b"r",
            b"send-buffer-allocated": link.buffered_bytes,
            b"send-buffer-used": link.buffered_bytes,
        }
        for link in links
        if link.node in view.nodes
    ]
