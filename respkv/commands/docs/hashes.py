"""Documentation of the hash commands."""

from typing import Final

from respkv.commands.docs.text import Text

_ALL: Final = "O(N) for a hash of N fields"

TEXTS: Final = {
    "HDEL": Text(
        "Remove fields from a hash and return how many of them existed",
        since="2.0.0",
        complexity="O(M) for M fields",
        syntax="key field...",
        history=(("2.4.0", "Several fields can be removed in one call."),),
    ),
    "HEXISTS": Text(
        "Return 1 if a hash has the field, otherwise 0",
        since="2.0.0",
        syntax="key field",
    ),
    "HGET": Text(
        "Read one field of a hash",
        since="2.0.0",
        syntax="key field",
    ),
    "HGETALL": Text(
        "Read a whole hash as field-value pairs",
        since="2.0.0",
        complexity=_ALL,
        syntax="key",
    ),
    "HINCRBY": Text(
        "Add an integer to a hash field, which counts as 0 if missing",
        since="2.0.0",
        syntax="key field increment:integer",
    ),
    "HINCRBYFLOAT": Text(
        "Add a floating-point number to a hash field, which counts as 0 if missing",
        since="2.6.0",
        syntax="key field increment:double",
    ),
    "HKEYS": Text(
        "List a hash's field names",
        since="2.0.0",
        complexity=_ALL,
        syntax="key",
    ),
    "HLEN": Text(
        "Count a hash's fields",
        since="2.0.0",
        syntax="key",
    ),
    "HMGET": Text(
        "Read several fields of a hash, with null for each missing one",
        since="2.0.0",
        complexity="O(M) for M fields",
        syntax="key field...",
    ),
    "HMSET": Text(
        "Write fields of a hash and reply OK",
        since="2.0.0",
        complexity="O(M) for M fields",
        syntax="key field_value(field value)...",
        deprecated=("4.0.0", "`HSET`"),
    ),
    "HRANDFIELD": Text(
        "Pick fields of a hash at random; a negative count allows repeats",
        since="6.2.0",
        complexity="O(M) for M fields picked",
        syntax="key [options(count:integer [WITHVALUES])]",
    ),
    "HSCAN": Text(
        "Return the next batch of a hash's fields and values, and the cursor to continue from",
        since="2.8.0",
        complexity="O(COUNT) per call; a small hash is returned in one call",
        syntax="key cursor:integer [MATCH pattern] [COUNT count:integer]",
    ),
    "HSET": Text(
        "Write fields of a hash and return how many of them are new",
        since="2.0.0",
        complexity="O(M) for M fields",
        syntax="key field_value(field value)...",
        history=(("4.0.0", "Several fields can be written in one call."),),
    ),
    "HSETNX": Text(
        "Write a hash field unless it already exists",
        since="2.0.0",
        syntax="key field value",
    ),
    "HSTRLEN": Text(
        "Return the size in bytes of a hash field's value",
        since="3.2.0",
        syntax="key field",
    ),
    "HVALS": Text(
        "List a hash's values without their field names",
        since="2.0.0",
        complexity=_ALL,
        syntax="key",
    ),
}
