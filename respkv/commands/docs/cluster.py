"""Commands on a cluster."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "ASKING": Text(
        "Sent by cluster clients after an -ASK redirect",
        since="3.0.0",
    ),
    "CLUSTER": Text(
        "A container for cluster commands",
        since="3.0.0",
        complexity="Depends on subcommand.",
    ),
    "CLUSTER|ADDSLOTS": Text(
        "Assign new hash slots to receiving node",
        since="3.0.0",
        complexity="O(N) where N is the total number of hash slot arguments",
        syntax="slot:integer...",
    ),
    "CLUSTER|ADDSLOTSRANGE": Text(
        "Assign new hash slots to receiving node",
        since="7.0.0",
        complexity="O(N) where N is the total number of the slots between the start slot and end "
        "slot arguments.",
        syntax="start-slot_end-slot(start-slot:integer end-slot:integer)...",
    ),
    "CLUSTER|BUMPEPOCH": Text(
        "Advance the cluster config epoch",
        since="3.0.0",
    ),
    "CLUSTER|COUNT-FAILURE-REPORTS": Text(
        "Return the number of failure reports active for a given node",
        since="3.0.0",
        complexity="O(N) where N is the number of failure reports",
        syntax="node-id",
    ),
    "CLUSTER|COUNTKEYSINSLOT": Text(
        "Return the number of local keys in the specified hash slot",
        since="3.0.0",
        syntax="slot:integer",
    ),
    "CLUSTER|DELSLOTS": Text(
        "Set hash slots as unbound in receiving node",
        since="3.0.0",
        complexity="O(N) where N is the total number of hash slot arguments",
        syntax="slot:integer...",
    ),
    "CLUSTER|DELSLOTSRANGE": Text(
        "Set hash slots as unbound in receiving node",
        since="7.0.0",
        complexity="O(N) where N is the total number of the slots between the start slot and end "
        "slot arguments.",
        syntax="start-slot_end-slot(start-slot:integer end-slot:integer)...",
    ),
    "CLUSTER|FAILOVER": Text(
        "Forces a replica to perform a manual failover of its master.",
        since="3.0.0",
        syntax="[options(FORCE | TAKEOVER)]",
    ),
    "CLUSTER|FLUSHSLOTS": Text(
        "Delete a node's own slots information",
        since="3.0.0",
    ),
    "CLUSTER|FORGET": Text(
        "Remove a node from the nodes table",
        since="3.0.0",
        syntax="node-id",
    ),
    "CLUSTER|GETKEYSINSLOT": Text(
        "Return local key names in the specified hash slot",
        since="3.0.0",
        complexity="O(log(N)) where N is the number of requested keys",
        syntax="slot:integer count:integer",
    ),
    "CLUSTER|HELP": Text(
        "Show helpful text about the different subcommands",
        since="5.0.0",
    ),
    "CLUSTER|INFO": Text(
        "Provides info about Redis Cluster node state",
        since="3.0.0",
    ),
    "CLUSTER|KEYSLOT": Text(
        "Returns the hash slot of the specified key",
        since="3.0.0",
        complexity="O(N) where N is the number of bytes in the key",
        syntax="key:string",
    ),
    "CLUSTER|LINKS": Text(
        "Returns a list of all TCP links to and from peer nodes in cluster",
        since="7.0.0",
        complexity="O(N) where N is the total number of Cluster nodes",
    ),
    "CLUSTER|MEET": Text(
        "Force a node cluster to handshake with another node",
        since="3.0.0",
        syntax="ip port:integer [cluster_bus_port:integer@4.0.0]",
        history=(("4.0.0", "Added the optional `cluster_bus_port` argument."),),
    ),
    "CLUSTER|MYID": Text(
        "Return the node id",
        since="3.0.0",
    ),
    "CLUSTER|NODES": Text(
        "Get Cluster config for the node",
        since="3.0.0",
        complexity="O(N) where N is the total number of Cluster nodes",
    ),
    "CLUSTER|REPLICAS": Text(
        "List replica nodes of the specified master node",
        since="5.0.0",
        syntax="node-id",
    ),
    "CLUSTER|REPLICATE": Text(
        "Reconfigure a node as a replica of the specified master node",
        since="3.0.0",
        syntax="node-id",
    ),
    "CLUSTER|RESET": Text(
        "Reset a Redis Cluster node",
        since="3.0.0",
        complexity="O(N) where N is the number of known nodes. The command may execute a FLUSHALL "
        "as a side effect.",
        syntax="[hard_soft(HARD | SOFT)]",
    ),
    "CLUSTER|SAVECONFIG": Text(
        "Forces the node to save cluster state on disk",
        since="3.0.0",
    ),
    "CLUSTER|SET-CONFIG-EPOCH": Text(
        "Set the configuration epoch in a new node",
        since="3.0.0",
        syntax="config-epoch:integer",
    ),
    "CLUSTER|SETSLOT": Text(
        "Bind a hash slot to a specific node",
        since="3.0.0",
        syntax="slot:integer "
        "subcommand(IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE)",
    ),
    "CLUSTER|SHARDS": Text(
        "Get array of cluster slots to node mappings",
        since="7.0.0",
        complexity="O(N) where N is the total number of cluster nodes",
    ),
    "CLUSTER|SLAVES": Text(
        "List replica nodes of the specified master node",
        since="3.0.0",
        syntax="node-id",
        deprecated=("5.0.0", "`CLUSTER REPLICAS`"),
    ),
    "CLUSTER|SLOTS": Text(
        "Get array of Cluster slot to node mappings",
        since="3.0.0",
        complexity="O(N) where N is the total number of Cluster nodes",
        history=(
            ("4.0.0", "Added node IDs."),
            ("7.0.0", "Added additional networking metadata field."),
        ),
        deprecated=("7.0.0", "`CLUSTER SHARDS`"),
    ),
    "READONLY": Text(
        "Enables read queries for a connection to a cluster replica node",
        since="3.0.0",
    ),
    "READWRITE": Text(
        "Disables read queries for a connection to a cluster replica node",
        since="3.0.0",
    ),
}
