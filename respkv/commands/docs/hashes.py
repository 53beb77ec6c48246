"""Commands on hashes."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "HDEL": Text(
        "Delete one or more hash fields",
        since="2.0.0",
        complexity="O(N) where N is the number of fields to be removed.",
        syntax="key field...",
        history=(("2.4.0", "Accepts multiple `field` arguments."),),
    ),
    "HEXISTS": Text(
        "Determine if a hash field exists",
        since="2.0.0",
        syntax="key field",
    ),
    "HGET": Text(
        "Get the value of a hash field",
        since="2.0.0",
        syntax="key field",
    ),
    "HGETALL": Text(
        "Get all the fields and values in a hash",
        since="2.0.0",
        complexity="O(N) where N is the size of the hash.",
        syntax="key",
    ),
    "HINCRBY": Text(
        "Increment the integer value of a hash field by the given number",
        since="2.0.0",
        syntax="key field increment:integer",
    ),
    "HINCRBYFLOAT": Text(
        "Increment the float value of a hash field by the given amount",
        since="2.6.0",
        syntax="key field increment:double",
    ),
    "HKEYS": Text(
        "Get all the fields in a hash",
        since="2.0.0",
        complexity="O(N) where N is the size of the hash.",
        syntax="key",
    ),
    "HLEN": Text(
        "Get the number of fields in a hash",
        since="2.0.0",
        syntax="key",
    ),
    "HMGET": Text(
        "Get the values of all the given hash fields",
        since="2.0.0",
        complexity="O(N) where N is the number of fields being requested.",
        syntax="key field...",
    ),
    "HMSET": Text(
        "Set multiple hash fields to multiple values",
        since="2.0.0",
        complexity="O(N) where N is the number of fields being set.",
        syntax="key field_value(field value)...",
        deprecated=("4.0.0", "`HSET` with multiple field-value pairs"),
    ),
    "HRANDFIELD": Text(
        "Get one or multiple random fields from a hash",
        since="6.2.0",
        complexity="O(N) where N is the number of fields returned",
        syntax="key [options(count:integer [WITHVALUES])]",
    ),
    "HSCAN": Text(
        "Incrementally iterate hash fields and associated values",
        since="2.8.0",
        complexity="O(1) for every call. O(N) for a complete iteration, including enough command "
        "calls for the cursor to return back to 0. N is the number of elements inside the "
        "collection..",
        syntax="key cursor:integer [MATCH pattern] [COUNT count:integer]",
    ),
    "HSET": Text(
        "Set the string value of a hash field",
        since="2.0.0",
        complexity="O(1) for each field/value pair added, so O(N) to add N field/value pairs when "
        "the command is called with multiple field/value pairs.",
        syntax="key field_value(field value)...",
        history=(("4.0.0", "Accepts multiple `field` and `value` arguments."),),
    ),
    "HSETNX": Text(
        "Set the value of a hash field, only if the field does not exist",
        since="2.0.0",
        syntax="key field value",
    ),
    "HSTRLEN": Text(
        "Get the length of the value of a hash field",
        since="3.2.0",
        syntax="key field",
    ),
    "HVALS": Text(
        "Get all the values in a hash",
        since="2.0.0",
        complexity="O(N) where N is the size of the hash.",
        syntax="key",
    ),
}
