"""Documentation of the stream commands."""

from typing import Final

from respkv.data.commands.docs.text import BY_SUBCOMMAND, HELP_SUMMARY, Text

_RANGE: Final = "O(log N + M) to return M entries of N"
_EXCLUSIVE: Final = "A bound that starts with `(` is excluded from the range."
_READ_COUNT: Final = "`ENTRIESREAD` sets the count from which the group's lag is computed."
_POLICY: Final = "[condition(KEEPREF | DELREF | ACKED)]"
_TRIM_POLICY: Final = "[condition(KEEPREF | DELREF | ACKED)@8.2.0]"
_POLICY_ADDED: Final = "`KEEPREF`, `DELREF` and `ACKED` decide how trimming treats consumer groups."
_IDS: Final = "IDS ids(numids:integer id...)"
_BY_GROUPS: Final = "O(M * (log N + G)) for M IDs, N entries in the stream and G groups"

TEXTS: Final = {
    "XACK": Text(
        "Acknowledge entries, so that they are no longer pending in a consumer group",
        since="5.0.0",
        complexity="O(M log P) for M IDs and P pending entries",
        syntax="key group id...",
    ),
    "XACKDEL": Text(
        "Acknowledge pending entries and delete them; with ACKED, once no group needs them",
        since="8.2.0",
        complexity=_BY_GROUPS,
        syntax=f"key group {_POLICY} {_IDS}",
    ),
    "XADD": Text(
        "Write an entry at the end of a stream, optionally trim the stream, and return the "
        "entry's ID",
        since="5.0.0",
        complexity="O(1), plus O(M) if M entries are trimmed",
        syntax=f"key [NOMKSTREAM@6.2.0] {_TRIM_POLICY} [idmp(IDMPAUTO pid | IDMP idmp(pid iid))@8.6.0] "
        "[trim(strategy(MAXLEN | MINID@6.2.0) [operator(==equal | "
        "~=approximately)] threshold [LIMIT count:integer@6.2.0])] id_or_auto(*=auto_id | id) "
        "field_value(field value)...",
        history=(
            (
                "6.2.0",
                "`NOMKSTREAM` leaves a missing stream uncreated, `MINID` trims by ID, and `LIMIT` "
                "caps the trimming.",
            ),
            ("7.0.0", "An ID of the form `<ms>-*` gets the next free sequence number."),
            ("8.2.0", _POLICY_ADDED),
        ),
        notes=("Trimming can delete existing entries, so the access counts as an update",),
    ),
    "XAUTOCLAIM": Text(
        "Scan a group's pending entries, and reassign those idle for long enough to a consumer",
        since="6.2.0",
        complexity="O(COUNT * (log N + log P)) for N entries in the stream and P pending",
        syntax="key group consumer min-idle-time start [COUNT count:integer] [JUSTID]",
        history=(
            (
                "7.0.0",
                "The reply also lists the pending IDs that were dropped because their entries no "
                "longer exist.",
            ),
        ),
    ),
    "XCFGSET": Text(
        "Set how long and how many messages of each producer XADD remembers; a change forgets all",
        since="8.6.0",
        syntax="key [IDMP-DURATION idmp-duration:integer] [IDMP-MAXSIZE idmp-maxsize:integer]",
    ),
    "XCLAIM": Text(
        "Reassign the named pending entries to a consumer, if they have been idle for long enough",
        since="5.0.0",
        complexity="O(M * (log N + log P)) for M IDs, N entries in the stream and P pending",
        syntax="key group consumer min-idle-time id... [IDLE ms:integer] "
        "[TIME unix-time-milliseconds:unix-time] [RETRYCOUNT count:integer] [FORCE] [JUSTID] "
        "[LASTID id]",
    ),
    "XDEL": Text(
        "Delete stream entries by ID and return how many of them existed",
        since="5.0.0",
        complexity="O(M log N) to delete M entries of N",
        syntax="key id...",
    ),
    "XDELEX": Text(
        "Delete stream entries by ID, with a policy for the groups that still refer to them",
        since="8.2.0",
        complexity=_BY_GROUPS,
        syntax=f"key {_POLICY} {_IDS}",
    ),
    "XGROUP": Text(
        "Manage a stream's consumer groups and their consumers",
        since="5.0.0",
        complexity=BY_SUBCOMMAND,
    ),
    "XGROUP|CREATE": Text(
        "Add a consumer group that reads the entries after an ID",
        since="5.0.0",
        syntax="key groupname id(id | $=new_id) [MKSTREAM] [ENTRIESREAD entries_read:integer]",
        history=(("7.0.0", _READ_COUNT),),
    ),
    "XGROUP|CREATECONSUMER": Text(
        "Add a consumer to a group before its first read",
        since="6.2.0",
        syntax="key groupname consumername",
    ),
    "XGROUP|DELCONSUMER": Text(
        "Remove a consumer and its pending entries, and return how many were pending",
        since="5.0.0",
        complexity="O(M log P) for M of the group's P pending entries; O(P) if M is 1,000 or more",
        syntax="key groupname consumername",
    ),
    "XGROUP|DESTROY": Text(
        "Remove a group with its consumers and pending entries",
        since="5.0.0",
        complexity="O(1); the memory is freed incrementally afterwards",
        syntax="key groupname",
    ),
    "XGROUP|HELP": Text(
        HELP_SUMMARY,
        since="5.0.0",
    ),
    "XGROUP|SETID": Text(
        "Move a group's read position to an ID",
        since="5.0.0",
        syntax="key groupname id(id | $=new_id) [ENTRIESREAD entries_read:integer]",
        history=(("7.0.0", _READ_COUNT),),
    ),
    "XIDMPRECORD": Text(
        "Record which entry a producer's message became, as a rewritten AOF of Redis does",
        since="8.6.2",
        complexity="O(log N) for N entries",
        syntax="key pid iid stream-id",
    ),
    "XINFO": Text(
        "Describe a stream, its groups or their consumers",
        since="5.0.0",
        complexity=BY_SUBCOMMAND,
    ),
    "XINFO|CONSUMERS": Text(
        "Return each consumer's name, pending count, and time since its last attempt and success",
        since="5.0.0",
        complexity="O(C log C) for C consumers",
        syntax="key groupname",
        history=(
            ("7.2.0", "`idle` counts from the last attempt, `inactive` from the last success."),
        ),
    ),
    "XINFO|GROUPS": Text(
        "Return each group's read position, lag, and consumer and pending counts",
        since="5.0.0",
        complexity="O(G log G) for G groups",
        syntax="key",
        history=(("7.0.0", "Each group reports `entries-read` and `lag`."),),
    ),
    "XINFO|HELP": Text(
        HELP_SUMMARY,
        since="5.0.0",
    ),
    "XINFO|STREAM": Text(
        "Return a stream's length, IDs, and first and last entry; with FULL, its entries and "
        "groups",
        since="5.0.0",
        complexity="O(log N) for N entries; FULL grows with the entries, groups and consumers "
        "returned",
        syntax="key [FULL full([COUNT count:integer])]",
        history=(
            ("6.0.0", "`FULL` returns entries, groups and consumers."),
            (
                "7.0.0",
                "The stream reports `max-deleted-entry-id`, `entries-added` and "
                "`recorded-first-entry-id`, and each group `entries-read` and `lag`.",
            ),
        ),
    ),
    "XLEN": Text(
        "Count a stream's entries",
        since="5.0.0",
        syntax="key",
    ),
    "XNACK": Text(
        "Give up pending entries, so that any consumer can claim them without waiting",
        since="8.8.0",
        complexity="O(M log P) for M IDs and P pending entries",
        syntax=f"key group mode(SILENT | FAIL | FATAL) {_IDS} [RETRYCOUNT count:integer] [FORCE]",
    ),
    "XPENDING": Text(
        "Summarize or list the entries that a group has delivered and that are not yet "
        "acknowledged",
        since="5.0.0",
        complexity="O(C log C) to summarize C consumers; O(log P + M) to examine M of P pending "
        "entries",
        syntax="key group [filters([IDLE min-idle-time:integer@6.2.0] start end count:integer "
        "[consumer])]",
        history=(
            ("6.2.0", "`IDLE` filters by idle time, and a bound that starts with `(` is excluded."),
        ),
    ),
    "XRANGE": Text(
        "Read the stream entries between two IDs, oldest first",
        since="5.0.0",
        complexity=_RANGE,
        syntax="key start end [COUNT count:integer]",
        history=(("6.2.0", _EXCLUSIVE),),
    ),
    "XREAD": Text(
        "Read the entries after a given ID from each stream, optionally blocking until there are "
        "some",
        since="5.0.0",
        complexity="O(log N + M) per stream, to return M entries of N",
        syntax="[COUNT count:integer] [BLOCK milliseconds:integer] STREAMS streams(key... id...)",
        history=(("7.4.0", "The ID `+` reads the last entry."),),
    ),
    "XREADGROUP": Text(
        "Deliver a group's unread entries to a consumer, optionally blocking, or reread its "
        "pending ones",
        since="5.0.0",
        complexity="O(log N + M) per stream to deliver M new entries of N; O(M log N) to reread M "
        "pending ones",
        syntax="GROUP group_consumer(group consumer) [COUNT count:integer] "
        "[BLOCK milliseconds:integer] [CLAIM min-idle-time:integer@8.4.0] [NOACK] "
        "STREAMS streams(key... id...)",
    ),
    "XREVRANGE": Text(
        "Read the stream entries between two IDs, newest first",
        since="5.0.0",
        complexity=_RANGE,
        syntax="key end start [COUNT count:integer]",
        history=(("6.2.0", _EXCLUSIVE),),
    ),
    "XSETID": Text(
        "Overwrite a stream's last generated ID, and optionally its counters",
        since="5.0.0",
        syntax="key last-id [ENTRIESADDED entries_added:integer@7.0.0] "
        "[MAXDELETEDID max_deleted_entry_id@7.0.0]",
        history=(
            (
                "7.0.0",
                "`ENTRIESADDED` and `MAXDELETEDID` set the values from which group lag is "
                "computed.",
            ),
        ),
    ),
    "XTRIM": Text(
        "Delete a stream's oldest entries, by length or by ID; `~` deletes only whole nodes of up "
        "to 100 entries",
        since="5.0.0",
        complexity="O(M) for M entries deleted",
        syntax="key trim(strategy(MAXLEN | MINID@6.2.0) [operator(==equal | "
        f"~=approximately)] threshold [LIMIT count:integer@6.2.0]) {_TRIM_POLICY}",
        history=(
            ("6.2.0", "`MINID` trims by ID, and `LIMIT` caps the number of entries deleted."),
            ("8.2.0", _POLICY_ADDED),
        ),
    ),
}
