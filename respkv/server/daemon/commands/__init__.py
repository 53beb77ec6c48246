"""Commands that act on the node or the connection. Importing this package declares them."""

from respkv.server.daemon.commands import (
    acl,
    backup,
    client,
    client_list,
    cluster,
    cluster_unsupported,
    connection,
    debug,
    membership,
    memory,
    migrate,
    pubsub,
    scripts,
    server,
    slowlog_latency_monitor,
    tracking,
    unsupported,
)
from respkv.server.daemon.diagnosis import hotkeys, top

__all__ = [
    "acl",
    "backup",
    "client",
    "client_list",
    "cluster",
    "cluster_unsupported",
    "connection",
    "debug",
    "hotkeys",
    "membership",
    "memory",
    "migrate",
    "pubsub",
    "scripts",
    "server",
    "slowlog_latency_monitor",
    "top",
    "tracking",
    "unsupported",
]
