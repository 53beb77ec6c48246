"""INFO memory."""

from functools import cache

from respkv.base.system import system
from respkv.data.keyspace.types.memory_estimate import KEY_BYTES, KEYSPACE_BYTES
from respkv.data.scripts.engine import memory_bytes
from respkv.replication.replica.refusals import OUT_OF_MEMORY
from respkv.server.daemon.info.text import fixed
from respkv.server.node.node import Node


def memory_fields(node: Node) -> dict[str, object]:
    """Return the memory section. `used_memory` and `maxmemory` count all data, cached or not."""
    resident, total = system.resident_bytes(), _total_bytes()
    memory = node.memory
    used = memory.used_bytes()
    peak = memory.peak_bytes
    replicas = node.replicas()
    keyspaces = [replica.keyspace for replica in replicas]
    startup = KEYSPACE_BYTES * len(replicas)
    overhead = min(used, startup + KEY_BYTES * node.key_count())
    log_cache = sum(replica.raft.log.cached_bytes for replica in replicas)
    links = node.mode.links()
    backlog = log_cache if node.has_peers else 0
    return {
        "used_memory": used,
        "used_memory_human": _human(used),
        "used_memory_rss": resident,
        "used_memory_rss_human": _human(resident),
        "used_memory_peak": peak,
        "used_memory_peak_human": _human(peak),
        "used_memory_peak_perc": f"{fixed(100 * used / max(1, peak), 2)}%",
        "used_memory_overhead": overhead,
        "used_memory_startup": startup,
        "used_memory_dataset": used - overhead,
        "used_memory_dataset_perc": f"{fixed(100 * (used - overhead) / max(1, used - startup), 2)}%",
        "total_system_memory": total,
        "total_system_memory_human": _human(total),
        **_scripts(node),
        "maxmemory": memory.limit_bytes,
        "maxmemory_human": _human(memory.limit_bytes),
        "maxmemory_policy": memory.policy,
        "mem_fragmentation_ratio": fixed(resident / max(1, used), 2),
        "mem_fragmentation_bytes": resident - used,
        "mem_not_counted_for_evict": 0,  # all of used_memory counts
        "mem_replication_backlog": backlog,
        "mem_total_replication_buffers": backlog,
        "mem_clients_slaves": 0,  # followers are not clients: see mem_cluster_links
        "mem_clients_normal": node.current_client_totals().memory_bytes,
        "mem_clients_limit": node.client_memory.limit_bytes,
        "mem_cluster_links": sum(link.buffered_bytes for link in links),
        "mem_aof_buffer": sum(replica.pending_bytes for replica in replicas),
        "mem_log_cache": log_cache,
        "mem_watch": sum(each.watch_bytes() for each in keyspaces),
        "mem_redelivery": sum(each.deliveries.memory_bytes for each in keyspaces),
        "mem_cgroup_limit": node.memory_limit.group_limit_bytes,
        "mem_limit": node.memory_limit.limit_bytes,
        "mem_limit_reached": _limit_reached(memory.refusal),
        "mem_allocator": "cpython",
        "active_defrag_running": 0,
        "lazyfree_pending_objects": sum(each.local.lazy_free.pending() for each in keyspaces),
        "lazyfreed_objects": sum(each.local.lazy_free.freed for each in keyspaces),
    }


@cache
def _total_bytes() -> int:
    return system.memory_bytes()


def _limit_reached(refusal: bytes) -> str:
    if not refusal:
        return "none"
    return "maxmemory" if refusal == OUT_OF_MEMORY else "memory-limit"


def _scripts(node: Node) -> dict[str, object]:
    """Return the memory fields of scripts and functions, which share their Lua states."""
    interpreter = memory_bytes()
    readable = _human(interpreter)
    source_bytes = node.scripts.bytes
    libraries = node.libraries()
    return {
        "used_memory_lua": interpreter,
        "used_memory_vm_eval": interpreter,
        "used_memory_lua_human": readable,
        "used_memory_scripts_eval": source_bytes,
        "number_of_cached_scripts": len(node.scripts),
        "number_of_functions": len(libraries.functions),
        "number_of_libraries": len(libraries.by_name),
        "used_memory_vm_functions": 0,
        "used_memory_vm_total": interpreter,
        "used_memory_vm_total_human": readable,
        "used_memory_functions": libraries.bytes,
        "used_memory_scripts": source_bytes + libraries.bytes,
        "used_memory_scripts_human": _human(source_bytes + libraries.bytes),
    }


def _human(size: int) -> str:
    if size < 1024:
        return f"{size}B"
    for shift, unit in ((10, "K"), (20, "M"), (30, "G")):
        if size < 1 << (shift + 10):
            return f"{fixed(size / (1 << shift), 2)}{unit}"
    return f"{fixed(size / (1 << 40), 2)}T"
