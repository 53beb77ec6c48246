"""The `respkv_*` metrics, which redis_exporter does not have."""

from typing import Final

from respkv.replication.cluster.health import ABILITY_NAMES, HEALTHY, condition_of
from respkv.replication.cluster.info_parser import parse_info_value, parse_partitions
from respkv.replication.cluster.repair.status import STATES
from respkv.tools.admin.health import report_of
from respkv.tools.http.metrics.page import Page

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
    "snapshot_index": ("gauge", "snapshot_index", "Sum of the partitions' checkpoint indexes"),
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
    "admissions_waited": ("counter", "admissions_waited_total", "Commands admitted after a wait"),
    "admission_wait_seconds": (
        "counter",
        "admission_wait_seconds_total",
        "Total wait for admission",
    ),
    "admission_waiting_clients": (
        "gauge",
        "admission_waiting_clients",
        "Clients that wait for admission",
    ),
    "ready": ("gauge", "ready", "1 while the node serves clients"),
    "failures_tolerated": ("gauge", "failures_tolerated", "Further nodes that may fail"),
    "alarms": ("gauge", "alarms", "Active alarms that need an operator"),
    "cluster_partitions": ("gauge", "cluster_partitions", "Partitions of the whole cluster"),
    "under_replicated_partitions": (
        "gauge",
        "under_replicated_partitions",
        "Partitions that lack a live replica",
    ),
    "splits_left": ("gauge", "splits_left", "Planned splits that are unfinished"),
    "split_keys": ("gauge", "split_keys", "Keys of the partition whose split the node leads"),
    "split_keys_copied": ("gauge", "split_keys_copied", "Keys that this split has copied"),
    "repair_countdown_seconds": ("gauge", "repair_countdown_seconds", "Time until the next repair"),
    "repair_replicas_left": ("gauge", "repair_replicas_left", "Replicas that are being rebuilt"),
    "aof_current_size": ("gauge", "log_bytes", "Size of the WAL"),
    "cache_bytes": ("gauge", "cache_bytes", "Memory of the cached values that can be evicted"),
    "cache_limit_bytes": ("gauge", "cache_limit_bytes", "cache-memory, or less if memory is short"),
    "cache_advice_bytes": ("gauge", "cache_advice_bytes", "A cache-memory to try; 0: no advice"),
    "cache_pinned_bytes": ("gauge", "cache_pinned_bytes", "Values that stay in memory"),
    "cache_keys": ("gauge", "cache_keys", "Keys whose values are in memory"),
    "cache_hits": ("counter", "cache_hits_total", "Lookups that found a value in memory"),
    "cache_misses": ("counter", "cache_misses_total", "Lookups that read a record"),
    "index_bytes": ("gauge", "index_bytes", "Memory of the index of keys and deadlines"),
    "index_limit_bytes": ("gauge", "index_limit_bytes", "The most that the index may take"),
    "mem_limit": ("gauge", "memory_limit_bytes", "The memory limit in effect; 0: none"),
    "disk_live_bytes": ("gauge", "disk_live_bytes", "Size of the current values on disk"),
    "disk_total_bytes": ("gauge", "disk_total_bytes", "Size of the record, value and index files"),
    "disk_free_bytes": ("gauge", "disk_free_bytes", "Free space of the data directory"),
    "disk_written_bytes": ("counter", "disk_written_bytes_total", "Bytes written beside the WAL"),
    "compactions_running": ("gauge", "compactions_running", "Replicas that are compacting"),
    "compactions": ("counter", "compactions_total", "Completed compactions of record files"),
    "compaction_copied_bytes": (
        "counter",
        "compaction_copied_bytes_total",
        "Live bytes that compactions have copied",
    ),
    "respkv_scrub_passes": ("counter", "scrub_passes_total", "Completed checks of the data files"),
    "respkv_damage_found": ("counter", "damage_found_total", "Damage found in the data files"),
    "respkv_damage_repairs": ("counter", "damage_repairs_total", "Repairs of damaged data"),
    "lease_reads": ("counter", "lease_reads_total", "Reads served locally under a lease"),
    "lease_fallbacks": ("counter", "lease_fallbacks_total", "Reads that could not use a lease"),
    "lease_holders": ("gauge", "lease_holders", "Followers that hold a lease from this node"),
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
    "feed_enabled": ("gauge", "feed_enabled", "1 while the change feed is on"),
    "feed_events": ("gauge", "feed_events", "Events that the change feed holds on this node"),
    "feed_bytes": ("gauge", "feed_bytes", "Memory of the change feed on this node"),
    "search_number_of_indexes": ("gauge", "search_indexes", "Search indexes"),
    "search_used_memory_indexes": ("gauge", "search_bytes", "Memory of the search indexes"),
    "search_pending_keys": ("gauge", "search_pending_keys", "Keys that wait to be indexed"),
    "once_clients": ("gauge", "once_clients", "Client records of RESPKV.ONCE"),
    "once_bytes": ("gauge", "once_bytes", "Memory of the records and replies of RESPKV.ONCE"),
    "once_repeats": ("counter", "once_repeats_total", "Repeated RESPKV.ONCE requests"),
    "redelivery_unconfirmed": (
        "gauge",
        "redelivery_unconfirmed",
        "Popped elements that would return to their lists after a failure",
    ),
    "redelivery_returned": (
        "counter",
        "redelivery_returned_total",
        "Popped elements that have returned to their lists, in the whole deployment",
    ),
    "redelivery_dropped": (
        "counter",
        "redelivery_dropped_total",
        "Popped elements that could not return to their lists, in the whole deployment",
    ),
    "mem_redelivery": ("gauge", "redelivery_bytes", "Size of the unconfirmed elements"),
    "respkv_slow_subscribers": ("gauge", "slow_subscribers", "Subscribers that fall behind"),
    "respkv_importing": ("gauge", "importing", "1 while an import is open"),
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


def add_own(page: Page, fields: dict[str, str], info: str) -> None:
    """Add the `respkv_*` metrics."""
    version = fields.get("respkv_version", "")
    page.add("gauge", "respkv_info", 1, "respkv version", version=version)
    for field, (kind, name, help_text) in OWN.items():
        if field in fields:
            page.add(kind, f"respkv_{name}", fields[field], help_text)
    if wait_ms := fields.get("admission_longest_wait_ms"):
        help_text = "Current wait of the oldest client in the admission queue"
        page.add("gauge", "respkv_admission_longest_wait_seconds", int(wait_ms) / 1000, help_text)
    _add_health(page, fields)
    _add_refusals(page, fields)
    for field, help_text in BACKUP_AGES.items():
        if float(fields.get(field, -1)) >= 0:
            page.add("gauge", field, fields[field], help_text)
    for state in STATES:
        if count := fields.get(f"repair_{state}_nodes"):
            page.add("gauge", "respkv_repair_nodes", count, "Nodes by repair state", state=state)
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
            if "lease" in parts:  # a node of 0.9.0 has none
                _add_holder(page, peer, parts)


def _add_holder(page: Page, peer: str, parts: dict[str, str]) -> None:
    help_text = "1 while a follower holds a lease"
    page.add("gauge", "respkv_lease_held", parts["lease"], help_text, peer=peer)
    seconds, help_text = int(parts["lease_wait_ms"]) / 1000, "Time that writes waited for a holder"
    page.add("counter", "respkv_lease_wait_seconds_total", seconds, help_text, peer=peer)


def _add_health(page: Page, fields: dict[str, str]) -> None:
    conditions = report_of(fields).conditions
    for name in dict.fromkeys(conditions or [HEALTHY.name]):
        page.add("gauge", "respkv_condition", 1, "The node's own conditions", condition=name)
    able = fields.get("abilities", "/".join(condition_of(*conditions).ability_names())).split("/")
    for name in ABILITY_NAMES.values():
        page.add("gauge", "respkv_ability", int(name in able), "What the node can do", ability=name)
    if lag_ms := fields.get("replication_lag_ms"):
        help_text = "How far the node is behind its leaders"
        page.add("gauge", "respkv_replication_lag_seconds", int(lag_ms) / 1000, help_text)


def _add_refusals(page: Page, fields: dict[str, str]) -> None:
    """Unlike `redis_errors_total`, these omit the errors that scripts make up, and start at 0."""
    counts = parse_info_value(fields.get("respkv_refusals", ""))
    for code in ("OOM", "MISCONF", "BUSY"):
        count = counts.get(code, "0")
        page.add("counter", "respkv_refusals_total", count, "Commands refused, by error", err=code)


def _name_of(fields: dict[str, str], number: str) -> str:
    """Return the node ID for a Raft member number."""
    return parse_info_value(fields.get(f"node{number}", "")).get("id", number)
