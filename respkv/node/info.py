"""INFO: the fields that clients and monitoring tools read, in Redis' sections."""

import os
import sys
import time
from typing import Final

from respkv import __version__
from respkv.cluster.view import NodeInfo
from respkv.config.parsers import shown_address
from respkv.keyspace.command_stats import MICROSECOND, CommandTimes, bucket_upper_bound
from respkv.node.cluster_service import PublishCounters
from respkv.node.node import Node
from respkv.node.pubsub.broker import CHANNEL, PATTERN, SHARD
from respkv.node.stats.activity import activity_fields
from respkv.replica.apply import transaction
from respkv.scripts.engine import memory_bytes
from respkv.system import system

REDIS_VERSION: Final = "7.0.15"  # the Redis release whose commands and replies respkv implements

Fields = dict[str, object]


def _server(node: Node) -> Fields:
    import platform  # it takes 4 ms to load

    uptime = int(time.time() - node.started)
    return {
        "redis_version": REDIS_VERSION,
        "respkv_version": __version__,
        "redis_git_sha1": "00000000",
        "redis_git_dirty": 0,
        "redis_build_id": "0",
        "redis_mode": "cluster" if node.in_cluster_mode else "standalone",
        "os": f"{platform.system()} {platform.release()} {platform.machine()}",
        "arch_bits": 64,
        "multiplexing_api": "uvloop" if sys.modules.get("uvloop") else "asyncio",
        "monotonic_clock": "POSIX clock_gettime",
        "process_id": os.getpid(),
        "process_supervised": "no",
        "run_id": node.run_id,
        "tcp_port": node.config["port"] or node.config["tls-port"],
        **_listeners(node),
        "server_time_usec": time.time_ns() // 1000,
        "uptime_in_seconds": uptime,
        "uptime_in_days": uptime // 86400,
        "hz": 10,
        "configured_hz": 10,
        "lru_clock": int(time.time()) & 0xFFFFFF,
        "executable": sys.executable,
        "config_file": node.config.path or "",
        "python_version": sys.version.split()[0],
    }


def _listeners(node: Node) -> Fields:
    """Return the TCP listeners in the format of Redis 7.2, with their announced addresses."""
    config = node.config
    listeners = config["client-listener"]
    ports = {config["port"]: ""} if config["port"] else {}
    for port, address in zip(listeners.ports, listeners.announced, strict=True):
        ports[port] = f",announced={shown_address(*address)}"
    bind = "".join([f",bind={address}" for address in config["bind"].split()])
    shown = [f"name=tcp{bind},port={port}{announced}" for port, announced in ports.items()]
    if config["tls-port"]:
        shown.append(f"name=tls{bind},port={config['tls-port']}")
    return {f"listener{number}": text for number, text in enumerate(shown)}


def _clients(node: Node) -> Fields:
    cluster = node.cluster
    return {
        "connected_clients": len(node.clients),
        "cluster_connections": len(cluster.links()) if cluster is not None else 0,
        "maxclients": node.config["maxclients"],
        "blocked_clients": len(node.replication_waits)
        + len(node.pause)
        + sum(client.blocked is not None for client in node.clients.values()),
        "tracking_clients": node.tracking.tracking_clients,
        "clients_in_timeout_table": 0,
    }


def _memory(node: Node) -> Fields:
    """Return the memory section. `maxmemory` limits the estimate `used_memory`, not the RSS."""
    resident, total = system.resident_bytes(), system.memory_bytes()
    memory = node.memory
    used = memory.used_bytes()
    peak = memory.peak_bytes
    return {
        "used_memory": used,
        "used_memory_human": _human(used),
        "used_memory_rss": resident,
        "used_memory_rss_human": _human(resident),
        "used_memory_peak": peak,
        "used_memory_peak_human": _human(peak),
        "used_memory_peak_perc": f"{100 * used / max(1, peak):.2f}%",
        "total_system_memory": total,
        "total_system_memory_human": _human(total),
        **_scripts(node),
        "maxmemory": memory.limit_bytes,
        "maxmemory_human": _human(memory.limit_bytes),
        "maxmemory_policy": memory.policy,
        "mem_fragmentation_ratio": f"{resident / max(1, used):.2f}",
        "mem_log_cache": sum([replica.raft.log.cached_bytes for replica in node.replicas()]),
        "mem_allocator": "cpython",
        "lazyfree_pending_objects": 0,
    }


def _scripts(node: Node) -> Fields:
    """Return the memory fields of scripts and functions, which share their Lua states."""
    interpreter = memory_bytes()
    source_bytes = node.scripts.bytes
    libraries = node.libraries()
    return {
        "used_memory_lua": interpreter,
        "used_memory_vm_eval": interpreter,
        "used_memory_lua_human": _human(interpreter),
        "used_memory_scripts_eval": source_bytes,
        "number_of_cached_scripts": len(node.scripts),
        "number_of_functions": len(libraries.functions),
        "number_of_libraries": len(libraries.by_name),
        "used_memory_vm_functions": 0,
        "used_memory_vm_total": interpreter,
        "used_memory_vm_total_human": _human(interpreter),
        "used_memory_functions": libraries.bytes,
        "used_memory_scripts": source_bytes + libraries.bytes,
        "used_memory_scripts_human": _human(source_bytes + libraries.bytes),
    }


def _human(size: int) -> str:
    if size < 1024:
        return f"{size}B"
    for shift, unit in ((10, "K"), (20, "M"), (30, "G")):
        if size < 1 << (shift + 10):
            return f"{size / (1 << shift):.2f}{unit}"
    return f"{size / (1 << 40):.2f}T"


def _persistence(node: Node) -> Fields:
    progress = node.progress
    loading: Fields = {}
    if node.loading and progress is not None:
        loading = {
            "loading_start_time": int(progress.started),
            "loading_total_bytes": progress.total_bytes,
            "loading_rdb_used_mem": 0,
            "loading_loaded_bytes": progress.loaded_bytes,
            "loading_loaded_perc": f"{progress.percent():.2f}",
            "loading_eta_seconds": progress.eta_seconds(),
        }
    snapshots = node.snapshots
    running_seconds = int(time.time() - snapshots.began) if snapshots.running else -1
    return {
        "loading": int(node.loading),
        "async_loading": 0,
        "rdb_changes_since_last_save": _applied(node)
        - sum([manager.snapshot_index for manager in node.snapshot_managers()]),
        "rdb_bgsave_in_progress": int(snapshots.running),
        "rdb_last_save_time": int(snapshots.last_time),
        "rdb_last_bgsave_status": "ok" if snapshots.last_ok else "err",
        "rdb_last_bgsave_time_sec": snapshots.last_seconds,
        "rdb_current_bgsave_time_sec": running_seconds,
        "rdb_saves": snapshots.done,
        "aof_enabled": 1,
        # Every snapshot compacts the log, and so is a rewrite as well as a save.
        "aof_rewrite_in_progress": int(snapshots.running),
        "aof_rewrite_scheduled": int(bool(snapshots.queued)),
        "aof_last_rewrite_time_sec": snapshots.last_seconds,
        "aof_current_rewrite_time_sec": running_seconds,
        "aof_last_bgrewrite_status": "ok" if snapshots.last_ok else "err",
        "aof_rewrites": snapshots.done,
        "aof_last_write_status": "err" if node.write_refusal else "ok",
        "aof_current_size": max(0, node.runtime.wal.bytes_held()),
        "respkv_snapshot_log_bytes": snapshots.due_at_bytes(),
        **node.backups.info_fields(),
        **loading,
    }


def _applied(node: Node) -> int:
    return sum([replica.applied_index for replica in node.replicas()])


def _stats(node: Node) -> Fields:
    keyspaces = [replica.keyspace for replica in node.replicas()]
    tracking = node.tracking
    return {
        "total_connections_received": node.connections_received,
        "total_commands_processed": sum(node.command_stats.calls().values()),
        "total_net_input_bytes": node.input_bytes,
        "total_net_output_bytes": node.output_bytes,
        "rejected_connections": node.connections_rejected,
        "expired_keys": sum([keyspace.expired for keyspace in keyspaces]),
        "evicted_keys": sum([keyspace.evicted for keyspace in keyspaces]),
        "evicted_clients": 0,
        "evicted_scripts": node.scripts.evicted,
        "keyspace_hits": sum([keyspace.hits for keyspace in keyspaces]),
        "keyspace_misses": sum([keyspace.misses for keyspace in keyspaces]),
        "pubsub_channels": len(node.pubsub.subscribers[CHANNEL]),
        "pubsub_patterns": len(node.pubsub.subscribers[PATTERN]),
        "pubsubshard_channels": len(node.pubsub.subscribers[SHARD]),
        "tracking_total_keys": len(tracking.readers),
        "tracking_total_items": tracking.items,
        "tracking_total_prefixes": len(tracking.prefixes),
        "total_error_replies": node.error_replies,
        "respkv_unknown_outcomes": node.unknown_outcomes,
        "respkv_internal_errors": transaction.internal_errors,
        "respkv_pending_bytes": sum([replica.pending_bytes for replica in node.replicas()]),
    }


def _hides_role(node: Node) -> bool:
    """Return whether the node presents itself as a lone master, whether it leads or follows."""
    return node.config["report-role"] == "master" and not node.in_cluster_mode


def master_offset(node: Node) -> int:
    """Return the sum of the last log indexes of the partitions that this node reports to lead."""
    replicas = [replica for replica in node.replicas() if replica.leads or _hides_role(node)]
    return sum([replica.raft.last_index for replica in replicas])


def replicas_of(node: Node) -> list[tuple[NodeInfo, int, int]]:
    """Return each reachable follower, its offset, and the seconds since its last message."""
    cluster = node.cluster
    if cluster is None or _hides_role(node):
        return []
    offset, nodes = master_offset(node), cluster.view.nodes
    return [
        (nodes[follower.node], offset - follower.lag_entries, follower.lag_seconds)
        for follower in cluster.followers()
        if nodes[follower.node].up
    ]


def master_of(node: Node) -> tuple[NodeInfo, bool] | None:
    """Return the leader and whether it is reachable, or None if this node is a master.

    Every node reports itself as a master in standalone and in cluster mode, and with `report-role
    master`.
    """
    cluster = node.cluster
    if cluster is None or node.in_cluster_mode or node.replica.leads or _hides_role(node):
        return None
    view = cluster.view
    leader = view.live_leader(0)
    return view.nodes.get(view.shown[0], view.own), leader != 0


def _replication(node: Node) -> Fields:
    """Return the replication section.

    Offsets count log entries of the partitions that this node leads, not bytes. The difference
    between this node's offset and a follower's is the number of entries that the follower lacks.
    """
    fields: Fields = {"role": "master"}
    offset = master_offset(node)
    master = master_of(node)
    if master is not None:
        address, is_up = master
        offset = node.replica.raft.last_index
        fields = {
            "role": "slave",
            "master_host": address.host or "127.0.0.1",
            "master_port": address.port,
            "master_link_status": "up" if is_up else "down",
            "master_last_io_seconds_ago": 0 if is_up else -1,
            "master_sync_in_progress": 0,
            "slave_read_repl_offset": offset,
            "slave_repl_offset": offset,
            "slave_priority": 100,
            "slave_read_only": 0,  # a follower accepts writes and forwards them to the leader
            "replica_announced": 1,
        }
        if not is_up:  # tools expect the field; Redis reports an unknown time as -1
            fields["master_link_down_since_seconds"] = -1
    replicas = replicas_of(node)
    fields["connected_slaves"] = len(replicas)
    for position, (follower, acked, seconds) in enumerate(replicas):
        fields[f"slave{position}"] = (
            f"ip={follower.host},port={follower.port},state=online,offset={acked},lag={seconds}"
        )
    return {
        **fields,
        "master_failover_state": "no-failover",
        "master_replid": node.run_id,
        "master_replid2": "0" * 40,
        "master_repl_offset": offset,
        "second_repl_offset": -1,
        "repl_backlog_active": 0,
        "repl_backlog_size": 1 << 20,
        "repl_backlog_first_byte_offset": 0,
        "repl_backlog_histlen": 0,
    }


def _cpu(node: Node) -> Fields:
    user, kernel, children_user, children_kernel = system.cpu_seconds()
    return {
        "used_cpu_sys": f"{kernel:.6f}",
        "used_cpu_user": f"{user:.6f}",
        "used_cpu_sys_children": f"{children_kernel:.6f}",
        "used_cpu_user_children": f"{children_user:.6f}",
    }


def _commandstats(node: Node) -> Fields:
    """Return the commandstats section. A script's commands are counted, but timed as the script."""
    usage = node.command_stats
    fields: Fields = {}
    calls = usage.calls()
    for name in sorted({*calls, *usage.rejected}):
        spent = usage.spent.get(name, CommandTimes())
        microseconds = spent.seconds * 1e6
        fields[f"cmdstat_{name}"] = (
            f"calls={calls.get(name, 0)},usec={microseconds:.0f},"
            f"usec_per_call={microseconds / max(spent.calls, 1):.2f},"
            f"rejected_calls={usage.rejected.get(name, 0)},"
            f"failed_calls={usage.failed.get(name, 0)}"
        )
    return fields


def _latencystats(node: Node) -> Fields:
    wanted = [
        (word, float(word)) for word in node.config["latency-tracking-info-percentiles"].split()
    ]
    return {
        f"latency_percentiles_usec_{name}": ",".join(
            [f"p{word}={_percentile(spent, percent):.3f}" for word, percent in wanted]
        )
        for name, spent in node.command_stats.spent.items()
        if spent.by_bucket
    }


def _percentile(spent: CommandTimes, percent: float) -> float:
    """Return a latency percentile in microseconds: the upper bound of its histogram bucket."""
    durations = spent.durations()
    calls = percent / 100 * sum(durations.values())
    for step in durations:
        calls -= durations[step]
        if calls <= 0:
            break
    return bucket_upper_bound(step) / MICROSECOND


def _tls(node: Node) -> Fields:
    """Return the seconds until each certificate expires, like Valkey 9.1. Empty without TLS."""
    shown = {"tls-cert-file": "server", "tls-ca-cert-file": "ca", "tls-client-cert-file": "client"}
    return {
        f"tls_{shown[option]}_cert_expires_in_seconds": int(end - time.time())
        for option, end in node.certificates.expiries.items()
    }


def _modules(node: Node) -> Fields:
    return {}


def _errorstats(node: Node) -> Fields:
    return {f"errorstat_{name}": f"count={count}" for name, count in sorted(node.errors.items())}


def _cluster(node: Node) -> Fields:
    return {"cluster_enabled": int(node.in_cluster_mode)}


def _respkv(node: Node) -> Fields:
    """Return the respkv section: sums over the local replicas, and their highest `term`."""
    replicas = node.replicas()
    followers = node.cluster.followers() if node.cluster is not None else []
    links = node.cluster.links() if node.cluster is not None else []
    published = PublishCounters(0, 0, 0) if node.cluster is None else node.cluster.publications
    waits = node.command_stats.waits
    return {
        # Replicated mode reports its nodes here too, although clients see one server.
        "nodes": 1 if node.cluster is None else len(node.cluster.view.nodes),
        "partitions": len(replicas),
        "partitions_led": sum([replica.leads for replica in replicas]),
        "term": max([replica.raft.term for replica in replicas], default=0),
        "elections_started": sum([replica.raft.elections_started for replica in replicas]),
        "transfers": sum([replica.raft.transfers for replica in replicas]),
        "commit_index": sum([replica.raft.commit_index for replica in replicas]),
        "applied_index": _applied(node),
        "snapshot_index": sum([manager.snapshot_index for manager in node.snapshot_managers()]),
        "syncs": node.runtime.syncs,
        "sync_seconds": f"{node.runtime.sync_seconds:.6f}",
        "writes_waited": waits["write"].calls,
        "write_wait_seconds": f"{waits['write'].seconds:.6f}",
        "reads_waited": waits["read"].calls,
        "read_wait_seconds": f"{waits['read'].seconds:.6f}",
        "appendfsync": node.config["appendfsync"],
        "read_consistency": node.config["read-consistency"],
        "lease_reads": sum([replica.lease_reads for replica in replicas]),
        "peer_queue_bytes": max([link.buffered_bytes for link in links], default=0),
        "publications_sent": published.sent,
        "publications_received": published.received,
        "publications_dropped": published.dropped,
        **node.readiness.info_fields(node.loading),
        **node.mode.readiness_fields(),
        **node.alarms.info_fields(),
        **{
            f"follower_{found.node}": f"partitions={found.partitions},"
            f"lag_entries={found.lag_entries},lag_seconds={found.lag_seconds}"
            for found in followers
        },
    }


def _partitions(node: Node) -> Fields:
    """Return one line for each local replica, and one for each member by node number."""
    cluster = node.cluster
    members: Fields = {}
    if cluster is not None:
        members = {
            f"node{number}": f"id={member.node_id},ring_id={cluster.ring_id(number)}"
            for number, member in cluster.view.nodes.items()
        }
    return {
        "cluster_partitions": cluster.view.partitions if cluster is not None else 1,
        **members,
        **{
            f"partition{replica.partition}": f"role={'leader' if replica.leads else 'follower'},"
            f"leader={replica.raft.leader_id},term={replica.raft.term},"
            f"last={replica.raft.last_index},commit={replica.raft.commit_index},"
            f"applied={replica.applied_index},elections={replica.raft.elections_started},"
            f"lag={'/'.join(f'{peer}:{lag}' for peer, lag in replica.raft.lags().items())}"
            for replica in node.replicas()
        },
    }


def _activity(node: Node) -> Fields:
    return activity_fields(node.command_stats, node.clients.values())


def _keyspace(node: Node) -> Fields:
    """Return the key counts of DBSIZE. Cluster mode counts only the partitions led here."""
    keys: dict[int, int] = {}
    expires: dict[int, int] = {}
    for replica in node.replicas():
        if replica.leads or not node.in_cluster_mode:
            for number, db in enumerate(replica.keyspace.databases):
                keys[number] = keys.get(number, 0) + len(db.keys)
                expires[number] = expires.get(number, 0) + db.deadlines.count
    return {
        f"db{number}": f"keys={count},expires={expires[number]},avg_ttl=0"
        for number, count in keys.items()
        if count
    }


_SECTIONS: Final = {
    "server": _server,
    "clients": _clients,
    "memory": _memory,
    "persistence": _persistence,
    "stats": _stats,
    "replication": _replication,
    "cpu": _cpu,
    "modules": _modules,
    "commandstats": _commandstats,
    "errorstats": _errorstats,
    "latencystats": _latencystats,
    "cluster": _cluster,
    "tls": _tls,
    "respkv": _respkv,
    "partitions": _partitions,
    "activity": _activity,
    "keyspace": _keyspace,
}
_OMITTED_IF_EMPTY: Final = frozenset(("tls",))  # sections that are omitted while empty
_TITLES: Final = {"cpu": "CPU", "tls": "TLS"}
_ON_REQUEST: Final = frozenset(("commandstats", "latencystats", "partitions", "activity"))


def _line(line: str) -> str:
    """Replace line breaks with spaces: a value such as a path may contain them."""
    return line.replace("\r", " ").replace("\n", " ") if "\n" in line or "\r" in line else line


def info_text(node: Node, wanted: list[str]) -> str:
    """Return the requested INFO sections. `default`, `all` and `everything` work as in Redis."""
    everything = "all" in wanted or "everything" in wanted
    by_default = not wanted or "default" in wanted
    blocks = []
    for name, fields in _SECTIONS.items():
        if everything or name in wanted or (by_default and name not in _ON_REQUEST):
            found = fields(node)
            if not found and name in _OMITTED_IF_EMPTY:
                continue
            lines = [f"# {_TITLES.get(name, name.capitalize())}"]
            lines += [_line(f"{key}:{value}") for key, value in found.items()]
            blocks.append("\r\n".join(lines) + "\r\n")
    return "\r\n".join(blocks)
