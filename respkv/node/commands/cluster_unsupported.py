"""CLUSTER's subcommands that set by hand what consensus decides here: all are refused.

Administrators of Redis Cluster assign slots and raise epochs with them. Each refusal says what to do
instead.
"""

from typing import Final

from respkv.commands.table import (
    ADMIN,
    CONNECTION,
    NO_ASYNC_LOADING,
    NOSCRIPT,
    STALE,
    VARIES,
    command,
)
from respkv.errors import CommandError
from respkv.node.commands.cluster import cluster_of
from respkv.node.frontend.connection import Connection
from respkv.wire.reply import Reply
from respkv.wire.run import Argv

_ADMIN: Final = CONNECTION | STALE | ADMIN
_CHANGES: Final = _ADMIN | NO_ASYNC_LOADING
_MEMBERS = "nodes are members by consensus, not by command: "
_PLACEMENT = (
    "single slots do not move, copies of partitions do: see 'respkv cluster rebalance' and "
    "'respkv cluster move'"
)
_TERMS = "terms rise with each election: use CLUSTER FAILOVER to move leadership to a node"


def _refused(
    name: str, arity: int, instead: str, *, flags: int = _CHANGES, tips: tuple[str, ...] = ()
) -> None:
    text = f"ERR CLUSTER {name} is not taken here: {instead}".encode()

    def handler(session: Connection, argv: Argv) -> Reply:
        cluster_of(session)
        raise CommandError(text)

    command(name=f"CLUSTER|{name}", arity=arity, flags=flags, group="cluster", tips=tips)(handler)


_refused(
    "RESET",
    -2,
    _MEMBERS + "use FLUSHALL to remove all keys, and 'respkv cluster replace' for a new node "
    "in place of this one",
    flags=_ADMIN | NOSCRIPT,
)
_refused(
    "REPLICATE",
    3,
    "every node follows the partitions placed on it: see cluster-replication-factor",
)
_refused("ADDSLOTS", -3, _PLACEMENT)
_refused("ADDSLOTSRANGE", -4, _PLACEMENT)
_refused("DELSLOTS", -3, _PLACEMENT)
_refused("DELSLOTSRANGE", -4, _PLACEMENT)
_refused("FLUSHSLOTS", 2, _PLACEMENT)
_refused("SETSLOT", -4, _PLACEMENT)
_refused("BUMPEPOCH", 2, _TERMS, tips=VARIES)
_refused("SET-CONFIG-EPOCH", 3, _TERMS)
_refused(
    "SAVECONFIG",
    2,
    "nothing waits to be saved: what the cluster agrees on is on disk before it holds",
)
