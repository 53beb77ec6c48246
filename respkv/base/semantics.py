"""The semantics versions, which fix the effects of logged commands and the formats that nodes share.

Each change has a constant: the first version with the new behaviour. Entries of an older version must
replay with the old behaviour, or replicas would diverge. Each needs a row in SEMANTICS.md.

Keep the constants `Final` integer literals, which mypyc inlines into compiled code.
"""

from typing import Final

from respkv import __version__

SEMANTICS: Final = 11  # the newest that this release supports
# The newest of the previous release. A node raises lower ones to it at its start, so only the replay
# of entries compares a number below it.
LIVE_SEMANTICS_MIN: Final = 10
TOO_OLD: Final = f"runs a release before 0.9.0; upgrade it to {__version__}"  # it lacks those
RELEASE_0_6_SEMANTICS: Final = 8  # the newest of releases 0.6.0 and 0.7.0
DEFAULT_SEMANTICS: Final = 3  # of release 0.1.0, whose files name none

# Removing a large part of a set or sorted set rebuilds the rest, instead of removing members one by
# one. The two methods leave the remaining members in a different internal order.
BULK_REMOVAL_SEMANTICS: Final = 2
FLUSH_PER_KEY_SEMANTICS: Final = 2  # a flush or swap bumps only the affected keys' counters

LEX_SCAN_SEMANTICS: Final = 4  # a lexicographic range over different scores is scanned linearly
SHARED_STRINGS_SEMANTICS: Final = 4  # snapshots may have T and L chunks
WATCH_EXPIRY_SEMANTICS: Final = 4  # WATCH compares deadlines; removing an expired key is no change

CALLER_SEMANTICS: Final = 5  # blocked calls have a deadline and a token
NEWER_COMMANDS_SEMANTICS: Final = 5  # the commands and options that came after Redis 7.0
PROMPT_EXPIRY_SEMANTICS: Final = 5  # a write expires a key before it replaces it; RESPKV.EXPIRE

FENCING_SEMANTICS: Final = 6  # an import reports or refuses the writes of clients
JSON_SEMANTICS: Final = 6  # the JSON type and its commands
RESTORE_SEMANTICS: Final = 6  # a restore writes through RESPKV.RESTORE
SEARCH_SEMANTICS: Final = 6  # the log and snapshots hold the definitions of search indexes
SPLIT_SEMANTICS: Final = 6  # partitions split with RESPKV.SPLIT, and the topology grows
TRIM_SEMANTICS: Final = 6  # the leader trims the change feed at `maxmemory`
USER_QUOTA_SEMANTICS: Final = 6  # the records of RESPKV.ONCE have limits for each user

# RESTORE tries payloads of any RDB version, and reads hash templates and short back-lengths.
PAYLOAD_SEMANTICS: Final = 7
# JSON.MERGE keeps the nulls that RedisJSON keeps, an import computes with 64 bits as RedisJSON does,
# and RESPKV.IMPORT CORRECT exists.
JSON_REPLAY_SEMANTICS: Final = 7
AGGREGATE_SEMANTICS: Final = 7  # FT.AGGREGATE, FT.CURSOR and FT.ALTER exist

# DUMP gives a stream with an item of an ambiguous size short back-lengths, and RDB version 14.
BACK_LENGTH_SEMANTICS: Final = 8
KEY_ORIGIN_SEMANTICS: Final = 8  # a key that an entry removes and writes again keeps its position
SMALL_SET_PAGE_SEMANTICS: Final = 8  # SSCAN returns a small set as one page
SEEN_SEMANTICS: Final = 8  # RESPKV.SEEN exists
EXACT_WATCH_SEMANTICS: Final = 8  # the state has the recent changes, which EXEC consults
# Pops and group reads produce long replies while they are sent, and only the content of a reply
# decides whether RESPKV.ONCE stores it.
PARTS_SEMANTICS: Final = 8

BLOOM_SEMANTICS: Final = 9  # the Bloom filter type and its commands
HYBRID_SEMANTICS: Final = 9  # FT.HYBRID exists
SVS_SEMANTICS: Final = 9  # the definition of an index may name SVS-VAMANA
LAG_SEMANTICS: Final = 9  # the lag of a group omits trimmed entries; RESPKV.ONCE may store it
# A takeover makes a topology without a quorum, and RESPKV.FEEDGAP marks the writes that it may lose.
TAKEOVER_SEMANTICS: Final = 9

SCAN_SEMANTICS: Final = 10  # the state has the generations of scans, also for a value's elements
BLOOM_8_SEMANTICS: Final = 10  # EXPANSION 0, error rates up to 0.25, and the errors of Redis 8
NOPERM_SEMANTICS: Final = 10  # a denial at a command's log position has the text of Redis 7.2
# Every import refuses the writes of clients, also blocked ones, and answers PFCOUNT.
READ_ONLY_IMPORT_SEMANTICS: Final = 10
# Commands check their arguments, print doubles and send events as Valkey 9.1 and Redis 8.8 do.
ANSWER_SEMANTICS: Final = 10
# An entry of effects and an RPC to a leader name their users, and RESPKV.RESTORE UNDO exists.
HISTORY_SEMANTICS: Final = 10

# MOVE has REPLACE, SISMEMBER and the ZRANGE family have XX, and EXEC has conditions (RESPKV.IF).
VALKEY_9_2_SEMANTICS: Final = 11
PICKS_SEMANTICS: Final = 11  # random picks look at their key before they refuse a huge count
# A trim makes a scan start over only if its entry adds one of the trimmed members again. A scan that
# goes by hashes obeys COUNT, and RESPKV.ONCE does not store its pages.
SCAN_COUNT_SEMANTICS: Final = 11
REMOVED_PASSWORDS_SEMANTICS: Final = 11  # every leader logs the digests of removed passwords
LIST_DEADLINE_SEMANTICS: Final = 11  # a delivery returns with the deadline of its vanished list
NACK_COUNT_SEMANTICS: Final = 11  # XNACK refuses a count of IDs above 31 bits in Redis' words
# RESPKV.SEAL exists, and blocked calls and deliveries may have tickets. RESPKV.ONCE logs some reads
# instead of their replies, and its records drop long replies before the others.
SEAL_SEMANTICS: Final = 11
ONE_RANGE_SEMANTICS: Final = 11  # a new cluster gives each leader one range of slots
CLUSTER_RDB_SEMANTICS: Final = 11  # by default, a save in cluster mode writes an RDB file
TERM_HISTORY_SEMANTICS: Final = 11  # the state has the index at which each recent term began
RENAMED_LIST_SEMANTICS: Final = 11  # deliveries follow their list in RENAME and MOVE
LOCAL_READ_SEMANTICS: Final = 11  # leases are shorter, and followers may ask for them
# Cluster mode has search indexes: partitions copy their definitions, and split with them.
CLUSTER_SEARCH_SEMANTICS: Final = 11
