"""Commands on keys of any type."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "COPY": Text(
        "Copy a key",
        since="6.2.0",
        complexity="O(N) worst case for collections, where N is the number of nested items. O(1) "
        "for string values.",
        syntax="source:key destination:key#1 [DB destination-db:integer] [REPLACE]",
    ),
    "DEL": Text(
        "Delete a key",
        since="1.0.0",
        complexity="O(N) where N is the number of keys that will be removed. When a key to remove "
        "holds a value other than a string, the individual complexity for this key is O(M) where "
        "M is the number of elements in the list, set, sorted set or hash. Removing a single key "
        "that holds a string value is O(1).",
        syntax="key...",
    ),
    "DUMP": Text(
        "Return a serialized version of the value stored at the specified key.",
        since="2.6.0",
        complexity="O(1) to access the key and additional O(N*M) to serialize it, where N is the "
        "number of Redis objects composing the value and M their average size. For small string "
        "values the time complexity is thus O(1)+O(1*M) where M is small, so simply O(1).",
        syntax="key",
    ),
    "EXISTS": Text(
        "Determine if a key exists",
        since="1.0.0",
        complexity="O(N) where N is the number of keys to check.",
        syntax="key...",
        history=(("3.0.3", "Accepts multiple `key` arguments."),),
    ),
    "EXPIRE": Text(
        "Set a key's time to live in seconds",
        since="1.0.0",
        syntax="key seconds:integer [condition(NX | XX | GT | LT)@7.0.0]",
        history=(("7.0.0", "Added options: `NX`, `XX`, `GT` and `LT`."),),
    ),
    "EXPIREAT": Text(
        "Set the expiration for a key as a UNIX timestamp",
        since="1.2.0",
        syntax="key unix-time-seconds:unix-time [condition(NX | XX | GT | LT)@7.0.0]",
        history=(("7.0.0", "Added options: `NX`, `XX`, `GT` and `LT`."),),
    ),
    "EXPIRETIME": Text(
        "Get the expiration Unix timestamp for a key",
        since="7.0.0",
        syntax="key",
    ),
    "KEYS": Text(
        "Find all keys matching the given pattern",
        since="1.0.0",
        complexity="O(N) with N being the number of keys in the database, under the assumption "
        "that the key names in the database and the given pattern have limited length.",
        syntax="pattern",
    ),
    "MIGRATE": Text(
        "Atomically transfer a key from a Redis instance to another one.",
        since="2.6.0",
        complexity="This command actually executes a DUMP+DEL in the source instance, and a "
        "RESTORE in the target instance. See the pages of these commands for time complexity. "
        "Also an O(N) data transfer between the two instances is performed.",
        syntax='host port:integer key_or_empty_string(key | ""=empty_string) '
        "destination-db:integer timeout:integer [COPY@3.0.0] [REPLACE@3.0.0] "
        "[authentication([AUTH password@4.0.7] | "
        "[AUTH2 username_password(username password)@6.0.0])] [KEYS key#1...@3.0.6]",
        history=(
            ("3.0.0", "Added the `COPY` and `REPLACE` options."),
            ("3.0.6", "Added the `KEYS` option."),
            ("4.0.7", "Added the `AUTH` option."),
            ("6.0.0", "Added the `AUTH2` option."),
        ),
    ),
    "MOVE": Text(
        "Move a key to another database",
        since="1.0.0",
        syntax="key db:integer",
    ),
    "OBJECT": Text(
        "A container for object introspection commands",
        since="2.2.3",
        complexity="Depends on subcommand.",
    ),
    "OBJECT|ENCODING": Text(
        "Inspect the internal encoding of a Redis object",
        since="2.2.3",
        syntax="key",
    ),
    "OBJECT|FREQ": Text(
        "Get the logarithmic access frequency counter of a Redis object",
        since="4.0.0",
        syntax="key",
    ),
    "OBJECT|HELP": Text(
        "Show helpful text about the different subcommands",
        since="6.2.0",
    ),
    "OBJECT|IDLETIME": Text(
        "Get the time since a Redis object was last accessed",
        since="2.2.3",
        syntax="key",
    ),
    "OBJECT|REFCOUNT": Text(
        "Get the number of references to the value of the key",
        since="2.2.3",
        syntax="key",
    ),
    "PERSIST": Text(
        "Remove the expiration from a key",
        since="2.2.0",
        syntax="key",
    ),
    "PEXPIRE": Text(
        "Set a key's time to live in milliseconds",
        since="2.6.0",
        syntax="key milliseconds:integer [condition(NX | XX | GT | LT)@7.0.0]",
        history=(("7.0.0", "Added options: `NX`, `XX`, `GT` and `LT`."),),
    ),
    "PEXPIREAT": Text(
        "Set the expiration for a key as a UNIX timestamp specified in milliseconds",
        since="2.6.0",
        syntax="key unix-time-milliseconds:unix-time [condition(NX | XX | GT | LT)@7.0.0]",
        history=(("7.0.0", "Added options: `NX`, `XX`, `GT` and `LT`."),),
    ),
    "PEXPIRETIME": Text(
        "Get the expiration Unix timestamp for a key in milliseconds",
        since="7.0.0",
        syntax="key",
    ),
    "PTTL": Text(
        "Get the time to live for a key in milliseconds",
        since="2.6.0",
        syntax="key",
        history=(("2.8.0", "Added the -2 reply."),),
    ),
    "RANDOMKEY": Text(
        "Return a random key from the keyspace",
        since="1.0.0",
    ),
    "RENAME": Text(
        "Rename a key",
        since="1.0.0",
        syntax="key newkey:key#1",
    ),
    "RENAMENX": Text(
        "Rename a key, only if the new key does not exist",
        since="1.0.0",
        syntax="key newkey:key#1",
        history=(
            (
                "3.2.0",
                "The command no longer returns an error when source and destination names are the "
                "same.",
            ),
        ),
    ),
    "RESTORE": Text(
        "Create a key using the provided serialized value, previously obtained using DUMP.",
        since="2.6.0",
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
    ),
    "SCAN": Text(
        "Incrementally iterate the keys space",
        since="2.8.0",
        complexity="O(1) for every call. O(N) for a complete iteration, including enough command "
        "calls for the cursor to return back to 0. N is the number of elements inside the "
        "collection.",
        syntax="cursor:integer [MATCH pattern] [COUNT count:integer] [TYPE type@6.0.0]",
        history=(("6.0.0", "Added the `TYPE` subcommand."),),
    ),
    "SORT": Text(
        "Sort the elements in a list, set or sorted set",
        since="1.0.0",
        complexity="O(N+M*log(M)) where N is the number of elements in the list or set to sort, "
        "and M the number of returned elements. When the elements are not sorted, complexity is "
        "O(N).",
        syntax="key [BY pattern#1] [LIMIT offset_count(offset:integer count:integer)] "
        "[GET pattern#1...!] [order(ASC | DESC)] [ALPHA=sorting] [STORE destination:key#2]",
        notes=(
            "",
            "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive "
            "from the content of the key we sort",
            "For the optional STORE keyword. It is marked 'unknown' because the keyword can "
            "appear anywhere in the argument array",
        ),
    ),
    "SORT_RO": Text(
        "Sort the elements in a list, set or sorted set. Read-only variant of SORT.",
        since="7.0.0",
        complexity="O(N+M*log(M)) where N is the number of elements in the list or set to sort, "
        "and M the number of returned elements. When the elements are not sorted, complexity is "
        "O(N).",
        syntax="key [BY pattern#1] [LIMIT offset_count(offset:integer count:integer)] "
        "[GET pattern#1...!] [order(ASC | DESC)] [ALPHA=sorting]",
        notes=(
            "",
            "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive "
            "from the content of the key we sort",
        ),
    ),
    "TOUCH": Text(
        "Alters the last access time of a key(s). Returns the number of existing keys specified.",
        since="3.2.1",
        complexity="O(N) where N is the number of keys that will be touched.",
        syntax="key...",
    ),
    "TTL": Text(
        "Get the time to live for a key in seconds",
        since="1.0.0",
        syntax="key",
        history=(("2.8.0", "Added the -2 reply."),),
    ),
    "TYPE": Text(
        "Determine the type stored at key",
        since="1.0.0",
        syntax="key",
    ),
    "UNLINK": Text(
        "Delete a key (the same as DEL)",
        since="4.0.0",
        complexity="O(1) for each key removed regardless of its size; memory is freed in slices.",
        syntax="key...",
    ),
    "WAIT": Text(
        "Wait for the synchronous replication of all the write commands sent in the context of "
        "the current connection",
        since="3.0.0",
        syntax="numreplicas:integer timeout:integer",
    ),
}
