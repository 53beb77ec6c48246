"""Documentation of the commands that work on keys of any type."""

from typing import Final

from respkv.data.commands.docs.text import BY_SUBCOMMAND, HELP_SUMMARY, RESTORE_COMPLEXITY, Text

_DELETE: Final = "O(N) for N keys of any size; large values are freed incrementally afterwards"
_CONDITIONS: Final = "`NX`, `XX`, `GT` and `LT` make the change depend on the current expiry time."
_MISSING: Final = "A missing key returns -2, and only a key without expiry returns -1."
_PATTERNS: Final = (
    "BY and GET build key names from the sorted elements, so the arguments do not reveal them"
)

TEXTS: Final = {
    "COPY": Text(
        "Duplicate a key's value and expiry time under another name or in another database",
        since="6.2.0",
        complexity="O(N) for a value of N elements",
        syntax="source:key destination:key#1 [DB destination-db:integer] [REPLACE]",
    ),
    "DEL": Text(
        "Remove keys and return how many of them existed",
        since="1.0.0",
        complexity=_DELETE,
        syntax="key...",
    ),
    "DUMP": Text(
        "Serialize a key's value in the RDB format that RESTORE reads",
        since="2.6.0",
        complexity="O(N) for a value of N bytes",
        syntax="key",
    ),
    "EXISTS": Text(
        "Count how many of the named keys exist, including repeated names",
        since="1.0.0",
        complexity="O(N) for N keys",
        syntax="key...",
        history=(("3.0.3", "Several keys can be checked in one call."),),
    ),
    "EXPIRE": Text(
        "Make a key expire after a number of seconds",
        since="1.0.0",
        syntax="key seconds:integer [condition(NX | XX | GT | LT)@7.0.0]",
        history=(("7.0.0", _CONDITIONS),),
    ),
    "EXPIREAT": Text(
        "Make a key expire at a Unix time in seconds",
        since="1.2.0",
        syntax="key unix-time-seconds:unix-time [condition(NX | XX | GT | LT)@7.0.0]",
        history=(("7.0.0", _CONDITIONS),),
    ),
    "EXPIRETIME": Text(
        "Return when a key expires, as a Unix time in seconds",
        since="7.0.0",
        syntax="key",
    ),
    "KEYS": Text(
        "List the key names that match a glob pattern",
        since="1.0.0",
        complexity="O(N) for N keys in the database; a large database is searched incrementally",
        syntax="pattern",
    ),
    "MIGRATE": Text(
        "Copy keys to another server, then delete those that did not change during the transfer",
        since="2.6.0",
        complexity="O(N) for N bytes transferred; other clients are served meanwhile",
        syntax='host port:integer key_or_empty_string(key | ""=empty_string) '
        "destination-db:integer timeout:integer [COPY@3.0.0] [REPLACE@3.0.0] "
        "[authentication([AUTH password@4.0.7] | "
        "[AUTH2 username_password(username password)@6.0.0])] [KEYS key#1...@3.0.6]",
        history=(
            ("3.0.0", "`COPY` keeps the local keys, and `REPLACE` overwrites keys on the target."),
            ("3.0.6", "`KEYS` transfers several keys in one call."),
            ("4.0.7", "`AUTH` logs in to the target with a password."),
            ("6.0.0", "`AUTH2` logs in to the target with a user name and a password."),
        ),
    ),
    "MOVE": Text(
        "Transfer a key to another database; refused in cluster mode",
        since="1.0.0",
        syntax="key db:integer [REPLACE@9.2.0]",
        history=(("9.2.0", "`REPLACE` overwrites a key that the other database has already."),),
    ),
    "OBJECT": Text(
        "Report a key's encoding and access statistics",
        since="2.2.3",
        complexity=BY_SUBCOMMAND,
    ),
    "OBJECT|ENCODING": Text(
        "Name the encoding that Redis would use for a value; respkv's own storage differs",
        since="2.2.3",
        syntax="key",
    ),
    "OBJECT|FREQ": Text(
        "Return this node's LFU counter for a key; requires an LFU eviction policy",
        since="4.0.0",
        syntax="key",
    ),
    "OBJECT|HELP": Text(
        HELP_SUMMARY,
        since="6.2.0",
    ),
    "OBJECT|IDLETIME": Text(
        "Return the seconds since this node saw a key accessed; refused under an LFU eviction "
        "policy",
        since="2.2.3",
        syntax="key",
    ),
    "OBJECT|REFCOUNT": Text(
        "Return the reference count that Redis would report: 2147483647 for the integers 0 to "
        "9999, otherwise 1",
        since="2.2.3",
        syntax="key",
    ),
    "PERSIST": Text(
        "Cancel a key's expiry",
        since="2.2.0",
        syntax="key",
    ),
    "PEXPIRE": Text(
        "Make a key expire after a number of milliseconds",
        since="2.6.0",
        syntax="key milliseconds:integer [condition(NX | XX | GT | LT)@7.0.0]",
        history=(("7.0.0", _CONDITIONS),),
    ),
    "PEXPIREAT": Text(
        "Make a key expire at a Unix time in milliseconds",
        since="2.6.0",
        syntax="key unix-time-milliseconds:unix-time [condition(NX | XX | GT | LT)@7.0.0]",
        history=(("7.0.0", _CONDITIONS),),
    ),
    "PEXPIRETIME": Text(
        "Return when a key expires, as a Unix time in milliseconds",
        since="7.0.0",
        syntax="key",
    ),
    "PTTL": Text(
        "Return the milliseconds left until a key expires",
        since="2.6.0",
        syntax="key",
        history=(("2.8.0", _MISSING),),
    ),
    "RANDOMKEY": Text(
        "Pick the name of one key at random",
        since="1.0.0",
        complexity="O(1), or O(N) if nearly all of the N keys have expired but are not yet removed",
    ),
    "RENAME": Text(
        "Give a key a new name, overwriting any key of that name",
        since="1.0.0",
        syntax="key newkey:key#1",
    ),
    "RENAMENX": Text(
        "Give a key a new name, unless that name is taken",
        since="1.0.0",
        syntax="key newkey:key#1",
        history=(("3.2.0", "Renaming a key to its own name returns 0 and is not an error."),),
    ),
    "RESTORE": Text(
        "Rebuild a key from a DUMP payload of respkv or Redis",
        since="2.6.0",
        complexity=RESTORE_COMPLEXITY,
        syntax="key ttl:integer serialized-value [REPLACE@3.0.0] [ABSTTL@5.0.0] "
        "[IDLETIME seconds:integer@5.0.0] [FREQ frequency:integer@5.0.0]",
        history=(
            ("3.0.0", "`REPLACE` overwrites an existing key."),
            ("5.0.0", "`ABSTTL` makes `ttl` a Unix time in milliseconds."),
            ("5.0.0", "`IDLETIME` and `FREQ` set the key's eviction statistics."),
        ),
    ),
    "SCAN": Text(
        "Return the next batch of key names, and the cursor to continue from",
        since="2.8.0",
        complexity="O(COUNT) per call",
        syntax="cursor:integer [MATCH pattern] [COUNT count:integer] [TYPE type@6.0.0]",
        history=(("6.0.0", "`TYPE` keeps only the keys of one data type."),),
    ),
    "SORT": Text(
        "Order the elements of a list, set or sorted set, and return or store them",
        since="1.0.0",
        complexity="O(N log N) for N elements; without STORE, a large value is sorted "
        "incrementally",
        syntax="key [BY pattern#1] [LIMIT offset_count(offset:integer count:integer)] "
        "[GET pattern#1...!] [order(ASC | DESC)] [ALPHA=sorting] [STORE destination:key#2]",
        notes=(
            "",
            _PATTERNS,
            "STORE names the destination, at no fixed position among the arguments",
        ),
    ),
    "SORT_RO": Text(
        "Order the elements of a list, set or sorted set, and return them",
        since="7.0.0",
        complexity="O(N log N) for N elements; a large value is sorted incrementally",
        syntax="key [BY pattern#1] [LIMIT offset_count(offset:integer count:integer)] "
        "[GET pattern#1...!] [order(ASC | DESC)] [ALPHA=sorting]",
        notes=("", _PATTERNS),
    ),
    "TOUCH": Text(
        "Mark keys as accessed on this node, and return how many of them exist",
        since="3.2.1",
        complexity="O(N) for N keys",
        syntax="key...",
    ),
    "TTL": Text(
        "Return the seconds left until a key expires",
        since="1.0.0",
        syntax="key",
        history=(("2.8.0", _MISSING),),
    ),
    "TYPE": Text(
        "Name the data type of a key's value, or `none` for a missing key",
        since="1.0.0",
        syntax="key",
    ),
    "UNLINK": Text(
        "Remove keys exactly as DEL does",
        since="4.0.0",
        complexity=_DELETE,
        syntax="key...",
    ),
    "WAIT": Text(
        "Block until enough other nodes have this connection's writes on disk, and return how "
        "many do",
        since="3.0.0",
        syntax="numreplicas:integer timeout:integer",
    ),
    "WAITAOF": Text(
        "Make this node and enough others fsync this connection's writes, and return how many have",
        since="7.2.0",
        syntax="numlocal:integer numreplicas:integer timeout:integer",
    ),
}
