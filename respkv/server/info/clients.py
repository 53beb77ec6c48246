"""INFO clients."""

from respkv.node.node import Node
from respkv.server.diagnosis.connections import slow_subscribers


def clients_fields(node: Node) -> dict[str, object]:
    """Return the clients section."""
    cluster, clients = node.cluster, node.clients.values()
    blocked = [client.blocked for client in clients if client.blocked is not None]
    watched = [keys for client in clients if (keys := client.watched_keys())]
    replicas = node.reported_replicas()
    paused_ms, pauses_all = node.pause.remaining()
    return {
        "connected_clients": len(clients),
        "cluster_connections": len(cluster.links()) if cluster is not None else 0,
        "maxclients": node.config["maxclients"],
        "client_recent_max_input_buffer": node.stats.samples.input_buffer.peak(),
        "client_recent_max_output_buffer": node.stats.samples.output_buffer.peak(),
        "blocked_clients": len(node.replication_waits) + len(node.pause) + len(blocked),
        "tracking_clients": node.tracking.tracking_clients,
        "pubsub_clients": sum([client.subscriptions is not None for client in clients]),
        "watching_clients": len(watched),
        "clients_in_timeout_table": sum([call.timeout_ms > 0 for call in blocked]),
        "total_watched_keys": len(set().union(*watched)),
        "total_blocking_keys": sum([each.count_blocking_keys(False) for each in replicas]),
        "total_blocking_keys_on_nokey": sum([each.count_blocking_keys(True) for each in replicas]),
        "paused_reason": "client_pause" if paused_ms else "none",
        "paused_actions": ("all" if pauses_all else "write") if paused_ms else "none",
        "paused_timeout_milliseconds": paused_ms,
        "respkv_slow_subscribers": len(slow_subscribers(node)),
    }
