"""The semantics versions, which fix the effects of logged commands and the formats that nodes share.

Each change has a constant: the first version with the new behaviour. Entries of an older version must
replay with the old behaviour, or replicas would diverge. See "Semantics" in replica/DESIGN.md.

Keep the constants `Final` integer literals, which mypyc inlines into compiled code.
"""

from typing import Final

SEMANTICS: Final = 9  # the newest that this release supports
RELEASE_0_6_SEMANTICS: Final = 8  # the newest of releases 0.6.0 and 0.7.0
DEFAULT_SEMANTICS: Final = 3  # assumed for a node of an older release, which announces none

# Removing a large part of a set or sorted set rebuilds the rest, instead of removing members one by
# one. The two methods leave the remaining members in a different internal order.
BULK_REMOVAL_SEMANTICS: Final = 2
FLUSH_PER_KEY_SEMANTICS: Final = 2  # a flush or swap bumps only the affected keys' counters

ACL_SEMANTICS: Final = 4  # the log and snapshots hold ACL users
FUNCTIONS_SEMANTICS: Final = 4  # the log and snapshots hold function libraries
KEY_REPORTER_SEMANTICS: Final = 4  # a fixed node reports each partition's keys, not its leader
LEADER_RPC_SEMANTICS: Final = 4  # nodes call the leaders on other nodes, as for FLUSHALL
LEX_SCAN_SEMANTICS: Final = 4  # a lexicographic range over different scores is scanned linearly
METADATA_SEMANTICS: Final = 4  # the cluster has a metadata group
PRINCIPAL_SEMANTICS: Final = 4  # payloads name their principal with RESPKV.AUTHOR
SHARED_STRINGS_SEMANTICS: Final = 4  # snapshots may have T and L chunks
VOID_SEMANTICS: Final = 4  # all members understand VOID entries
WATCH_EXPIRY_SEMANTICS: Final = 4  # WATCH compares deadlines; removing an expired key is no change

CALLER_SEMANTICS: Final = 5  # blocked calls have a deadline and a token
CLOCK_OFFSET_SEMANTICS: Final = 5  # nodes compare their clocks, and leaders log RESPKV.CLOCK
FAILOVER_SEMANTICS: Final = 5  # a follower passes SENTINEL FAILOVER to the leader
NEWER_COMMANDS_SEMANTICS: Final = 5  # the commands and options that came after Redis 7.0
PROMPT_EXPIRY_SEMANTICS: Final = 5  # a write expires a key before it replaces it; RESPKV.EXPIRE
# The leader reports the reads and changes of tracking clients, and orders all pub/sub messages.
SESSION_SEMANTICS: Final = 5
SETTINGS_SEMANTICS: Final = 5  # CONFIG SET changes shared options on all nodes

CONDITIONAL_SEMANTICS: Final = 6  # a principal may be valid for one version of the ACL only
FENCING_SEMANTICS: Final = 6  # an import reports or refuses the writes of clients
JSON_SEMANTICS: Final = 6  # the JSON type and its commands
PAIR_ROUNDS_SEMANTICS: Final = 6  # one message to a peer has the read rounds of all partitions
PIPELINE_SEMANTICS: Final = 6  # RESPKV.PIPELINE exists, and RESPKV.REPLY returns a stored reply
POPULATE_SEMANTICS: Final = 6  # RESPKV.POPULATE takes the number of its first key
REPAIR_SEMANTICS: Final = 6  # nodes report their room, and the topology lists repaired nodes
RESTORE_SEMANTICS: Final = 6  # a restore writes through RESPKV.RESTORE
SEARCH_SEMANTICS: Final = 6  # the log and snapshots hold the definitions of search indexes
SPLIT_SEMANTICS: Final = 6  # partitions split with RESPKV.SPLIT, and the topology grows
TRIM_SEMANTICS: Final = 6  # the leader trims the change feed at `maxmemory`
USER_QUOTA_SEMANTICS: Final = 6  # the records of RESPKV.ONCE have limits for each user
CHECKPOINT_SEMANTICS: Final = 6

LEADER_LISTS_SEMANTICS: Final = 7  # KEYS and DBSIZE cover the partitions that a node leads
# RESTORE tries payloads of any RDB version, and reads hash templates and short back-lengths.
PAYLOAD_SEMANTICS: Final = 7
# JSON.MERGE keeps the nulls that RedisJSON keeps, an import computes with 64 bits as RedisJSON does,
# and RESPKV.IMPORT CORRECT exists.
JSON_REPLAY_SEMANTICS: Final = 7
# A follower commits entries that it has not synced, or for which the leader vouches.
COMMIT_NOTICE_SEMANTICS: Final = 7
UNSTABLE_SEMANTICS: Final = 7  # the topology lists unstable nodes, which do not ask for leadership
AGGREGATE_SEMANTICS: Final = 7  # FT.AGGREGATE, FT.CURSOR and FT.ALTER exist
PAGES_SEMANTICS: Final = 7  # checkpoints may have subtables, which release 0.4 cannot open

# DUMP gives a stream with an item of an ambiguous size short back-lengths, and RDB version 14.
BACK_LENGTH_SEMANTICS: Final = 8
# The initial cluster may hold defaults of options, and nodes tell each other who is connected.
CLIENT_ADVICE_SEMANTICS: Final = 8
KEY_ORIGIN_SEMANTICS: Final = 8  # a key that an entry removes and writes again keeps its position
SMALL_SET_PAGE_SEMANTICS: Final = 8  # SSCAN returns a small set as one page
# Pub/sub messages between nodes are numbered, and nodes acknowledge changes of subscriptions.
GAP_SEMANTICS: Final = 8
SEEN_SEMANTICS: Final = 8  # RESPKV.SEEN exists
EXACT_WATCH_SEMANTICS: Final = 8  # the state has the recent changes, which EXEC consults
# Log time passes between the scripts of an entry, and a follower may forward TIME with them.
LOG_TIME_SEMANTICS: Final = 8
READ_REPORT_SEMANTICS: Final = 8  # replicas tell each other which keys were read, for eviction
# A forwarded batch carries its pub/sub messages, and a follower can wait for the leader's messages.
MESSAGE_ORDER_SEMANTICS: Final = 8
SCRIPT_DIGEST_SEMANTICS: Final = 8  # a forwarded batch names its scripts by their digests
WORD_TABLE_SEMANTICS: Final = 8  # peers compress the frames of forwarded scripts
SCRIPT_READS_SEMANTICS: Final = 8  # forwarded results list the keys that a tracked script has read
DEADLINE_SEMANTICS: Final = 8  # writes between nodes have deadlines, by the recipient's clock
SHARD_RELAY_SEMANTICS: Final = 8  # all replicas of a slot get the messages of its shard channels
# Pops and group reads produce long replies while they are sent, and only the content of a reply
# decides whether RESPKV.ONCE stores it.
PARTS_SEMANTICS: Final = 8
HEALTH_SEMANTICS: Final = 8  # nodes report their conditions and applied indexes to each other

# The numbers that a script passes to a command have the digits of Valkey 9.1, not 17 digits.
SCRIPT_NUMBER_SEMANTICS: Final = 9
BLOOM_SEMANTICS: Final = 9  # the Bloom filter type and its commands
HYBRID_SEMANTICS: Final = 9  # FT.HYBRID exists
SVS_SEMANTICS: Final = 9  # the definition of an index may name SVS-VAMANA
LAG_SEMANTICS: Final = 9  # the lag of a group omits trimmed entries; RESPKV.ONCE may store it
# Nodes copy each other's cached scripts. Nothing is stored, so support on both nodes is enough.
SCRIPT_EXCHANGE_SEMANTICS: Final = 9
# A busy leader returns a follower's batches, instead of refusing all their commands.
BUSY_RETURN_SEMANTICS: Final = 9
SNAPSHOT_WINDOW_SEMANTICS: Final = 9  # several chunks are in flight, and a follower rejects a gap
DIVIDED_RUN_SEMANTICS: Final = 9  # the scripts of a forwarded run may be in several entries
# A takeover makes a topology without a quorum, and RESPKV.FEEDGAP marks the writes that it may lose.
TAKEOVER_SEMANTICS: Final = 9
