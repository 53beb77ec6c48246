"""Documentation of the hash commands."""

from typing import Final

from respkv.data.commands.docs.text import Text

_ALL: Final = "O(N) for a hash of N fields"
_EACH: Final = "O(M log N) for M fields, if N fields have a deadline"
_FIELDS: Final = "FIELDS fields(numfields:integer field...)"
_CONDITION: Final = "[condition(NX | XX | GT | LT)]"
_TIMES: Final = (
    "EX seconds:integer | PX milliseconds:integer | EXAT unix-time-seconds:unix-time | "
    "PXAT unix-time-milliseconds:unix-time"
)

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
    "HEXPIRE": Text(
        "Make fields of a hash expire after a number of seconds",
        since="7.4.0",
        complexity=_EACH,
        syntax=f"key seconds:integer {_CONDITION} {_FIELDS}",
    ),
    "HEXPIREAT": Text(
        "Make fields of a hash expire at a Unix time in seconds",
        since="7.4.0",
        complexity=_EACH,
        syntax=f"key unix-time-seconds:unix-time {_CONDITION} {_FIELDS}",
    ),
    "HEXPIRETIME": Text(
        "Return the deadlines of hash fields as Unix times in seconds",
        since="7.4.0",
        complexity="O(M) for M fields",
        syntax=f"key {_FIELDS}",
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
    "HGETDEL": Text(
        "Read fields of a hash and remove them",
        since="8.0.0",
        complexity=_EACH,
        syntax=f"key {_FIELDS}",
    ),
    "HGETEX": Text(
        "Read fields of a hash, and set or remove their deadlines",
        since="8.0.0",
        complexity=_EACH,
        syntax=f"key [expiration({_TIMES} | PERSIST)] {_FIELDS}",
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
    "HPERSIST": Text(
        "Remove the deadlines of hash fields",
        since="7.4.0",
        complexity=_EACH,
        syntax=f"key {_FIELDS}",
    ),
    "HPEXPIRE": Text(
        "Make fields of a hash expire after a number of milliseconds",
        since="7.4.0",
        complexity=_EACH,
        syntax=f"key milliseconds:integer {_CONDITION} {_FIELDS}",
    ),
    "HPEXPIREAT": Text(
        "Make fields of a hash expire at a Unix time in milliseconds",
        since="7.4.0",
        complexity=_EACH,
        syntax=f"key unix-time-milliseconds:unix-time {_CONDITION} {_FIELDS}",
    ),
    "HPEXPIRETIME": Text(
        "Return the deadlines of hash fields as Unix times in milliseconds",
        since="7.4.0",
        complexity="O(M) for M fields",
        syntax=f"key {_FIELDS}",
    ),
    "HPTTL": Text(
        "Return the milliseconds until each of these hash fields expires",
        since="7.4.0",
        complexity="O(M) for M fields",
        syntax=f"key {_FIELDS}",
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
        syntax="key cursor:integer [MATCH pattern] [COUNT count:integer] [NOVALUES@7.4.0]",
    ),
    "HSET": Text(
        "Write fields of a hash and return how many of them are new",
        since="2.0.0",
        complexity="O(M) for M fields",
        syntax="key field_value(field value)...",
        history=(("4.0.0", "Several fields can be written in one call."),),
    ),
    "HSETEX": Text(
        "Write fields of a hash with a deadline, all or none of them",
        since="8.0.0",
        complexity=_EACH,
        syntax="key [key-condition(NX | XX)] [fields-condition(FNX | FXX)] "
        f"[expiration({_TIMES} | KEEPTTL)] FIELDS fields(numfields:integer data(field value)...)",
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
    "HTTL": Text(
        "Return the seconds until each of these hash fields expires",
        since="7.4.0",
        complexity="O(M) for M fields",
        syntax=f"key {_FIELDS}",
    ),
    "HVALS": Text(
        "List a hash's values without their field names",
        since="2.0.0",
        complexity=_ALL,
        syntax="key",
    ),
}
