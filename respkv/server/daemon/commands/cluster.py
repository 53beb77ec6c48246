"""Read-only CLUSTER subcommands, CLUSTER FAILOVER, READONLY, READWRITE and ASKING."""

from typing import Final

from respkv.base.errors import BadSubcommand, BadSyntax, ClusterDisabled, CommandError, quoted
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.base.steps import Steps
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.generic.scan import needs_steps
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import (
    ADMIN,
    AFTER_REPLIES,
    CONNECTION,
    FAST,
    LOADING,
    NO_ASYNC_LOADING,
    STALE,
    VARIES,
    command,
    container,
)
from respkv.data.keyspace.key_walk import KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import SLOTS, slot_of
from respkv.data.wire.reply import OK, Reply, SteppedReply, Verbatim
from respkv.data.wire.run import Argv
from respkv.replication.cluster.health import DOWN, LEAD
from respkv.server.daemon.commands import cluster_replies as replies
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.cluster_service import ClusterService
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.node.stats.slot_stats import count_keys_in_slot, keys_in_slot, slot_stats

_QUERY: Final = CONNECTION | STALE
_ADMIN: Final = CONNECTION | STALE | ADMIN
# Libraries look for other words in this error: JuiceFS takes "cluster mode" for a cluster.
_FOR_CLUSTER_CLIENTS: Final = b"; for a cluster client, run CONFIG SET report-cluster %b"
_CHANGES: Final = _ADMIN | NO_ASYNC_LOADING


def cluster_of(session: ClientSession) -> ClusterService:
    """Return the node's cluster service.

    Raises:
        ClusterDisabled: the node is in standalone or replicated mode.
    """
    cluster = session.node.cluster
    if cluster is None or not session.node.in_cluster_mode:
        raise ClusterDisabled()
    return cluster


def _reported_cluster(session: ClientSession) -> ClusterService:
    """Like `cluster_of`, for what cluster clients need: replicated mode shows itself as one shard."""
    node = session.node
    if (
        node.cluster is not None
        and not node.in_cluster_mode
        and node.cluster.serves_cluster_clients
    ):
        return node.cluster
    return cluster_of(session)


def _only_master(session: ClientSession, cluster: ClusterService) -> int:
    """Return the leader in replicated mode, and 0 in cluster mode."""
    return 0 if session.node.in_cluster_mode else cluster.view.shown[0]


container("CLUSTER", flags=CONNECTION, group="cluster")


# --- cluster state -------------------------------------------------------------------------------


def _map_for(session: ClientSession, argv: Argv) -> ClusterService:
    """Return the cluster service, and record that the client is fetching the slot map."""
    node, needed = session.node, b"nodes" if argv[1].upper() == b"NODES" else b"slots"
    if node.cluster is not None and not node.in_cluster_mode:
        # Some plain clients tell the mode by CLUSTER NODES, so `slots` does not answer it.
        is_shown = needed == b"slots" or node.config["report-cluster"] == "nodes"
        if not (is_shown and node.cluster.serves_cluster_clients):
            raise ClusterDisabled(ClusterDisabled.default_text + _FOR_CLUSTER_CLIENTS % needed)
    cluster = _reported_cluster(session)
    router = session.node.router
    if isinstance(router, ClusterRouter) and isinstance(session, ClientSession):  # not a script
        router.record_slot_map(session, argv[1].upper())
    elif isinstance(session, ClientSession):
        session.node.library_warnings.record_slot_map(session)
    return cluster


@command(name="CLUSTER|SLOTS", arity=2, flags=_QUERY, group="cluster", tips=VARIES)
def cluster_slots(session: ClientSession, argv: Argv) -> Reply:
    """Return each slot range and its master."""
    cluster = _map_for(session, argv)
    followers: bool = session.node.config["cluster-announce-replicas"]
    return replies.slots_reply(
        cluster.view,
        session.endpoint,
        _preferred(session),
        followers,
        _only_master(session, cluster),
    )


@command(name="CLUSTER|SHARDS", arity=2, flags=_QUERY, group="cluster", tips=VARIES)
def cluster_shards(session: ClientSession, argv: Argv) -> Reply:
    """Return one shard per node, with the slot ranges that the node leads."""
    cluster = _map_for(session, argv)
    master = _only_master(session, cluster)
    return replies.shards_reply(cluster, session.endpoint, _preferred(session), master)


@command(name="CLUSTER|NODES", arity=2, flags=_QUERY, group="cluster", tips=VARIES)
def cluster_nodes(session: ClientSession, argv: Argv) -> Reply:
    """Describe each node in one line."""
    cluster = _map_for(session, argv)
    text = replies.nodes_text(cluster, session.endpoint, _only_master(session, cluster))
    return Verbatim(text.encode())


@command(name="CLUSTER|INFO", arity=2, flags=_QUERY, group="cluster", tips=VARIES)
def cluster_info(session: ClientSession, argv: Argv) -> Reply:
    """Report whether every slot has a leader, and the cluster's counters."""
    return Verbatim(replies.info_text(_reported_cluster(session)).encode())


@command(name="CLUSTER|LINKS", arity=2, flags=_QUERY, group="cluster", tips=VARIES)
def cluster_links(session: ClientSession, argv: Argv) -> Reply:
    """List the open peer connections."""
    cluster = cluster_of(session)
    return replies.links_reply(cluster.view, cluster.links())


@command(name="CLUSTER|MYID", arity=2, flags=_QUERY, group="cluster")
def cluster_myid(session: ClientSession, argv: Argv) -> Reply:
    """Return this node's permanent id: 40 hexadecimal digits."""
    return _reported_cluster(session).view.own.node_id.encode()


@command(name="CLUSTER|MYSHARDID", arity=2, flags=_QUERY | LOADING, group="cluster", tips=VARIES,
         since=NEWER_COMMANDS_SEMANTICS)  # fmt: skip
def cluster_myshardid(session: ClientSession, argv: Argv) -> Reply:
    """Return this node's id: CLUSTER SHARDS shows each node as a shard."""
    return cluster_myid(session, argv)


@command(name="CLUSTER|SLAVES", arity=3, flags=_ADMIN, group="cluster", tips=VARIES)
@command(name="CLUSTER|REPLICAS", arity=3, flags=_ADMIN, group="cluster", tips=VARIES)
def cluster_replicas(session: ClientSession, argv: Argv) -> Reply:
    """Return an empty list: every node is shown as the master of the slots it leads."""
    _node_number(cluster_of(session), argv[2])
    return []


@command(name="CLUSTER|COUNT-FAILURE-REPORTS", arity=3, flags=_ADMIN, group="cluster", tips=VARIES)
def cluster_count_failure_reports(session: ClientSession, argv: Argv) -> Reply:
    """Return 1 if this node cannot reach the given one; peers' reports are not collected."""
    cluster = cluster_of(session)
    return int(not cluster.view.nodes[_node_number(cluster, argv[2])].up)


def _node_number(cluster: ClusterService, node_id: bytes) -> int:
    number = cluster.view.number_of(node_id.decode(errors="replace"))
    if number == 0:
        raise CommandError(b"ERR Unknown node %b" % quoted(node_id))
    return number


def _preferred(session: ClientSession) -> str:
    preferred: str = session.node.config["cluster-preferred-endpoint-type"]
    return preferred


# --- keys and their slots ------------------------------------------------------------------------


@command(name="CLUSTER|KEYSLOT", arity=3, flags=_QUERY, group="cluster")
def cluster_keyslot(session: ClientSession, argv: Argv) -> Reply:
    """Return the slot of a key, honoring its hash tag."""
    _reported_cluster(session)
    return slot_of(argv[2])


@command(name="CLUSTER|COUNTKEYSINSLOT", arity=3, flags=_QUERY | AFTER_REPLIES, group="cluster")
def cluster_countkeysinslot(session: ClientSession, argv: Argv) -> Reply:
    """Count a slot's keys if this node leads it; tools take any other count for a second owner.

    This scans all keys of the partition: an index per slot would slow down every write.
    """
    cluster = cluster_of(session)
    slot = parse_int64(argv[2])
    if not 0 <= slot < SLOTS:
        raise CommandError(b"ERR Invalid slot")
    keyspace = _led_keyspace(session, cluster, slot)
    if keyspace is None:
        return 0
    return _stepped(keyspace, count_keys_in_slot(KeyWalk(keyspace, 0), slot))


@command(
    name="CLUSTER|GETKEYSINSLOT",
    arity=4,
    flags=_QUERY | AFTER_REPLIES,
    group="cluster",
    tips=VARIES,
)
def cluster_getkeysinslot(session: ClientSession, argv: Argv) -> Reply:
    """Return up to `count` keys of a slot, by the same scan as CLUSTER COUNTKEYSINSLOT."""
    cluster = cluster_of(session)
    slot, count = parse_int64(argv[2]), parse_int64(argv[3])
    if not 0 <= slot < SLOTS or count < 0:
        raise CommandError(b"ERR Invalid slot or number of keys")
    keyspace = _led_keyspace(session, cluster, slot)
    if keyspace is None:
        return []
    return _stepped(keyspace, keys_in_slot(KeyWalk(keyspace, 0), slot, count))


@command(name="CLUSTER|SLOT-STATS", arity=-4, flags=_QUERY | LOADING | AFTER_REPLIES, group="cluster",
         tips=(*VARIES, "request_policy:all_shards"), since=NEWER_COMMANDS_SEMANTICS)  # fmt: skip
def cluster_slot_stats(session: ClientSession, argv: Argv) -> Reply:
    """Count the keys in the slots that this node leads."""
    cluster = cluster_of(session)
    return slot_stats(_led_keyspaces(session, cluster), cluster.view.layout, argv)


def _led_keyspace(session: ClientSession, cluster: ClusterService, slot: int) -> Keyspace | None:
    keyspace = cluster.keyspace(cluster.view.partition_of_slot[slot])
    return keyspace if keyspace in _led_keyspaces(session, cluster).values() else None


def _led_keyspaces(session: ClientSession, cluster: ClusterService) -> dict[int, Keyspace]:
    led = {replica.partition: replica.keyspace for replica in session.node.reported_replicas()}
    for child in cluster.view.new_children:
        keyspace = cluster.keyspace(child)
        if keyspace is not None and cluster.view.layout.parent_of(child) in led:
            led[child] = keyspace
    return led


def _stepped(keyspace: Keyspace, steps: Steps[Reply]) -> Reply:
    reply = SteppedReply(steps, [])
    return reply if needs_steps(keyspace, 0, keyspace.size()) else reply.finish()


# --- leadership ----------------------------------------------------------------------------------


@command(name="CLUSTER|FAILOVER", arity=-2, flags=_CHANGES, group="cluster")
def cluster_failover(session: ClientSession, argv: Argv) -> Reply:
    """Make this node the leader of every partition that it votes in and does not lead.

    Each leader transfers leadership once this node has its whole log, so no write is lost. FORCE,
    for unresponsive leaders, starts an election at once. OK means that the failover has begun.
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
            b"ERR CLUSTER FAILOVER TAKEOVER would bypass the quorum and could lose "
            b"acknowledged writes: use CLUSTER FAILOVER, or FORCE when a leader does not answer"
        )
    forced = option == b"FORCE"
    if not forced:
        followed = [partition for partition in followed if view.live_leader(partition)]
        if not followed:
            raise CommandError(b"ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")
    own = view.health().of(view.own_number)
    if own.rank == DOWN or (own.has_failed and not own.abilities & LEAD and not forced):
        raise CommandError(f"ERR this node cannot lead, because it {own.description}".encode())
    for partition in followed:
        cluster.transfer(partition, view.own_number, forced)
    return OK


@command(
    arity=1, flags=CONNECTION | FAST | LOADING | STALE, group="cluster", categories=("connection",)
)
def readonly(session: ClientSession, argv: Argv) -> Reply:
    """Allow this connection to read from followers, which may return stale data."""
    if not session.node.has_peers:
        raise ClusterDisabled()
    session.reads_followers = True
    return OK


@command(
    arity=1, flags=CONNECTION | FAST | LOADING | STALE, group="cluster", categories=("connection",)
)
def readwrite(session: ClientSession, argv: Argv) -> Reply:
    """Restore linearizable reads for this connection."""
    session.reads_followers = False  # also in a standalone server, which may grow
    if not session.node.has_peers:
        raise ClusterDisabled()
    return OK


@command(arity=1, flags=CONNECTION | FAST, group="cluster", categories=("connection",))
def asking(session: ClientSession, argv: Argv) -> Reply:
    """Do nothing: a slot never has two owners, so respkv never sends -ASK."""
    cluster_of(session)
    return OK


declare_help("CLUSTER", flags=CONNECTION, group="cluster", check=cluster_of)
