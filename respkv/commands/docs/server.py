"""Commands on a server."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "ACL": Text(
        "A container for Access List Control commands ",
        since="6.0.0",
        complexity="Depends on subcommand.",
    ),
    "ACL|CAT": Text(
        "List the ACL categories or the commands inside a category",
        since="6.0.0",
        complexity="O(1) since the categories and commands are a fixed set.",
        syntax="[categoryname]",
    ),
    "ACL|DELUSER": Text(
        "Remove the specified ACL users and the associated rules",
        since="6.0.0",
        complexity="O(1) amortized time considering the typical user.",
        syntax="username...",
    ),
    "ACL|DRYRUN": Text(
        "Returns whether the user can execute the given command without executing the command.",
        since="7.0.0",
        complexity="O(1).",
        syntax="username command [arg...]",
    ),
    "ACL|GENPASS": Text(
        "Generate a pseudorandom secure password to use for ACL users",
        since="6.0.0",
        syntax="[bits:integer]",
    ),
    "ACL|GETUSER": Text(
        "Get the rules for a specific ACL user",
        since="6.0.0",
        complexity="O(N). Where N is the number of password, command and pattern rules that the user "
        "has.",
        syntax="username",
        history=(
            ("6.2.0", "Added Pub/Sub channel patterns."),
            (
                "7.0.0",
                "Added selectors and changed the format of key and channel patterns from a list to "
                "their rule representation.",
            ),
        ),
    ),
    "ACL|HELP": Text(
        "Show helpful text about the different subcommands",
        since="6.0.0",
    ),
    "ACL|LIST": Text(
        "List the current ACL rules in ACL config file format",
        since="6.0.0",
        complexity="O(N). Where N is the number of configured users.",
    ),
    "ACL|LOAD": Text(
        "Reload the ACLs from the configured ACL file",
        since="6.0.0",
        complexity="O(N). Where N is the number of configured users.",
    ),
    "ACL|LOG": Text(
        "List latest events denied because of ACLs in place",
        since="6.0.0",
        complexity="O(N) with N being the number of entries shown.",
        syntax="[operation(count:integer | RESET)]",
    ),
    "ACL|SAVE": Text(
        "Save the current ACL rules in the configured ACL file",
        since="6.0.0",
        complexity="O(N). Where N is the number of configured users.",
    ),
    "ACL|SETUSER": Text(
        "Modify or create the rules for a specific ACL user",
        since="6.0.0",
        complexity="O(N). Where N is the number of rules provided.",
        syntax="username [rule...]",
        history=(
            ("6.2.0", "Added Pub/Sub channel patterns."),
            ("7.0.0", "Added selectors and key based permissions."),
        ),
    ),
    "ACL|USERS": Text(
        "List the username of all the configured ACL rules",
        since="6.0.0",
        complexity="O(N). Where N is the number of configured users.",
    ),
    "ACL|WHOAMI": Text(
        "Return the name of the user associated to the current connection",
        since="6.0.0",
    ),
    "BGREWRITEAOF": Text(
        "Asynchronously rewrite the append-only file",
        since="1.0.0",
    ),
    "BGSAVE": Text(
        "Asynchronously save the dataset to disk",
        since="1.0.0",
        syntax="[SCHEDULE@3.2.2]",
        history=(("3.2.2", "Added the `SCHEDULE` option."),),
    ),
    "COMMAND": Text(
        "Get array of Redis command details",
        since="2.8.13",
        complexity="O(N) where N is the total number of Redis commands",
    ),
    "COMMAND|COUNT": Text(
        "Get total number of Redis commands",
        since="2.8.13",
    ),
    "COMMAND|DOCS": Text(
        "Get array of specific Redis command documentation",
        since="7.0.0",
        complexity="O(N) where N is the number of commands to look up",
        syntax="[command-name...]",
    ),
    "COMMAND|GETKEYS": Text(
        "Extract keys given a full Redis command",
        since="2.8.13",
        complexity="O(N) where N is the number of arguments to the command",
    ),
    "COMMAND|GETKEYSANDFLAGS": Text(
        "Extract keys and access flags given a full Redis command",
        since="7.0.0",
        complexity="O(N) where N is the number of arguments to the command",
    ),
    "COMMAND|HELP": Text(
        "Show helpful text about the different subcommands",
        since="5.0.0",
    ),
    "COMMAND|INFO": Text(
        "Get array of specific Redis command details, or all when no argument is given.",
        since="2.8.13",
        complexity="O(N) where N is the number of commands to look up",
        syntax="[command-name...]",
        history=(("7.0.0", "Allowed to be called with no argument to get info on all commands."),),
    ),
    "COMMAND|LIST": Text(
        "Get an array of Redis command names",
        since="7.0.0",
        complexity="O(N) where N is the total number of Redis commands",
        syntax="[FILTERBY filterby(MODULE module-name | ACLCAT category | PATTERN pattern)]",
    ),
    "CONFIG": Text(
        "A container for server configuration commands",
        since="2.0.0",
        complexity="Depends on subcommand.",
    ),
    "CONFIG|GET": Text(
        "Get the values of configuration parameters",
        since="2.0.0",
        complexity="O(N) when N is the number of configuration parameters provided",
        syntax="parameter(parameter)...",
        history=(("7.0.0", "Added the ability to pass multiple pattern parameters in one call"),),
    ),
    "CONFIG|HELP": Text(
        "Show helpful text about the different subcommands",
        since="5.0.0",
    ),
    "CONFIG|RESETSTAT": Text(
        "Reset the stats returned by INFO",
        since="2.0.0",
    ),
    "CONFIG|REWRITE": Text(
        "Rewrite the configuration file with the in memory configuration",
        since="2.8.0",
    ),
    "CONFIG|SET": Text(
        "Set configuration parameters to the given values",
        since="2.0.0",
        complexity="O(N) when N is the number of configuration parameters provided",
        syntax="parameter value [parameter value ...]",
        history=(("7.0.0", "Added the ability to set multiple parameters in one call."),),
    ),
    "DBSIZE": Text(
        "Return the number of keys in the selected database",
        since="1.0.0",
    ),
    "DEBUG": Text(
        "A container for debugging commands",
        since="1.0.0",
        complexity="Depends on subcommand.",
        system=True,
    ),
    "FAILOVER": Text(
        "Start a coordinated failover between this server and one of its replicas.",
        since="6.2.0",
        syntax="[TO target(host port:integer [FORCE])] [ABORT] [TIMEOUT milliseconds:integer]",
    ),
    "FLUSHALL": Text(
        "Remove all keys from all databases",
        since="1.0.0",
        complexity="O(1); memory is freed afterwards, in slices",
        syntax="[async(ASYNC@4.0.0 | SYNC@6.2.0)]",
        history=(
            ("4.0.0", "Added the `ASYNC` flushing mode modifier."),
            ("6.2.0", "Added the `SYNC` flushing mode modifier."),
        ),
    ),
    "FLUSHDB": Text(
        "Remove all keys from the current database",
        since="1.0.0",
        complexity="O(1); memory is freed afterwards, in slices",
        syntax="[async(ASYNC@4.0.0 | SYNC@6.2.0)]",
        history=(
            ("4.0.0", "Added the `ASYNC` flushing mode modifier."),
            ("6.2.0", "Added the `SYNC` flushing mode modifier."),
        ),
    ),
    "INFO": Text(
        "Get information and statistics about the server",
        since="1.0.0",
        syntax="[section...]",
        history=(("7.0.0", "Added support for taking multiple section arguments."),),
    ),
    "LASTSAVE": Text(
        "Get the UNIX time stamp of the last successful save to disk",
        since="1.0.0",
    ),
    "LATENCY": Text(
        "A container for latency diagnostics commands",
        since="2.8.13",
        complexity="Depends on subcommand.",
    ),
    "LATENCY|DOCTOR": Text(
        "Return a human readable latency analysis report.",
        since="2.8.13",
    ),
    "LATENCY|GRAPH": Text(
        "Return a latency graph for the event.",
        since="2.8.13",
        syntax="event",
    ),
    "LATENCY|HELP": Text(
        "Show helpful text about the different subcommands.",
        since="2.8.13",
    ),
    "LATENCY|HISTOGRAM": Text(
        "Return the cumulative distribution of latencies of a subset of commands or all.",
        since="7.0.0",
        complexity="O(N) where N is the number of commands with latency information being "
        "retrieved.",
        syntax="[command...]",
    ),
    "LATENCY|HISTORY": Text(
        "Return timestamp-latency samples for the event.",
        since="2.8.13",
        syntax="event",
    ),
    "LATENCY|LATEST": Text(
        "Return the latest latency samples for all events.",
        since="2.8.13",
    ),
    "LATENCY|RESET": Text(
        "Reset latency data for one or more events.",
        since="2.8.13",
        syntax="[event...]",
    ),
    "LOLWUT": Text(
        "Display some computer art and the Redis version",
        since="5.0.0",
        complexity="",
        syntax="[VERSION version:integer]",
    ),
    "MEMORY": Text(
        "A container for memory diagnostics commands",
        since="4.0.0",
        complexity="Depends on subcommand.",
    ),
    "MEMORY|DOCTOR": Text(
        "Outputs memory problems report",
        since="4.0.0",
    ),
    "MEMORY|HELP": Text(
        "Show helpful text about the different subcommands",
        since="4.0.0",
    ),
    "MEMORY|MALLOC-STATS": Text(
        "Show allocator internal stats",
        since="4.0.0",
        complexity="Depends on how much memory is allocated, could be slow",
    ),
    "MEMORY|PURGE": Text(
        "Ask the allocator to release memory",
        since="4.0.0",
        complexity="Depends on how much memory is allocated, could be slow",
    ),
    "MEMORY|STATS": Text(
        "Show memory usage details",
        since="4.0.0",
    ),
    "MEMORY|USAGE": Text(
        "Estimate the memory usage of a key",
        since="4.0.0",
        complexity="O(N) where N is the number of samples.",
        syntax="key [SAMPLES count:integer]",
    ),
    "MODULE": Text(
        "A container for module commands",
        since="4.0.0",
        complexity="Depends on subcommand.",
    ),
    "MODULE|HELP": Text(
        "Show helpful text about the different subcommands",
        since="5.0.0",
    ),
    "MODULE|LIST": Text(
        "List all modules loaded by the server",
        since="4.0.0",
        complexity="O(N) where N is the number of loaded modules.",
    ),
    "MODULE|LOAD": Text(
        "Load a module",
        since="4.0.0",
        syntax="path [arg...]",
    ),
    "MODULE|LOADEX": Text(
        "Load a module with extended parameters",
        since="7.0.0",
        syntax="path [CONFIG configs(name value)...!] [ARGS args(arg)...]",
    ),
    "MODULE|UNLOAD": Text(
        "Unload a module",
        since="4.0.0",
        syntax="name",
    ),
    "MONITOR": Text(
        "Listen for all requests received by the server in real time",
        since="1.0.0",
        complexity="",
    ),
    "PSYNC": Text(
        "Internal command used for replication",
        since="2.8.0",
        complexity="",
        syntax="replicationid offset:integer",
    ),
    "REPLCONF": Text(
        "An internal command for configuring the replication stream",
        since="3.0.0",
        system=True,
    ),
    "REPLICAOF": Text(
        "Make the server a replica of another instance, or promote it as master.",
        since="5.0.0",
        syntax="args(host-port(host port:integer) | no-one(NO ONE))",
    ),
    "RESTORE-ASKING": Text(
        "An internal command for migrating keys in a cluster",
        since="3.0.0",
        complexity="O(1) to create the new key and additional O(N*M) to reconstruct the "
        "serialized value, where N is the number of Redis objects composing the value and M their "
        "average size. For small string values the time complexity is thus O(1)+O(1*M) where M is "
        "small, so simply O(1). However for sorted set values the complexity is O(N*M*log(N)) "
        "because inserting values into sorted sets is O(log(N)).",
        syntax="key ttl:integer serialized-value [REPLACE@3.0.0] [ABSTTL@5.0.0] "
        "[IDLETIME seconds:integer@5.0.0] [FREQ frequency:integer@5.0.0]",
        history=(
            ("3.0.0", "Added the `REPLACE` modifier."),
            ("5.0.0", "Added the `ABSTTL` modifier."),
            ("5.0.0", "Added the `IDLETIME` and `FREQ` options."),
        ),
        system=True,
    ),
    "ROLE": Text(
        "Return the role of the instance in the context of replication",
        since="2.8.12",
    ),
    "SAVE": Text(
        "Synchronously save the dataset to disk",
        since="1.0.0",
        complexity="O(N) where N is the total number of keys in all databases",
    ),
    "SHUTDOWN": Text(
        "Synchronously save the dataset to disk and then shut down the server",
        since="1.0.0",
        complexity="O(N) when saving, where N is the total number of keys in all databases when "
        "saving data, otherwise O(1)",
        syntax="[NOSAVE | SAVE] [NOW@7.0.0] [FORCE@7.0.0] [ABORT@7.0.0]",
        history=(("7.0.0", "Added the `NOW`, `FORCE` and `ABORT` modifiers."),),
    ),
    "SLAVEOF": Text(
        "Make the server a replica of another instance, or promote it as master.",
        since="1.0.0",
        syntax="args(host-port(host port:integer) | no-one(NO ONE))",
        deprecated=("5.0.0", "`REPLICAOF`"),
    ),
    "SLOWLOG": Text(
        "A container for slow log commands",
        since="2.2.12",
        complexity="Depends on subcommand.",
    ),
    "SLOWLOG|GET": Text(
        "Get the slow log's entries",
        since="2.2.12",
        complexity="O(N) where N is the number of entries returned",
        syntax="[count:integer]",
        history=(("4.0.0", "Added client IP address, port and name to the reply."),),
    ),
    "SLOWLOG|HELP": Text(
        "Show helpful text about the different subcommands",
        since="6.2.0",
    ),
    "SLOWLOG|LEN": Text(
        "Get the slow log's length",
        since="2.2.12",
    ),
    "SLOWLOG|RESET": Text(
        "Clear all entries from the slow log",
        since="2.2.12",
        complexity="O(N) where N is the number of entries in the slowlog",
    ),
    "SWAPDB": Text(
        "Swaps two Redis databases",
        since="4.0.0",
        complexity="O(N) where N is the count of clients watching or blocking on keys from both "
        "databases.",
        syntax="index1:integer index2:integer",
    ),
    "SYNC": Text(
        "Internal command used for replication",
        since="1.0.0",
        complexity="",
    ),
    "TIME": Text(
        "Return the current server time",
        since="2.6.0",
    ),
}
