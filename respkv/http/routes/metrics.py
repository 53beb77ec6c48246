"""`GET /metrics`: Prometheus metrics of this HTTP server's own node.

Series use redis_exporter's names, so that its dashboards and alerts work unchanged. Metrics
specific to respkv are named `respkv_*`.
"""

import time
from typing import Final

from fastapi import APIRouter, Request
from fastapi.responses import PlainTextResponse

from respkv.cluster.info_parser import parse_info, parse_info_value, parse_partitions
from respkv.http.backend.client import Nodes
from respkv.http.routes.common import nodes_of

router = APIRouter(tags=["monitoring"])

REPLY_TIMEOUT_SECONDS: Final = 5.0  # below Prometheus' default scrape timeout
CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"

# Field of INFO or CLUSTER INFO -> redis_exporter's metric name, without the "redis_" prefix.
GAUGES: Final = {
    "uptime_in_seconds": "uptime_in_seconds",
    "process_id": "process_id",
    "hz": "hz",
    "configured_hz": "configured_hz",
    "connected_clients": "connected_clients",
    "blocked_clients": "blocked_clients",
    "maxclients": "max_clients",
    "tracking_clients": "tracking_clients",
    "clients_in_timeout_table": "clients_in_timeout_table",
    "used_memory": "memory_used_bytes",
    "used_memory_rss": "memory_used_rss_bytes",
    "used_memory_peak": "memory_used_peak_bytes",
    "used_memory_lua": "memory_used_lua_bytes",
    "used_memory_vm_eval": "memory_used_vm_eval_bytes",
    "used_memory_scripts_eval": "memory_used_scripts_eval_bytes",
    "used_memory_scripts": "memory_used_scripts_bytes",
    "number_of_cached_scripts": "number_of_cached_scripts",
    "total_system_memory": "total_system_memory_bytes",
    "maxmemory": "memory_max_bytes",
    "mem_fragmentation_ratio": "mem_fragmentation_ratio",
    "lazyfree_pending_objects": "lazyfree_pending_objects",
    "loading": "loading_dump_file",
    "async_loading": "async_loading",
    "rdb_changes_since_last_save": "rdb_changes_since_last_save",
    "rdb_bgsave_in_progress": "rdb_bgsave_in_progress",
    "rdb_last_save_time": "rdb_last_save_timestamp_seconds",
    "rdb_last_bgsave_status": "rdb_last_bgsave_status",
    "rdb_last_bgsave_time_sec": "rdb_last_bgsave_duration_sec",
    "rdb_current_bgsave_time_sec": "rdb_current_bgsave_duration_sec",
    "rdb_saves": "rdb_saves_total",
    "aof_enabled": "aof_enabled",
    "aof_rewrite_in_progress": "aof_rewrite_in_progress",
    "aof_rewrite_scheduled": "aof_rewrite_scheduled",
    "aof_last_rewrite_time_sec": "aof_last_rewrite_duration_sec",
    "aof_current_rewrite_time_sec": "aof_current_rewrite_duration_sec",
    "aof_last_bgrewrite_status": "aof_last_bgrewrite_status",
    "aof_last_write_status": "aof_last_write_status",
    "aof_current_size": "aof_current_size_bytes",
    "pubsub_channels": "pubsub_channels",
    "pubsub_patterns": "pubsub_patterns",
    "pubsubshard_channels": "pubsubshard_channels",
    "tracking_total_keys": "tracking_total_keys",
    "tracking_total_items": "tracking_total_items",
    "tracking_total_prefixes": "tracking_total_prefixes",
    "connected_slaves": "connected_slaves",
    "master_repl_offset": "master_repl_offset",
    "repl_backlog_size": "replication_backlog_bytes",
    "repl_backlog_active": "repl_backlog_is_active",
    "cluster_enabled": "cluster_enabled",
    "cluster_state": "cluster_state",
    "cluster_slots_assigned": "cluster_slots_assigned",
    "cluster_slots_ok": "cluster_slots_ok",
    "cluster_slots_pfail": "cluster_slots_pfail",
    "cluster_slots_fail": "cluster_slots_fail",
    "cluster_known_nodes": "cluster_known_nodes",
    "cluster_size": "cluster_size",
    "cluster_current_epoch": "cluster_current_epoch",
    "cluster_my_epoch": "cluster_my_epoch",
    "cluster_stats_messages_sent": "cluster_messages_sent_total",
    "cluster_stats_messages_received": "cluster_messages_received_total",
}
COUNTERS: Final = {
    "total_connections_received": "connections_received_total",
    "total_commands_processed": "commands_processed_total",
    "rejected_connections": "rejected_connections_total",
    "total_net_input_bytes": "net_input_bytes_total",
    "total_net_output_bytes": "net_output_bytes_total",
    "expired_keys": "expired_keys_total",
    "evicted_keys": "evicted_keys_total",
    "evicted_clients": "evicted_clients_total",
    "keyspace_hits": "keyspace_hits_total",
    "keyspace_misses": "keyspace_misses_total",
    "used_cpu_sys": "cpu_sys_seconds_total",
    "used_cpu_user": "cpu_user_seconds_total",
    "used_cpu_sys_children": "cpu_sys_children_seconds_total",
    "used_cpu_user_children": "cpu_user_children_seconds_total",
    "total_error_replies": "total_error_replies",
}
STATES: Final = {"ok": "1", "err": "0", "fail": "0"}

# Field of INFO -> metric type, name without the "respkv_" prefix, and help text.
OWN: Final = {
    "partitions": ("gauge", "partitions", "Partitions that the node votes in"),
    "partitions_led": ("gauge", "partitions_led", "Partitions that the node leads"),
    "term": ("gauge", "raft_term", "Highest Raft term among the node's partitions"),
    "elections_started": ("counter", "raft_elections_total", "Elections that the node started"),
    "transfers": ("counter", "raft_transfers_total", "Leadership transfers to other nodes"),
    "commit_index": ("gauge", "raft_commit_index", "Sum of the commit indexes of all partitions"),
    "applied_index": (
        "gauge",
        "raft_applied_index",
        "Sum of the applied indexes of all partitions",
    ),
    "snapshot_index": ("gauge", "snapshot_index", "Sum of the snapshot indexes of all partitions"),
    "syncs": ("counter", "syncs_total", "WAL fsyncs"),
    "sync_seconds": ("counter", "sync_seconds_total", "Time spent in WAL fsyncs"),
    "writes_waited": ("counter", "writes_waited_total", "Commands that waited for a log entry"),
    "write_wait_seconds": (
        "counter",
        "write_wait_seconds_total",
        "Total latency of logged commands",
    ),
    "reads_waited": ("counter", "reads_waited_total", "Reads that waited for a quorum"),
    "read_wait_seconds": ("counter", "read_wait_seconds_total", "Total latency of quorum reads"),
    "ready": ("gauge", "ready", "1 while the node serves clients"),
    "alarms": ("gauge", "alarms", "Active alarms that need an operator"),
    "aof_current_size": ("gauge", "log_bytes", "Size of the WAL"),
    "lease_reads": ("counter", "lease_reads_total", "Reads served under a leader lease"),
    "peer_queue_bytes": ("gauge", "peer_queue_bytes", "Bytes queued for the slowest peer"),
    "publications_sent": ("counter", "publications_sent_total", "Pub/sub messages sent to peers"),
    "publications_received": (
        "counter",
        "publications_received_total",
        "Pub/sub messages received from peers",
    ),
    "publications_dropped": (
        "counter",
        "publications_dropped_total",
        "Pub/sub messages dropped because a peer was too slow",
    ),
    "respkv_unknown_outcomes": (
        "counter",
        "unknown_outcomes_total",
        "Connections closed because the outcome of a command was unknown",
    ),
    "respkv_internal_errors": (
        "counter",
        "internal_errors_total",
        "Commands that hit an internal error",
    ),
    "tls_server_cert_expires_in_seconds": (
        "gauge",
        "tls_server_certificate_seconds",
        "Time until tls-cert-file expires",
    ),
    "tls_ca_cert_expires_in_seconds": (
        "gauge",
        "tls_ca_certificate_seconds",
        "Time until tls-ca-cert-file expires",
    ),
    "respkv_pending_bytes": ("gauge", "pending_bytes", "Bytes of uncommitted writes"),
    "respkv_backup_kept_bytes": (
        "gauge",
        "backup_kept_bytes",
        "Log entries kept on disk for a backup that is behind",
    ),
}
# Field of INFO and metric name -> help text. The metric is absent while the field is -1.
BACKUP_AGES: Final = {
    "respkv_backup_age_seconds": "Age of the newest moment that a backup can restore",
    "respkv_backup_follow_age_seconds": "Age of the newest moment that backup follow has stored",
    "respkv_backup_gap_age_seconds": "Time since backup follow last found a gap",
}


class Page:
    """Builds a page in the Prometheus text exposition format."""

    def __init__(self) -> None:
        self._series: dict[str, list[str]] = {}

    def add(self, kind: str, name: str, value: str | float, help_text: str, **labels: str) -> None:
        """Add one sample; `kind` is the Prometheus metric type."""
        if name not in self._series:
            self._series[name] = [f"# HELP {name} {help_text}", f"# TYPE {name} {kind}"]
        shown = ",".join([f'{label}="{_escaped(text)}"' for label, text in labels.items()])
        self._series[name].append(f"{name}{{{shown}}} {value}" if shown else f"{name} {value}")

    def text(self) -> str:
        """Return the page."""
        return "".join([line + "\n" for lines in self._series.values() for line in lines])


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")


@router.get("/metrics", response_class=PlainTextResponse)
async def metrics(request: Request) -> PlainTextResponse:
    """Return the node's Prometheus metrics: redis_exporter's series, and `respkv_*`."""
    nodes = nodes_of(request)
    page = Page()
    began = time.monotonic()
    info = await _ask(nodes, "INFO", "all")
    up = "Whether the node is reachable"
    page.add("gauge", "redis_up", int(info is not None), up)
    if info is not None:
        fields = parse_info(info)
        if fields.get("cluster_enabled") == "1":
            fields.update(parse_info(await _ask(nodes, "CLUSTER", "INFO") or ""))
        _add_redis(page, fields)
        await _add_slow(page, nodes)
        _add_own(page, fields, info)
    page.add(
        "gauge",
        "redis_exporter_last_scrape_duration_seconds",
        round(time.monotonic() - began, 6),
        "Duration of this scrape",
    )
    return PlainTextResponse(page.text(), media_type=CONTENT_TYPE)


async def _ask(nodes: Nodes, *argv: str) -> str | None:
    reply: bytes | None = await nodes.try_node(REPLY_TIMEOUT_SECONDS, nodes.host, nodes.port, *argv)
    return None if reply is None else reply.decode(errors="replace")


async def _add_slow(page: Page, nodes: Nodes) -> None:
    """Add the SLOWLOG metrics."""
    length, latest = [
        await nodes.try_node(REPLY_TIMEOUT_SECONDS, nodes.host, nodes.port, "SLOWLOG", *words)
        for words in (("LEN",), ("GET", "1"))
    ]
    number, _, microseconds, *_ = latest[0] if latest else (0, 0, 0)
    page.add("gauge", "redis_slowlog_length", length or 0, "Commands in the slow log")
    page.add("gauge", "redis_slowlog_last_id", number, "ID of the latest slow log entry")
    page.add(
        "gauge",
        "redis_last_slow_execution_duration_seconds",
        microseconds / 1e6,
        "Duration of the latest slow log entry",
    )


def _add_redis(page: Page, fields: dict[str, str]) -> None:
    """Add the metrics that redis_exporter derives from INFO."""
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
    fields.setdefault("db0", "keys=0,expires=0,avg_ttl=0")
    for field, text in fields.items():
        if field.startswith("cmdstat_"):
            _add_command(page, field.removeprefix("cmdstat_"), parse_info_value(text))
        elif field.startswith("latency_percentiles_usec_"):
            name = field.removeprefix("latency_percentiles_usec_")
            for percentile, microseconds in parse_info_value(text).items():
                page.add(
                    "summary",
                    "redis_latency_percentiles_usec",
                    microseconds,
                    "Latency percentiles by command",
                    cmd=name,
                    quantile=f"{float(percentile[1:]) / 100:g}",
                )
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
        elif field.startswith("slave") and field[5:].isdigit():
            parts = parse_info_value(text)
            peer = {f"slave_{name}": parts[name] for name in ("ip", "port", "state")}
            behind = "Follower lag in seconds"
            page.add("gauge", "redis_connected_slave_lag_seconds", parts["lag"], behind, **peer)
            holds = "Log entries replicated to a follower"
            page.add("gauge", "redis_connected_slave_offset_bytes", parts["offset"], holds, **peer)


def _add_command(page: Page, name: str, parts: dict[str, str]) -> None:
    for series, value, help_text in (
        ("total", parts["calls"], "Calls"),
        ("duration_seconds_total", int(parts["usec"]) / 1e6, "Time spent in calls"),
        ("rejected_calls_total", parts["rejected_calls"], "Calls refused before they ran"),
        ("failed_calls_total", parts["failed_calls"], "Calls that returned an error"),
    ):
        page.add("counter", f"redis_commands_{series}", value, help_text, cmd=name)


def _add_own(page: Page, fields: dict[str, str], info: str) -> None:
    """Add the `respkv_*` metrics."""
    version = fields.get("respkv_version", "")
    page.add("gauge", "respkv_info", 1, "respkv version", version=version)
    for field, (kind, name, help_text) in OWN.items():
        if field in fields:
            page.add(kind, f"respkv_{name}", fields[field], help_text)
    for field, help_text in BACKUP_AGES.items():
        if float(fields.get(field, -1)) >= 0:
            page.add("gauge", field, fields[field], help_text)
    partitions = parse_partitions(info)
    leaderless = sum([row["leader"] == 0 for row in partitions])
    page.add(
        "gauge",
        "respkv_partitions_without_leader",
        leaderless,
        "Partitions on this node without a known leader",
    )
    for row in partitions:
        page.add(
            "gauge",
            "respkv_partition_leader",
            int(row["role"] == "leader"),
            "Whether the node leads a partition",
            partition=str(row["partition"]),
        )
    for field, text in fields.items():
        if field.startswith("follower_"):
            peer = _name_of(fields, field.removeprefix("follower_"))
            parts = parse_info_value(text)
            lag_help, silence_help = (
                "Follower lag in log entries",
                "Seconds since a follower last responded",
            )
            page.add("gauge", "respkv_raft_lag_entries", parts["lag_entries"], lag_help, peer=peer)
            page.add(
                "gauge", "respkv_raft_lag_seconds", parts["lag_seconds"], silence_help, peer=peer
            )


def _name_of(fields: dict[str, str], number: str) -> str:
    """Return the node ID for a Raft member number."""
    return parse_info_value(fields.get(f"node{number}", "")).get("id", number)
