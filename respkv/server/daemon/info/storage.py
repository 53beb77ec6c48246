"""INFO storage."""

from respkv.server.daemon.info.text import fixed
from respkv.server.node.node import Node


def storage_fields(node: Node) -> dict[str, object]:
    """Return the cache and the storage engine's files, summed over the local replicas."""
    budget, volume = node.runtime.storage.budget, node.runtime.storage.volume
    replicas, managers = node.replicas(), node.snapshot_managers()
    databases = [
        database for replica in replicas for database in replica.keyspace.databases.values()
    ]
    lookups = budget.hits + budget.misses
    return {
        "cache_bytes": budget.used_bytes,
        "cache_limit_bytes": node.memory_limit.cache_bytes_max,
        "cache_advice_bytes": node.cache_advice_bytes,
        "cache_pinned_bytes": sum(database.pinned_bytes() for database in databases)
        + volume.reader_bytes,
        "cache_keys": sum(database.cached_keys() for database in databases),
        "cache_hits": budget.hits,
        "cache_misses": budget.misses,
        "cache_hit_rate": fixed(budget.hits / lookups if lookups else 1.0, 4),
        "index_bytes": sum(database.index_bytes() for database in databases),
        "index_limit_bytes": node.memory_limit.index_bytes_max,
        "disk_live_bytes": sum(manager.live_bytes() for manager in managers),
        "disk_total_bytes": sum(replica.store.disk_bytes() for replica in replicas),
        "disk_free_bytes": volume.fs.free_bytes(volume.directory),
        "disk_written_bytes": volume.written_bytes,
        "compactions_running": sum(each.reclaimer.compaction.is_running for each in managers),
        "compactions": volume.compactions,
        "compaction_copied_bytes": volume.compacted_bytes,
    }
