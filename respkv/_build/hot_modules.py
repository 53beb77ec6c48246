"""The modules that the build compiles with mypyc: those on the request path.

A subclass of a compiled class must be compiled too. Exception classes must not be compiled: weak
references to compiled ones corrupt memory (mypyc 2.4).
"""

EACH_COMMAND = {  # compiled with optimization
    "": ("buffers", "clock"),
    "commands/": ("lists", "strings"),
    "commands/generic/": ("once",),
    "keyspace/": (
        *("command_stats", "database", "expires", "keyspace", "lru_lfu"),
        *(
            "context",
            "counters",
            "local",
        ),
    ),
    "keyspace/cache/": ("cache", "value_records"),
    "keyspace/packed/": ("base", "hash", "list", "set", "zset"),
    "keyspace/positions/": ("requests",),
    "keyspace/rdb/": ("listpack", "lzf", "stream_entries", "stream_transcoder"),  # loops over bytes
    "keyspace/strings/": ("integers",),
    "keyspace/types/": ("indexed_set",),
    "node/acl/": ("conditional",),
    "node/clients/": ("session",),
    "node/frontend/": ("connection", "dispatch", "multi", "once", "once_pipeline", "prefetch"),
    "node/routing/": ("reply_order", "router"),
    "node/runtime/": ("asyncio_runtime",),
    "replica/": ("batch", "client", "prefetch"),
    "replica/apply/": ("replay", "transaction"),
    "replica/core/": ("base", "execution", "proposal_queue", "reads", "writes"),
    "storage/": ("prefetch", "records", "table", "volume", "word_array"),
    "wire/": ("digits", "reply", "request", "run", "scan", "split"),
}
OTHERS = {
    "": ("entry",),
    "acl/": ("prepared",),
    "commands/": ("arguments", "key_specs", "routing", "sets", "table"),
    "commands/common/": ("blocking", "scores"),
    "commands/generic/": ("expire", "keys"),
    "commands/geo/": ("area", "geohash"),
    "commands/hashes/": ("basic",),
    "commands/hyperloglog/": ("murmur", "sparse"),
    "commands/streams/": ("append", "ids", "lookup"),
    "commands/zsets/": ("basic", "pops", "ranges"),
    "consensus/": (
        *("election_timer", "entry_log", "followers", "messages", "pair_heartbeat", "pair_rounds"),
        *("progress", "raft", "read_rounds", "ready"),
    ),
    "keyspace/": ("blocked", "halves", "iteration", "packing", "slots"),
    "keyspace/cluster_wide/": ("functions", "settings", "users", "versioned"),
    "keyspace/packed/": ("forms",),
    "keyspace/rdb/": ("primitives",),
    "keyspace/snapshots/": ("chunk_format",),
    "keyspace/types/": (
        *("encoding_limits", "feed", "field_deadlines", "hash", "list", "list_block", "set"),
        *("memory_estimate", "stream", "stream_node", "values", "zset", "zset_index"),
    ),
    "log/": ("batch_reader", "entry_index", "file_io", "partition", "records", "segment", "wal"),
    "network/": ("socket_writer",),
    "network/peer/": (
        *("fault_hook", "link", "protocol", "publish_queue", "send_queue"),
        *("transport",),
    ),
    "network/tls/": ("transport",),
    "node/": ("node", "script_control"),
    "node/clients/": ("internal_client", "wait"),
    "node/commands/": ("connection",),
    "node/frontend/": ("streamed_output",),
    "node/multiraft/": ("partitions",),
    "node/replicated/": ("message_inbox", "message_sequencer", "remote_session"),
    "node/routing/": ("fan_out",),
    "node/runtime/": ("fsync", "fsync_process", "no_peers"),
    "node/stats/": ("counters",),
    "replica/": ("admission", "cluster_time", "log_writer", "maxmemory", "node_storage", "principal", "replica", "runtime"),
    "replica/apply/": ("effects_log", "poison_entries", "speculative_run"),
    "replica/core/": ("blocking", "expiry", "forwarding", "log_clock", "read_index_queue"),
    "replica/protocol/": ("codec", "forward"),
    "scripts/": (
        *("as_user", "cache", "commands", "engine", "invoke", "lua_state", "lua_values"),
        *("native_json", "preemption", "redis_call"),
    ),
    "wire/": ("frames", "inline", "streamed_reply"),
}


def files_of(modules: dict[str, tuple[str, ...]]) -> list[str]:
    """Return the modules' paths, relative to the project root."""
    return [f"respkv/{folder}{name}.py" for folder, names in modules.items() for name in names]


def hot_modules() -> list[str]:
    """Return the files that mypyc compiles."""
    return files_of(EACH_COMMAND) + files_of(OTHERS)
