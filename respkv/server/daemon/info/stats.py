"""INFO stats."""

from typing import Final

from respkv.data.acl import denial
from respkv.replication.replica.execution import call
from respkv.server.daemon.info.keyspace import stale_percent
from respkv.server.daemon.info.text import fixed
from respkv.server.node.acl.acl_log import CERTIFICATE, PASSWORD
from respkv.server.node.node import Node
from respkv.server.node.stats.samples import Totals
from respkv.server.pubsub.broker import CHANNEL, PATTERN, SHARD

# Counters of things that respkv never does.
_ALWAYS_ZERO: Final = dict.fromkeys(
    """
    sync_partial_ok sync_partial_err migrate_cached_sockets slave_expires_tracked_keys
    active_defrag_hits active_defrag_misses active_defrag_key_hits active_defrag_key_misses
    total_active_defrag_time current_active_defrag_time io_threaded_reads_processed
    io_threaded_writes_processed reply_buffer_shrinks reply_buffer_expands
""".split(),
    0,
)


def take_sample(node: Node) -> None:
    """Sample the counters behind the instantaneous fields. Called once a tick."""
    memory = node.memory
    is_over_limit = memory.limit_bytes > 0 and memory.used_bytes() > memory.limit_bytes
    samples, now_ms = node.stats.samples, node.runtime.monotonic_ms()
    samples.add(now_ms, _totals(node), is_over_limit)
    if now_ms >= samples.recent.due_ms:
        samples.recent.add(now_ms, _harm(node))


def _harm(node: Node) -> dict[str, int]:
    """Return the counters of what hurts clients although the node is healthy."""
    stats = node.stats
    return {
        **stats.refusals,
        "rejected_connections": stats.connections_rejected,
        "closed_clients": stats.input_limit_closes
        + stats.output_limit_closes
        + stats.evicted_clients,
        "evicted_keys": node.memory.victims_logged,
    }


def _totals(node: Node) -> Totals:
    peers = None if node.cluster is None else node.cluster.counters
    received, sent = (0, 0) if peers is None else (peers.bytes_received, peers.bytes_sent)
    commands = node.command_stats.total_calls
    return Totals(commands, node.stats.input_bytes, node.stats.output_bytes, received, sent)


def _joined(counts: dict[str, int]) -> str:
    return ",".join([f"{name}={count}" for name, count in counts.items()])


def stats_fields(node: Node) -> dict[str, object]:
    """Return the stats section."""
    replicas = node.replicas()
    keyspaces = [replica.keyspace for replica in replicas]
    tracking, samples, denials = node.tracking, node.stats.samples, node.users.log.denials
    totals, rates = _totals(node), samples.rates()
    spent, recent = node.command_stats.spent, samples.recent.growth(_harm(node))
    feeds = [keyspace.feed.stream for keyspace in keyspaces if keyspace.has_feed]
    deliveries = [replica.committed_deliveries for replica in replicas]
    expired_fields = sum(keyspace.local.stats.expired_fields for keyspace in keyspaces)
    return {
        "total_connections_received": node.stats.connections_received,
        "total_commands_processed": totals.commands,
        "instantaneous_ops_per_sec": rates.commands,
        "total_net_input_bytes": node.stats.input_bytes,
        "total_net_output_bytes": node.stats.output_bytes,
        "total_net_repl_input_bytes": totals.peer_input_bytes,
        "total_net_repl_output_bytes": totals.peer_output_bytes,
        "instantaneous_input_kbps": fixed(rates.input_bytes / 1024, 2),
        "instantaneous_output_kbps": fixed(rates.output_bytes / 1024, 2),
        "instantaneous_input_repl_kbps": fixed(rates.peer_input_bytes / 1024, 2),
        "instantaneous_output_repl_kbps": fixed(rates.peer_output_bytes / 1024, 2),
        "rejected_connections": node.stats.connections_rejected,
        "sync_full": sum(manager.transfers for manager in node.snapshot_managers()),
        "expired_keys": sum(keyspace.local.stats.expired for keyspace in keyspaces),
        "expired_fields": expired_fields,  # Valkey's name
        "expired_subkeys": expired_fields,  # Redis' name
        "expired_stale_perc": fixed(stale_percent(node), 2),
        "expire_cycle_cpu_milliseconds": int(
            1000
            * sum(
                [
                    spent[name].seconds
                    for name in ("respkv.sweep", "respkv.expire")
                    if name in spent
                ],
                0.0,
            )
        ),
        "evicted_keys": sum(keyspace.local.stats.evicted for keyspace in keyspaces),
        "once_clients": sum(len(keyspace.requests.records) for keyspace in keyspaces),
        "once_bytes": sum(keyspace.requests.size for keyspace in keyspaces),
        "once_repeats": sum(keyspace.requests.repeats for keyspace in keyspaces),
        "redelivery_unconfirmed": sum(each.unconfirmed for each in deliveries),
        "redelivery_returned": sum(each.returned for each in deliveries),
        "redelivery_dropped": sum(each.dropped for each in deliveries),
        "feed_enabled": int(bool(feeds)),
        "feed_events": sum(stream.length for stream in feeds),
        "feed_bytes": sum(stream.memory_bytes() for stream in feeds),
        "evicted_clients": node.stats.evicted_clients,
        "evicted_scripts": node.scripts.evicted,
        "total_eviction_exceeded_time": samples.over_limit_total_ms,
        "current_eviction_exceeded_time": samples.over_limit_ms,
        "keyspace_hits": sum(keyspace.local.stats.hits for keyspace in keyspaces),
        "keyspace_misses": sum(keyspace.local.stats.misses for keyspace in keyspaces),
        "pubsub_channels": len(node.pubsub.subscribers[CHANNEL]),
        "pubsub_patterns": len(node.pubsub.subscribers[PATTERN]),
        "pubsubshard_channels": len(node.pubsub.subscribers[SHARD]),
        "latest_fork_usec": node.checkpoints.process_start_us,
        "total_forks": node.checkpoints.processes_started,
        "tracking_total_keys": len(tracking.readers),
        "tracking_total_items": tracking.items,
        "tracking_total_prefixes": len(tracking.prefixes),
        "total_error_replies": node.stats.error_replies,
        "unexpected_error_replies": call.internal_errors,
        "dump_payload_sanitizations": spent["restore"].calls if "restore" in spent else 0,
        "total_reads_processed": node.stats.socket_reads,
        "total_writes_processed": node.stats.socket_writes,
        "client_query_buffer_limit_disconnections": node.stats.input_limit_closes,
        "client_output_buffer_limit_disconnections": node.stats.output_limit_closes,
        "acl_access_denied_auth": denials.get(PASSWORD, 0),
        "acl_access_denied_cmd": denials.get(denial.COMMAND, 0),
        "acl_access_denied_key": denials.get(denial.KEY, 0),
        "acl_access_denied_channel": denials.get(denial.CHANNEL, 0),
        "acl_access_denied_tls_cert": denials.get(CERTIFICATE, 0),
        **_ALWAYS_ZERO,
        "respkv_recent": _joined(recent),
        "respkv_refusals": _joined(node.stats.refusals),
        "respkv_unknown_outcomes": node.stats.unknown_outcomes,
        "respkv_internal_errors": call.internal_errors,
        "respkv_pending_bytes": sum(replica.pending_bytes for replica in replicas),
    }
