"""CLUSTER's reports and CLUSTER FAILOVER, READONLY, READWRITE and ASKING (as in Redis 7.0)."""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from respkv.commands.arguments import parse_int64
from respkv.commands.introspection.help import declare_help
from respkv.commands.table import (
    ADMIN,
    CONNECTION,
    FAST,
    LOADING,
    NO_ASYNC_LOADING,
    STALE,
    VARIES,
    command,
    container,
)
from respkv.errors import BadSubcommand, BadSyntax, ClusterDisabled, CommandError, quoted
from respkv.keyspace.slots import SLOTS, slot_of
from respkv.node.cluster_service import ClusterService
from respkv.node.commands import cluster_replies as replies
from respkv.node.frontend.connection import Connection
from respkv.node.routing.router import ClusterRouter
from respkv.wire.reply import OK, Reply, Verbatim
from respkv.wire.run import Argv

_ASKED: Final = CONNECTION | STALE
_ADMIN: Final = CONNECTION | STALE | ADMIN
_CHANGES: Final = _ADMIN | NO_ASYNC_LOADING


def cluster_of(session: Connection) -> ClusterService:
    """Return the node's cluster.

    Raises:
        ClusterDisabled: it is not in one, or its nodes look like one server.
    """
    cluster = session.node.cluster
    if cluster is None or not session.node.in_cluster_mode:
        raise ClusterDisabled()
    return cluster


container("CLUSTER", flags=CONNECTION, group="cluster")


# --- what is seen of the cluster -----------------------------------------------------------------


def _map_for(session: Connection) -> ClusterService:
    """Return the cluster, and note that the client now learns who the masters are."""
    cluster = cluster_of(session)
    router = session.node.router
    if isinstance(router, ClusterRouter):
        router.map_shown(session)
    return cluster


@command(name="CLUSTER|SLOTS", arity=2, flags=_ASKED, group="cluster", tips=VARIES)
def cluster_slots(session: Connection, argv: Argv) -> Reply:
    """Who leads which range of slots."""
    view = _map_for(session).view
    followers: bool = session.node.config["cluster-announce-replicas"]
    return replies.slots_reply(view, session.entrance, _preferred(session), followers)


@command(name="CLUSTER|SHARDS", arity=2, flags=_ASKED, group="cluster", tips=VARIES)
def cluster_shards(session: Connection, argv: Argv) -> Reply:
    """What each node leads."""
    return replies.shards_reply(_map_for(session), session.entrance, _preferred(session))


@command(name="CLUSTER|NODES", arity=2, flags=_ASKED, group="cluster", tips=VARIES)
def cluster_nodes(session: Connection, argv: Argv) -> Reply:
    """A line per node."""
    return Verbatim(replies.nodes_text(_map_for(session), session.entrance).encode())


@command(name="CLUSTER|INFO", arity=2, flags=_ASKED, group="cluster", tips=VARIES)
def cluster_info(session: Connection, argv: Argv) -> Reply:
    """Whether every slot has a leader, and some counters."""
    return Verbatim(replies.info_text(cluster_of(session)).encode())


@command(name="CLUSTER|LINKS", arity=2, flags=_ASKED, group="cluster", tips=VARIES)
def cluster_links(session: Connection, argv: Argv) -> Reply:
    """The open connections with other nodes."""
    cluster = cluster_of(session)
    return replies.links_reply(cluster.view, cluster.links())


@command(name="CLUSTER|MYID", arity=2, flags=_ASKED, group="cluster")
def cluster_myid(session: Connection, argv: Argv) -> Reply:
    """40 hexadecimal digits that this node keeps for ever."""
    return cluster_of(session).view.own.node_id.encode()


@command(name="CLUSTER|SLAVES", arity=3, flags=_ADMIN, group="cluster", tips=VARIES)
@command(name="CLUSTER|REPLICAS", arity=3, flags=_ADMIN, group="cluster", tips=VARIES)
def cluster_replicas(session: Connection, argv: Argv) -> Reply:
    """None: each node is shown as a master of what it leads."""
    _node_number(cluster_of(session), argv[2])
    return []


@command(name="CLUSTER|COUNT-FAILURE-REPORTS", arity=3, flags=_ADMIN, group="cluster", tips=VARIES)
def cluster_count_failure_reports(session: Connection, argv: Argv) -> Reply:
    """1 for a node that this one does not reach; other nodes' reports are not collected."""
    cluster = cluster_of(session)
    return int(not cluster.view.nodes[_node_number(cluster, argv[2])].up)


def _node_number(cluster: ClusterService, node_id: bytes) -> int:
    number = cluster.view.number_of(node_id.decode(errors="replace"))
    if number == 0:
        raise CommandError(b"ERR Unknown node %b" % quoted(node_id))
    return number


def _preferred(session: Connection) -> str:
    preferred: str = session.node.config["cluster-preferred-endpoint-type"]
    return preferred


# --- keys and their slots ------------------------------------------------------------------------


@command(name="CLUSTER|KEYSLOT", arity=3, flags=_ASKED, group="cluster")
def cluster_keyslot(session: Connection, argv: Argv) -> Reply:
    """The slot of a key or of its hash tag."""
    cluster_of(session)
    return slot_of(argv[2])


@command(name="CLUSTER|COUNTKEYSINSLOT", arity=3, flags=_ASKED, group="cluster")
def cluster_countkeysinslot(session: Connection, argv: Argv) -> Reply:
    """Count in this node's copy, as far as it has applied; 0 where it has none.

    All keys of the partition are looked at: keeping a list for each slot would slow every write.
    """
    cluster = cluster_of(session)
    slot = parse_int64(argv[2])
    if not 0 <= slot < SLOTS:
        raise CommandError(b"ERR Invalid slot")
    return sum([1 for _ in _keys_in_slot(cluster, slot)])


@command(name="CLUSTER|GETKEYSINSLOT", arity=4, flags=_ASKED, group="cluster", tips=VARIES)
def cluster_getkeysinslot(session: Connection, argv: Argv) -> Reply:
    """Up to so many keys of a slot; as CLUSTER COUNTKEYSINSLOT."""
    cluster = cluster_of(session)
    slot, count = parse_int64(argv[2]), parse_int64(argv[3])
    if not 0 <= slot < SLOTS or count < 0:
        raise CommandError(b"ERR Invalid slot or number of keys")
    return list(islice(_keys_in_slot(cluster, slot), min(count, 1 << 40)))


def _keys_in_slot(cluster: ClusterService, slot: int) -> Iterator[bytes]:
    keyspace = cluster.keyspace(cluster.view.partition_of_slot[slot])
    if keyspace is None:
        return iter(())
    return (key for key in keyspace.databases[0].keys if slot_of(key) == slot)


# --- leadership ----------------------------------------------------------------------------------


@command(name="CLUSTER|FAILOVER", arity=-2, flags=_CHANGES, group="cluster")
def cluster_failover(session: Connection, argv: Argv) -> Reply:
    """Make this node the leader of every partition that it votes in and does not lead.

    Leaders hand over once this node has their log, without a lost write; with FORCE, for leaders
    that do not answer, an election is called at once. OK means that this has begun.
    """
    cluster = cluster_of(session)
    if len(argv) > 3:
        raise BadSubcommand(b"CLUSTER", argv[1])
    option = argv[2].upper() if len(argv) == 3 else b""
    if option not in (b"", b"FORCE", b"TAKEOVER"):
        raise BadSyntax()
    view = cluster.view
    followed = view.followed()
    if not followed:
        raise CommandError(b"ERR You should send CLUSTER FAILOVER to a replica")
    if option == b"TAKEOVER":
        raise CommandError(
            b"ERR CLUSTER FAILOVER TAKEOVER would not ask the majority and could lose "
            b"acknowledged writes: use CLUSTER FAILOVER, or FORCE when a leader does not answer"
        )
    forced = option == b"FORCE"
    if not forced:
        followed = [partition for partition in followed if view.live_leader(partition)]
        if not followed:
            raise CommandError(b"ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")
    for partition in followed:
        cluster.transfer(partition, view.own_number, forced)
    return OK


@command(
    arity=1, flags=CONNECTION | FAST | LOADING | STALE, group="cluster", categories=("connection",)
)
def readonly(session: Connection, argv: Argv) -> Reply:
    """Let this connection read what followers have applied, which may be old."""
    if session.node.cluster is None:
        raise ClusterDisabled()
    session.reads_followers = True
    return OK


@command(
    arity=1, flags=CONNECTION | FAST | LOADING | STALE, group="cluster", categories=("connection",)
)
def readwrite(session: Connection, argv: Argv) -> Reply:
    """Linearizable reads again."""
    if session.node.cluster is None:
        raise ClusterDisabled()
    session.reads_followers = False
    return OK


@command(arity=1, flags=CONNECTION | FAST, group="cluster", categories=("connection",))
def asking(session: Connection, argv: Argv) -> Reply:
    """Nothing: a slot never has two owners here, so -ASK is never sent."""
    cluster_of(session)
    return OK


declare_help("CLUSTER", flags=CONNECTION, group="cluster", check=cluster_of)
