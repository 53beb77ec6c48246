"""Every option, declared once and named like the redis.conf directive that it is or resembles."""

from typing import Final

from respkv.config import parsers
from respkv.config.inert_directives import kept_options
from respkv.config.option import Option
from respkv.config.tls import TLS_OPTIONS

_POLICIES: Final = (
    "volatile-lru volatile-lfu volatile-random volatile-ttl allkeys-lru allkeys-lfu allkeys-random "
    "noeviction"
).split()
_ENCODING: Final = "what OBJECT ENCODING calls small, as Redis does; nothing else depends on it"

_OPTIONS: Final = (
    Option("port", "6379", parsers.number(0, 65535), True, "TCP port; 0: none"),
    Option(
        "bind",
        "127.0.0.1",
        parsers.bind,
        True,
        "addresses to listen on, blank between; *, ::* and a - in front as in Redis",
        many=True,
    ),
    Option(
        "client-listener",
        "",
        parsers.client_listeners,
        True,
        "port to listen on as well, and the host:port of this node that clients there are told",
        many=True,
        adds=True,
    ),
    Option(
        "http-port",
        "0",
        parsers.number(0, 65535),
        True,
        "TCP port of REST, dashboard and metrics, served by a process beside this one; 0: none",
    ),
    Option("http-tls", "no", parsers.yes_no, True, "http-port has HTTPS, with tls-cert-file"),
    Option("unixsocket", "", parsers.plain, False, "path of a Unix socket to listen on as well"),
    Option("unixsocketperm", "700", parsers.octal, False, "its permissions, octal"),
    Option("protected-mode", "yes", parsers.yes_no, True, "without a password, loopback only"),
    Option("requirepass", "", str, True, "password that AUTH asks for"),
    Option("requirepass-file", "", parsers.plain, False, "file that holds it"),
    Option("aclfile", "", parsers.plain, False, "file of users, for the start, ACL LOAD and SAVE"),
    Option(
        "acllog-max-len", "128", parsers.number(0, parsers.INT64_MAX), True, "entries of ACL LOG"
    ),
    Option(
        "dir", "respkv-data", parsers.directory, False, "directory of the log and its snapshots"
    ),
    Option(
        "appendfsync",
        "always",
        parsers.one_of("everysec", "always", "no"),
        True,
        "when the log is synced; always: before a write is acknowledged",
    ),
    Option("databases", "16", parsers.number(1, 1 << 16), False, "number of databases"),
    Option("maxclients", "10000", parsers.number(1, (1 << 32) - 1), True, "connections at most"),
    Option(
        "timeout",
        "0",
        parsers.number(0, parsers.INT32_MAX),
        True,
        "close idle clients after seconds; 0: no",
    ),
    Option(
        "busy-reply-threshold",
        "5000",
        parsers.number(0, parsers.INT64_MAX),
        True,
        "answer BUSY once a script has run for so many ms; 0: never",
    ),
    Option(
        "refuse-huge-commands",
        "no",
        parsers.yes_no,
        True,
        "refuse what works on more than 20,000 elements in one go",
    ),
    Option("tcp-keepalive", "300", parsers.number(0, parsers.INT32_MAX), True, "seconds; 0: off"),
    Option(
        "tcp-backlog",
        "511",
        parsers.number(0, parsers.INT32_MAX),
        False,
        "connections waiting for accept",
    ),
    Option(
        "proto-max-bulk-len",
        "512mb",
        parsers.size(1 << 20, parsers.INT64_MAX),
        True,
        "longest argument, bytes",
    ),
    Option(
        "client-query-buffer-limit",
        "1gb",
        parsers.size(1 << 20, parsers.INT64_MAX),
        True,
        "longest request, bytes",
    ),
    Option(
        "client-output-buffer-limit",
        "normal 0 0 0 slave 256mb 64mb 60 pubsub 32mb 8mb 60",
        parsers.buffer_limits,
        True,
        "class, hard and soft limit, seconds: close clients that let more wait for them",
        many=True,
    ),
    Option(
        "notify-keyspace-events",
        "",
        parsers.event_classes,
        True,
        "which keyspace notifications there are, in Redis' letters; empty: none",
    ),
    Option(
        "slowlog-log-slower-than",
        "10000",
        parsers.number(-1, parsers.INT64_MAX),
        True,
        "microseconds from which SLOWLOG has a command; 0: all; -1: none",
    ),
    Option(
        "slowlog-max-len", "128", parsers.number(0, parsers.INT64_MAX), True, "commands it keeps"
    ),
    Option(
        "latency-monitor-threshold",
        "0",
        parsers.number(0, parsers.INT64_MAX),
        True,
        "milliseconds from which LATENCY has an event; 0: none",
    ),
    Option(
        "latency-tracking",
        "yes",
        parsers.yes_no,
        True,
        "count how long commands take, for LATENCY HISTOGRAM and INFO latencystats",
    ),
    Option(
        "latency-tracking-info-percentiles",
        "50 99 99.9",
        parsers.percentiles,
        True,
        "those that INFO latencystats has",
        many=True,
    ),
    Option(
        "snapshot-log-bytes", "128mb", parsers.size(), True, "log growth between snapshots, bytes"
    ),
    Option(
        "log-bytes-max",
        "4gb",
        parsers.size(),
        True,
        "writes slow down at half of it, and stop at it",
    ),
    Option(
        "tracking-table-max-keys",
        "1000000",
        parsers.number(0, 1 << 40),
        True,
        "keys remembered for CLIENT TRACKING; 0: any number",
    ),
    Option(
        "loglevel",
        "notice",
        parsers.one_of("debug", "verbose", "notice", "warning"),
        True,
        "how much the log says",
    ),
    Option("log-format", "text", parsers.one_of("text", "json"), False, "lines of the log"),
    Option("logfile", "", parsers.plain, False, "log file; empty: standard error"),
    Option("daemonize", "no", parsers.yes_no, False, "go on in the background, as in Redis"),
    Option(
        "pidfile", "", parsers.plain, False, "file that names the process while the server runs"
    ),
    Option(
        "supervised",
        "no",
        parsers.one_of("upstart", "systemd", "auto", "no"),
        False,
        "systemd, or auto: tell systemd when the server is ready (Type=notify)",
    ),
    Option(
        "save",
        "",
        parsers.save_points,
        True,
        "accepted for clients that ask: snapshots follow the log",
        is_kept=True,
        many=True,
        adds=True,
    ),
    Option(
        "appendonly", "yes", parsers.yes_no, True, "accepted: the log is always on", is_kept=True
    ),
    Option("maxmemory", "0", parsers.size(), True, "bytes of data at most; 0: no limit"),
    Option(
        "maxmemory-policy",
        "noeviction",
        parsers.one_of(*_POLICIES),
        True,
        "what goes when maxmemory is reached",
    ),
    Option(
        "maxmemory-samples",
        "5",
        parsers.number(1, parsers.INT32_MAX),
        True,
        "keys looked at for each that is evicted",
    ),
    Option(
        "lfu-log-factor",
        "10",
        parsers.number(0, parsers.INT32_MAX),
        True,
        "how slowly OBJECT FREQ grows",
    ),
    Option(
        "lfu-decay-time",
        "1",
        parsers.number(0, parsers.INT32_MAX),
        True,
        "minutes until OBJECT FREQ falls by one",
    ),
    Option(
        "enable-debug-command",
        "no",
        parsers.one_of("no", "yes", "local"),
        False,
        "who may use DEBUG",
    ),
    Option(
        "hash-max-listpack-entries", "512", parsers.number(0, parsers.INT64_MAX), True, _ENCODING
    ),
    Option("hash-max-listpack-value", "64", parsers.size(0, parsers.INT64_MAX), True, _ENCODING),
    Option("set-max-intset-entries", "512", parsers.number(0, parsers.INT64_MAX), True, _ENCODING),
    Option(
        "zset-max-listpack-entries", "128", parsers.number(0, parsers.INT64_MAX), True, _ENCODING
    ),
    Option("zset-max-listpack-value", "64", parsers.size(0, parsers.INT64_MAX), True, _ENCODING),
    Option("cluster-enabled", "no", parsers.yes_no, False, "be a node of a cluster"),
    Option(
        "cluster-peers",
        "",
        parsers.addresses,
        False,
        "host:port of all nodes that form the cluster, this one too; comma or blank between",
        many=True,
    ),
    Option(
        "cluster-join",
        "",
        parsers.addresses,
        False,
        "host:port of any node of a cluster that this one is to join; see respkv cluster add",
        many=True,
    ),
    Option(
        "cluster-auto-join",
        "no",
        parsers.yes_no,
        True,
        "take every node in that knows the secret and asks; else respkv cluster add does",
    ),
    Option(
        "cluster-move-bytes-per-second",
        "0",
        parsers.size(0),
        True,
        "the most that leaves this node for copies that move; 0: as fast as it goes",
    ),
    Option("cluster-secret", "", str, False, "what nodes prove to each other that they know"),
    Option("cluster-secret-file", "", parsers.plain, False, "file that holds it"),
    Option(
        "cluster-replication-factor",
        "3",
        parsers.number(1, 9),
        False,
        "copies of each partition when the cluster forms, as far as there are nodes",
    ),
    Option(
        "cluster-partitions",
        "0",
        parsers.partitions,
        False,
        "a power of two, decided when the cluster forms; 0: by the number of nodes",
    ),
    Option("cluster-zone", "", str, False, "where this node is; copies go to several zones"),
    Option(
        "cluster-election-timeout-ms",
        "600",
        parsers.number(600, 60_000),
        True,
        "milliseconds without a leader's heartbeat before an election; raise it on slow disks or links",
    ),
    Option(
        "cluster-hold-ms",
        "1500",
        parsers.number(0, 3_600_000),
        True,
        "milliseconds a command waits for a leader before it is refused",
    ),
    Option(
        "read-consistency",
        "readindex",
        parsers.one_of("readindex", "lease"),
        False,
        "how a leader knows that it leads: readindex asks a majority; lease trusts its clock for "
        "400 ms after one has answered; both are linearizable, lease while clocks run alike",
    ),
    Option(
        "cluster-peer-queue-bytes",
        "64mb",
        parsers.size(1 << 20),
        False,
        "bytes that may wait for one other node, at least 1mb; beyond, entries are sent later",
    ),
    Option(
        "replica-reads",
        "no",
        parsers.yes_no,
        True,
        "a follower answers reads from its own copy, which may be old; where nodes look like one "
        "server",
    ),
    Option(
        "sentinel-port",
        "0",
        parsers.number(0, 65535),
        False,
        "where clients can ask for the master as they ask Redis Sentinel; 0: nowhere",
    ),
    Option("sentinel-master-name", "mymaster", str, False, "the name under which they ask for it"),
    Option(
        "cluster-port", "0", parsers.number(0, 65535), False, "for other nodes; 0: port + 10000"
    ),
    Option(
        "cluster-announce-ip",
        "",
        parsers.host,
        True,
        "address told to clients; nodes use cluster-peers",
    ),
    Option("cluster-announce-hostname", "", parsers.hostname, True, "name told to clients"),
    Option("cluster-announce-port", "0", parsers.number(0, 65535), True, "told; 0: that of port"),
    Option(
        "cluster-announce-bus-port",
        "0",
        parsers.number(0, 65535),
        True,
        "told to nodes; 0: that of cluster-port",
    ),
    Option(
        "cluster-announce-replicas",
        "no",
        parsers.yes_no,
        True,
        "name followers in CLUSTER SLOTS as well, for READONLY clients that can take it",
    ),
    Option(
        "cluster-preferred-endpoint-type",
        "ip",
        parsers.one_of("ip", "hostname", "unknown-endpoint"),
        True,
        "what redirects and CLUSTER SLOTS name; unknown-endpoint: only the port",
    ),
)

OPTIONS: Final = {option.name: option for option in (*_OPTIONS, *TLS_OPTIONS, *kept_options())}

# Other names that Redis 7.0 accepts → the option.
ALIASES: Final = {
    "cluster-slave-no-failover": "cluster-replica-no-failover",
    "cluster-slave-validity-factor": "cluster-replica-validity-factor",
    "hash-max-ziplist-entries": "hash-max-listpack-entries",
    "hash-max-ziplist-value": "hash-max-listpack-value",
    "list-max-ziplist-size": "list-max-listpack-size",
    "lua-time-limit": "busy-reply-threshold",
    "min-slaves-max-lag": "min-replicas-max-lag",
    "min-slaves-to-write": "min-replicas-to-write",
    "repl-ping-slave-period": "repl-ping-replica-period",
    "slave-announce-ip": "replica-announce-ip",
    "slave-announce-port": "replica-announce-port",
    "slave-ignore-maxmemory": "replica-ignore-maxmemory",
    "slave-lazy-flush": "replica-lazy-flush",
    "slave-priority": "replica-priority",
    "slave-read-only": "replica-read-only",
    "slave-serve-stale-data": "replica-serve-stale-data",
    "slaveof": "replicaof",
    "zset-max-ziplist-entries": "zset-max-listpack-entries",
    "zset-max-ziplist-value": "zset-max-listpack-value",
}

# Redis lets CONFIG SET change these only with `enable-protected-configs`.
PROTECTED: Final = frozenset(("dbfilename", "dir"))
