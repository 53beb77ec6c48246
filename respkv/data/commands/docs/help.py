"""The body of each container command's HELP reply.

The unindented syntax lines match those of Redis or Valkey, except for DEBUG, which has fewer
subcommands here. The indented descriptions say what respkv does.
"""

from typing import Final

HELP: Final = {
    "ACL": """
CAT [<category>]
    Name the command categories, or the commands in <category>.
DELUSER <username> [<username> ...]
    Delete users on all nodes and disconnect their clients.
DRYRUN <username> <command> [<arg> ...]
    Check a command against a user's permissions without running it.
GETUSER <username>
    Describe a user's flags, password hashes, permissions and selectors.
GENPASS [<bits>]
    Return a random hexadecimal password of <bits> bits (256 by default, 4096 at most).
LIST
    Describe each user as one line of an ACL file.
LOAD
    Replace the users of all nodes with those in this node's ACL file.
LOG [<count> | RESET]
    Return this node's last <count> denied commands and failed logins (10 by default),
    or clear them with RESET.
SAVE
    Write all users to this node's ACL file.
SETUSER <username> <attribute> [<attribute> ...]
    Apply rules to a user on all nodes, creating the user if needed.
USERS
    Name all users.
WHOAMI
    Name the user that this connection is logged in as.
""",
    "CLIENT": """
CACHING (YES|NO)
    Opt the next command's keys in to tracking (OPTIN) or out of it (OPTOUT).
CAPA <option> [options...]
    Declare capabilities. REDIRECT and STOP-NOTICE are known.
GETREDIR
    Return the ID of the client that receives this connection's invalidations: 0 without
    a redirect, -1 without tracking.
GETNAME
    Return this connection's name, or null if it has none.
ID
    Return the number that identifies this connection.
INFO
    Return this connection's line of CLIENT LIST.
KILL <ip:port>
    Disconnect the client at this remote address.
KILL <option> <value> [<option> <value> [...]]
    Disconnect the clients that match all of the filters:
    * ID <client-id>
      The client has this ID.
    * ADDR (<ip:port>|<unixsocket>:0)
      The client has this remote address.
    * LADDR (<ip:port>|<unixsocket>:0)
      The client connected to this local address.
    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)
      The client is of this type. MASTER and REPLICA match no client.
    * USER <username>
      The client is logged in as this user.
    * SKIPME (YES|NO)
      NO lets the calling connection match too.
    MAXAGE and IDLE take a minimum in seconds. NAME, LIB-NAME, LIB-VER, DB, IP, FLAGS and
    CAPA match the fields of CLIENT LIST. The prefix NOT- inverts a filter, except for
    SKIPME, MAXAGE and IDLE.
LIST [options ...]
    Describe each client on one line. The options are the filters of KILL.
UNPAUSE
    End a PAUSE WRITE before its timeout.
PAUSE <timeout> [WRITE|ALL]
    Hold back all commands (the default), or only writes, for <timeout> milliseconds.
REPLY (ON|OFF|SKIP)
    Turn this connection's replies on or off, or suppress the next one.
SETNAME <name>
    Label this connection in CLIENT LIST and the slow log.
UNBLOCK <clientid> [TIMEOUT|ERROR]
    End another client's blocking command or WAIT, as a timeout or with an error.
TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]
         [OPTIN] [OPTOUT] [NOLOOP]
    Start or stop sending invalidation messages for keys that this client may have
    cached.
TRACKINGINFO
    Return this connection's tracking flags, redirect target and prefixes.
NO-EVICT (ON|OFF)
    Exempt this connection from eviction by maxmemory-clients.
NO-TOUCH (ON|OFF)
    Keep this connection's reads from counting as accesses for eviction.
SETINFO <option> <value>
    Record the client library's LIB-NAME or LIB-VER, for CLIENT LIST.
""",
    "CLUSTER": """
ADDSLOTS <slot> [<slot> ...]
    Give slots to a node that is in no cluster yet. A cluster forms once the nodes that
    have met hold all slots, and then divides the slots by itself.
ADDSLOTSRANGE <start slot> <end slot> [<start slot> <end slot> ...]
    Like ADDSLOTS, for ranges of slots.
BUMPEPOCH
    Refused: epochs follow the Raft terms, which elections advance.
COUNT-FAILURE-REPORTS <node-id>
    Return 1 if <node-id> is unreachable from this node, otherwise 0.
COUNTKEYSINSLOT <slot>
    Count the keys of <slot> in this node's replica. Scans the slot's whole partition.
DELSLOTS <slot> [<slot> ...]
    Refused: slots move only with their partition. See 'respkv cluster move'.
DELSLOTSRANGE <start slot> <end slot> [<start slot> <end slot> ...]
    Refused, like DELSLOTS.
FAILOVER [FORCE|TAKEOVER]
    Transfer leadership to this node for every partition in which it is a voting
    follower. FORCE starts elections without the leaders' help. TAKEOVER is refused.
FORGET <node-id>
    Remove <node-id> from the whole cluster permanently, like 'respkv cluster remove'.
GETKEYSINSLOT <slot> <count>
    List up to <count> keys of <slot> from this node's replica.
FLUSHSLOTS
    Refused, like DELSLOTS.
INFO
    Report whether every slot has a leader, with node, epoch and message counts.
KEYSLOT <key>
    Compute the slot that <key>, or its hash tag, maps to.
MEET <ip> <port> [<bus-port>]
    Connect two nodes, of which at most one is in a cluster, or add a waiting or drained
    node like 'respkv cluster add'. <bus-port> is ignored.
MYID
    Return this node's permanent ID.
MYSHARDID
    Return the same ID, because each node is shown as a shard.
SLOT-STATS
    Count the keys in this node's slots: SLOTSRANGE <first> <last>, or ORDERBY key-count
    [LIMIT <count>] [ASC|DESC].
NODES
    Describe each node on one line, as the master of the slots that it leads.
REPLICATE <node-id>
    Has no effect: replicas are placed per partition. See cluster-replication-factor.
RESET [HARD|SOFT]
    Make a node that is in no cluster yet forget its slots, the other nodes and its ID.
    A member refuses it.
SET-CONFIG-EPOCH <epoch>
    Has no effect: epochs follow the Raft terms.
SETSLOT <slot> (IMPORTING <node-id>|MIGRATING <node-id>|STABLE|NODE <node-id>)
    Refused, like DELSLOTS.
REPLICAS <node-id>
    Return an empty list, because every node is reported as a master.
SAVECONFIG
    Refused: every topology change is on disk before it takes effect.
SLOTS
    List the slot ranges, each with the address and ID of its leader. With
    cluster-announce-replicas, the followers are listed too.
SHARDS
    Describe each node as one shard, with the slot ranges that it leads.
LINKS
    Describe this node's open peer connections: direction, peer, creation time and
    buffered bytes.
""",
    "COMMAND": """
(no subcommand)
    Describe every command, as INFO does.
COUNT
    Count the supported commands, leaving out subcommands.
LIST
    Name the commands and subcommands. FILTERBY ACLCAT <category> or FILTERBY PATTERN
    <pattern> narrows the list.
INFO [<command-name> ...]
    Return the arity, flags, key positions and ACL categories of the named commands, or
    of all.
DOCS [<command-name> ...]
    Return the summary, arguments and history of the named commands, or of all.
GETKEYS <full-command>
    Pick out the key names from a command line.
GETKEYSANDFLAGS <full-command>
    Pick out the key names from a command line, each with how it is accessed.
""",
    "COMMANDLOG": """
GET <count> <type>
    Return the last <count> entries (-1 for all) of this node's slow, large-request or
    large-reply log. They look like those of SLOWLOG, with bytes in place of microseconds.
LEN <type>
    Count the entries of one log.
RESET <type>
    Discard the entries of one log.
""",
    "CONFIG": """
GET <pattern>
    Return this node's directives that match the glob <pattern>, with their values.
SET <directive> <value>
    Change a directive on this node at run time. Several pairs may be given.
RESETSTAT
    Zero this node's statistics counters.
REWRITE
    Save the settings in effect to this node's configuration file, keeping its comments.
""",
    "DEBUG": """
AOF-FLUSH-SLEEP <microsec>
    Accepted and ignored.
CHANGE-REPL-ID
    Give this node a new random run ID.
DIGEST
    Hash the keys and values of the partitions that this node leads, as Redis would.
DIGEST-VALUE <key> [<key> ...]
    Hash the value of each <key>, as Redis would.
ERROR <string>
    Reply with <string> as an error, to test a client's error handling.
LOG <message>
    Log <message> as a warning on this node.
HTSTATS <dbid>
    Count the keys of database <dbid> on this node, and those with an expiry time.
LOADAOF
    Do the same as RELOAD.
OBJECT <key>
    Report the encoding, serialized length and last access of a value. The other fields
    are placeholders.
PAGE-LIMITS <elements> <bytes>
    On this node, give pages of this size to each collection with more than this many
    elements. The defaults, 16384 and 4096, are also the highest values.
POPULATE <count> [<prefix>] [<size>]
    Create the strings <prefix>:0, <prefix>:1, ... The default prefix is 'key'. Refused
    in cluster mode.
PROTOCOL <type>
    Send a sample reply, to test a client's parser. <type> is one of array, attrib,
    bignum, double, false, integer, map, null, push, set, string, true and verbatim.
RELOAD [option ...]
    Serialize this node's data and load it again. MERGE, NOFLUSH and NOSAVE are accepted
    and ignored.
SET-ACTIVE-EXPIRE <0|1>
    Stop (0) or resume (1) the background removal of expired keys. Expired keys stay
    invisible to clients either way.
QUICKLIST-PACKED-THRESHOLD <size>
    Accepted and ignored.
SET-SKIP-CHECKSUM-VALIDATION <0|1>
    Accepted and ignored.
SLEEP <seconds>
    Delay this connection by <seconds>, which may be fractional. Other clients are
    served meanwhile.
STRINGMATCH-LEN <pattern> <string>
    Return 1 if <string> matches the glob <pattern>, otherwise 0.
STRUCTSIZE
    Return fixed sizes of Redis' C structures, which respkv does not use.
LISTPACK <key>
    Succeed if OBJECT ENCODING reports listpack for <key>. Nothing is printed.
QUICKLIST <key> [<0|1>]
    Succeed if OBJECT ENCODING reports quicklist for <key>. Nothing is printed.
DICT-RESIZING <0|1>
LEAK <string>
    Accepted and ignored.
PAUSE-CRON <0|1>
    Accepted and ignored.
REPLYBUFFER PEAK-RESET-TIME <NEVER|RESET|time>
REPLYBUFFER RESIZING <0|1>
    Accepted and ignored.
SET-DISABLE-DENY-SCRIPTS <0|1>
    With 1, scripts that run on this node may call DEBUG.
""",
    "FUNCTION": """
LOAD [REPLACE] <FUNCTION CODE>
    Compile a Lua library and register its functions on all nodes. The first line of the
    code names the library. REPLACE overwrites a library of that name.
DELETE <LIBRARY NAME>
    Remove a library and all of its functions.
LIST [LIBRARYNAME PATTERN] [WITHCODE]
    Describe each library and its functions. LIBRARYNAME selects libraries by a glob
    pattern, and WITHCODE includes their source code.
STATS
    Report the name, command line and duration of the function that is running on this
    node, if any, and count libraries and functions.
KILL
    Abort a running function, unless it has already written.
FLUSH [ASYNC|SYNC]
    Remove every library. ASYNC and SYNC make no difference.
DUMP
    Serialize all libraries for FUNCTION RESTORE on respkv or Redis.
RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]
    Load the libraries from a FUNCTION DUMP payload, either all of them or none:
    * APPEND (default): fail if a library of the same name exists.
    * REPLACE: overwrite libraries of the same name.
    * FLUSH: remove every other library.
    Two libraries can never define the same function name.
""",
    "MEMORY": """
DOCTOR
    Summarize this node's memory use and its limit as text.
MALLOC-STATS
    Return a notice that respkv has no allocator statistics.
PURGE
    Return this node's free heap pages to the operating system.
STATS
    Break down this node's estimated memory use into data and overhead.
USAGE <key> [SAMPLES <count>]
    Return the estimated bytes that <key> and its value occupy. SAMPLES is ignored,
    because the estimate always covers the whole value.
""",
    "OBJECT": """
ENCODING <key>
    Name the encoding that Redis would use for the value. respkv's own storage differs.
FREQ <key>
    Return this node's LFU counter for <key>. Requires an LFU eviction policy.
IDLETIME <key>
    Return the seconds since this node saw <key> accessed. Refused under an LFU eviction
    policy.
REFCOUNT <key>
    Return the reference count that Redis would report: 2147483647 for the integers 0 to
    9999, otherwise 1.
""",
    "PUBSUB": """
CHANNELS [<pattern>]
    Name the channels that have subscribers, optionally filtered by a glob <pattern>.
NUMPAT
    Count the distinct patterns that have subscribers.
NUMSUB [<channel> ...]
    Count each channel's subscribers, leaving out pattern subscriptions.
SHARDCHANNELS [<pattern>]
    Name the shard channels that have subscribers, optionally filtered by a glob
    <pattern>.
SHARDNUMSUB [<shardchannel> ...]
    Count each shard channel's subscribers.
""",
    "SCRIPT": """
DEBUG (YES|SYNC|NO)
    NO is accepted. YES and SYNC are refused, because respkv has no Lua debugger.
SHOW <sha1>
    Return the source of a cached script.
EXISTS <sha1> [<sha1> ...]
    Return 1 for each digest whose script is cached, and 0 for the others.
FLUSH [ASYNC|SYNC]
    Empty the script cache. ASYNC and SYNC make no difference.
KILL
    Abort a running script, unless it has already written.
LOAD <script>
    Cache <script> without running it, and return its SHA-1 digest.
""",
    "XGROUP": """
CREATE <key> <groupname> <id|$> [option]
    Add a group that reads the entries after <id>; $ means only future entries.
    * MKSTREAM
      Start an empty stream if <key> is missing.
    * ENTRIESREAD entries_read
      Set the count from which the group's lag is computed.
CREATECONSUMER <key> <groupname> <consumer>
    Add a consumer to a group before its first read.
DELCONSUMER <key> <groupname> <consumer>
    Remove a consumer and its pending entries, and return how many were pending.
DESTROY <key> <groupname>
    Remove a group with its consumers and pending entries.
SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]
    Move a group's read position to <id>; $ means the end of the stream.
""",
    "XINFO": """
CONSUMERS <key> <groupname>
    Return each consumer's name, pending count and idle time.
GROUPS <key>
    Return each group's read position, lag, and consumer and pending counts.
STREAM <key> [FULL [COUNT <count>]
    Return a stream's length, IDs, and first and last entry. FULL returns its groups and
    up to <count> entries (10 by default, 0 for all).
""",
    "JSON.DEBUG": """
MEMORY <key> [<path>]
    Return the size of each selected value's text.
""",
    "HOTKEYS": """
START <METRICS count [CPU] [NET]> [COUNT k] [DURATION duration] [SAMPLE ratio] [SLOTS count slot...]
    Rank the <k> busiest keys (default 10) for <duration> seconds, or until STOP, from one in
    <ratio> commands.
STOP
    End the session, and keep its results.
GET
    Return the results so far.
RESET
    Discard the results of a session that has ended.
""",
    "LATENCY": """
DOCTOR
    Summarize the recorded latency spikes as text.
GRAPH <event>
    Plot the recent spikes of <event> as a text chart.
HISTORY <event>
    List the last 160 spikes of <event>, each as Unix time and milliseconds.
LATEST
    List each event with its most recent spike and its longest.
RESET [<event> ...]
    Discard the spikes of the named events, or of all.
HISTOGRAM [COMMAND ...]
    Return how many calls finished within 1, 2, 4, ... microseconds, for the named
    commands or for all that have been called.
""",
    "MODULE": """
LIST
    List JSON and search, which are built in.
LOAD <path> [<arg> ...]
    Refused: use Lua scripts or functions instead.
LOADEX <path> [[CONFIG NAME VALUE] [CONFIG NAME VALUE]] [ARGS ...]
    Refused, like LOAD.
UNLOAD <name>
    Refused, like LOAD.
""",
    "SLOWLOG": """
GET [<count>]
    Return this node's last <count> slow commands, newest first (10 by default, -1 for
    all). Each has an ID, a Unix time, a duration in microseconds, the command line, and
    the client's address and name.
LEN
    Count the recorded slow commands.
RESET
    Discard the recorded slow commands.
""",
}
