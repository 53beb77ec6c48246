"""Which modules the build compiles: those that requests spend their time in.

A class that extends a compiled one has to be compiled as well. Exceptions must not be: weak
references to compiled ones corrupt memory (mypyc 2.4).
"""

EACH_COMMAND = {  # compiled with optimization
    "": ("clock",),
    "commands/": ("counters", "lists", "strings"),
    "keyspace/": ("accesses", "database", "deadlines", "keyspace", "members", "positions", "usage"),
    "node/": ("connection", "dispatch", "runtime", "session"),
    "replica/": (
        *("batch", "client", "collecting", "reading", "replay", "running", "state", "writing"),
    ),
    "wire/": ("digits", "reply", "request", "run", "scan", "split"),
}
OTHERS = {
    "": ("entry",),
    "commands/": (
        *("arguments", "blocking", "expiry", "hashes", "keys", "list_items", "routing", "scores"),
        *("set_picks", "sets", "table", "zset_pops", "zset_ranges", "zsets"),
    ),
    "consensus/": (
        *("entry_log", "followers", "messages", "pair_heartbeat", "progress", "raft"),
        *("election_timer", "read_rounds", "ready"),
    ),
    "keyspace/": (
        *("dump", "hash", "limits", "list", "list_block", "order", "set", "slots", "stream"),
        *("values", "waiters", "zset"),
    ),
    "log/": ("batch_reader", "direct", "entry_index", "partition", "records", "segment", "wal"),
    "network/": (
        *("gate", "outlet", "peer_link", "peer_network", "peer_protocol", "peer_queue"),
        *("publications", "tls_transport"),
    ),
    "node/": (
        *("asker", "gathering", "lanes", "node", "partitions", "peers", "router", "sync_helper"),
        *("syncing", "visitor", "waiting"),
    ),
    "node/commands/": ("session",),
    "replica/": (
        *("forwarding", "handing_on", "log_clock", "log_writer", "peer_codec", "replica"),
        *("author", "fatal_entries", "refusals", "runtime", "transaction", "waiting_reads"),
        *("cluster_time", "waits"),
    ),
    "wire/": ("frames", "inline", "long_reply"),
}


def files_of(modules: dict[str, tuple[str, ...]]) -> list[str]:
    """Return the modules' files, from the project's top level."""
    return [f"respkv/{folder}{name}.py" for folder, names in modules.items() for name in names]


def hot_modules() -> list[str]:
    """Return the files that mypyc compiles."""
    return files_of(EACH_COMMAND) + files_of(OTHERS)
