"""Commands on streams."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "XACK": Text(
        "Marks a pending message as correctly processed, effectively removing it from the pending "
        "entries list of the consumer group. Return value of the command is the number of "
        "messages successfully acknowledged, that is, the IDs we were actually able to resolve in "
        "the PEL.",
        since="5.0.0",
        complexity="O(1) for each message ID processed.",
        syntax="key group id...",
    ),
    "XADD": Text(
        "Appends a new entry to a stream",
        since="5.0.0",
        complexity="O(1) when adding a new entry, O(N) when trimming where N being the number of "
        "entries evicted.",
        syntax="key [NOMKSTREAM@6.2.0] [trim(strategy(MAXLEN | MINID@6.2.0) [operator(==equal | "
        "~=approximately)] threshold [LIMIT count:integer@6.2.0])] id_or_auto(*=auto_id | id) "
        "field_value(field value)...",
        history=(
            (
                "6.2.0",
                "Added the `NOMKSTREAM` option, `MINID` trimming strategy and the `LIMIT` option.",
            ),
            ("7.0.0", "Added support for the `<ms>-*` explicit ID form."),
        ),
        notes=("UPDATE instead of INSERT because of the optional trimming feature",),
    ),
    "XAUTOCLAIM": Text(
        "Changes (or acquires) ownership of messages in a consumer group, as if the messages were "
        "delivered to the specified consumer.",
        since="6.2.0",
        complexity="O(1) if COUNT is small.",
        syntax="key group consumer min-idle-time start [COUNT count:integer] [JUSTID]",
        history=(
            (
                "7.0.0",
                "Added an element to the reply array, containing deleted entries the command "
                "cleared from the PEL",
            ),
        ),
    ),
    "XCLAIM": Text(
        "Changes (or acquires) ownership of a message in a consumer group, as if the message was "
        "delivered to the specified consumer.",
        since="5.0.0",
        complexity="O(log N) with N being the number of messages in the PEL of the consumer group.",
        syntax="key group consumer min-idle-time id... [IDLE ms:integer] "
        "[TIME unix-time-milliseconds:unix-time] [RETRYCOUNT count:integer] [FORCE] [JUSTID] "
        "[LASTID id]",
    ),
    "XDEL": Text(
        "Removes the specified entries from the stream. Returns the number of items actually "
        "deleted, that may be different from the number of IDs passed in case certain IDs do not "
        "exist.",
        since="5.0.0",
        complexity="O(1) for each single item to delete in the stream, regardless of the stream "
        "size.",
        syntax="key id...",
    ),
    "XGROUP": Text(
        "A container for consumer groups commands",
        since="5.0.0",
        complexity="Depends on subcommand.",
    ),
    "XGROUP|CREATE": Text(
        "Create a consumer group.",
        since="5.0.0",
        syntax="key groupname id(id | $=new_id) [MKSTREAM] [ENTRIESREAD entries_read:integer]",
        history=(("7.0.0", "Added the `entries_read` named argument."),),
    ),
    "XGROUP|CREATECONSUMER": Text(
        "Create a consumer in a consumer group.",
        since="6.2.0",
        syntax="key groupname consumername",
    ),
    "XGROUP|DELCONSUMER": Text(
        "Delete a consumer from a consumer group.",
        since="5.0.0",
        syntax="key groupname consumername",
    ),
    "XGROUP|DESTROY": Text(
        "Destroy a consumer group.",
        since="5.0.0",
        complexity="O(N) where N is the number of entries in the group's pending entries list "
        "(PEL).",
        syntax="key groupname",
    ),
    "XGROUP|HELP": Text(
        "Show helpful text about the different subcommands",
        since="5.0.0",
    ),
    "XGROUP|SETID": Text(
        "Set a consumer group to an arbitrary last delivered ID value.",
        since="5.0.0",
        syntax="key groupname id(id | $=new_id) [ENTRIESREAD entries_read:integer]",
        history=(("7.0.0", "Added the optional `entries_read` argument."),),
    ),
    "XINFO": Text(
        "A container for stream introspection commands",
        since="5.0.0",
        complexity="Depends on subcommand.",
    ),
    "XINFO|CONSUMERS": Text(
        "List the consumers in a consumer group",
        since="5.0.0",
        syntax="key groupname",
    ),
    "XINFO|GROUPS": Text(
        "List the consumer groups of a stream",
        since="5.0.0",
        syntax="key",
        history=(("7.0.0", "Added the `entries-read` and `lag` fields"),),
    ),
    "XINFO|HELP": Text(
        "Show helpful text about the different subcommands",
        since="5.0.0",
    ),
    "XINFO|STREAM": Text(
        "Get information about a stream",
        since="5.0.0",
        syntax="key [FULL full([COUNT count:integer])]",
        history=(
            ("6.0.0", "Added the `FULL` modifier."),
            (
                "7.0.0",
                "Added the `max-deleted-entry-id`, `entries-added`, `recorded-first-entry-id`, "
                "`entries-read` and `lag` fields",
            ),
        ),
    ),
    "XLEN": Text(
        "Return the number of entries in a stream",
        since="5.0.0",
        syntax="key",
    ),
    "XPENDING": Text(
        "Return information and entries from a stream consumer group pending entries list, that "
        "are messages fetched but never acknowledged.",
        since="5.0.0",
        complexity="O(N) with N being the number of elements returned, so asking for a small "
        "fixed number of entries per call is O(1). O(M), where M is the total number of entries "
        "scanned when used with the IDLE filter. When the command returns just the summary and "
        "the list of consumers is small, it runs in O(1) time; otherwise, an additional O(N) time "
        "for iterating every consumer.",
        syntax="key group [filters([IDLE min-idle-time:integer@6.2.0] start end count:integer "
        "[consumer])]",
        history=(("6.2.0", "Added the `IDLE` option and exclusive range intervals."),),
    ),
    "XRANGE": Text(
        "Return a range of elements in a stream, with IDs matching the specified IDs interval",
        since="5.0.0",
        complexity="O(N) with N being the number of elements being returned. If N is constant "
        "(e.g. always asking for the first 10 elements with COUNT), you can consider it O(1).",
        syntax="key start end [COUNT count:integer]",
        history=(("6.2.0", "Added exclusive ranges."),),
    ),
    "XREAD": Text(
        "Return never seen elements in multiple streams, with IDs greater than the ones reported "
        "by the caller for each stream. Can block.",
        since="5.0.0",
        complexity="For each stream mentioned: O(N) with N being the number of elements being "
        "returned, it means that XREAD-ing with a fixed COUNT is O(1). Note that when the BLOCK "
        "option is used, XADD will pay O(M) time in order to serve the M clients blocked on the "
        "stream getting new data.",
        syntax="[COUNT count:integer] [BLOCK milliseconds:integer] STREAMS streams(key... id...)",
    ),
    "XREADGROUP": Text(
        "Return new entries from a stream using a consumer group, or access the history of the "
        "pending entries for a given consumer. Can block.",
        since="5.0.0",
        complexity="For each stream mentioned: O(M) with M being the number of elements returned. "
        "If M is constant (e.g. always asking for the first 10 elements with COUNT), you can "
        "consider it O(1). On the other side when XREADGROUP blocks, XADD will pay the O(N) time "
        "in order to serve the N clients blocked on the stream getting new data.",
        syntax="GROUP group_consumer(group consumer) [COUNT count:integer] "
        "[BLOCK milliseconds:integer] [NOACK] STREAMS streams(key... id...)",
    ),
    "XREVRANGE": Text(
        "Return a range of elements in a stream, with IDs matching the specified IDs interval, in "
        "reverse order (from greater to smaller IDs) compared to XRANGE",
        since="5.0.0",
        complexity="O(N) with N being the number of elements returned. If N is constant (e.g. "
        "always asking for the first 10 elements with COUNT), you can consider it O(1).",
        syntax="key end start [COUNT count:integer]",
        history=(("6.2.0", "Added exclusive ranges."),),
    ),
    "XSETID": Text(
        "An internal command for replicating stream values",
        since="5.0.0",
        syntax="key last-id [ENTRIESADDED entries_added:integer@7.0.0] "
        "[MAXDELETEDID max_deleted_entry_id@7.0.0]",
        history=(("7.0.0", "Added the `entries_added` and `max_deleted_entry_id` arguments."),),
    ),
    "XTRIM": Text(
        "Trims the stream to (approximately if '~' is passed) a certain size",
        since="5.0.0",
        complexity="O(N), with N being the number of evicted entries. Constant times are very "
        "small however, since entries are organized in macro nodes containing multiple entries "
        "that can be released with a single deallocation.",
        syntax="key trim(strategy(MAXLEN | MINID@6.2.0) [operator(==equal | "
        "~=approximately)] threshold [LIMIT count:integer@6.2.0])",
        history=(("6.2.0", "Added the `MINID` trimming strategy and the `LIMIT` option."),),
    ),
}
