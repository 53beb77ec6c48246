"""Directives that a file may have, although Valkey 9.1 or Redis 8.8 does not know them.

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
    cluster-compatibility-sample-ratio 0
    cluster-config-save-behavior sync
    cluster-databases 1
    cluster-manual-failover-timeout 5000
    cluster-message-gossip-perc 10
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
    gopher-enabled no
    hash-seed ""
    import-mode no
    io-threads-always-active no
    key-memory-histograms no
    lazyexpire-nested-arbitrary-keys yes
    list-max-ziplist-entries
    list-max-ziplist-value
    log-timestamp-format legacy
    lookahead 16
    lua-enable-insecure-api no
    lua-replicate-commands
    min-io-threads-avoid-copy-reply 7
    min-string-size-avoid-copy-reply 16384
    min-string-size-avoid-copy-reply-threaded 65536
    mptcp no
    port-bind
    rdb-version-check strict
    rdma-bind ""
    rdma-completion-vector -1
    rdma-port 0
    rdma-rx-size 1048576
    repl-mptcp no
    repl-rdb-channel yes
    replica-full-sync-buffer-limit 0
    slot-migration-max-failover-repl-bytes 0
    slowlog-entry-max-argc 32
    slowlog-entry-max-string-len 128
    stream-idmp-duration 100
    stream-idmp-maxsize 100
    tcp-keepalive-probes 3
    vset-force-single-threaded-execution no
"""

# Name → the words of its default. Without a default, any value causes a log warning.
IGNORED: Final[dict[str, list[str]]] = {
    name: [word.strip('"') for word in words]
    for name, *words in map(str.split, _DIRECTIVES.strip().splitlines())
}
