"""INFO clients."""

from respkv.replication.replica.core.deferred_calls import is_standalone
from respkv.server.daemon.diagnosis.connections import slow_subscribers
from respkv.server.node.node import Node


def clients_fields(node: Node) -> dict[str, object]:
    """Return the clients section."""
    totals = node.current_client_totals()
    blocking_keys, bound_keys = _blocking_keys(node)
    paused_ms, pauses_all = node.pause.remaining()
    return {
        "connected_clients": len(node.clients),
        "cluster_connections": len(node.mode.links()),
        "maxclients": node.config["maxclients"],
        "client_recent_max_input_buffer": node.stats.samples.input_buffer.peak(),
        "client_recent_max_output_buffer": node.stats.samples.output_buffer.peak(),
        "blocked_clients": len(node.replication_waits) + len(node.pause) + len(totals.blocked),
        "tracking_clients": node.tracking.tracking_clients,
        "pubsub_clients": len(totals.subscribers),
        "watching_clients": len(totals.watching),
        "clients_in_timeout_table": totals.blocked_with_timeout,
        "total_watched_keys": len(totals.watched_keys.by_key),
        "total_blocking_keys": blocking_keys,
        "total_blocking_keys_on_nokey": bound_keys,
        "paused_reason": "client_pause" if paused_ms else "none",
        "paused_actions": ("all" if pauses_all else "write") if paused_ms else "none",
        "paused_timeout_milliseconds": paused_ms,
        "respkv_slow_subscribers": len(slow_subscribers(node)),
    }


def _blocking_keys(node: Node) -> tuple[int, int]:
    """Return the number of keys that calls are blocked on, and of those of XREADGROUP."""
    keys = bound = 0
    for replica in node.reported_replicas():
        if is_standalone(replica):  # its keyspace lacks the deferred calls and timeouts
            totals = node.client_totals
            return len(totals.blocking_keys.by_key), len(totals.bound_keys.by_key)
        keys += len(replica.keyspace.blocked.by_key)
        bound += len(replica.keyspace.blocked.bound_by_key)
    return keys, bound
