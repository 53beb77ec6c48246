"""Directives that a file may have, although Valkey 9.1 and Redis 8.8 do not both know them.

They are ignored. Unlike those of `inert_directives.py`, they are unknown to CONFIG, so a program
that asks for such a feature learns that it is missing. Each line has a name and its upstream
default. Any other value causes a log warning.

Ignoring a directive must give nobody more rights, and no write less durability, than upstream.
Otherwise it is implemented, or refused in `unsupported_directives.py`.
"""

from typing import Final

_DIRECTIVES: Final = """
    active-defrag-cycle-us 500
    aof-load-corrupt-tail-max-size 0
    array-slice-size 4096
    array-sparse-kmax 10
    array-sparse-kmin 5
    auto-failover-on-shutdown no
    availability-zone ""
    backup-sealed-ttl 0
    backupdirname backupdir
    bitmap-default-roaring no
    cf-bucket-size 2
    cf-expansion-factor 1
    cf-initial-size 1024
    cf-max-expansions 32
    cf-max-iterations 20
    cluster-announce-client-ipv4 ""
    cluster-announce-client-ipv6 ""
    cluster-announce-client-port 0
    cluster-announce-client-tls-port 0
    cluster-blacklist-ttl 60
    cluster-bus-port-protected-mode no
    cluster-compatibility-sample-ratio 0
    cluster-config-save-behavior sync
    cluster-databases 1
    cluster-manual-failover-timeout 5000
    cluster-message-gossip-perc 10
    cluster-replica-priority 0
    cluster-slot-migration-handoff-max-lag-bytes 1mb
    cluster-slot-migration-log-max-len 1000
    cluster-slot-migration-max-archived-tasks 32
    cluster-slot-migration-sync-buffer-drain-timeout 60000
    cluster-slot-migration-write-pause-timeout 10000
    debug-context ""
    dual-channel-replication-enabled no
    enable-debug-assert no
    events-per-io-thread 2
    extended-redis-compatibility no
    forkless-infrastructure-enabled no
    forkless-policy require-fork
    gopher-enabled no
    hash-max-template-entries 0
    hash-min-template-entries 0
    hash-rdb-load-max-template-entries 0
    hash-rdb-load-min-template-entries 0
    hash-rdb-load-template-disassembly-threshold 0
    hash-seed ""
    hotkeys-sampling-percentage 1
    hotkeys-top-k 0
    hotkeys-window-seconds 1
    import-mode no
    io-threads-always-active no
    json-auto-create-deep-paths no
    json-legacy-rdb-depth-limit no
    key-memory-histograms no
    lazyexpire-nested-arbitrary-keys yes
    list-max-ziplist-entries
    list-max-ziplist-value
    log-timestamp-format legacy
    lookahead 16
    lua-enable-insecure-api no
    lua-replicate-commands
    maxclients-reserved 0
    maxmemory-scripts 0
    min-io-threads-avoid-copy-reply 7
    min-string-size-avoid-copy-reply 16384
    min-string-size-avoid-copy-reply-threaded 65536
    mptcp no
    off-cpu-tracking yes
    port-bind
    preload-file ""
    priority-preemptive-poll-interval-us 2000
    priority-subnets ""
    rdb-version-check strict
    rdma-bind ""
    rdma-completion-vector -1
    rdma-port 0
    rdma-rx-size 1048576
    repl-compression no
    repl-compression-max-latency 100
    repl-mptcp no
    repl-rdb-channel yes
    repl-throttling-enabled no
    replica-full-sync-buffer-limit 0
    slot-migration-max-failover-repl-bytes 0
    slowlog-entry-max-argc 32
    slowlog-entry-max-string-len 128
    stream-idmp-duration 100
    stream-idmp-maxsize 100
    stream-stats no
    tcp-keepalive-probes 3
    tls-alt-cert-file ""
    tls-alt-key-file ""
    tls-alt-key-file-pass ""
    tls-expected-peer-name ""
    tls-groups ""
    vset-force-single-threaded-execution no
"""

# Name → the words of its default. Without a default, any value causes a log warning.
IGNORED: Final[dict[str, list[str]]] = {
    name: [word.strip('"') for word in words]
    for name, *words in map(str.split, _DIRECTIVES.strip().splitlines())
}

# Prefixes of the parameters of Redis 8's modules for search and time series, which are not loaded
_OF_MODULES: Final = ("search-", "ts-")


def is_ignored(name: str) -> bool:
    """Return whether a directive, named in lower case, is one of these."""
    return name in IGNORED or name.startswith(_OF_MODULES)
