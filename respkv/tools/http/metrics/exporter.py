"""The `redis_*` metrics, with the names, labels and types that redis_exporter gives them."""

import time
from typing import Any, Final

from respkv.replication.cluster.info_parser import parse_info_value
from respkv.tools.http.metrics.page import Page


def _same(names: str) -> dict[str, str]:
    return {name: name for name in names.split()}


# Field of INFO or CLUSTER INFO -> redis_exporter's metric name, without the "redis_" prefix.
GAUGES: Final = _same("""
    active_defrag_running aof_buffer_length aof_delayed_fsync aof_enabled aof_last_bgrewrite_status
    aof_last_write_status aof_pending_bio_fsync aof_pending_rewrite aof_rewrite_in_progress
    aof_rewrite_scheduled async_loading blocked_clients clients_in_timeout_table
    cluster_connections cluster_current_epoch cluster_enabled cluster_initial_partitions
    cluster_known_nodes cluster_my_epoch
    cluster_partitions cluster_size cluster_slots_assigned cluster_slots_fail cluster_slots_ok
    cluster_slots_pfail cluster_state configured_hz connected_clients connected_slaves hz
    io_threads_active lazyfree_pending_objects master_repl_offset mem_clients_normal
    mem_clients_slaves mem_fragmentation_bytes mem_fragmentation_ratio module_fork_in_progress
    module_fork_last_cow_size number_of_cached_scripts process_id pubsub_channels pubsub_patterns
    pubsubshard_channels rdb_bgsave_in_progress rdb_changes_since_last_save rdb_last_bgsave_status
    repl_backlog_first_byte_offset second_repl_offset slave_expires_tracked_keys slave_priority
    tracking_clients tracking_total_items tracking_total_keys tracking_total_prefixes
    uptime_in_seconds
""") | {
    "active_defrag_hits": "defrag_hits",
    "active_defrag_key_hits": "defrag_key_hits",
    "active_defrag_key_misses": "defrag_key_misses",
    "active_defrag_misses": "defrag_misses",
    "aof_base_size": "aof_base_size_bytes",
    "aof_current_rewrite_time_sec": "aof_current_rewrite_duration_sec",
    "aof_current_size": "aof_current_size_bytes",
    "aof_last_cow_size": "aof_last_cow_size_bytes",
    "aof_last_rewrite_time_sec": "aof_last_rewrite_duration_sec",
    "client_recent_max_input_buffer": "client_recent_max_input_buffer_bytes",
    "client_recent_max_output_buffer": "client_recent_max_output_buffer_bytes",
    "cluster_stats_messages_received": "cluster_messages_received_total",
    "cluster_stats_messages_sent": "cluster_messages_sent_total",
    "expired_stale_perc": "expired_stale_percentage",
    "loading": "loading_dump_file",
    "maxclients": "max_clients",
    "maxmemory": "memory_max_bytes",
    "mem_not_counted_for_evict": "mem_not_counted_for_eviction_bytes",
    "migrate_cached_sockets": "migrate_cached_sockets_total",
    "rdb_current_bgsave_time_sec": "rdb_current_bgsave_duration_sec",
    "rdb_last_bgsave_time_sec": "rdb_last_bgsave_duration_sec",
    "rdb_last_cow_size": "rdb_last_cow_size_bytes",
    "rdb_last_save_time": "rdb_last_save_timestamp_seconds",
    "rdb_saves": "rdb_saves_total",
    "repl_backlog_active": "repl_backlog_is_active",
    "repl_backlog_histlen": "repl_backlog_history_bytes",
    "repl_backlog_size": "replication_backlog_bytes",
    "sync_full": "replica_resyncs_full",
    "sync_partial_err": "replica_partial_resync_denied",
    "sync_partial_ok": "replica_partial_resync_accepted",
    "total_system_memory": "total_system_memory_bytes",
    "used_memory": "memory_used_bytes",
    "used_memory_dataset": "memory_used_dataset_bytes",
    "used_memory_lua": "memory_used_lua_bytes",
    "used_memory_overhead": "memory_used_overhead_bytes",
    "used_memory_peak": "memory_used_peak_bytes",
    "used_memory_rss": "memory_used_rss_bytes",
    "used_memory_scripts": "memory_used_scripts_bytes",
    "used_memory_scripts_eval": "memory_used_scripts_eval_bytes",
    "used_memory_startup": "memory_used_startup_bytes",
    "used_memory_vm_eval": "memory_used_vm_eval_bytes",
}
COUNTERS: Final = _same("""
    dump_payload_sanitizations io_threaded_reads_processed io_threaded_writes_processed
    total_error_replies total_reads_processed total_writes_processed unexpected_error_replies
""") | {
    "evicted_clients": "evicted_clients_total",
    "evicted_keys": "evicted_keys_total",
    "expired_keys": "expired_keys_total",
    "keyspace_hits": "keyspace_hits_total",
    "keyspace_misses": "keyspace_misses_total",
    "rejected_connections": "rejected_connections_total",
    "total_commands_processed": "commands_processed_total",
    "total_connections_received": "connections_received_total",
    "total_net_input_bytes": "net_input_bytes_total",
    "total_net_output_bytes": "net_output_bytes_total",
    "used_cpu_sys": "cpu_sys_seconds_total",
    "used_cpu_sys_children": "cpu_sys_children_seconds_total",
    "used_cpu_sys_main_thread": "cpu_sys_main_thread_seconds_total",
    "used_cpu_user": "cpu_user_seconds_total",
    "used_cpu_user_children": "cpu_user_children_seconds_total",
    "used_cpu_user_main_thread": "cpu_user_main_thread_seconds_total",
}
EMPTY_MAX: Final = 256  # databases that are listed even without keys
STATES: Final = {"ok": "1", "err": "0", "fail": "0"}


def add_info(page: Page, fields: dict[str, str], config: dict[str, str]) -> None:
    """Add the metrics that redis_exporter derives from INFO, and from CONFIG GET if permitted."""
    for kind, names in (("gauge", GAUGES), ("counter", COUNTERS)):
        for field, name in names.items():
            if field in fields:
                value = STATES.get(fields[field], fields[field])
                page.add(kind, f"redis_{name}", value, f"INFO field {field}")
    started = int(time.time()) - int(fields["uptime_in_seconds"])
    page.add("gauge", "redis_start_time_seconds", started, "Server start time (Unix seconds)")
    about = (
        "role redis_version redis_build_id redis_mode os maxmemory_policy tcp_port run_id "
        "process_id master_replid"
    )
    labels = {name: fields.get(name, "") for name in about.split()}
    page.add("gauge", "redis_instance_info", 1, "Server information", **labels)
    if "master_host" in fields:
        _add_master(page, fields)
    if "latest_fork_usec" in fields:
        seconds = int(fields["latest_fork_usec"]) / 1e6
        page.add("gauge", "redis_latest_fork_seconds", seconds, "Duration of the latest fork")
    for name in ("maxclients", "maxmemory", "io-threads"):
        if setting := fields.get(name) or config.get(name):
            page.add("gauge", f"redis_config_{name.replace('-', '_')}", setting, f"Option {name}")
    databases = 1 if fields.get("cluster_enabled") == "1" else int(config.get("databases", 1))
    empty = {f"db{number}": "keys=0,expires=0" for number in range(min(databases, EMPTY_MAX))}
    for field, text in (empty | fields).items():
        if field.startswith("cmdstat_"):
            _add_command(page, field.removeprefix("cmdstat_"), parse_info_value(text))
        elif field.startswith("latency_percentiles_usec_"):
            name = field.removeprefix("latency_percentiles_usec_")
            calls = parse_info_value(fields.get(f"cmdstat_{name}", "calls=0,usec=0"))
            _add_latency(page, name, parse_info_value(text), calls)
        elif field.startswith("errorstat_"):
            name = field.removeprefix("errorstat_")
            count = parse_info_value(text)["count"]
            page.add("counter", "redis_errors_total", count, "Error replies by code", err=name)
        elif field.startswith("db") and field[2:].isdigit():
            parts = parse_info_value(text)
            page.add("gauge", "redis_db_keys", parts["keys"], "Keys", db=field)
            page.add(
                "gauge", "redis_db_keys_expiring", parts["expires"], "Keys with a TTL", db=field
            )
            if "avg_ttl" in parts:
                seconds = int(parts["avg_ttl"]) / 1000
                page.add("gauge", "redis_db_avg_ttl_seconds", seconds, "Mean TTL", db=field)
            if "subexpiry" in parts:  # redis_exporter takes it for a field of KeyDB
                about = "Hashes with a field that has a TTL"
                page.add("gauge", "redis_db_keys_cached", parts["subexpiry"], about, db=field)
        elif field.startswith("slave") and field[5:].isdigit():
            parts = parse_info_value(text)
            peer = {f"slave_{name}": parts[name] for name in ("ip", "port", "state")}
            behind = "Follower lag in seconds"
            page.add("gauge", "redis_connected_slave_lag_seconds", parts["lag"], behind, **peer)
            holds = "Log entries replicated to a follower"
            page.add("gauge", "redis_connected_slave_offset_bytes", parts["offset"], holds, **peer)


def add_slowlog(page: Page, length: int, latest: list[Any]) -> None:
    """Add the replies to SLOWLOG LEN and SLOWLOG GET 1."""
    number, _, microseconds, *_ = latest[0] if latest else (0, 0, 0)
    for name, value, help_text in (
        ("slowlog_length", length, "Commands in the slow log"),
        ("slowlog_last_id", number, "ID of the latest slow log entry"),
        ("last_slow_execution_duration_seconds", microseconds / 1e6, "Its duration"),
    ):
        page.add("gauge", f"redis_{name}", value, help_text)


def add_spikes(page: Page, latest: list[Any]) -> None:
    """Add the reply to LATENCY LATEST."""
    for event, seconds, duration_ms, *_ in latest:
        for name, value, help_text in (
            ("last", seconds, "Time of the latest latency spike (Unix seconds)"),
            ("duration_seconds", duration_ms / 1000, "Duration of the latest latency spike"),
        ):
            series = f"redis_latency_spike_{name}"
            page.add("gauge", series, value, help_text, event_name=event.decode())


def _add_master(page: Page, fields: dict[str, str]) -> None:
    """Add what a node that reports itself as a replica says about its master."""
    master = {name: fields[name] for name in ("master_host", "master_port")}
    is_up = fields["master_link_status"] == "up"
    page.add("gauge", "redis_master_link_up", int(is_up), "Whether the link is up", **master)
    for field in ("master_last_io_seconds_ago", "master_sync_in_progress", "slave_repl_offset"):
        if field in fields:
            page.add("gauge", f"redis_{field}", fields[field], f"INFO field {field}", **master)
    read_only = fields.get("slave_read_only", "")
    page.add("gauge", "redis_slave_info", 1, "Replica information", **master, read_only=read_only)


def _add_latency(page: Page, name: str, percentiles: dict[str, str], calls: dict[str, str]) -> None:
    series = "redis_latency_percentiles_usec"
    quantiles = {f"{float(name[1:]):g}": value for name, value in percentiles.items()}
    for quantile, value in quantiles.items():
        page.add("summary", series, value, "Latency by command", cmd=name, quantile=quantile)
    if quantiles:
        page.add_totals(series, calls["usec"], calls["calls"], cmd=name)


def _add_command(page: Page, name: str, parts: dict[str, str]) -> None:
    for series, value, help_text in (
        ("total", parts["calls"], "Calls"),
        ("duration_seconds_total", int(parts["usec"]) / 1e6, "Time spent in calls"),
        ("rejected_calls_total", parts["rejected_calls"], "Calls refused before they ran"),
        ("failed_calls_total", parts["failed_calls"], "Calls that returned an error"),
    ):
        page.add("counter", f"redis_commands_{series}", value, help_text, cmd=name)
