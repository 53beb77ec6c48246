"""The data model of the cluster overview and of its history."""

from typing import Final, TypedDict

HISTORY_SECONDS: Final = 3600


class Storage(TypedDict):
    """A node's cache and files, as in `INFO storage`."""

    cache_bytes: int
    cache_limit_bytes: int
    cache_advice_bytes: int  # a `cache-memory` to try; 0 without advice
    cache_pinned_bytes: int
    cache_hits: int
    cache_misses: int
    index_bytes: int
    disk_live_bytes: int
    disk_total_bytes: int
    compactions_running: int
    compactions: int
    compaction_copied_bytes: int


class NodeRow(TypedDict):
    """A node. For an unreachable node, only the fields up to `abilities` are meaningful."""

    id: str
    host: str
    port: int
    up: bool
    refuses_connections: bool  # it runs, but has no room for the poll, so `up` is false
    condition: str  # "healthy", or the worst one, such as "unreachable" or "lagging"
    abilities: list[str]  # of "vote", "serve", "lead" and "receive"
    leads: int  # partitions led
    copies: int  # replicas hosted
    keys: int
    memory_bytes: int
    memory_limit_bytes: int  # `maxmemory`; 0 without a limit
    evicts: bool  # at that limit, instead of refusing writes
    process_memory_bytes: int
    feed_enabled: bool
    feed_events: int
    feed_bytes: int
    log_bytes: int
    storage: Storage | None  # null until the node has reported it
    clients: int  # without the connections of HTTP processes
    connections: int  # with them
    connections_limit: int  # `maxclients`
    clock_offset_ms: float | None  # from the median of the nodes; null with nothing to compare
    clock_error_ms: float | None  # the offset is within this much of the true one
    calls_per_second: float
    uptime_seconds: int
    zone: str
    version: str


class FollowerRow(TypedDict):
    """A follower replica; `lag_entries` is the number of log entries it is behind the leader."""

    id: str
    up: bool
    lag_entries: int | None


class PartitionRow(TypedDict):
    """A partition; `leader` is a node ID, or null if the partition has no leader."""

    partition: int
    slots: list[tuple[int, int]]  # first and last
    leader: str | None
    term: int
    followers: list[FollowerRow]
    keys: int | None  # these three are null without a leader
    bytes: int | None  # as `maxmemory` counts them
    calls_per_second: float | None


class Event(TypedDict):
    """A change in the cluster; `kind` is "node", "leader", "state" or "redelivery"."""

    time: float  # Unix seconds
    kind: str
    text: str


class Backup(TypedDict):
    """How current the backups are. An age is null if there was no such event."""

    age_seconds: float | None  # of the newest moment that any backup can restore
    follow_age_seconds: float | None  # the same, for `respkv backup follow` alone
    gap_age_seconds: float | None  # since `respkv backup follow` last found a gap
    is_follow_behind: bool  # by more than a minute
    kept_bytes: int  # the most log that any node keeps for a backup that is behind


class Finding(TypedDict):
    """A problem or a warning, and its next step."""

    what: str
    do: str


class Overview(TypedDict):
    """Cluster health, throughput, latency, nodes, partitions and recent events."""

    time: float
    state: str  # "ok", "degraded" (see `problems`) or "down" (a partition has no leader)
    reason: str
    problems: list[str]  # of the nodes, their clients and the backup
    advice: list[Finding]  # the same problems, each with its next step
    warnings: list[Finding]  # they leave the state as it is
    operations: list[str]  # the countdown or progress of each repair, and of moves and splits
    failures_tolerated: int | None  # additional node failures; None if not reported
    backup: Backup
    is_cluster: bool
    can_grow: bool  # other nodes can join: see `/cluster/nodes`
    is_dev: bool  # a dev-cluster, whose nodes can be killed: see `/dev`
    keys: int  # of the partitions that have a leader
    keys_by_database: dict[int, int]  # the same, for the databases that have any
    database_count: int  # 0 if no node reports it
    clients: int
    memory_bytes: int
    reads_per_second: float
    writes_per_second: float
    read_ms: float  # mean time from arrival at a node to the reply; 0 without reads
    write_ms: float
    nodes: list[NodeRow]
    partitions: list[PartitionRow]
    events: list[Event]  # the latest 100, newest last


class NodePoint(TypedDict):
    """One node during an interval. A value is null if there was nothing to measure."""

    calls_per_second: float | None
    errors_per_second: float | None  # error replies, without redirects
    evictions_per_second: float | None  # each replica counts an eviction
    admission_ms: float | None  # the mean wait of the commands that waited for admission
    fsync_ms: float | None  # mean
    lag_entries: int | None  # the peak of the sum over the partitions that it follows
    memory_bytes: int | None


class Point(TypedDict):
    """The reachable nodes during an interval. A value is null if there was nothing to measure."""

    time: float  # the end of the interval, in Unix seconds
    seconds: float
    was_down: bool  # a poll found a partition without a leader
    reads_per_second: float | None
    writes_per_second: float | None
    others_per_second: float | None
    read_p50_ms: float | None
    read_p99_ms: float | None
    write_p50_ms: float | None
    write_p99_ms: float | None
    nodes: dict[str, NodePoint]  # by node ID


class TimeSeries(TypedDict):
    """Statistics and elections, oldest first."""

    points: list[Point]
    elections: list[Event]
