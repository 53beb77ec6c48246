"""Documentation of the commands that administer and inspect a server."""

from typing import Final

from respkv.data.commands.docs.text import BY_SUBCOMMAND, HELP_SUMMARY, RESTORE_COMPLEXITY, Text

_TABLE: Final = "O(N) for N supported commands"
_RULES: Final = "O(N) for N rules of all users"
_CHANGE: Final = (
    "Grows with the rules and the connected clients; waits for the other reachable nodes"
)
_SNAPSHOT: Final = "O(N) for N bytes of data, in the background"
_FLUSH: Final = "O(1); the memory is freed incrementally afterwards"
_ASYNC: Final = "`ASYNC` is accepted; respkv frees the memory incrementally with or without it."
_SYNC: Final = "`SYNC` is accepted; respkv ignores it."
_MODULES: Final = "Refused: respkv cannot load modules; use Lua scripts or functions"
_REPLICATION: Final = "Refused: respkv replicates with Raft, so a Redis replica cannot follow it"
_FOLLOW: Final = (
    "Refused, because Raft elects the leader; only NO ONE succeeds, with no effect, on a "
    "standalone server or a replicated-mode leader"
)

TEXTS: Final = {
    "ACL": Text(
        "Manage users and their permissions, which all nodes share",
        since="6.0.0",
        complexity=BY_SUBCOMMAND,
    ),
    "ACL|CAT": Text(
        "Name the command categories, or the commands in one category",
        since="6.0.0",
        complexity=_TABLE,
        syntax="[categoryname]",
    ),
    "ACL|DELUSER": Text(
        "Delete users on all nodes and disconnect their clients",
        since="6.0.0",
        complexity=_CHANGE,
        syntax="username...",
    ),
    "ACL|DRYRUN": Text(
        "Check a command against a user's permissions without running it",
        since="7.0.0",
        complexity="Grows with the command's keys and channels and with the user's rules",
        syntax="username command [arg...]",
    ),
    "ACL|GENPASS": Text(
        "Return a random hexadecimal password, of 256 bits by default",
        since="6.0.0",
        syntax="[bits:integer]",
    ),
    "ACL|GETUSER": Text(
        "Describe a user's flags, password hashes, permissions and selectors",
        since="6.0.0",
        complexity="O(N) for a user with N rules",
        syntax="username",
        history=(
            ("6.2.0", "The reply includes `channels`."),
            (
                "7.0.0",
                "The reply includes `selectors`, and gives `keys` and `channels` as rule strings.",
            ),
        ),
    ),
    "ACL|HELP": Text(
        HELP_SUMMARY,
        since="6.0.0",
    ),
    "ACL|LIST": Text(
        "Describe each user as one line of an ACL file",
        since="6.0.0",
        complexity=_RULES,
    ),
    "ACL|LOAD": Text(
        "Replace the users of all nodes with those in this node's ACL file",
        since="6.0.0",
        complexity=_CHANGE,
    ),
    "ACL|LOG": Text(
        "Return or clear this node's record of denied commands and failed logins",
        since="6.0.0",
        complexity="O(N) for N log entries",
        syntax="[operation(count:integer | RESET)]",
    ),
    "ACL|SAVE": Text(
        "Write all users to this node's ACL file",
        since="6.0.0",
        complexity=_RULES,
    ),
    "ACL|SETUSER": Text(
        "Apply rules to a user on all nodes, creating the user if needed",
        since="6.0.0",
        complexity=_CHANGE,
        syntax="username [rule...]",
        history=(
            ("6.2.0", "Rules can restrict access to channels."),
            (
                "7.0.0",
                "Rules can define selectors, and grant read or write access to keys separately.",
            ),
        ),
    ),
    "ACL|USERS": Text(
        "Name all users",
        since="6.0.0",
        complexity="O(N log N) for N users",
    ),
    "ACL|WHOAMI": Text(
        "Name the user that this connection is logged in as",
        since="6.0.0",
    ),
    "BGREWRITEAOF": Text(
        "Start a snapshot, after which the log entries that it covers can be deleted",
        since="1.0.0",
        complexity=_SNAPSHOT,
    ),
    "BGSAVE": Text(
        "Start a snapshot and reply without waiting for it",
        since="1.0.0",
        complexity=_SNAPSHOT,
        syntax="[SCHEDULE@3.2.2]",
        history=(("3.2.2", "`SCHEDULE` is accepted; respkv ignores it."),),
    ),
    "COMMAND": Text(
        "Describe every command, as COMMAND INFO does",
        since="2.8.13",
        complexity=_TABLE,
    ),
    "COMMAND|COUNT": Text(
        "Count the supported commands, leaving out subcommands",
        since="2.8.13",
        complexity=_TABLE,
    ),
    "COMMAND|DOCS": Text(
        "Return the summary, arguments and history of the named commands, or of all",
        since="7.0.0",
        complexity="O(N) for N commands described",
        syntax="[command-name...]",
    ),
    "COMMAND|GETKEYS": Text(
        "Pick out the key names from a command line",
        since="2.8.13",
        complexity="O(N) for N arguments",
    ),
    "COMMAND|GETKEYSANDFLAGS": Text(
        "Pick out the key names from a command line, each with how it is accessed",
        since="7.0.0",
        complexity="O(N) for N arguments",
    ),
    "COMMAND|HELP": Text(
        HELP_SUMMARY,
        since="5.0.0",
    ),
    "COMMAND|INFO": Text(
        "Return the arity, flags, key positions and ACL categories of the named commands, or of "
        "all",
        since="2.8.13",
        complexity="O(N) for N commands described",
        syntax="[command-name...]",
        history=(("7.0.0", "Without names, every command is described."),),
    ),
    "COMMAND|LIST": Text(
        "Name the commands and subcommands, optionally filtered by ACL category or glob pattern",
        since="7.0.0",
        complexity=_TABLE,
        syntax="[FILTERBY filterby(MODULE module-name | ACLCAT category | PATTERN pattern)]",
    ),
    "COMMANDLOG": Text(
        "Read this node's logs of slow commands, large requests and large replies",
        since="8.1.0",
        complexity=BY_SUBCOMMAND,
    ),
    "COMMANDLOG|GET": Text(
        "Return the most recent entries of one log, newest first",
        since="8.1.0",
        complexity="O(N) for N entries returned",
        syntax="count:integer type(SLOW | LARGE-REQUEST | LARGE-REPLY)",
    ),
    "COMMANDLOG|HELP": Text(
        HELP_SUMMARY,
        since="8.1.0",
    ),
    "COMMANDLOG|LEN": Text(
        "Count the entries of one log",
        since="8.1.0",
        syntax="type(SLOW | LARGE-REQUEST | LARGE-REPLY)",
    ),
    "COMMANDLOG|RESET": Text(
        "Discard the entries of one log",
        since="8.1.0",
        complexity="O(N) for N entries",
        syntax="type(SLOW | LARGE-REQUEST | LARGE-REPLY)",
    ),
    "CONFIG": Text(
        "Read and change this node's configuration",
        since="2.0.0",
        complexity=BY_SUBCOMMAND,
    ),
    "CONFIG|GET": Text(
        "Return this node's directives that match glob patterns, with their values",
        since="2.0.0",
        complexity="O(N*M) for N patterns and M directives",
        syntax="parameter(parameter)...",
        history=(("7.0.0", "Several patterns can be given in one call."),),
    ),
    "CONFIG|HELP": Text(
        HELP_SUMMARY,
        since="5.0.0",
    ),
    "CONFIG|RESETSTAT": Text(
        "Zero this node's statistics counters",
        since="2.0.0",
    ),
    "CONFIG|REWRITE": Text(
        "Save the settings in effect to this node's configuration file, keeping its comments",
        since="2.8.0",
        complexity="O(N) for N lines in the file",
    ),
    "CONFIG|SET": Text(
        "Change directives on this node at run time, either all of them or none",
        since="2.0.0",
        complexity="O(N) for N directives",
        syntax="parameter value [parameter value ...]",
        history=(("7.0.0", "Several directives can be changed in one call."),),
    ),
    "DBSIZE": Text(
        "Count the keys in this connection's database, including expired keys that are not yet "
        "removed",
        since="1.0.0",
    ),
    "DEBUG": Text(
        "Run a testing aid; requires enable-debug-command",
        since="1.0.0",
        complexity=BY_SUBCOMMAND,
        system=True,
    ),
    "FAILOVER": Text(
        "Refused: a leader transfers leadership when it is stopped; in cluster mode, use CLUSTER "
        "FAILOVER",
        since="6.2.0",
        syntax="[TO target(host port:integer [FORCE])] [ABORT] [TIMEOUT milliseconds:integer]",
    ),
    "FLUSHALL": Text(
        "Empty every database, across the whole cluster",
        since="1.0.0",
        complexity=_FLUSH,
        syntax="[async(ASYNC@4.0.0 | SYNC@6.2.0)]",
        history=(("4.0.0", _ASYNC), ("6.2.0", _SYNC)),
    ),
    "FLUSHDB": Text(
        "Empty this connection's database, across the whole cluster",
        since="1.0.0",
        complexity=_FLUSH,
        syntax="[async(ASYNC@4.0.0 | SYNC@6.2.0)]",
        history=(("4.0.0", _ASYNC), ("6.2.0", _SYNC)),
    ),
    "HOTKEYS": Text(
        "Find the keys that take the most time and traffic on this node",
        since="8.6.0",
        complexity=BY_SUBCOMMAND,
    ),
    "HOTKEYS|GET": Text(
        "Return the busiest keys of the current or the last session",
        since="8.6.0",
        complexity="O(N) for N ranked keys",
    ),
    "HOTKEYS|HELP": Text(HELP_SUMMARY, since="8.6.1"),
    "HOTKEYS|RESET": Text("Discard the results of a session that has ended", since="8.6.0"),
    "HOTKEYS|START": Text(
        "Begin a session that ranks keys by execution time, by bytes, or by both",
        since="8.6.0",
        syntax="METRICS metrics(count:integer [CPU] [NET]) [COUNT k:integer] "
        "[DURATION seconds:integer] [SAMPLE ratio:integer] "
        "[SLOTS slots(count:integer slot:integer...)]",
    ),
    "HOTKEYS|STOP": Text("End the session, and keep its results", since="8.6.0"),
    "INFO": Text(
        "Report this node's state and counters, by section",
        since="1.0.0",
        complexity="Grows with the number of clients and partitions, not with the data",
        syntax="[section...]",
        history=(("7.0.0", "Several sections can be requested in one call."),),
    ),
    "LASTSAVE": Text(
        "Return the Unix time of this node's last completed save",
        since="1.0.0",
    ),
    "LATENCY": Text(
        "Report this node's latency spikes and command durations",
        since="2.8.13",
        complexity=BY_SUBCOMMAND,
    ),
    "LATENCY|DOCTOR": Text(
        "Summarize the recorded latency spikes as text",
        since="2.8.13",
    ),
    "LATENCY|GRAPH": Text(
        "Plot an event's recent spikes as a text chart",
        since="2.8.13",
        syntax="event",
    ),
    "LATENCY|HELP": Text(
        HELP_SUMMARY,
        since="2.8.13",
    ),
    "LATENCY|HISTOGRAM": Text(
        "Return, per command, how many calls finished within 1, 2, 4, ... microseconds",
        since="7.0.0",
        complexity="O(N) for N commands reported",
        syntax="[command...]",
    ),
    "LATENCY|HISTORY": Text(
        "List an event's last 160 spikes, each as Unix time and milliseconds",
        since="2.8.13",
        syntax="event",
    ),
    "LATENCY|LATEST": Text(
        "List each event with its most recent spike and its longest",
        since="2.8.13",
    ),
    "LATENCY|RESET": Text(
        "Discard the spikes of the named events, or of all",
        since="2.8.13",
        syntax="[event...]",
    ),
    "LOLWUT": Text(
        "Return respkv's version and the Redis version that it is compatible with; arguments are "
        "ignored",
        since="5.0.0",
        complexity="",
        syntax="[VERSION version:integer]",
    ),
    "MEMORY": Text(
        "Report the memory use of this node or of one key",
        since="4.0.0",
        complexity=BY_SUBCOMMAND,
    ),
    "MEMORY|DOCTOR": Text(
        "Summarize this node's memory use and its limit as text",
        since="4.0.0",
    ),
    "MEMORY|HELP": Text(
        HELP_SUMMARY,
        since="4.0.0",
    ),
    "MEMORY|MALLOC-STATS": Text(
        "Return a notice that respkv has no allocator statistics",
        since="4.0.0",
    ),
    "MEMORY|PURGE": Text(
        "Return this node's free heap pages to the operating system",
        since="4.0.0",
    ),
    "MEMORY|STATS": Text(
        "Break down this node's estimated memory use into data and overhead",
        since="4.0.0",
        complexity="O(P*D) for P partitions and D databases",
    ),
    "MEMORY|USAGE": Text(
        "Return the estimated bytes that a key and its value occupy; SAMPLES is ignored",
        since="4.0.0",
        complexity="O(1), because the estimate is updated on every write; O(G) for a stream with "
        "G consumer groups",
        syntax="key [SAMPLES count:integer]",
    ),
    "MODULE": Text(
        "Exists for compatibility only, because respkv cannot load modules",
        since="4.0.0",
        complexity=BY_SUBCOMMAND,
    ),
    "MODULE|HELP": Text(
        HELP_SUMMARY,
        since="5.0.0",
    ),
    "MODULE|LIST": Text(
        "List JSON and search, which are built in, under the names of their modules",
        since="4.0.0",
    ),
    "MODULE|LOAD": Text(
        _MODULES,
        since="4.0.0",
        syntax="path [arg...]",
    ),
    "MODULE|LOADEX": Text(
        _MODULES,
        since="7.0.0",
        syntax="path [CONFIG configs(name value)...!] [ARGS args(arg)...]",
    ),
    "MODULE|UNLOAD": Text(
        _MODULES,
        since="4.0.0",
        syntax="name",
    ),
    "MONITOR": Text(
        "Stream the commands of this node's clients to this connection, until RESET",
        since="1.0.0",
        complexity="",
    ),
    "PSYNC": Text(
        _REPLICATION,
        since="2.8.0",
        complexity="",
        syntax="replicationid offset:integer",
    ),
    "REPLCONF": Text(
        "Choose the content of the RDB file that SYNC sends",
        since="3.0.0",
        system=True,
    ),
    "REPLICAOF": Text(
        _FOLLOW,
        since="5.0.0",
        syntax="args(host-port(host port:integer) | no-one(NO ONE))",
    ),
    "RESTORE-ASKING": Text(
        "Rebuild a key exactly as RESTORE does; MIGRATE sends this form in cluster mode",
        since="3.0.0",
        complexity=RESTORE_COMPLEXITY,
        syntax="key ttl:integer serialized-value [REPLACE@3.0.0] [ABSTTL@5.0.0] "
        "[IDLETIME seconds:integer@5.0.0] [FREQ frequency:integer@5.0.0]",
        history=(
            ("3.0.0", "`REPLACE` overwrites an existing key."),
            ("5.0.0", "`ABSTTL` makes `ttl` a Unix time in milliseconds."),
            ("5.0.0", "`IDLETIME` and `FREQ` set the key's eviction statistics."),
        ),
        system=True,
    ),
    "ROLE": Text(
        "Report `slave` on a follower in replicated mode, and `master` on every other node",
        since="2.8.12",
    ),
    "SAVE": Text(
        "Write a snapshot and reply when it is complete; other clients are served meanwhile",
        since="1.0.0",
        complexity=_SNAPSHOT,
    ),
    "SHUTDOWN": Text(
        "Finish the requests in flight, sync the log and exit; SAVE first writes the RDB file, if enabled",
        since="1.0.0",
        complexity="Grows with the work in flight",
        syntax="[NOSAVE | SAVE] [NOW@7.0.0] [FORCE@7.0.0] [ABORT@7.0.0]",
        history=(
            (
                "7.0.0",
                "`NOW` and `FORCE` are accepted and ignored. `ABORT` is refused, as no shutdown "
                "can be cancelled.",
            ),
        ),
    ),
    "SLAVEOF": Text(
        _FOLLOW,
        since="1.0.0",
        syntax="args(host-port(host port:integer) | no-one(NO ONE))",
        deprecated=("5.0.0", "`REPLICAOF`"),
    ),
    "SLOWLOG": Text(
        "Report this node's commands that took longer than slowlog-log-slower-than",
        since="2.2.12",
        complexity=BY_SUBCOMMAND,
    ),
    "SLOWLOG|GET": Text(
        "Return the most recent slow commands, newest first",
        since="2.2.12",
        complexity="O(N) for N entries returned",
        syntax="[count:integer]",
        history=(("4.0.0", "Each entry includes the client's address and name."),),
    ),
    "SLOWLOG|HELP": Text(
        HELP_SUMMARY,
        since="6.2.0",
    ),
    "SLOWLOG|LEN": Text(
        "Count the recorded slow commands",
        since="2.2.12",
    ),
    "SLOWLOG|RESET": Text(
        "Discard the recorded slow commands",
        since="2.2.12",
        complexity="O(N) for N entries",
    ),
    "SWAPDB": Text(
        "Exchange the contents of two databases; refused in cluster mode",
        since="4.0.0",
        complexity="O(N) for N keys that clients are blocked on",
        syntax="index1:integer index2:integer",
    ),
    "SYNC": Text(
        "Send the data as an RDB file, for redis-cli --rdb; no replication stream follows",
        since="1.0.0",
        complexity="",
    ),
    "TIME": Text(
        "Read this node's wall clock, as Unix seconds and microseconds",
        since="2.6.0",
    ),
}
