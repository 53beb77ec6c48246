"""MEMORY subcommands that concern the whole process: DOCTOR, STATS, MALLOC-STATS, PURGE."""

from typing import Any, Final

from respkv.base.system import system
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import CONNECTION, IN_ORDER, LOADING, STALE, command
from respkv.data.keyspace.types.memory_estimate import KEY_BYTES, KEYSPACE_BYTES
from respkv.data.wire.reply import OK, Reply, Verbatim
from respkv.data.wire.run import Argv
from respkv.server.daemon.info.memory import memory_fields
from respkv.server.daemon.info.storage import storage_fields
from respkv.server.frontend.client_session import ClientSession

_SPECIAL: Final = (
    "nondeterministic_output",
    "request_policy:all_shards",
    "response_policy:special",
)
_BUFFERS: Final = {  # the fields of MEMORY STATS that INFO has too
    b"replication.backlog": "mem_replication_backlog",
    b"clients.slaves": "mem_clients_slaves",
    b"clients.normal": "mem_clients_normal",
    b"cluster.links": "mem_cluster_links",
    b"aof.buffer": "mem_aof_buffer",
}


@command(name="MEMORY|DOCTOR", arity=2, flags=CONNECTION | IN_ORDER, group="server", tips=_SPECIAL)
def memory_doctor(session: ClientSession, argv: Argv) -> Reply:
    """Summarize the node's memory use, and what happens when the data reaches `maxmemory`."""
    node = session.node
    used = node.memory.used_bytes()
    limit = node.config["maxmemory"]
    storage = storage_fields(node)
    lines = [
        f"Data: about {used} bytes, with a peak of {node.memory.peak_bytes} bytes.",
        f"In memory: {storage['cache_bytes']} bytes of cache (cache-memory is "
        f"{node.config['cache-memory']}), {storage['cache_pinned_bytes']} of pinned values, and "
        f"{storage['index_bytes']} of index. The other data is on disk.",
        f"Process: {system.resident_bytes()} bytes resident, including Python and buffers.",
        f"Limit: maxmemory is {limit} bytes of data, with policy {node.config['maxmemory-policy']}."
        if limit
        else "Limit: none. Set maxmemory to bound the size of the data.",
    ]
    return Verbatim("\n".join([*lines, ""]).encode())


@command(name="MEMORY|STATS", arity=2, flags=CONNECTION | IN_ORDER, group="server", tips=_SPECIAL)
def memory_stats(session: ClientSession, argv: Argv) -> Reply:
    """Report those of Redis' memory fields that apply to respkv; the totals omit the buffers."""
    node = session.node
    used = node.memory.used_bytes()
    peak = max(node.memory.peak_bytes, used)
    resident = system.resident_bytes()
    fields: dict[str, Any] = memory_fields(node)
    reply: dict[bytes, Reply] = {
        b"peak.allocated": peak,
        b"total.allocated": used,
        b"startup.allocated": KEYSPACE_BYTES * len(node.replicas()),
        **{name: fields[field] for name, field in _BUFFERS.items()},
        b"lua.caches": node.scripts.bytes,
        b"functions.caches": 0,
    }
    keys, overhead = 0, KEYSPACE_BYTES * len(node.replicas())
    for db in sorted({db for each in node.replicas() for db, _ in each.keyspace.databases.items()}):
        count = sum([replica.keyspace.databases[db].size() for replica in node.replicas()])
        if count:
            keys += count
            overhead += KEY_BYTES * count
            reply[b"db.%d" % db] = {
                b"overhead.hashtable.main": KEY_BYTES * count,
                b"overhead.hashtable.expires": 0,
                b"overhead.hashtable.slot-to-keys": 0,
            }
    dataset = max(used - overhead, 0)
    net = max(used - KEYSPACE_BYTES * len(node.replicas()), 0)
    reply |= {
        b"overhead.total": overhead,
        b"keys.count": keys,
        b"keys.bytes-per-key": net // keys if keys else 0,
        b"dataset.bytes": dataset,
        b"dataset.percentage": 100.0 * dataset / max(net, 1),
        b"peak.percentage": 100.0 * used / max(peak, 1),
        b"allocator.resident": resident,
        b"fragmentation": resident / max(used, 1),
        b"fragmentation.bytes": resident - used,
    }
    return reply


@command(name="MEMORY|MALLOC-STATS", arity=2, flags=CONNECTION, group="server", tips=_SPECIAL)
def memory_malloc_stats(session: ClientSession, argv: Argv) -> Reply:
    """Return a notice in place of statistics: respkv has no allocator of its own."""
    return Verbatim(b"respkv uses Python's allocator and has no statistics for it.")


@command(name="MEMORY|PURGE", arity=2, flags=CONNECTION, group="server",
         tips=("request_policy:all_shards", "response_policy:all_succeeded"))  # fmt: skip
def memory_purge(session: ClientSession, argv: Argv) -> Reply:
    """Return the heap's free pages to the operating system."""
    system.trim_heap()
    return OK


declare_help("MEMORY", flags=CONNECTION | LOADING | STALE, group="server")
