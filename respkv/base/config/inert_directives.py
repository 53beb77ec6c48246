"""Parameters of Redis and Valkey that have no effect here, but are validated, stored and reported.

A line has the name, the kind (with its choices or its range), `=` and the default. Where the two
servers differ, it follows one of them (tests/server/node/test_config_parameters.py).

Ignoring a parameter must give nobody more rights, and no write less durability, than upstream.
Otherwise it is implemented, or refused in `unsupported_directives.py`.
"""

from collections.abc import Callable
from typing import Any, Final

from respkv.base.config import parsers, unsupported_directives
from respkv.base.config.option import Option

# Mutable, and in Redis they describe the data or the clients: see `Option.is_shared`.
_SHARED: Final = """
    active-expire-effort number 1 10 = 1
    hll-sparse-max-bytes size 0 max = 3000
    lazyfree-lazy-eviction yes-no = no
    lazyfree-lazy-expire yes-no = no
    lazyfree-lazy-server-del yes-no = no
    lazyfree-lazy-user-del yes-no = no
    lazyfree-lazy-user-flush yes-no = no
    list-compress-depth number 0 int32 = 0
    maxmemory-eviction-tenacity number 0 100 = 10
    min-replicas-max-lag number 0 int32 = 10
    min-replicas-to-write number 0 int32 = 0
    sanitize-dump-payload one-of no|yes|clients = no
    stream-node-max-bytes size 0 max = 4096
    stream-node-max-entries number 0 max = 100
"""

_MUTABLE: Final = """
    active-defrag-cycle-max number 1 99 = 25
    active-defrag-cycle-min number 1 99 = 1
    active-defrag-ignore-bytes size 1 max = 104857600
    active-defrag-max-scan-fields number 1 max = 1000
    active-defrag-threshold-lower number 0 1000 = 10
    active-defrag-threshold-upper number 0 1000 = 100
    activedefrag yes-no = no
    activerehashing yes-no = yes
    aof-disable-auto-gc yes-no = no
    aof-rewrite-incremental-fsync yes-no = yes
    aof-timestamp-enabled yes-no = no
    aof-use-rdb-preamble yes-no = yes
    auto-aof-rewrite-min-size size 0 max = 67108864
    auto-aof-rewrite-percentage number 0 int32 = 100
    bind-source-addr text = ""
    cluster-allow-pubsubshard-when-down yes-no = yes
    cluster-allow-reads-when-down yes-no = no
    cluster-allow-replica-migration yes-no = yes
    cluster-announce-human-nodename node-name = ""
    cluster-link-sendbuf-limit size 0 18446744073709551615 = 0
    cluster-migration-barrier number 0 int32 = 1
    cluster-node-timeout number 0 max = 15000
    cluster-ping-interval number 0 max = 0
    cluster-replica-no-failover yes-no = no
    cluster-replica-validity-factor number 0 int32 = 10
    cluster-require-full-coverage yes-no = yes
    cluster-slot-stats-enabled slot-stats = no
    crash-log-enabled yes-no = yes
    crash-memcheck-enabled yes-no = yes
    dynamic-hz yes-no = yes
    hide-user-data-from-log yes-no = no
    hz frequency = 10
    ignore-warnings text = ""
    jemalloc-bg-thread yes-no = yes
    key-load-delay number int32-min int32 = 0
    loading-process-events-interval-bytes number 1024 int32 = 2097152
    locale-collate locale = ""
    masterauth bytes = ""
    masteruser text = ""
    max-new-connections-per-cycle number 1 1000 = 10
    max-new-tls-connections-per-cycle number 1 1000 = 1
    no-appendfsync-on-rewrite yes-no = no
    oom-score-adj one-of no|yes|relative|absolute = no
    oom-score-adj-values scores = "0 200 800"
    prefetch-batch-max-size number 0 128 = 16
    proc-title-template title = "{title} {listen-addr} {server-mode}"
    propagation-error-behavior one-of ignore|panic|panic-on-replicas = ignore
    rdb-del-sync-files yes-no = no
    rdb-key-save-delay number int32-min int32 = 0
    rdb-save-incremental-fsync yes-no = yes
    rdbcompression yes-no = yes
    repl-backlog-size backlog = 1048576
    repl-backlog-ttl number 0 max = 3600
    repl-disable-tcp-nodelay yes-no = no
    repl-diskless-load one-of disabled|on-empty-db|swapdb|flush-before-load = disabled
    repl-diskless-sync yes-no = yes
    repl-diskless-sync-delay number 0 int32 = 5
    repl-diskless-sync-max-replicas number 0 int32 = 0
    repl-ping-replica-period number 1 int32 = 10
    repl-timeout number 1 int32 = 60
    replica-announce-ip text = ""
    replica-announce-port number 0 65535 = 0
    replica-announced yes-no = yes
    replica-ignore-disk-write-errors yes-no = no
    replica-ignore-maxmemory yes-no = yes
    replica-lazy-flush yes-no = no
    replica-priority number 0 int32 = 100
    replica-read-only yes-no = yes
    replica-serve-stale-data yes-no = yes
    shutdown-timeout number 0 int32 = 10
    stop-writes-on-bgsave-error yes-no = yes
    tls-session-cache-size number 0 int32 = 20480
    use-exit-on-panic yes-no = no
    watchdog-period watchdog = 0
"""

_IMMUTABLE: Final = """
    always-show-logo yes-no = no
    aof_rewrite_cpulist text = ""
    appenddirname log-directory = appendonlydir
    appendfilename log-file = appendonly.aof
    bgsave_cpulist text = ""
    bio_cpulist text = ""
    cluster-config-file text = nodes.conf
    enable-module-command one-of no|yes|local = no
    io-threads number 1 256 = 1
    io-threads-do-reads yes-no = no
    lua-enable-deprecated-api yes-no = no
    rdbchecksum yes-no = yes
    replicaof no-leader = ""
    server_cpulist text = ""
    set-proc-title yes-no = yes
    socket-mark-id number 0 4294967295 = 0
    syslog-enabled yes-no = no
    syslog-facility one-of user|local0|local1|local2|local3|local4|local5|local6|local7 = local0
    syslog-ident text = redis
"""

_KINDS: Final[dict[str, Callable[[str], Any]]] = {
    "text": parsers.plain,
    "bytes": str,
    "log-directory": parsers.base_name("appenddirname", "dirname"),
    "log-file": parsers.base_name("appendfilename", "filename"),
    "yes-no": parsers.yes_no,
    "no-leader": unsupported_directives.no_leader,
    "scores": parsers.three_scores,
    "slot-stats": parsers.some_of("no", "yes", "cpu", "net", "mem"),
    "locale": parsers.locale_name,
    "node-name": parsers.node_name,
    "watchdog": parsers.watchdog_period,
    "title": parsers.title_template,
    "frequency": parsers.frequency,
    "backlog": parsers.at_least(16_384, parsers.size(1, parsers.INT64_MAX)),
}
_MULTI_WORD_KINDS: Final = ("no-leader", "scores", "slot-stats")
_BOUNDS: Final = {
    "max": parsers.INT64_MAX,
    "int32": parsers.INT32_MAX,
    "int32-min": parsers.INT32_MIN,
}


def _kind(words: list[str]) -> Callable[[str], Any]:
    name, arguments = words[0], words[1:]
    if name == "one-of":
        return parsers.one_of(*arguments[0].split("|"))
    if name in ("number", "size"):
        low, high = [_BOUNDS[word] if word in _BOUNDS else int(word) for word in arguments]
        return parsers.number(low, high) if name == "number" else parsers.size(low, high)
    return _KINDS[name]


def inert_options() -> list[Option]:
    """Return the parameters as options, without a description for --help."""
    options = []
    for lines in (_SHARED, _MUTABLE, _IMMUTABLE):
        for line in lines.strip().splitlines():
            words, default = line.split(" = ")
            name, *kind = words.split()
            many = kind[0] in _MULTI_WORD_KINDS
            options.append(
                Option(
                    name,
                    default.strip('"'),
                    _kind(kind),
                    lines is not _IMMUTABLE,
                    "",
                    is_inert=True,
                    many=many,
                    is_shared=lines is _SHARED,
                )
            )
    return options
