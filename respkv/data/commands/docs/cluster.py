"""Documentation of the cluster commands."""

from typing import Final

from respkv.data.commands.docs.text import BY_SUBCOMMAND, HELP_SUMMARY, Text

_SLOTS: Final = (
    "Refused: slots move only with their partition; see `respkv cluster rebalance` and `respkv "
    "cluster move`"
)
_EPOCHS: Final = "Refused: epochs follow the Raft terms, which elections advance"
_REPLICAS: Final = (
    "Return an empty list for any known node, because every node is reported as a master"
)
_MAP: Final = "Grows with the number of nodes and partitions, not with the data"
_MEMBERSHIP: Final = "Grows with the amount of data in the replicas that have to move"

TEXTS: Final = {
    "ASKING": Text(
        "Has no effect: a slot never has two owners, so respkv sends no ASK redirects",
        since="3.0.0",
    ),
    "CLUSTER": Text(
        "Inspect the cluster, add and remove nodes, and move leadership (cluster mode only)",
        since="3.0.0",
        complexity=BY_SUBCOMMAND,
    ),
    "CLUSTER|ADDSLOTS": Text(
        "Give slots to a node that is in no cluster yet; they decide only when the cluster forms",
        since="3.0.0",
        syntax="slot:integer...",
    ),
    "CLUSTER|ADDSLOTSRANGE": Text(
        "Give ranges of slots to a node that is in no cluster yet, like CLUSTER ADDSLOTS",
        since="7.0.0",
        syntax="start-slot_end-slot(start-slot:integer end-slot:integer)...",
    ),
    "CLUSTER|BUMPEPOCH": Text(
        _EPOCHS,
        since="3.0.0",
    ),
    "CLUSTER|COUNT-FAILURE-REPORTS": Text(
        "Return 1 if the given node is unreachable from this one, otherwise 0",
        since="3.0.0",
        syntax="node-id",
    ),
    "CLUSTER|COUNTKEYSINSLOT": Text(
        "Count a slot's keys in this node's replica; 0 if the node has no replica of the slot",
        since="3.0.0",
        complexity="O(N) for N keys in the slot's partition",
        syntax="slot:integer",
    ),
    "CLUSTER|DELSLOTS": Text(
        _SLOTS,
        since="3.0.0",
        syntax="slot:integer...",
    ),
    "CLUSTER|DELSLOTSRANGE": Text(
        _SLOTS,
        since="7.0.0",
        syntax="start-slot_end-slot(start-slot:integer end-slot:integer)...",
    ),
    "CLUSTER|FAILOVER": Text(
        "Transfer leadership to this node for every partition in which it is a voting follower; "
        "TAKEOVER is refused",
        since="3.0.0",
        complexity="O(P) for P partitions",
        syntax="[options(FORCE | TAKEOVER)]",
    ),
    "CLUSTER|FLUSHSLOTS": Text(
        _SLOTS,
        since="3.0.0",
    ),
    "CLUSTER|FORGET": Text(
        "Remove a node from the whole cluster permanently, like `respkv cluster remove`",
        since="3.0.0",
        complexity=_MEMBERSHIP,
        syntax="node-id",
    ),
    "CLUSTER|GETKEYSINSLOT": Text(
        "List up to `count` of a slot's keys from this node's replica",
        since="3.0.0",
        complexity="O(N) for N keys in the slot's partition",
        syntax="slot:integer count:integer",
    ),
    "CLUSTER|HELP": Text(
        HELP_SUMMARY,
        since="5.0.0",
    ),
    "CLUSTER|INFO": Text(
        "Report whether every slot has a leader, with node, epoch and message counts",
        since="3.0.0",
        complexity=_MAP,
    ),
    "CLUSTER|KEYSLOT": Text(
        "Compute the slot that a key name, or its hash tag, maps to",
        since="3.0.0",
        complexity="O(N) for a name of N bytes",
        syntax="key:string",
    ),
    "CLUSTER|LINKS": Text(
        "Describe this node's open peer connections",
        since="7.0.0",
        complexity="O(N) for N connections",
    ),
    "CLUSTER|MEET": Text(
        "Connect two nodes, of which at most one is in a cluster, or add a waiting or drained node",
        since="3.0.0",
        complexity=_MEMBERSHIP,
        syntax="ip port:integer [cluster_bus_port:integer@4.0.0]",
        history=(("4.0.0", "`cluster_bus_port` is accepted; respkv ignores it."),),
    ),
    "CLUSTER|MYID": Text(
        "Return this node's permanent ID, 40 hexadecimal digits",
        since="3.0.0",
    ),
    "CLUSTER|MYSHARDID": Text(
        "Return this node's ID, because each node is shown as a shard",
        since="7.2.0",
    ),
    "CLUSTER|NODES": Text(
        "Describe each node on one line, as the master of the slots that it leads",
        since="3.0.0",
        complexity=_MAP,
    ),
    "CLUSTER|REPLICAS": Text(
        _REPLICAS,
        since="5.0.0",
        syntax="node-id",
    ),
    "CLUSTER|REPLICATE": Text(
        "Has no effect: replicas are placed per partition, according to cluster-replication-factor",
        since="3.0.0",
        syntax="node-id",
    ),
    "CLUSTER|RESET": Text(
        "Make a node that is in no cluster yet forget its slots, the other nodes and its ID",
        since="3.0.0",
        syntax="[hard_soft(HARD | SOFT)]",
    ),
    "CLUSTER|SAVECONFIG": Text(
        "Refused: every topology change is on disk before it takes effect",
        since="3.0.0",
    ),
    "CLUSTER|SET-CONFIG-EPOCH": Text(
        "Has no effect: epochs follow the Raft terms, which elections advance",
        since="3.0.0",
        syntax="config-epoch:integer",
    ),
    "CLUSTER|SETSLOT": Text(
        _SLOTS,
        since="3.0.0",
        syntax="slot:integer "
        "subcommand(IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE)",
    ),
    "CLUSTER|SHARDS": Text(
        "Describe each node as one shard, with the slot ranges that it leads",
        since="7.0.0",
        complexity=_MAP,
    ),
    "CLUSTER|SLAVES": Text(
        _REPLICAS,
        since="3.0.0",
        syntax="node-id",
        deprecated=("5.0.0", "`CLUSTER REPLICAS`"),
    ),
    "CLUSTER|SLOT-STATS": Text(
        "Count the keys in each slot that this node leads; key-count is the only metric",
        since="8.0.0",
        complexity="O(N) for N keys in the partitions of those slots",
        syntax="filter(SLOTSRANGE slotsrange(start-slot:integer end-slot:integer) | ORDERBY "
        "orderby(metric [LIMIT limit:integer] [order(ASC | DESC)]))",
    ),
    "CLUSTER|SLOTS": Text(
        "List the slot ranges, each with the address of its leader",
        since="3.0.0",
        complexity=_MAP,
        history=(
            ("4.0.0", "Each node's entry includes its ID."),
            ("7.0.0", "Each node's entry ends with a map of its other addresses."),
        ),
        deprecated=("7.0.0", "`CLUSTER SHARDS`"),
    ),
    "CLUSTERSCAN": Text(
        "Return a page of the keys of all nodes; each cursor is routed like a key",
        since="9.1.0",
        complexity="O(N) for a COUNT of N",
        syntax="cursor [MATCH pattern] [COUNT count:integer] [TYPE type] [SLOT slot:integer]",
    ),
    "READONLY": Text(
        "Allow followers to serve this connection's reads, which may then be stale",
        since="3.0.0",
    ),
    "READWRITE": Text(
        "Undo READONLY, so that this connection's reads are linearizable again",
        since="3.0.0",
    ),
}
