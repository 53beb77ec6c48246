"""Directives of other Redis versions, and of Valkey, that are accepted and ignored.

Unlike those of `inert_directives.py`, they are unknown to CONFIG GET and CONFIG SET. Each line has
a name and its upstream default. Any other value causes a log warning.

Ignoring a directive must give nobody more rights, and no write less durability, than upstream.
Otherwise it is implemented, or refused in `unsupported_directives.py`.
"""

from typing import Final

_DIRECTIVES: Final = """
    active-defrag-cycle-us 500
    aof-load-corrupt-tail-max-size 0
    aof-rewrite-cpulist ""
    array-slice-size 4096
    array-sparse-kmax 10
    array-sparse-kmin 5
    auto-failover-on-shutdown no
    availability-zone ""
    bgsave-cpulist ""
    bio-cpulist ""
    cf-bucket-size 2
    cf-expansion-factor 1
    cf-initial-size 1024
    cf-max-expansions 32
    cf-max-iterations 20
    cluster-announce-client-ipv4 ""
    cluster-announce-client-ipv6 ""
    cluster-announce-client-port 0
    cluster-announce-client-tls-port 0
    cluster-announce-human-nodename ""
    cluster-blacklist-ttl 60
    cluster-compatibility-sample-ratio 0
    cluster-config-save-behavior sync
    cluster-databases 1
    cluster-manual-failover-timeout 5000
    cluster-message-gossip-perc 10
    cluster-ping-interval 0
    cluster-slot-migration-handoff-max-lag-bytes 1mb
    cluster-slot-migration-log-max-len 1000
    cluster-slot-migration-max-archived-tasks 32
    cluster-slot-migration-sync-buffer-drain-timeout 60000
    cluster-slot-migration-write-pause-timeout 10000
    cluster-slot-stats-enabled no
    debug-context ""
    dual-channel-replication-enabled no
    enable-debug-assert no
    events-per-io-thread 2
    extended-redis-compatibility no
    gopher-enabled no
    hash-seed ""
    hide-user-data-from-log yes
    import-mode no
    io-threads-always-active no
    key-load-delay 0
    key-memory-histograms no
    lazyexpire-nested-arbitrary-keys yes
    list-max-ziplist-entries
    list-max-ziplist-value
    loading-process-events-interval-bytes 2097152
    locale-collate ""
    log-timestamp-format legacy
    lookahead 16
    lua-enable-deprecated-api no
    lua-enable-insecure-api no
    lua-replicate-commands
    max-new-connections-per-cycle 10
    max-new-tls-connections-per-cycle 1
    min-io-threads-avoid-copy-reply 7
    min-string-size-avoid-copy-reply 16384
    min-string-size-avoid-copy-reply-threaded 65536
    mptcp no
    port-bind
    prefetch-batch-max-size 16
    primaryauth ""
    primaryuser ""
    rdb-key-save-delay 0
    rdb-version-check strict
    rdma-bind ""
    rdma-completion-vector -1
    rdma-port 0
    rdma-rx-size 1048576
    repl-mptcp no
    repl-rdb-channel yes
    replica-full-sync-buffer-limit 0
    server-cpulist ""
    set-max-listpack-entries 128
    set-max-listpack-value 64
    slot-migration-max-failover-repl-bytes 0
    slowlog-entry-max-argc 32
    slowlog-entry-max-string-len 128
    stream-idmp-duration 100
    stream-idmp-maxsize 100
    tcp-keepalive-probes 3
    use-exit-on-panic no
    vset-force-single-threaded-execution no
    watchdog-period 0
"""

# Name → the words of its default. Without a default, any value causes a log warning.
IGNORED: Final[dict[str, list[str]]] = {
    name: [word.strip('"') for word in words]
    for name, *words in map(str.split, _DIRECTIVES.strip().splitlines())
}
